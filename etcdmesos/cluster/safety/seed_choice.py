"""The gate accepts the seed of a reseed only if no other copy is newer.

The gate waits for a copy that is known to be newer until the operator names another copy.
-reseed-policy applies only to copies that may be newer.
"""

from collections.abc import Iterator, Sequence

from etcdmesos.backups.manifest import Manifest
from etcdmesos.cluster.queries import copies
from etcdmesos.cluster.queries.known_backups import (
    describe_missing_backup,
    has_other_target,
    restore_advice,
)
from etcdmesos.cluster.queries.members import ETCD_STOPPED_STATES, last_report, reachable_members
from etcdmesos.cluster.queries.own_data import exited_with_data
from etcdmesos.cluster.queries.quorum import voters
from etcdmesos.cluster.queries.seed_candidates import Candidate, candidate_of
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.safety import change_log
from etcdmesos.cluster.safety.acts import ChooseSeed, Granted, Verdict, Wait
from etcdmesos.cluster.safety.missing_data import wait_for_data_search, wait_for_remaining_disks
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.cluster.state.reseed import LogSearch, Reseed
from etcdmesos.etcd.raft_log import shared_revision
from etcdmesos.protocol.orders import SavedSnapshot

_CHANGE_LOG_NAME = "the change log"


def may_choose_seed(model: Model, act: ChooseSeed, now: float) -> Verdict:
    """Decide whether a reseed may start its new cluster from the snapshot in `act`.

    No reachable member, backup or change log may have newer data, unless the operator has named the
    source.
    """
    reseed = _current_reseed(model)
    if reseed.cluster_was_serving:
        # A rollback is meant to use older data.  It only waits for the backup that can undo it.
        return Wait(Reason(Code.BACKING_UP_FIRST)) if reseed.undo_pending else Granted()
    named_by_operator = bool(reseed.requested_seed)
    restores_backup = reseed.restore_point is not None
    if act.member.corrupt and not named_by_operator and not restores_backup:
        return Wait(
            Reason(Code.ONLY_CORRUPT_LEFT, members=(act.member.name,), **restore_advice(model))
        )
    log_verdict = _grant_unless_log_is_newer(model, act, now)
    if isinstance(log_verdict, Wait) or named_by_operator:
        return log_verdict
    verdict = _grant_unless_newer_data_may_exist(model, act, now)
    if isinstance(verdict, Wait):
        return verdict
    return _wait_for_missing_data(model, now) or verdict


def _grant_unless_newer_data_may_exist(model: Model, act: ChooseSeed, now: float) -> Verdict:
    """Grant reseeding from `act.snapshot` unless a member or a backup may have newer data.

    A "copy" is the data in any one place, such as a member, a backup or the change log.  Check the
    copies known to be newer, then those out of reach, and last those that are only possibly newer,
    for which -reseed-policy decides how long to wait.
    """
    backup = newer_backup(model, act.member, act.snapshot)
    # This is also 0 for a backup that is preferred only because its etcd users may be newer.
    newer_backup_revision = (
        0 if backup is None else backup_revision_if_newer(model, backup, act.snapshot)
    )
    verdict = _grant_unless_copy_is_newer(model, act, newer_backup_revision)
    if isinstance(verdict, Wait):
        return verdict
    if wait := _wait_for_copies_out_of_reach(model, act, now):
        return wait
    if backup is None:
        blocker = _possibly_newer_copy_blocker(model, act)
    else:
        blocker = _newer_backup_reason(model, backup)
    if blocker is None:
        return Granted()
    if newer_backup_revision:  # the backup is known to be newer, so no timeout applies
        # If reading the backup has failed, report that.  `search=None` omits change log errors.
        return Wait(unreadable_copy_reason(model, search=None) or blocker)
    return verdict_by_policy(model, blocker, model.reseed_view.since, now)


def _wait_for_copies_out_of_reach(model: Model, act: ChooseSeed, now: float) -> Wait | None:
    """Delay an automatic reseed for missing members or unread backups, or return None.

    Either may have writes that `act.snapshot` lacks.
    """
    if _current_reseed(model).by_operator:
        return None
    away = [m for m in members_away(model) if not _snapshot_has_writes_of(model, m, act)]
    if wait := wait_for_members_away(model, away, "reseed", now):
        return Wait(wait.reason)
    # A scheduler that took over during the reseed may lack the flags to read the backups.  So that
    # wait counts from the takeover, when it subscribed to Mesos.
    return wait_for_unread_backups(model, model.mesos.subscribed_at, now)


