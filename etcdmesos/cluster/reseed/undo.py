"""Completes the undo of a rollback from the stopped members.

Clients keep writing after the undo backup.  Normally the change log has those writes, which
`last_writes.py` proves.  Otherwise the member with the most up-to-date log takes a snapshot of a
copy of its data.  Unless the target already has all of its revisions, that snapshot is uploaded and
becomes the undo backup.

If the rollback is abandoned, that snapshot is the cluster's newest backup.  But a later leader may
replace writes that only a minority has.  A snapshot with such writes is therefore stored as a
former member's backup, which is restored only by name.
"""

from collections.abc import Iterable

from etcdmesos.backups.history import last_reachable_revision
from etcdmesos.cluster.backups.survivor import start_undo_backup
from etcdmesos.cluster.queries import copies
from etcdmesos.cluster.queries.members import reachable_members
from etcdmesos.cluster.queries.quorum import has_quorum, possible_voter_sets, quorum_impossible
from etcdmesos.cluster.queries.recovery_attempt import command_failure, recovery_report
from etcdmesos.cluster.queries.seed_candidates import Candidate, candidate_of, ranked_candidates
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.reseed import decisions as d
from etcdmesos.cluster.reseed.last_writes import is_log_trusted, may_be_stored
from etcdmesos.cluster.reseed.timeouts import copy_timeout
from etcdmesos.cluster.safety.acts import Wait
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.cluster.state.reseed import Reseed
from etcdmesos.cluster.steps.decisions import Decision, NotYet
from etcdmesos.protocol.orders import MeasureCopy, SavedSnapshot

LOG_WAIT_SECONDS = 30.0
"""How long a stopped cluster waits for its last writes to be stored in the change log."""


def choose_undo_source(
    model: Model, reseed: Reseed, now: float, *, proven: bool
) -> Decision | Wait:
    """Choose the stopped member to back up, so that a restore over its cluster can be undone.

    The earlier undo backup may lack the writes made just before etcd was stopped.
    `proven`, which is only passed on, says that the old cluster certainly cannot serve.
    """
    stopped_members = ranked_candidates(model)
    if model.settings.backups is None:
        return d.Abandoned(why="this scheduler has no -backup-url for the undo backup")
    # Every quorum must include a stopped member, or an acknowledged write could be missed.
    if not _overlaps_every_quorum(model, stopped_members):
        failures = "; ".join(f"{name} {why}" for name, why in reseed.failures.items())
        cause = failures or "too few members are left"
        return d.Abandoned(why=f"the undo backup could not be completed ({cause})")
    if final_revision := model.reseed_view.final_revision:
        if _log_reaches(model, reseed, final_revision):
            return d.UndoSaved(backup=reseed.undo_backup)
        until = model.reseed_view.since + LOG_WAIT_SECONDS
        if now < until and may_be_stored(model, final_revision):
            return Wait(Reason(Code.BACKING_UP_FIRST), until)
    for candidate in stopped_members:
        if _has_usable_data(candidate.member, reseed):
            return d.CopyNeeded(member=candidate.member.name, proven=proven)
    # Every member's data is corrupt or cannot be copied.  Continue with the earlier undo backup:
    # another attempt would fail too, and the damaged data may be the reason for this rollback.
    return d.UndoSaved(
        backup=reseed.undo_backup, warning=_missing_writes_warning(model, reseed.undo_backup)
    )


def _has_usable_data(member: Member, reseed: Reseed) -> bool:
    """Return whether the member's data is not corrupt, and no attempt to copy it has failed."""
    return not member.corrupt and _copy_failure_key(member.name) not in reseed.failures


def decide_during_undo_backup(context: Context, reseed: Reseed) -> Decision | NotYet:
    """Before a restore replaces the data, wait for the chosen member's backup, or rule it out."""
    model = context.model
    member = model.record.member(reseed.seed)
    if member is None or member not in reachable_members(model):
        return d.CandidateFailed(member=reseed.seed, why="was lost while its data was being saved")
    source = candidate_of(model, member)
    timeout = copy_timeout(model)
    if source is not None and source.snapshot is not None:
        if backup := _backup_containing(model, reseed, source.snapshot):
            return _undo_saved(model, reseed, source, backup)
        if model.settings.backups is not None:
            transfer_timeout = model.settings.backups.timeout_for_size(source.snapshot.size)
            timeout += 2 * transfer_timeout  # upload and verify
    elif failure := command_failure(recovery_report(model, member), MeasureCopy):
        # Rule out only the member's data.  The member can still carry out the restore.
        return d.CandidateFailed(
            member=_copy_failure_key(member.name), why=f"cannot be copied: {failure}"
        )
    if failure := model.reseed_view.upload_failure:
        return d.CandidateFailed(member=member.name, why=f"could not upload its data: {failure}")
    deadline = model.reseed_view.since + timeout
    if context.now < deadline:
        return NotYet(deadline)
    return d.CandidateFailed(member=member.name, why=f"did not save its data within {timeout:g} s")


