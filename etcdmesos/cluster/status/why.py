"""Why the cluster is in its phase, and what the scheduler is waiting for.

The reasons come from the code that decides; here they are only collected, in the order in which
people should read them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping

from etcdmesos.cluster.defrag.running import doing
from etcdmesos.cluster.health.availability import unseen
from etcdmesos.cluster.lost_record.plan import rebuild_blocker
from etcdmesos.cluster.membership.bootstrap import hopeless
from etcdmesos.cluster.membership.departure import WHY, leaving
from etcdmesos.cluster.membership.departure import why as why_it_leaves
from etcdmesos.cluster.membership.next_change import blocked
from etcdmesos.cluster.migration.adoption import adopts
from etcdmesos.cluster.placement import offered
from etcdmesos.cluster.queries.expiry import locked_out
from etcdmesos.cluster.queries.health import Assessment, assess, health_unknown
from etcdmesos.cluster.queries.members import external_members, refuses_status, silent_for, statuses
from etcdmesos.cluster.queries.own_data import restart_blocker
from etcdmesos.cluster.queries.quorum import has_quorum, learner, voters
from etcdmesos.cluster.queries.readiness import readiness_blocker, reconciliation_blocker
from etcdmesos.cluster.reason import Code, Reason, sentence
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import BootstrapEmpty, RestoreLost, UseOriginFlag
from etcdmesos.cluster.safety.origin import awaits_flag
from etcdmesos.cluster.state.constraints import tally
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import BY_MOVE, ChangeKind, Step
from etcdmesos.cluster.state.settings import RunMode
from etcdmesos.cluster.status.backups import remedy
from etcdmesos.cluster.status.certificates import expiry_recovery
from etcdmesos.cluster.status.closing import of_the_closure
from etcdmesos.cluster.status.findings import FindingKind, findings
from etcdmesos.cluster.status.ignored_flags import ignored_origins
from etcdmesos.cluster.status.leftovers import of_the_room
from etcdmesos.cluster.status.migration import of_the_adoption, of_the_move
from etcdmesos.cluster.status.reseed import before_the_loss_is_reported, of_the_attempt, of_the_loss
from etcdmesos.cluster.status.restore import (
    before_rollback,
    of_the_failure,
    of_the_restore,
    to_copy,
)
from etcdmesos.cluster.status.rollout import of_the_rollout
from etcdmesos.cluster.tasks.stopping import strays_kept
from etcdmesos.cluster.uninstall import tasks_left
from etcdmesos.cluster.volumes import abandoned
from etcdmesos.mesos.tasks import TaskState
from etcdmesos.units import iso


def why(model: Model, now: float) -> str:
    """What `model` is waiting for at `now`, in one sentence."""
    return sentence(reasons(model, now))


def reasons(model: Model, now: float) -> tuple[Reason, ...]:
    """The same for machines: first what the phase is about, then what is wrong or missing."""
    of_the_phase = tuple(_REASONS[model.phase](model, now)) or (Reason(Code.PHASE_OVER),)
    if (recovery := expiry_recovery(model, now)) is not None and recovery not in of_the_phase:
        of_the_phase += (recovery,)
    return (*of_the_phase, *of_the_room(model, now))


def standing_by(model: Model) -> str:
    """Why this scheduler does not act; the cluster itself may be healthy."""
    return sentence(_recovering(model, 0.0))


def _recovering(model: Model, now: float) -> Iterator[Reason]:
    leadership, store = model.leadership, model.store
    if leadership.held and store.rebuilding:
        yield Reason(Code.REBUILDING_RECORD)
        yield rebuild_blocker(model, now)
        return
    reason = readiness_blocker(model) or reconciliation_blocker(model)
    if reason is not None:
        yield reason
    yield from _of_rooms(model)
    if not (leadership.held or leadership.epoch) and store.reason:
        yield Reason(Code.RECORD_UNAVAILABLE, said=store.reason)
    if reason is not None and reason.code is Code.FRAMEWORK_REMOVED:
        yield from to_copy(model.record.members)


def _bootstrapping(model: Model, now: float) -> Iterator[Reason]:
    members = model.record.members
    if awaits_flag(model) and (blocker := gate.blocker(model, UseOriginFlag(), now)):
        yield from filter(None, (of_the_failure(model), blocker))
    elif adopts(model):
        yield from of_the_adoption(model)
    elif (failed := of_the_failure(model)) is not None:
        yield failed
    elif not members:
        yield from _gathering(model, now)
    elif any(m.step is Step.REMOVING for m in members):
        yield Reason(Code.ATTEMPT_GIVEN_UP)
        left = tuple(m.name for m in members if not model.ended(m))
        yield Reason(Code.WAITING_FOR_END, members=left)
    elif (reason := hopeless(model, now)) is not None:
        yield Reason(Code.ATTEMPT_GIVEN_UP)
        yield reason
    else:
        yield Reason(Code.WAITING_FOR_MEMBERS)
        yield from _apart(model, now)
        yield from _found(model, assess(model, now), now)
        if model.record.failed_attempts:
            yield from _previous_attempt(model.bootstrap.last_failure)


FOUND_WITHIN = 90.0
"""Seconds after their launch: a minute to fetch the programs, and some elections."""


def _apart(model: Model, now: float) -> Iterator[Reason]:
    """Whether the members of a new cluster should have elected a leader by now."""
    members = tuple(
        member.name
        for member in model.record.members
        if silent_for(model, member, now)
        and any(
            one.state is TaskState.STARTING and one.healthy is not False
            for one in statuses(model, member)
        )
    )
    late = now > model.attempt_since + FOUND_WITHIN
    if late and len(members) > 1 and has_quorum(len(members), len(model.record.members)):
        yield Reason(Code.MEMBERS_APART, members=members)


def _gathering(model: Model, now: float) -> Iterator[Reason]:
    if (reason := gate.blocker(model, BootstrapEmpty(), now)) is not None:
        yield reason
        return
    if model.bootstrap.shortfalls and not model.offers:
        yield from model.bootstrap.last_failure
        return
    if now < model.bootstrap.retry_at:
        yield Reason(Code.BOOTSTRAP_BACKOFF, attempt=model.record.failed_attempts + 1)
    else:
        size = model.record.target_size
        placed, agents = offered.room(model, size, now), tally(offered.excluded(model, size, now))
        yield Reason(Code.WAITING_FOR_OFFERS, placed=placed, size=size, excluded=agents)
    yield from _previous_attempt(model.bootstrap.last_failure)


def _previous_attempt(failure: tuple[Reason, ...]) -> Iterator[Reason]:
    if failure:
        yield Reason(Code.PREVIOUS_ATTEMPT_FAILED, because=failure)


def _healthy(model: Model, now: float) -> Iterator[Reason]:
    yield Reason(Code.ALL_MEMBERS_HEALTHY, size=assess(model, now).voters)
    found, space = tuple(_found(model, assess(model, now), now)), doing(model)
    if space is not None and all(reason.code is not Code.ALARM_NOSPACE for reason in found):
        yield space  # the alarm's own text would say so
    yield from found
    yield from of_the_move(model)
    yield from _wanted(model, now)
    yield from _membership(model, now)


def _degraded(model: Model, now: float) -> Iterator[Reason]:
    state, loss = assess(model, now), of_the_loss(model, now)
    yield from loss[:1]
    yield _counted(model, state, now)
    found = (reason for reason in _found(model, state, now) if reason not in loss)
    soon = () if state.serving else before_the_loss_is_reported(model, now)
    more = (*of_the_move(model), *_wanted(model, now), *_membership(model, now))
    waits = [*loss[1:], *_of_rooms(model), *strays_kept(model, now), *soon, *found, *more]
    yield from waits or [Reason(Code.WAITING_FOR_STABLE_LEADER)]


def _of_rooms(model: Model) -> Iterator[Reason]:
    """Why members that ended are not restarted on their data."""
    for member in model.record.members:
        if shortage := model.short_of.get(member.name):
            about = {"member": member.name, "hostname": member.hostname, "lacking": shortage.text}
            yield Reason(Code.TOO_LITTLE_OFFERED, **about)


def _reconfiguring(model: Model, now: float) -> Iterator[Reason]:
    state, change, said = assess(model, now), model.record.change, model.membership.failure
    loss = of_the_loss(model, now)
    yield from loss[:1]
    if change is not None:
        member_name = change.member or f"member {change.id}"
        yield Reason(_CHANGES[change.kind], member=member_name, said=said)
    elif (joining := learner(model.record)) is not None:
        yield Reason(Code.WAITING_FOR_LEARNER, member=joining.name, said=said)
    yield _counted(model, state, now)
    yield from of_the_move(model)
    yield from _wanted(model, now)
    yield from (*loss[1:], *_of_rooms(model))
    yield from (reason for reason in _found(model, state, now) if reason not in loss)


def _wanted(model: Model, now: float) -> Iterator[Reason]:
    """Changes that the operator asked for and that are not done yet."""
    members, size = voters(model.record), model.record.target_size
    yield from (
        why_it_leaves(model, member)
        for member in leaving(model.record)
        if member.leaving != BY_MOVE  # which `of_the_move` has said
    )
    for member in members:
        if member.renewal:
            said = WHY.get(member.renewal, member.renewal)
            yield Reason(Code.MEMBER_TO_RESTART, member=member.name, said=said)
    yield from of_the_rollout(model, now)
    yield from before_rollback(model, now)
    if len(members) > size + bool(leaving(model.record)):
        yield Reason(Code.MEMBERS_TOO_MANY, size=size)


def _counted(model: Model, state: Assessment, now: float) -> Reason:
    if locked_out(model, now):
        return Reason(Code.CLIENTS_LOCKED_OUT)
    if health_unknown(model, state, now):
        return Reason(Code.CHECKING_MEMBERS)
    wanted = model.record.target_size
    about = {
        "serving": len(state.agreeing),
        "size": max(state.voters, wanted),
        "voters": state.voters,
    }
    if not state.serving:
        refusing = sum(refuses_status(model, member) for member in voters(model.record))
        if refusing and has_quorum(len(state.agreeing) + refusing, state.voters):
            return Reason(Code.SERVING_UNKNOWN, refusing=refusing, voters=state.voters)
        hidden = unseen(model, now)
        if hidden and has_quorum(len(state.agreeing) + len(hidden), state.voters):
            return Reason(Code.MEMBERS_UNSEEN, members=hidden)
        return Reason(Code.NOT_SERVING, **about)
    if wanted > state.voters:  # that there are too many has a reason of its own
        about["wanted"] = wanted
    return Reason(Code.MEMBERS_MISSING, **about)


def _found(model: Model, state: Assessment, now: float) -> Iterator[Reason]:
    """The findings' reasons.  Members fill up together, so one warning of the quota is enough."""
    found = findings(model, state, now)
    repeated = [one for one in found if one.kind is FindingKind.NEAR_QUOTA][1:]
    return (finding.reason for finding in found if finding not in repeated)