def _newer_backup_reason(model: Model, backup: Manifest) -> Reason:
    """Return the reason to wait for `backup`, with the revision that it or the log reaches."""
    revision_with_log = max(backup.revision, change_log.last_revision(model))
    code = Code.BACKUP_NEWER if revision_with_log == backup.revision else Code.BACKUP_WITH_LOG
    return Reason(code, backup=backup.name, revision=revision_with_log)


def _wait_for_missing_data(model: Model, now: float) -> Wait | None:
    """Delay the reseed until the agents are checked again for missing data, or return None.

    That data may be newer than the snapshot that the reseed would use.
    """
    if _current_reseed(model).by_operator:
        return wait_for_data_search(model, now, by_operator=True)
    # One member's data may just have reappeared because an operator is mounting the disks one by
    # one.  Wait for the rest, since nobody has asked to reseed now.
    return wait_for_remaining_disks(model, now) or wait_for_data_search(model, now)


def _possibly_newer_copy_blocker(model: Model, act: ChooseSeed) -> Reason | None:
    """Return a blocker if a backup or another member may be newer than `act.snapshot`, or None."""
    by_operator = _current_reseed(model).by_operator
    if _may_have_unlisted_backup(model, act.snapshot.committed_revision):
        backups_not_read = Reason(Code.BACKUPS_NOT_READ, said=describe_missing_backup(model))
        # An operator's reseed skips a target that has failed, but waits for a read in progress.
        return None if by_operator and backups_unreadable(model) else backups_not_read
    # These members have newer raft logs, but no snapshot yet that would show their revision.
    ahead = tuple(
        other.member.name for other in _candidates_ahead(model, act) if other.snapshot is None
    )
    if by_operator or not ahead:
        return None
    return Reason(Code.COPY_MAY_BE_NEWER, members=ahead, seed=act.member.name)


def _grant_unless_log_is_newer(model: Model, act: ChooseSeed, now: float) -> Verdict:
    """Grant reseeding from `act.snapshot` unless the change log can still add writes to it."""
    reseed = _current_reseed(model)
    name = act.member.name
    snapshot_revision = act.snapshot.committed_revision
    if not change_log.may_extend_snapshot(model, act.member):
        return Granted()
    # The search finds the log's writes after the snapshot, up to revision `continuation.last`.
    search = change_log.search_result_for(model, act.member)
    if search is None:
        return Wait(Reason(Code.LOG_NOT_READ, member=name))
    log_revision = search.continuation.last
    replay_failed = change_log.SNAPSHOT_REPLAY_FAILED in reseed.failures
    if log_revision > snapshot_revision and not replay_failed:
        return Wait(
            Reason(Code.LOG_NEWER, member=name, has=snapshot_revision, revision=log_revision)
        )
    if change_log.is_complete(model, search):
        return Granted()
    return _verdict_on_unread_log(model, name, search, now)


def _verdict_on_unread_log(model: Model, name: str, search: LogSearch, now: float) -> Verdict:
    """Decide whether to reseed from the member `name` although the change log is not fully read."""
    reseed = _current_reseed(model)
    log_not_read = Reason(Code.LOG_NOT_READ, member=name, said=search.failure)
    # Wait without a timeout for writes that are known to exist, unless the operator named the seed.
    log_known_newer = change_log.last_revision(model) > search.continuation.last
    if log_known_newer and not reseed.requested_seed:
        return Wait(unreadable_copy_reason(model, search) or log_not_read)
    # Newer writes are possible but not certain.  An operator's reseed skips a failed target.
    if search.failure and reseed.by_operator:
        return Granted()
    return verdict_by_policy(model, log_not_read, model.reseed_view.since, now)


def unreadable_copy_reason(model: Model, search: LogSearch | None) -> Reason | None:
    """Return a blocker if a backup or the change log is newer than the members, but unreadable."""
    # In the reason, `has` is the unreadable copy's revision, `kept` is the one that can be reached
    # without it, and `said` is the error.
    if (unread := model.unread_backup) is not None:
        return Reason(
            Code.NEWER_COPY_UNREADABLE,
            holder=f"backup {unread.source.name}",
            has=unread.revision,
            member=unread.survivor,
            kept=unread.survivor_revision,
            said=unread.failure,
        )
    if search is None or not search.failure:
        return None
    if change_log.last_revision(model) <= search.continuation.last:
        return None  # reading the log failed, but only after every known revision was found
    return Reason(
        Code.NEWER_COPY_UNREADABLE,
        holder=_CHANGE_LOG_NAME,
        has=change_log.last_revision(model),
        member=search.member,
        kept=search.continuation.last,
        said=search.failure,
    )


