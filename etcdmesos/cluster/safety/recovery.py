"""The gate's rules for reseeds and restores.  `gate.py` states them in prose."""

from __future__ import annotations

from collections.abc import Iterable

from etcdmesos.backups.manifest import Manifest
from etcdmesos.cluster.health.assessment import (
    ELECTION_WITHIN,
    STOPPED,
    assess,
    down,
    has_quorum,
    last_report,
    loading,
    statuses,
    voters,
    writes_stopped_at,
)
from etcdmesos.cluster.membership.own_data import (
    TRIES,
    has_data,
    lacks_room,
    members_awaited,
    out_of_use,
    start_blocked_until,
    wait_for,
)
from etcdmesos.cluster.moving.members import outsiders
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.reseed.members import (
    candidate_of,
    dead,
    failed,
    held,
    in_reach,
    only_learners,
    out_of_reach,
    report_of,
    silent,
    stands,
)
from etcdmesos.cluster.reseed.record import Reseed
from etcdmesos.cluster.reseed.safety import (
    Configuration,
    configurations,
    may_still_serve,
    proven,
    quorum_gone,
)
from etcdmesos.cluster.restore.permission import unable
from etcdmesos.cluster.safety import change_log, copies
from etcdmesos.cluster.safety.acts import ChooseSeed, DiscardSeed, Granted, Verdict, Wait
from etcdmesos.cluster.safety.budget import budget
from etcdmesos.cluster.safety.operations import Operation, blocker
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.cluster.state.settings import ReseedPolicy
from etcdmesos.protocol.member_spec import Down
from etcdmesos.protocol.orders import Seed
from etcdmesos.statemachine.asking import doubling

# Beginning a reseed


def may_reseed_for_operator(model: Model, now: float) -> Verdict:
    """The operator vouches that unreachable members do not serve, and for nothing else."""
    if not quorum_gone(model, now):
        serving = assess(model, now).serving
        return Wait(Reason(Code.QUORUM_NOT_LOST if serving else Code.QUORUM_NOT_KNOWN_LOST))
    if model.settings.artifacts.restorer is None:
        return Wait(Reason(Code.NO_RESTORE_TOOL))
    voting = (m for m in outsiders(model.record) if m in voters(model.record))
    if outside := tuple(m.name for m in voting if not model.ended(m)):
        return Wait(Reason(Code.OUTSIDERS_VOTE, members=outside, arguments=" ".join(outside)))
    if not in_reach(model):
        names = " ".join(m.name for m in model.record.members if m.tasks and not model.ended(m))
        return Wait(Reason(Code.NO_SURVIVOR, arguments=names))
    return Granted(unproven=True)


def may_reseed(model: Model, now: float) -> Verdict:
    """Whether to begin a reseed automatically."""
    settings, watch = model.settings, model.quorum_watch
    if watch is not None and (back := members_awaited(model, now)):
        # Their own data has every acknowledged write; a seed's may not.
        return Wait(*wait_for(model, back, now))
    if isinstance(possible := may_reseed_for_operator(model, now), Wait):
        return possible
    if watch is None:
        return Wait(Reason(Code.QUORUM_NOT_LOST))
    if not settings.auto_reseed:
        return Wait(Reason(Code.AUTO_RESEED_DISABLED))
    if (intact := _stranded(model, now, "reseed") or _down_with_data(model)) is not None:
        return Wait(intact)
    search = change_log.failed_search(model)
    may_be_newer = search or (_backups_unreadable(model) and not change_log.followed(model))
    if may_be_newer and settings.reseed_policy is not ReseedPolicy.TIMEOUT:
        return Wait(Reason(Code.BACKUPS_UNREADABLE, said=search.failure if search else ""))
    setback = model.record.reseed_setback
    if learners := only_learners(model):
        names = tuple(m.name for m in learners)
        return Wait(Reason(Code.LEARNERS_NEED_CONSENT, members=names, said=setback))
    if all(member.corrupt for member in in_reach(model)):
        return Wait(Reason(Code.ONLY_CORRUPT_LEFT, members=tuple(m.name for m in in_reach(model))))
    failures = model.record.reseed_failures
    again = watch.since + doubling(settings.reseed_again, settings.reseed_again_most, failures)
    if now < again:
        return Wait(Reason(Code.RESEED_BACKOFF, said=setback, left=again - now), again)
    verdict = _waited_long_enough(model, watch.waiting_since, now)
    if isinstance(verdict, Wait):
        return verdict
    # Each copy is waited for, and members that have just returned get time to elect a leader.
    ends = [model.lost_at[m.name] + settings.reseed_timeout for m in _just_lost(model, now)]
    if watch.majority_since is not None:
        ends.append(watch.majority_since + min(ELECTION_WITHIN, settings.reseed_timeout))
    until = max(ends, default=now)
    return Wait(Reason(Code.RESEED_TIMEOUT, left=until - now), until) if now < until else verdict