def _membership(model: Model, now: float) -> Iterator[Reason]:
    """Why no change of membership starts."""
    if (reason := blocked(model, now)) is not None:
        yield reason
        if len(model.record.members) < model.record.target_size:
            yield from _previous_attempt(model.attempts.last_failure)
    if model.membership.failure:
        yield Reason(Code.ETCD_REFUSED, said=model.membership.failure)


_CHANGES = {
    ChangeKind.ADD: Code.ADDING_LEARNER,
    ChangeKind.PROMOTE: Code.PROMOTING_LEARNER,
    ChangeKind.REMOVE: Code.REMOVING_MEMBER,
}


def _uninstalling(model: Model, _now: float) -> Iterator[Reason]:
    left = tuple(sorted(tasks_left(model)))
    if model.framework_is_over and model.settings.run_mode is RunMode.UNINSTALL:
        yield Reason(Code.DELETING_RECORD)
    elif model.framework_is_over:
        record = model.record
        moved = record.moves_out and external_members(record) == record.members
        code = Code.MOVED_OUT if moved else Code.UNINSTALLED
        yield Reason(code, cluster=model.settings.cluster_name)
        yield from abandoned(record)
        yield from ignored_origins(model)
    elif left:
        yield Reason(Code.UNINSTALLING, tasks=left)
    elif volumes := model.record.volumes_left:
        members = tuple(volume.member for volume in volumes)
        hosts = tuple(dict.fromkeys(volume.hostname for volume in volumes))
        yield Reason(Code.DESTROYING_VOLUMES, members=members, hosts=hosts)
    else:
        yield Reason(Code.REMOVING_FRAMEWORK)
    if model.operator_task.failure:
        yield Reason(Code.PREVIOUS_ATTEMPT_FAILED, because=model.operator_task.failure)


