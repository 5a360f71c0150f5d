"""These rules of the gate cover reseeds and restores.  `gate.py` states them in prose."""

from __future__ import annotations

from collections.abc import Iterable

from etcdmesos.cluster.queries import copies
from etcdmesos.cluster.queries.addresses import is_readdressed, readdressed_names
from etcdmesos.cluster.queries.busy_members import is_loading
from etcdmesos.cluster.queries.expiry import expired_voters
from etcdmesos.cluster.queries.health import ELECTION_SECONDS, assess, writes_stopped_at
from etcdmesos.cluster.queries.known_backups import missing_backups
from etcdmesos.cluster.queries.launch_blockers import restore_blocker
from etcdmesos.cluster.queries.members import (
    STOPPED,
    dead_names,
    down_reason,
    external_members,
    is_silent,
    is_unreachable,
    only_learners,
    reachable_members,
    statuses,
)
from etcdmesos.cluster.queries.own_data import (
    MAX_RESTARTS,
    has_data,
    lack_of,
    members_awaited,
    restart_blocker,
    start_blocked_until,
    wait_for,
)
from etcdmesos.cluster.queries.protections import in_force, reseed_timeout
from etcdmesos.cluster.queries.quorum import (
    Configuration,
    configurations,
    has_quorum,
    may_still_serve,
    quorum_impossible,
    voters,
)
from etcdmesos.cluster.queries.quorum_loss import quorum_gone
from etcdmesos.cluster.queries.recovery_attempt import (
    command_failure,
    held_names,
    report_of,
    reports_state,
)
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.safety import change_log
from etcdmesos.cluster.safety.acts import DiscardSeed, Granted, Verdict, Wait
from etcdmesos.cluster.safety.budget import budget
from etcdmesos.cluster.safety.missing_data import wait_for_look, wait_for_more_data
from etcdmesos.cluster.safety.operations import Operation, operation_blocker
from etcdmesos.cluster.safety.seed_choice import (
    backups_unreadable,
    by_policy,
    recently_lost,
    unreadable_copy,
    wait_for_unread_backups,
)
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.placement import ShortageKind
from etcdmesos.cluster.state.record import Member
from etcdmesos.cluster.state.target_notes import notes_of
from etcdmesos.protocol.member_spec import Down
from etcdmesos.protocol.orders import Seed
from etcdmesos.statemachine.asking import exponential_backoff

# Beginning a reseed


def may_reseed_for_operator(model: Model, now: float) -> Verdict:
    """Decide whether to begin a reseed that the operator requested.

    The request confirms only that unreachable members do not serve.
    """
    if not quorum_gone(model, now):
        serving = assess(model, now).serving
        return Wait(Reason(Code.QUORUM_NOT_LOST if serving else Code.QUORUM_NOT_KNOWN_LOST))
    if model.settings.artifacts.restorer is None:
        return Wait(Reason(Code.NO_RESTORE_TOOL))
    voting = (m for m in external_members(model.record) if m in voters(model.record))
    if external := tuple(m.name for m in voting if not model.has_exited(m)):
        return Wait(Reason(Code.OUTSIDERS_VOTE, members=external, arguments=" ".join(external)))
    if not reachable_members(model):
        names = " ".join(
            m.name for m in model.record.members if m.tasks and not model.has_exited(m)
        )
        return Wait(Reason(Code.NO_SURVIVOR, arguments=names))
    return Granted(unproven=True)