def _may_have_unlisted_backup(model: Model, revision: int) -> bool:
    """Return whether the backup target may have an unlisted backup above `revision`."""
    unlisted = model.settings.backups is not None and model.backups.catalogue is None
    if not unlisted and not backups_unreadable(model):
        return False
    # If this scheduler kept the change log up to date, no backup is newer than the log's end.
    return not change_log.was_kept_current(model) or revision < change_log.last_revision(model)


def newer_backup(model: Model, member: Member, snapshot: SavedSnapshot) -> Manifest | None:
    """Return the backup that the reseed should use instead of the member's snapshot, or None."""
    reseed = _current_reseed(model)
    backup = copies.newest_backup(model, damaged=reseed.failures)
    # A backup may have been chosen already, or the operator may have named a member.
    source_is_fixed = reseed.restore_point is not None or reseed.requested_seed
    if backup is None or source_is_fixed:
        return None
    # A backup from a later raft term may have other writes in place of the snapshot's uncommitted
    # ones.  So it is newer if it goes beyond the revisions that both surely have in common.
    newer = backup.revision > _last_common_revision(snapshot, backup.term)
    # Otherwise it can still be better: the change log may fail to apply to the snapshot, or the
    # backup may have newer etcd users.
    if newer or change_log.prefers_backup(model, backup, member, snapshot.committed_revision):
        return backup
    return None


def backup_revision_if_newer(model: Model, backup: Manifest, snapshot: SavedSnapshot) -> int:
    """Return the newest revision that `backup` and the change log can restore.

    Return 0 if `snapshot` already has that revision, so that they add nothing.
    """
    revision = max(backup.revision, change_log.last_revision(model))
    return revision if revision > snapshot.committed_revision else 0


def _last_common_revision(snapshot: SavedSnapshot, term: int) -> int:
    """Return the last revision at which `snapshot` surely matches other data from raft `term`.

    A snapshot made from a stopped member's data includes the end of its raft log (`tail`), which
    may be uncommitted.  A leader of a later term may have replaced those entries.
    """
    return shared_revision(snapshot.revision, snapshot.tail, term)


def _grant_unless_copy_is_newer(model: Model, act: ChooseSeed, backup_revision: int) -> Verdict:
    """Grant reseeding from `act.snapshot` unless a reachable copy of the data is newer.

    `backup_revision` is the revision of a backup that is newer than the snapshot, or 0.  Copies
    that are no newer than that backup do not count.
    """
    newer = [
        (revision, holder)
        for revision, holder in _newer_copies(model, act)
        if revision > backup_revision
    ]
    if not newer:
        return Granted()
    revision, holder = max(newer)
    kept_revision = backup_revision or act.snapshot.committed_revision
    return Wait(Reason(Code.COPY_NEWER, holder=holder, has=revision, kept=kept_revision))


def _newer_copies(model: Model, act: ChooseSeed) -> Iterator[tuple[int, str]]:
    """Yield (revision, holder) for each reachable holder of writes that `act.snapshot` lacks.

    A holder is a member, a task of no member, the change log, or the cluster's first snapshot.
    """
    members = (copies.copy_of_member(model, m) for m in reachable_members(model) if m != act.member)
    for copy in (*members, *copies.copies_of_strays(model)):
        if copy.revision > act.snapshot.revision:
            yield copy.revision, copy.holder
    # A later leader may have replaced the snapshot's uncommitted writes by others with the same
    # revisions.  So a member with a newer raft log counts from where the histories can diverge.
    for other in _candidates_ahead(model, act):
        # Prefer the snapshot's revision, because `own_revision` omits uncommitted writes.
        revision = other.snapshot.revision if other.snapshot else other.own_revision
        term = other.log_position.last_term
        if term and revision > _last_common_revision(act.snapshot, term):
            yield revision, other.member.name
    # The change log has only committed writes, so compare it with the committed revision.
    search = change_log.search_result_for(model, act.member)
    if search is not None and search.continuation.last > act.snapshot.committed_revision:
        yield search.continuation.last, _CHANGE_LOG_NAME
    # A new member is empty until the leader has sent it the data.  Its data can therefore be older
    # than the snapshot from which this cluster was reseeded or restored.
    for recovery in model.record.recoveries:
        started_this_cluster = recovery.generation == model.record.generation
        if started_this_cluster and recovery.revision > act.snapshot.revision:
            yield recovery.revision, "the snapshot that this cluster started from"