def _paused(model: Model, now: float) -> Iterator[Reason]:
    if (pause := model.pause(now)) is not None:
        until = iso(pause.until) if pause.until else ""
        yield Reason(Code.PAUSED, since=iso(pause.since), until=until, said=pause.reason)
    state = assess(model, now)
    if state.healthy:
        yield Reason(Code.ALL_MEMBERS_HEALTHY, size=state.voters)
        return
    yield _counted(model, state, now)
    yield from _found(model, state, now)


def _closed(model: Model, now: float) -> Iterator[Reason]:
    state, closure = assess(model, now), of_the_closure(model, now)
    yield from filter(None, [closure])
    if not state.healthy:
        yield _counted(model, state, now)
    yield from _of_rooms(model)
    yield from (reason for reason in _found(model, state, now) if reason != closure)


def _lost(model: Model, now: float) -> Iterator[Reason]:
    if (lacking := restart_blocker(model, now)) is not None:
        yield lacking
    else:
        yield Reason(Code.ALL_MEMBERS_GONE)
        blocker = gate.blocker(model, RestoreLost(), now) or Reason(Code.RESTORING_SOON)
        if blocker != remedy(model):
            yield blocker
        yield from _of_rooms(model)
    yield from strays_kept(model, now)
    yield from to_copy(model.record.members)
    if gone := tuple(member.name for member in model.record.members if member.data_gone):
        yield Reason(Code.DATA_GONE, members=gone)
    yield from (reason for reason in (of_the_failure(model), remedy(model)) if reason is not None)


def _restoring(model: Model, now: float) -> tuple[Reason, ...]:
    """Return what the restore waits for.  A rollback of a running cluster is saved as a reseed."""
    if model.record.restore is None:
        return of_the_attempt(model, now)
    return of_the_restore(model, now)


_REASONS: Mapping[str, Callable[[Model, float], Iterable[Reason]]] = {
    "recovering": _recovering,
    "bootstrapping": _bootstrapping,
    "healthy": _healthy,
    "degraded": _degraded,
    "reconfiguring": _reconfiguring,
    "reseeding": of_the_attempt,
    "restoring": _restoring,
    "paused": _paused,
    "closed": _closed,
    "lost": _lost,
    "uninstalling": _uninstalling,
}