def _backups_unreadable(model: Model) -> bool:
    """Whether the backup target, which may have the newest copy, has failed to list its backups."""
    view = model.backups
    return model.settings.backups is not None and view.catalogue is None and view.failures > 0


def _just_lost(model: Model, now: float) -> list[Member]:
    """The voters whose data may still exist, and has been unreachable for less than
    -reseed-timeout."""
    reach, since = in_reach(model), now - model.settings.reseed_timeout
    return [
        member
        for member in voters(model.record)
        if member not in reach
        and model.lost_at.get(member.name, since) > since
        and (has_data(model, member) or not model.ended(member))
    ]


def _waited_long_enough(model: Model, since: float, now: float) -> Verdict:
    """-reseed-policy and -reseed-timeout, for voters that are neither dead nor reachable."""
    settings = model.settings
    unproven = settings.reseed_policy is ReseedPolicy.TIMEOUT
    possible, ended = configurations(model.record), dead(model)
    if proven(possible, ended, frozenset()):
        return Granted(Reason(Code.TOO_MANY_DEAD), unproven)
    reach = frozenset(member.name for member in in_reach(model))
    others = () if proven(possible, ended, reach) else may_still_serve(possible, ended, reach)
    if others and not unproven:
        return Wait(Reason(Code.SECOND_CLUSTER_POSSIBLE, members=others))
    if vouched := _not_given_up(model, others):
        return Wait(Reason(Code.MESOS_STILL_VOUCHES, members=vouched))
    # A reseed would stop members that are reading their data, and read the same data again.
    loaders = [member for member in model.record.members if loading(model, member)]
    patience = settings.reseed_timeout
    patience += settings.load_limit if _complete_a_quorum(model, loaders, possible) else 0.0
    if now < (at := since + patience):
        return Wait(Reason(Code.RESEED_TIMEOUT, members=others, left=at - now), at)
    outage = float(round(now - writes_stopped_at(model, now)))
    return Granted(Reason(Code.RESEED_TIMEOUT_OVER, seconds=outage), unproven)


def _complete_a_quorum(
    model: Model, members: Iterable[Member], possible: Iterable[Configuration]
) -> bool:
    """Whether some of `members` are silent, and there is a quorum as soon as they answer."""
    silence = frozenset(m.name for m in model.record.members if silent(model, m))
    back = frozenset(member.name for member in members) & silence
    return bool(back) and any(
        has_quorum(len((one - silence) | (one & back)), len(one)) for one in possible
    )


def _stranded(model: Model, now: float, command: str) -> Reason | None:
    """That voters have their data on reachable agents, and only lack what is needed to start."""
    if (lacking := out_of_use(model, now)) is not None:
        return lacking
    if names := tuple(m.name for m in voters(model.record) if lacks_room(model, m)):
        return Reason(Code.DATA_NEEDS_ROOM, members=names, command=command)
    if blocked := [m for m in voters(model.record) if now < start_blocked_until(model, m)]:
        names, cause = tuple(m.name for m in blocked), model.tasks[blocked[0].tasks[-1].id].cause
        return Reason(Code.RESTART_FAILS, members=names, said=cause, command=command)
    return None


def _down_with_data(model: Model) -> Reason | None:
    """That the quorum returns as soon as etcd can run again where executors keep its data."""
    possible, reach = configurations(model.record), in_reach(model)
    full = [member for member in reach if down(model, member) is Down.DISK_FULL]
    if _complete_a_quorum(model, full, possible):
        hosts = tuple(dict.fromkeys(member.hostname for member in full))
        return Reason(Code.DISKS_FULL, members=tuple(m.name for m in full), hosts=hosts)
    crashing = [m for m in reach if down(model, m) is Down.CRASHING and _readable(model, m)]
    if _complete_a_quorum(model, (*full, *crashing), possible):
        return Reason(Code.ETCD_CRASHES, members=tuple(member.name for member in crashing))
    return None


def _readable(model: Model, member: Member) -> bool:
    """Unless its executor cannot read the cluster ID or the revision from the data."""
    report = copies.described(model, member)
    return report is None or bool(report.cluster_id and report.revision)


def _not_given_up(model: Model, names: Iterable[str]) -> tuple[str, ...]:
    """Those of `names` that Mesos has not given up.  It never knew members added by others."""
    members = ((name, model.record.member(name)) for name in names)
    return tuple(name for name, one in members if one is None or not out_of_reach(model, one))


# The seed