def may_reseed(model: Model, now: float) -> Verdict:
    """Decide whether to begin a reseed automatically."""
    settings, watch = model.settings, model.quorum_watch
    if watch is not None and (awaited := members_awaited(model, now)):
        # Their own data has every acknowledged write; a seed's may not.
        return Wait(*wait_for(model, awaited, now))
    if isinstance(possible := may_reseed_for_operator(model, now), Wait):
        return possible
    if watch is None:
        return Wait(Reason(Code.QUORUM_NOT_LOST))
    if expired := expired_voters(model, now):
        return Wait(Reason(Code.EXPIRED_BEFORE_RESEED, members=tuple(m.name for m in expired)))
    if in_force(model).manual_reseed:
        return Wait(Reason(Code.AUTO_RESEED_DISABLED))
    if (intact := _intact_data_blocker(model, now, "reseed") or _down_with_data(model)) is not None:
        return Wait(intact)
    search = change_log.failed_search(model)
    newer = unreadable_copy(model, search)
    # A member with newer data may have returned since the last attempt.
    reachable_revision = max(
        copies.copy_of_member(model, member).revision for member in reachable_members(model)
    )
    if newer is not None and newer.about["has"] > reachable_revision:
        return Wait(newer)
    may_be_newer = search or (backups_unreadable(model) and not change_log.followed(model))
    if may_be_newer and in_force(model).proven_reseed:
        cause = search.failure if search else missing_backups(model)
        return Wait(Reason(Code.BACKUPS_UNREADABLE, said=cause))
    if (unknown := _policy_unknown(model)) is not None:
        return Wait(unknown)
    last_failure = model.record.reseed_setback
    if learners := only_learners(model):
        names = tuple(m.name for m in learners)
        return Wait(Reason(Code.LEARNERS_NEED_CONSENT, members=names, said=last_failure))
    if all(member.corrupt for member in reachable_members(model)):
        return Wait(
            Reason(Code.ONLY_CORRUPT_LEFT, members=tuple(m.name for m in reachable_members(model)))
        )
    failures = model.record.reseed_failures
    retry_at = watch.since + exponential_backoff(
        settings.reseed_again, settings.reseed_again_most, failures
    )
    if now < retry_at:
        return Wait(Reason(Code.RESEED_BACKOFF, said=last_failure, left=retry_at - now), retry_at)
    verdict = _waited_long_enough(model, watch.waiting_since, now)
    if isinstance(verdict, Wait):
        return verdict
    if wait := wait_for_more_data(model, now) or wait_for_unread_backups(
        model, watch.waiting_since, now
    ):
        return wait
    # Each copy is waited for, and members that have just returned get time to elect a leader.
    deadlines = [
        model.member_lost_at[m.name] + reseed_timeout(model) for m in recently_lost(model, now)
    ]
    if watch.majority_reachable_since is not None:
        deadlines.append(
            watch.majority_reachable_since + min(ELECTION_SECONDS, reseed_timeout(model))
        )
    until = max(deadlines, default=now)
    return Wait(Reason(Code.RESEED_TIMEOUT, left=until - now), until) if now < until else verdict


def _policy_unknown(model: Model) -> Reason | None:
    """Return a blocker until a rebuilt record has the reseed policy from the target, or None."""
    view = model.backups
    if model.settings.backups is None or not notes_of(model.record).backups_unknown:
        return None
    if backups_unreadable(model):
        return Reason(Code.BACKUPS_UNREADABLE, said=missing_backups(model) or view.failure)
    return Reason(Code.BACKUPS_NOT_READ) if view.catalogue is None else None


def _waited_long_enough(model: Model, since: float, now: float) -> Verdict:
    """Apply -reseed-policy and -reseed-timeout to voters that are neither dead nor reachable."""
    settings = model.settings
    unproven = not in_force(model).proven_reseed
    possible, ended = configurations(model.record), dead_names(model)
    if quorum_impossible(possible, ended, frozenset()):
        return Granted(Reason(Code.TOO_MANY_DEAD), unproven)
    reachable = frozenset(member.name for member in reachable_members(model))
    readdressed = readdressed_names(model)
    unreachable = may_still_serve(possible, ended, reachable)
    all_present = not unreachable and not _loss_unreported(model)
    if all_present and quorum_impossible(possible, ended, readdressed):
        names = tuple(sorted(readdressed))
        return Granted(Reason(Code.TOO_MANY_READDRESSED, members=names), unproven)
    others = () if quorum_impossible(possible, ended, reachable) else unreachable
    if others and not unproven:
        return Wait(Reason(Code.SECOND_CLUSTER_POSSIBLE, members=others))
    if in_contact := _not_declared_unreachable(model, others):
        return Wait(Reason(Code.MESOS_STILL_VOUCHES, members=in_contact))
    # A reseed would stop members that are reading their data, and read the same data again.
    loaders = [member for member in model.record.members if is_loading(model, member)]
    timeout = reseed_timeout(model)
    if _complete_a_quorum(model, loaders, possible):
        timeout += max(model.restarted_intact.get(m.name, settings.load_limit) for m in loaders)
    if now < (at := since + timeout):
        return Wait(Reason(Code.RESEED_TIMEOUT, members=others, left=at - now), at)
    outage = float(round(now - writes_stopped_at(model, now)))
    return Granted(Reason(Code.RESEED_TIMEOUT_OVER, seconds=outage), unproven)


def _loss_unreported(model: Model) -> bool:
    """Return whether a silent member's task is still healthy in Mesos.  Its machine may be off."""
    silent = (member for member in reachable_members(model) if is_silent(model, member))
    return any(status.healthy for member in silent for status in statuses(model, member))


