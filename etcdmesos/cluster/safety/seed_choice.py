"""The gate accepts the seed of a reseed only if no other copy is newer.

The gate waits for a copy that is known to be newer until the operator names another copy.
-reseed-policy applies only to copies that may be newer.
"""

from __future__ import annotations

from collections.abc import Iterator

from etcdmesos.backups.manifest import Manifest
from etcdmesos.cluster.queries import copies
from etcdmesos.cluster.queries.known_backups import missing_backups
from etcdmesos.cluster.queries.members import STOPPED, last_report, reachable_members
from etcdmesos.cluster.queries.own_data import has_data
from etcdmesos.cluster.queries.protections import in_force, reseed_timeout, unread_backups
from etcdmesos.cluster.queries.quorum import voters
from etcdmesos.cluster.queries.seed_candidates import Candidate, candidate_of
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.safety import change_log
from etcdmesos.cluster.safety.acts import ChooseSeed, Granted, Verdict, Wait
from etcdmesos.cluster.safety.missing_data import wait_for_look, wait_for_more_data
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.cluster.state.reseed import LogSearch, Reseed
from etcdmesos.etcd.raft_log import shared_revision
from etcdmesos.protocol.orders import SavedSnapshot

_THE_LOG = "the change log"


def may_choose_seed(model: Model, act: ChooseSeed, now: float) -> Verdict:
    """Grant the seed if no reachable copy is newer, or the operator has named the source."""
    reseed = _reseed(model)
    if reseed.cluster_was_serving:
        return Wait(Reason(Code.BACKING_UP_FIRST)) if reseed.undo_pending else Granted()
    if act.member.corrupt and not reseed.member and reseed.point is None:
        return Wait(Reason(Code.ONLY_CORRUPT_LEFT, members=(act.member.name,)))
    if isinstance(log_verdict := _no_newer_log(model, act, now), Wait) or reseed.member:
        return log_verdict
    backup = newer_backup(model, act.member, act.snapshot)
    backup_revision = 0 if backup is None else revision_beyond(model, backup, act.snapshot)
    if isinstance(verdict := _none_newer(model, act, backup_revision), Wait):
        return verdict
    lost = tuple(m.name for m in recently_lost(model, now) if not _measured_below(model, m, act))
    if lost and not reseed.by_operator:
        return Wait(Reason(Code.COPY_JUST_LOST, members=lost))
    # This wait is already over unless another scheduler began the reseed.
    if not reseed.by_operator and (
        wait := wait_for_unread_backups(model, model.mesos.subscribed_at, now)
    ):
        return wait
    if backup is None:
        doubt = _possibly_newer_copy(model, act)
    else:
        promised = max(backup.revision, change_log.last_revision(model))
        code = Code.BACKUP_NEWER if promised == backup.revision else Code.BACKUP_WITH_LOG
        doubt = Reason(code, backup=backup.name, revision=promised)
        if backup_revision:
            return Wait(unreadable_copy(model, None) or doubt)
    verdict = Granted() if doubt is None else by_policy(model, doubt, model.reseed_view.since, now)
    return verdict if isinstance(verdict, Wait) else _wait_for_missing_data(model, now) or verdict


def _wait_for_missing_data(model: Model, now: float) -> Wait | None:
    if _reseed(model).by_operator:
        return wait_for_look(model, now, by_operator=True)
    return wait_for_more_data(model, now) or wait_for_look(model, now)


def _possibly_newer_copy(model: Model, act: ChooseSeed) -> Reason | None:
    """Return a blocker if a copy may be newer and the operator has not waived it, or None."""
    requested = _reseed(model).by_operator
    if _backups_unknown(model, act.snapshot.committed):
        doubt = Reason(Code.BACKUPS_NOT_READ, said=missing_backups(model))
        return None if requested and backups_unreadable(model) else doubt
    ahead = tuple(
        other.member.name for other in _candidates_ahead(model, act) if other.snapshot is None
    )
    if requested or not ahead:
        return None
    return Reason(Code.COPY_MAY_BE_NEWER, members=ahead, seed=act.member.name)


def _no_newer_log(model: Model, act: ChooseSeed, now: float) -> Verdict:
    """Grant the seed if its snapshot has all that the change log can add, or adding it failed."""
    reseed, name, revision = _reseed(model), act.member.name, act.snapshot.committed
    if not change_log.applies(model, act.member):
        return Granted()
    search = change_log.search_for(model, act.member)
    if search is None:
        return Wait(Reason(Code.LOG_NOT_READ, member=name))
    if search.continuation.last > revision and change_log.NOT_EXTENDED not in reseed.failures:
        return Wait(
            Reason(Code.LOG_NEWER, member=name, has=revision, revision=search.continuation.last)
        )
    if change_log.is_complete(model, search):
        return Granted()
    doubt = Reason(Code.LOG_NOT_READ, member=name, said=search.failure)
    if change_log.last_revision(model) > search.continuation.last and not reseed.member:
        return Wait(unreadable_copy(model, search) or doubt)
    if search.failure and reseed.by_operator:
        return Granted()
    return by_policy(model, doubt, model.reseed_view.since, now)


def unreadable_copy(model: Model, search: LogSearch | None) -> Reason | None:
    """Return a blocker if a backup or the stored log is known to be newer and is unreadable."""
    if (unread := model.unread_backup) is not None:
        return Reason(
            Code.NEWER_COPY_UNREADABLE,
            holder=f"backup {unread.source.name}",
            has=unread.revision,
            member=unread.survivor,
            kept=unread.survivor_revision,
            said=unread.failure,
        )
    if (
        search is None
        or not search.failure
        or change_log.last_revision(model) <= search.continuation.last
    ):
        return None
    return Reason(
        Code.NEWER_COPY_UNREADABLE,
        holder=_THE_LOG,
        has=change_log.last_revision(model),
        member=search.member,
        kept=search.continuation.last,
        said=search.failure,
    )