def _undo_saved(model: Model, reseed: Reseed, source: Candidate, backup: str) -> Decision:
    """Accept `backup` of the member `source` as the undo backup, and warn if it may lack writes."""
    if _has_every_write(model, reseed, source):
        return d.UndoSaved(backup=backup)
    return d.UndoSaved(backup=backup, warning=_missing_writes_warning(model, backup))


def plan_upload(context: Context, reseed: Reseed) -> Context:
    """Upload the chosen member's snapshot once it is ready, so that the restore can be undone."""
    member = context.model.record.member(reseed.seed)
    source = candidate_of(context.model, member) if member is not None else None
    if source is None or source.snapshot is None:
        return context
    snapshot = source.snapshot
    snapshot_is_committed = snapshot.committed_revision == snapshot.revision
    committed = snapshot_is_committed or _log_is_committed(context.model, source)
    term = source.log_position.last_term
    return start_undo_backup(context, source.member, snapshot, term, committed=committed)


def _log_is_committed(model: Model, source: Candidate) -> bool:
    """Return whether the whole raft log of `source` is known to be committed.

    By raft's rule, that is so if a quorum stored its last entry during that entry's own term.
    """
    log_end = source.log_position
    # Count the members that have the last entry, and have not moved on to a later term.
    holders = {
        member.name
        for member in model.record.members
        if (report := recovery_report(model, member))
        and 0 < log_end.last_term == report.last_term == report.term
        and report.last_index >= log_end.last_index
    }
    return all(
        has_quorum(len(voter_names & holders), len(voter_names))
        for voter_names in possible_voter_sets(model.record)
    )


def _has_every_write(model: Model, reseed: Reseed, source: Candidate) -> bool:
    """Return whether the stopped member `source` is known to have every acknowledged write."""
    members = model.record.members
    stopped_members = ranked_candidates(model)
    all_data_usable = all(_has_usable_data(member, reseed) for member in members)
    # Without a commit index, it is unknown how far the member's log reaches.
    readable = [candidate for candidate in stopped_members if candidate.log_position.commit_index]
    if all_data_usable and readable == stopped_members:
        return True  # `source` was the best when it was chosen, even if others have been lost since
    # A quorum stored each acknowledged write.  So `source` has them all if every quorum includes a
    # member whose log is no newer than the log of `source`.
    not_ahead = (
        other for other in readable if not other.log_position.ahead_of(source.log_position)
    )
    return _overlaps_every_quorum(model, not_ahead)


def _missing_writes_warning(model: Model, backup: str) -> str:
    """Return the warning that `backup`, which can undo a rollback, may lack the last writes."""
    manifest = copies.backup_index(model).by_name.get(backup)
    writes = f"writes after revision {manifest.revision}" if manifest else "the last writes"
    return f"the undo may lack {writes}, because the newest data was corrupt or could not be copied"


def _backup_containing(model: Model, reseed: Reseed, snapshot: SavedSnapshot) -> str:
    """Return the name of a backup that has all writes in `snapshot`, or "" if there is none yet.

    A rollback needs such an "undo backup" so that it can be reversed.  The one taken before the
    members stopped will do if its change log reaches the snapshot's revision (`-at=end`).
    """
    if _log_reaches(model, reseed, snapshot.revision):
        return reseed.undo_backup
    return model.reseed_view.uploaded_undo  # "" until an upload of `snapshot` is verified


def _log_reaches(model: Model, reseed: Reseed, revision: int) -> bool:
    """Return whether the backup from before the members stopped, with its log, has `revision`."""
    backup = copies.backup_index(model).by_name.get(reseed.undo_backup)
    # Without a change log, equal revisions prove too little: a change of users has no revision.
    if backup is None or not is_log_trusted(model):
        return False
    return last_reachable_revision(copies.stored_log_ranges(model), backup.revision) >= revision


def _overlaps_every_quorum(model: Model, held: Iterable[Candidate]) -> bool:
    """Return whether each acknowledged write is on at least one of the stopped members `held`."""
    names = frozenset(candidate.member.name for candidate in held)
    # If no quorum can form without these members, every quorum included one of them.
    return quorum_impossible(possible_voter_sets(model.record), dead=frozenset(), held=names)


def _copy_failure_key(member: str) -> str:
    """Return the key in `Reseed.failures` for a member whose data cannot be copied."""
    return f"the data of {member}"