def _complete_a_quorum(
    model: Model, members: Iterable[Member], possible: Iterable[Configuration]
) -> bool:
    """Return whether some of `members` are silent, and their return would give a quorum."""
    silent = frozenset(m.name for m in model.record.members if is_silent(model, m))
    returning = frozenset(member.name for member in members) & silent
    return bool(returning) and any(
        has_quorum(len((config - silent) | (config & returning)), len(config))
        for config in possible
    )


def _intact_data_blocker(model: Model, now: float, command: str) -> Reason | None:
    """Return a blocker if voters have their data on reachable agents but cannot start, or None."""
    if (blocker := restart_blocker(model, now)) is not None:
        return blocker
    if names := tuple(
        m.name for m in voters(model.record) if lack_of(model, m) is ShortageKind.CAPACITY
    ):
        return Reason(Code.DATA_NEEDS_ROOM, members=names, command=command)
    if blocked := [m for m in voters(model.record) if now < start_blocked_until(model, m)]:
        names, cause = tuple(m.name for m in blocked), model.tasks[blocked[0].tasks[-1].id].cause
        return Reason(Code.RESTART_FAILS, members=names, said=cause, command=command)
    return None


def _down_with_data(model: Model) -> Reason | None:
    """Return a blocker if only full disks or etcd's crashes prevent a quorum, or None."""
    possible, reachable = configurations(model.record), reachable_members(model)
    full = [member for member in reachable if down_reason(model, member) is Down.DISK_FULL]
    if _complete_a_quorum(model, full, possible):
        hosts = tuple(dict.fromkeys(member.hostname for member in full))
        return Reason(Code.DISKS_FULL, members=tuple(m.name for m in full), hosts=hosts)
    crashing = [
        m for m in reachable if down_reason(model, m) is Down.CRASHING and _readable(model, m)
    ]
    if _complete_a_quorum(model, (*full, *crashing), possible):
        return Reason(Code.ETCD_CRASHES, members=tuple(member.name for member in crashing))
    return None


def _readable(model: Model, member: Member) -> bool:
    """Return False if the executor reports that the data has no readable cluster ID or revision."""
    report = copies.copy_report(model, member)
    return report is None or bool(report.cluster_id and report.revision)


def _not_declared_unreachable(model: Model, names: Iterable[str]) -> tuple[str, ...]:
    """Return the members in `names` that Mesos has not declared unreachable.

    That includes members that the scheduler did not add, because Mesos never knew them.
    """
    members = ((name, model.record.member(name)) for name in names)
    return tuple(
        name for name, member in members if member is None or not is_unreachable(model, member)
    )


# The seed


def may_stop_old_cluster(model: Model) -> Verdict:
    """Decide whether the old cluster counts as stopped, so that a seed may start.

    A grant without `unproven` means that no second cluster can serve.  A failed seed counts as a
    second cluster until it has confirmed that it is stopped.
    """
    reseed = model.record.reseed
    assert reseed is not None
    automatic = not (reseed.by_operator or reseed.cluster_was_serving)
    # If the record was rolled back, the target may have shown a stricter policy since the start.
    policy = in_force(model)
    if automatic and policy.manual_reseed:
        return Wait(Reason(Code.AUTO_RESEED_DISABLED))
    if automatic and (intact := _majority_to_restart(model)):
        return Wait(Reason(Code.MAJORITY_INTACT, members=intact))
    possible, ended, stopped = configurations(model.record), dead_names(model), held_names(model)
    running = tuple(name for name in reseed.failed_seeds if not _stopped(model, name))
    others = tuple(dict.fromkeys([*may_still_serve(possible, ended, stopped), *running]))
    if quorum_impossible(possible, ended, stopped) and not running:
        return Granted(Reason(Code.NO_SECOND_CLUSTER))
    if not reseed.unproven or (automatic and policy.proven_reseed):
        return Wait(Reason(Code.MEMBERS_MAY_SERVE, members=others))
    if in_contact := _not_declared_unreachable(model, others):
        return Wait(Reason(Code.WAITING_FOR_END, members=in_contact))
    return Granted(Reason(Code.MEMBERS_MAY_SERVE, members=others), unproven=True)


def _majority_to_restart(model: Model) -> tuple[str, ...]:
    """Return the held voters with usable data, if they are a quorum and not all were restarted."""
    intact = frozenset(
        member.name
        for member in voters(model.record)
        if (report := report_of(model, member))
        and report.commit_index
        and not down_reason(model, member)
        and not is_readdressed(model, member)
    )
    quorum = any(
        has_quorum(len(config & intact), len(config)) for config in configurations(model.record)
    )
    return tuple(sorted(intact)) if quorum and intact.difference(model.restarted_intact) else ()