def _backups_unknown(model: Model, revision: int) -> bool:
    """Return whether the backup target may have an unlisted backup above `revision`."""
    unlisted = model.settings.backups is not None and model.backups.catalogue is None
    return (unlisted or backups_unreadable(model)) and not (
        change_log.followed(model) and revision >= change_log.last_revision(model)
    )


def newer_backup(model: Model, member: Member, snapshot: SavedSnapshot) -> Manifest | None:
    """Return the backup that the reseed should use instead of the member's snapshot, or None."""
    reseed = _reseed(model)
    backup = copies.newest_backup(model, damaged=reseed.failures)
    if backup is None or reseed.point is not None or reseed.member:
        return None
    newer = backup.revision > _shared_revision(snapshot, backup.term)
    return (
        backup
        if newer or change_log.prefers_backup(model, backup, member, snapshot.committed)
        else None
    )


def revision_beyond(model: Model, backup: Manifest, snapshot: SavedSnapshot) -> int:
    """Return the revision of `backup` with the change log if it exceeds `snapshot`, or 0."""
    revision = max(backup.revision, change_log.last_revision(model))
    return revision if revision > snapshot.committed else 0


def _shared_revision(snapshot: SavedSnapshot, term: int) -> int:
    return shared_revision(snapshot.revision, snapshot.tail, term)


def _none_newer(model: Model, act: ChooseSeed, backup_revision: int) -> Verdict:
    """Grant the seed unless a reachable copy is newer than its snapshot and `backup_revision`."""
    newer = [copy for copy in _newer_copies(model, act) if copy[0] > backup_revision]
    if not newer:
        return Granted()
    revision, holder = max(newer)
    kept = backup_revision or act.snapshot.committed
    return Wait(Reason(Code.COPY_NEWER, holder=holder, has=revision, kept=kept))


def _newer_copies(model: Model, act: ChooseSeed) -> Iterator[tuple[int, str]]:
    """Yield (revision, holder) for each reachable copy with writes that the snapshot lacks."""
    members = (copies.copy_of_member(model, m) for m in reachable_members(model) if m != act.member)
    for copy in (*members, *copies.copies_of_strays(model)):
        if copy.revision > act.snapshot.revision:
            yield copy.revision, copy.holder
    for other in _candidates_ahead(model, act):
        revision = other.snapshot.revision if other.snapshot else other.own_revision
        term = other.position.last_term
        if term and revision > _shared_revision(act.snapshot, term):
            yield revision, other.member.name
    search = change_log.search_for(model, act.member)
    if search is not None and search.continuation.last > act.snapshot.committed:
        yield search.continuation.last, _THE_LOG
    for origin in model.record.recoveries:
        # A new member has nothing until the leader has sent it the data.
        if origin.generation == model.record.generation and origin.revision > act.snapshot.revision:
            yield origin.revision, "the snapshot that this cluster started from"


def _candidates_ahead(model: Model, act: ChooseSeed) -> Iterator[Candidate]:
    """Return the reachable members whose raft logs are more up to date than the seed's log."""
    others = filter(None, (candidate_of(model, member) for member in reachable_members(model)))
    return (other for other in others if other.position.ahead_of(act.position))


def _measured_below(model: Model, member: Member, act: ChooseSeed) -> bool:
    """Return whether `member` was stopped, and then reported no data that the seed lacks."""
    report = last_report(model, member)
    if report is None or report.standing not in STOPPED or not report.commit_index:
        return member.name in _reseed(model).failed_seeds
    if copies.copy_of_member(model, member).revision > act.snapshot.revision:
        return False
    snapshot = report.complete_snapshot
    included = snapshot is not None and snapshot.revision <= _shared_revision(
        act.snapshot, report.last_term
    )
    return included or not report.position.ahead_of(act.position)


def by_policy(model: Model, doubt: Reason, since: float, now: float) -> Verdict:
    """Apply -reseed-policy to the wait for an unreadable copy that may be newer."""
    if in_force(model).proven_reseed:
        return Wait(doubt)
    until = since + reseed_timeout(model)
    return Wait(doubt, until) if now < until else Granted(doubt)


def wait_for_unread_backups(model: Model, since: float, now: float) -> Wait | None:
    """Apply -reseed-policy to backups that this scheduler is not configured to read."""
    doubt = unread_backups(model)
    verdict = doubt and by_policy(model, doubt, since, now)
    return verdict if isinstance(verdict, Wait) else None


def backups_unreadable(model: Model) -> bool:
    """Return whether the target, which may have the newest copy, failed to list its backups."""
    view = model.backups
    failed = model.settings.backups is not None and view.catalogue is None and view.failures > 0
    return failed or bool(missing_backups(model))


def recently_lost(model: Model, now: float) -> list[Member]:
    """Return the voters that may still have data and became unreachable within -reseed-timeout."""
    reachable, since = reachable_members(model), now - reseed_timeout(model)
    return [
        member
        for member in voters(model.record)
        if member not in reachable
        and model.member_lost_at.get(member.name, since) > since
        and (has_data(model, member) or not model.has_exited(member))
    ]


def _reseed(model: Model) -> Reseed:
    assert model.record.reseed is not None
    return model.record.reseed