def may_stop_old_cluster(model: Model) -> Verdict:
    """If this is granted without `unproven`, no second cluster can serve.  A failed seed counts as
    a second cluster until it has confirmed that it is stopped."""
    reseed = _reseed(model)
    possible, ended, stopped = configurations(model.record), dead(model), held(model)
    running = tuple(name for name in reseed.failed_seeds if not _stopped(model, name))
    others = tuple(dict.fromkeys([*may_still_serve(possible, ended, stopped), *running]))
    if proven(possible, ended, stopped) and not running:
        return Granted(Reason(Code.NO_SECOND_CLUSTER))
    if not reseed.unproven:
        return Wait(Reason(Code.MEMBERS_MAY_SERVE, members=others))
    if vouched := _not_given_up(model, others):
        return Wait(Reason(Code.WAITING_FOR_END, members=vouched))
    return Granted(Reason(Code.MEMBERS_MAY_SERVE, members=others), unproven=True)


def _stopped(model: Model, name: str) -> bool:
    member = model.record.member(name)
    return member is None or model.ended(member) or stands(model, member, *STOPPED)


def may_choose_seed(model: Model, act: ChooseSeed, now: float) -> Verdict:
    """No reachable copy is newer than the snapshot, unless the operator has named the source."""
    reseed, revision = _reseed(model), act.snapshot.revision
    if reseed.living:
        return Granted()
    if act.member.corrupt and not reseed.member and reseed.point is None:
        return Wait(Reason(Code.ONLY_CORRUPT_LEFT, members=(act.member.name,)))
    if isinstance(logged := _no_newer_log(model, act, now), Wait) or reseed.member:
        return logged
    backup = newer_backup(model, act.member, revision)
    promised = revision if backup is None else max(backup.revision, change_log.end(model))
    others = [member for member in in_reach(model) if member != act.member]
    reachable = (*(copies.of_member(model, m) for m in others), *copies.of_strays(model))
    verdict = _none_newer(reachable, promised)
    if isinstance(verdict, Wait):
        return verdict
    lost = tuple(m.name for m in _just_lost(model, now) if not _measured_below(model, m, act))
    if lost and not reseed.by_operator:
        return Wait(Reason(Code.COPY_JUST_LOST, members=lost))
    doubt = None
    if backup is not None:
        code = Code.BACKUP_NEWER if promised == backup.revision else Code.BACKUP_WITH_LOG
        doubt = Reason(code, backup=backup.name, revision=promised)
    elif _backups_unknown(model, revision):
        doubt = Reason(Code.BACKUPS_NOT_READ)
        if reseed.by_operator and _backups_unreadable(model):
            return Granted()
    elif ahead := tuple(m.name for m in others if _may_be_ahead(model, m, act)):
        doubt = Reason(Code.COPY_MAY_BE_NEWER, members=ahead, seed=act.member.name)
        if reseed.by_operator:
            return Granted()
    return Granted() if doubt is None else _by_policy(model, doubt, model.reseeding.since, now)


def _no_newer_log(model: Model, act: ChooseSeed, now: float) -> Verdict:
    """The snapshot has all that the change log can add to it."""
    reseed, name, revision = _reseed(model), act.member.name, act.snapshot.revision
    if not change_log.applies(model, act.member):
        return Granted()
    search = change_log.search_for(model, act.member)
    if search is None:
        return Wait(Reason(Code.LOG_NOT_READ, member=name))
    if search.found.last > revision and change_log.NOT_EXTENDED not in reseed.failures:
        return Wait(Reason(Code.LOG_NEWER, member=name, has=revision, revision=search.found.last))
    if change_log.complete(model, search) or (search.failure and reseed.by_operator):
        return Granted()
    doubt = Reason(Code.LOG_NOT_READ, member=name, said=search.failure)
    return _by_policy(model, doubt, model.reseeding.since, now)


def _backups_unknown(model: Model, revision: int) -> bool:
    """Whether the backup target may have a backup above `revision` that was never listed."""
    unlisted = model.settings.backups is not None and model.backups.catalogue is None
    return unlisted and not (change_log.followed(model) and revision >= change_log.end(model))


def newer_backup(model: Model, member: Member, revision: int) -> Manifest | None:
    """The backup that the reseed in progress should use, with its change log, instead of that
    member's snapshot of `revision`."""
    reseed = _reseed(model)
    backup = copies.newest_backup(model, damaged=reseed.failures)
    if backup is None or reseed.point is not None or reseed.member:
        return None
    better = backup.revision > revision or change_log.prefers(model, backup, member, revision)
    return backup if better else None


def _none_newer(others: Iterable[copies.Copy], revision: int) -> Verdict:
    newest = max(others, key=lambda copy: copy.revision, default=None)
    if newest is None or newest.revision <= revision:
        return Granted()
    return Wait(Reason(Code.COPY_NEWER, holder=newest.holder, has=newest.revision, kept=revision))