def _stopped(model: Model, name: str) -> bool:
    member = model.record.member(name)
    return member is None or model.has_exited(member) or reports_state(model, member, *STOPPED)


def may_discard_seed(model: Model, act: DiscardSeed, now: float) -> Verdict:
    """Decide whether to abandon a seed, which may already have accepted writes.

    A seed serves clients as soon as it starts, before this scheduler has verified it.
    """
    seed, record = act.seed, model.record
    if command_failure(report_of(model, seed), Seed) or (
        model.has_exited(seed) and not has_data(model, seed)
    ):
        return Granted()
    restarts = model.restarts.get(seed.name)
    if seed not in reachable_members(model):
        doubt = Reason(Code.SEED_MAY_HAVE_WRITES, member=seed.name)
        if model.has_exited(seed) and restarts is not None and restarts.tries >= MAX_RESTARTS:
            return Granted(doubt)
        if lack_of(model, seed) in (ShortageKind.CAPACITY, ShortageKind.ADDRESS):
            return Wait(doubt)
        return by_policy(model, doubt, act.since, now)
    view, report = model.member_view(seed.name), copies.copy_report(model, seed)
    answers = [
        answer
        for answer in (view.latest, report)
        if answer and answer.cluster_id != record.cluster_id
    ]
    if any(answer.revision > _first_revision(model) for answer in answers):
        return Wait(Reason(Code.SEED_HAS_WRITES, member=seed.name))
    # Its executor may see it serve although this scheduler's probes do not get through.
    unseen = view.latest is None or view.failing_since is not None
    if unseen and any(status.healthy for status in statuses(model, seed)):
        return Wait(Reason(Code.SEED_MAY_HAVE_WRITES, member=seed.name))
    return Granted()


def _first_revision(model: Model) -> int:
    """Return the revision at which the seed starts."""
    reseed, restore = model.record.reseed, model.record.restore
    if reseed is not None and reseed.chosen is not None:
        return reseed.chosen.revision + reseed.chosen.bump
    assert restore is not None
    assert restore.point is not None
    return restore.point.revision + restore.bump


# Restores


def may_restore_lost(model: Model, now: float) -> Verdict:
    """Decide whether to restore a lost cluster automatically."""
    settings, record = model.settings, model.record
    if record.deferred_restore is not None and record.deferred_restore.by_operator:
        return wait_for_look(model, now, by_operator=True) or Granted()
    if not settings.restore.automatic:
        return Wait(Reason(Code.RESTORE_NOT_AUTOMATIC))
    if record.restore is not None:
        return Wait(Reason(Code.RESTORE_FAILED_BEFORE))
    if record.restores:
        # The saved time may be from a clock that was ahead; it can't be later than the loss.
        restored_at = min(record.restores[-1].at - settings.wall_clock, model.phase_since)
        if now < (retry_at := restored_at + settings.restore.not_again):
            return Wait(Reason(Code.LOST_AGAIN), retry_at)
    reason = restore_blocker(model) or _intact_data_blocker(model, now, "restore")
    if reason is None and (strays := model.stray_tasks()):
        # Each is stopped, unless it has the newest copy.
        reason = Reason(Code.WAITING_FOR_END, members=tuple(sorted(strays)))
    if reason is None and (lost := recently_lost(model, now)):
        until = max(model.member_lost_at[member.name] for member in lost) + reseed_timeout(model)
        return Wait(Reason(Code.COPY_JUST_LOST, members=tuple(m.name for m in lost)), until)
    if reason is None and (missing := missing_backups(model)):
        reason = Reason(Code.BACKUPS_MISSING, said=missing)
    if reason is not None:
        return Wait(reason)
    unread = wait_for_unread_backups(model, model.phase_since, now)
    return unread or wait_for_look(model, now) or Granted()


def may_restore_over_living(model: Model, now: float) -> Verdict:
    """Grant a rollback if no other operation uses a member, and a new backup can undo it."""
    if (other := operation_blocker(model, Operation.PREPARE_RESTORE, now)) is not None:
        return Wait(other)
    if busy := budget(model, now).busy:
        return Wait(Reason(Code.DEFRAGMENTING, member=busy[0]))
    rollback, view = model.pending_rollback(), model.backups
    requested_at = rollback.undo_requested_at if rollback is not None else None
    recent = (
        requested_at is not None
        and view.last_started_at is not None
        and view.last_started_at >= requested_at
    )
    if recent and view.last is not None and view.last.cluster_id == model.record.cluster_id:
        return Granted()
    return Wait(Reason(Code.BACKING_UP_FIRST))