def _candidates_ahead(model: Model, act: ChooseSeed) -> Iterator[Candidate]:
    """Return the stopped, reachable members whose raft logs are ahead of that of `act.member`."""
    others = filter(None, (candidate_of(model, member) for member in reachable_members(model)))
    return (other for other in others if other.log_position.ahead_of(act.position))


def _snapshot_has_writes_of(model: Model, member: Member, act: ChooseSeed) -> bool:
    """Return whether the last report of `member` proves that `act.snapshot` has all its writes.

    `act` proposes that snapshot, taken from another member, as the data of the new cluster.
    """
    report = last_report(model, member)
    if report is None or report.standing not in ETCD_STOPPED_STATES or not report.commit_index:
        # Only a report from a stopped etcd shows its final revision.  Without one, ignore the
        # member only if this reseed has already failed to start the new cluster on it.
        return member.name in _current_reseed(model).failed_seeds
    member_revision = copies.copy_of_member(model, member).revision
    if member_revision > act.snapshot.revision:
        return False
    # Revisions alone prove too little: a later leader may have replaced uncommitted entries by
    # other writes.  So require one of two proofs: a snapshot of all the member's data ends before
    # the histories can diverge, or its raft log is not ahead of the proposed member's.
    member_snapshot = report.complete_snapshot
    seed_has_its_writes = (
        member_snapshot is not None
        and member_snapshot.revision <= _last_common_revision(act.snapshot, report.last_term)
    )
    return seed_has_its_writes or not report.position.ahead_of(act.position)


def verdict_by_policy(model: Model, reason: Reason, since: float, now: float) -> Verdict:
    """Decide by -reseed-policy how long to wait for unreadable data that may be the newest.

    The policy `proven` waits without a deadline.  Otherwise the wait ends -reseed-timeout after
    `since`.  `reason` says where that data is.
    """
    if model.settings.needs_proof:
        return Wait(reason)
    until = since + model.settings.reseed_timeout
    return Wait(reason, until) if now < until else Granted(reason)


def wait_for_unread_backups(model: Model, since: float, now: float) -> Wait | None:
    """Return a Wait if this scheduler lacks the flags to read the backups, or None.

    The backups may have the newest data.  -reseed-policy says how long to wait from `since`.
    """
    if not has_other_target(model):
        return None
    blocker = Reason(Code.BACKUPS_NOT_CONFIGURED, flags=str(model.record.backup_target))
    verdict = verdict_by_policy(model, blocker, since, now)
    return verdict if isinstance(verdict, Wait) else None


def backups_unreadable(model: Model) -> bool:
    """Return whether the backups could not be listed, or the newest known one is missing."""
    view = model.backups
    failed = model.settings.backups is not None and view.catalogue is None and view.failures > 0
    return failed or bool(describe_missing_backup(model))


def members_away(model: Model) -> list[Member]:
    """Return the voters that cannot be reached, and whose data is not known to be gone.

    A task's exit does not prove that: its machine may only be shut down.
    """
    reachable = reachable_members(model)
    missing = (member for member in voters(model.record) if member not in reachable)
    return [m for m in missing if exited_with_data(model, m) or not model.has_exited(m)]


def wait_for_members_away(
    model: Model, away: Sequence[Member], command: str, now: float
) -> Wait | None:
    """Return a Wait for the members `away`, which the operator's `command` ends, or None.

    With -reseed-policy=timeout, each gets only -reseed-timeout from its loss.
    """
    if away and model.settings.needs_proof:
        names = tuple(member.name for member in away)
        hosts = tuple(dict.fromkeys(member.hostname or member.host for member in away))
        return Wait(Reason(Code.COPY_AWAY, members=names, hosts=hosts, command=command))
    timeout = model.settings.reseed_timeout
    deadlines = {
        member.name: lost_at + timeout
        for member in away
        if (lost_at := model.member_view(member.name).lost_at) is not None
        and now < lost_at + timeout
    }
    if not deadlines:
        return None
    return Wait(Reason(Code.COPY_JUST_LOST, members=tuple(deadlines)), max(deadlines.values()))


def _current_reseed(model: Model) -> Reseed:
    """Return the reseed in progress, which must exist."""
    assert model.record.reseed is not None
    return model.record.reseed