def _measured_below(model: Model, member: Member, act: ChooseSeed) -> bool:
    """Whether `member` was stopped, and then reported no more than the seed has."""
    report = last_report(model, member)
    if report is None or report.standing not in STOPPED or not report.commit_index:
        return member.name in _reseed(model).failed_seeds
    revision = copies.of_member(model, member).revision
    complete = report.snapshot is not None and report.snapshot.applied_index >= report.commit_index
    behind = complete or report.commit_index <= act.commit_index
    return behind and revision <= act.snapshot.revision


def _may_be_ahead(model: Model, member: Member, act: ChooseSeed) -> bool:
    """Whether its log has more committed entries than the seed's, and no snapshot shows whether
    they are writes."""
    other = candidate_of(model, member)
    if other is None or _reseed(model).point is not None:
        return False
    return other.snapshot is None and other.commit_index > act.commit_index


def _by_policy(model: Model, doubt: Reason, since: float, now: float) -> Verdict:
    """For a copy that may be newer and can't be read: -reseed-policy decides how long to wait."""
    if model.settings.reseed_policy is not ReseedPolicy.TIMEOUT:
        return Wait(doubt)
    until = since + model.settings.reseed_timeout
    return Wait(doubt, until) if now < until else Granted(doubt)


def may_discard_seed(model: Model, act: DiscardSeed, now: float) -> Verdict:
    """A seed serves clients as soon as it has started, before this scheduler has verified it."""
    seed, record = act.seed, model.record
    if failed(report_of(model, seed), Seed) or (model.ended(seed) and not has_data(model, seed)):
        return Granted()
    restarts = model.restarts.get(seed.name)
    if seed not in in_reach(model):
        doubt = Reason(Code.SEED_MAY_HAVE_WRITES, member=seed.name)
        if model.ended(seed) and restarts is not None and restarts.tries >= TRIES:
            return Granted(doubt)
        if lacks_room(model, seed):
            return Wait(doubt)
        return _by_policy(model, doubt, act.since, now)
    view, report = model.view(seed.name), copies.described(model, seed)
    shown = [one for one in (view.latest, report) if one and one.cluster_id != record.cluster_id]
    if any(one.revision > _first_revision(model) for one in shown):
        return Wait(Reason(Code.SEED_HAS_WRITES, member=seed.name))
    # Its executor may see it serve although this scheduler's probes do not get through.
    unseen = view.latest is None or view.failing_since is not None
    if unseen and any(status.healthy for status in statuses(model, seed)):
        return Wait(Reason(Code.SEED_MAY_HAVE_WRITES, member=seed.name))
    return Granted()


def _first_revision(model: Model) -> int:
    """The revision at which the seed starts."""
    reseed, restore = model.record.reseed, model.record.restore
    if reseed is not None and reseed.chosen is not None:
        return reseed.chosen.revision + reseed.chosen.bump
    assert restore is not None
    assert restore.point is not None
    return restore.point.revision + restore.bump


def _reseed(model: Model) -> Reseed:
    assert model.record.reseed is not None
    return model.record.reseed


# Restores


def may_restore_lost(model: Model, now: float) -> Verdict:
    """Whether to restore a lost cluster automatically."""
    settings, record = model.settings, model.record
    if not settings.restore.automatic:
        return Wait(Reason(Code.RESTORE_NOT_AUTOMATIC))
    if record.restore is not None:
        return Wait(Reason(Code.RESTORE_FAILED_BEFORE))
    if record.restores:
        # The saved time may be from a clock that was ahead; it can't be later than the loss.
        restored_at = min(record.restores[-1].at - settings.wall_clock, model.phase_since)
        if now < (again := restored_at + settings.restore.not_again):
            return Wait(Reason(Code.LOST_AGAIN), again)
    reason = unable(model) or _stranded(model, now, "restore")
    if reason is None and (strays := model.strays()):
        # Each is stopped, unless it has the newest copy.
        reason = Reason(Code.WAITING_FOR_END, members=tuple(sorted(strays)))
    return Granted() if reason is None else Wait(reason)


def may_restore_over_living(model: Model, now: float) -> Verdict:
    """No other operation uses a member, and a backup that was begun since then undoes it."""
    if (other := blocker(model, Operation.PREPARE_RESTORE, now)) is not None:
        return Wait(other)
    if busy := budget(model, now).busy:
        return Wait(Reason(Code.DEFRAGMENTING, member=busy[0]))
    order, view = model.restore_prepared(), model.backups
    asked = order.saving_since if order is not None else None
    recent = asked is not None and view.last_begun is not None and view.last_begun >= asked
    if recent and view.last is not None and view.last.cluster_id == model.record.cluster_id:
        return Granted()
    return Wait(Reason(Code.BACKING_UP_FIRST))
