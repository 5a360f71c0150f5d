"""Starting a new cluster: all members at once, or none.

Offers are held until every member has a place.  Then the record is saved, with all members and a
new cluster token, and all are launched together with the same `--initial-cluster`.

What must hold: a cluster that may have acknowledged a write is never thrown away.  So an attempt is
given up only if a quorum of its members can never have run, or if all were seen to end and none to
serve.  In all other cases it is a cluster, and its missing members are replaced.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from attrs import evolve

from etcdmesos.cluster.connections import read_state
from etcdmesos.cluster.member_steps import advance
from etcdmesos.cluster.placement.offered import excluded, places_for, room, usable
from etcdmesos.cluster.placement.selection import back_off_from
from etcdmesos.cluster.queries.launch_blockers import restore_blocker
from etcdmesos.cluster.queries.launch_config import current_launch_config
from etcdmesos.cluster.queries.members import statuses
from etcdmesos.cluster.queries.new_cluster import awaits
from etcdmesos.cluster.queries.quorum import quorum
from etcdmesos.cluster.reason import Code, Reason, of_an_end
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import BootstrapEmpty
from etcdmesos.cluster.safety.origin import wait_for_target
from etcdmesos.cluster.state.bootstrap import BootstrapView
from etcdmesos.cluster.state.commands import Command, Launch
from etcdmesos.cluster.state.constraints import tally
from etcdmesos.cluster.state.elections import Terms
from etcdmesos.cluster.state.model import Context, Model, without
from etcdmesos.cluster.state.placement import AgentFailures, Failure, Place
from etcdmesos.cluster.state.record import Member, Origin, Step
from etcdmesos.cluster.state.restore import RestoreStage
from etcdmesos.cluster.tasks.launch import new_member, server_task
from etcdmesos.cluster.volumes import leave_volumes
from etcdmesos.mesos.resources import sums, volume_id
from etcdmesos.mesos.tasks import MAY_RUN, TaskState
from etcdmesos.statemachine.asking import apart, doubling
from etcdmesos.statemachine.context import SOON

STOOD_STILL = 1.0
"""Seconds after which a timer is late for no other reason."""


def plan_bootstrap(context: Context) -> Context:
    """Gather places and launch all members, or give up the attempt under way if it is hopeless."""
    members = context.model.record.members
    if not members:
        return _gather(context)
    if any(m.step is Step.REMOVING for m in members):
        return _finish_giving_up(context)
    reason, settings = hopeless(context.model, context.now), context.model.settings
    limit = context.model.attempt_since + settings.bootstrap_limit
    if reason and reason.code is Code.START_TIMEOUT and context.now > limit + STOOD_STILL:
        # This process did: what the members have said meanwhile is still to be heard.
        since = context.now + settings.watch_gap - settings.bootstrap_limit
        return context.update(attempt_since=since).wake_by(context.now + settings.watch_gap)
    if reason and context.model.attempt_taken_over and context.model.mesos.state is None:
        # If the record was rolled back, the master lists later tasks of these members.
        return read_state(context, needed=True)
    if reason:
        return _give_up(context, reason)
    cut_off = all(_ended_unwatched(context.model, member) for member in members)
    if context.now < limit and not cut_off:
        return context.wake_by(limit)
    return context if _has_quorum_left(context.model) else _treat_as_served(context)


def finish_bootstrap(context: Context) -> Context:
    """Forget the bootstrap's waits and failures, now that the cluster has served."""
    return context.update(bootstrap=BootstrapView())


def gathering(model: Model, now: float) -> bool:
    """Whether offers are wanted at `now`, for all members of a new cluster or for the one member
    that restores a backup."""
    record = model.record
    if record.members or not model.store.loaded:
        return False
    if record.restore is not None:
        if record.restore.stage is RestoreStage.CHOOSING:
            # Members that were lost may be back with their data.
            return bool(record.lost_members) and not record.restore.by_operator
        launching = record.restore.stage is RestoreStage.LAUNCHING and not restore_blocker(model)
        return launching and now >= model.restoring.again_at
    if record.unended_backups or (model.backups.failures and wait_for_target(model, now)):
        return False
    return awaits(record, Origin.EMPTY) and now >= model.bootstrap.retry_at


def _gather(context: Context) -> Context:
    model, now = context.model, context.now
    if not gate.allows(model, BootstrapEmpty(), now):
        return context.update_bootstrap(holding_since=None)
    if now < model.bootstrap.retry_at:
        return context.wake_by(model.bootstrap.retry_at)
    settings = model.settings
    size = model.record.target_size
    fitting = room(model, size, now)
    if not fitting:
        return context.update_bootstrap(
            holding_since=None
        )  # plan_offers declines what is not needed
    if fitting == size:
        return _launch(context, places_for(model, usable(model, now), size, now))
    since = now if model.bootstrap.holding_since is None else model.bootstrap.holding_since
    # The same sum as for the timer: a difference could be rounded down, and never reach the limit.
    if now < since + settings.gang_limit:
        return context.update_bootstrap(holding_since=since).wake_by(since + settings.gang_limit)
    return _let_others_try(context, (_shortfall(model, fitting, now), *_of_the_quota(model)))


def _let_others_try(context: Context, failure: tuple[Reason, ...]) -> Context:
    """Ask for no offers for a while; plan_offers declines all.

    Otherwise several new clusters, each holding offers for some of its members, would wait for each
    other for ever.  Mesos offers an agent to one framework at a time, and offers everything that is
    free to a framework that asks again.  So it is enough that they ask at different moments.  To
    decline offers is not enough: those agents would be offered one by one, and shared out again.
    """
    model, settings = context.model, context.model.settings
    times = model.bootstrap.shortfalls + 1
    most = doubling(settings.gather_again, max(settings.gather_again, settings.refuse), times)
    again_at = context.now + apart(most, model.record.framework_id, model.record.epoch, times)
    return context.update_bootstrap(
        holding_since=None, shortfalls=times, retry_at=again_at, last_failure=failure
    ).wake_by(again_at)


def _shortfall(model: Model, fitting: int, now: float) -> Reason:
    """Why there was not enough room for all members in time."""
    size = model.record.target_size
    agents = tally(excluded(model, size, now))
    return Reason(Code.TOO_FEW_OFFERS, placed=fitting, size=size, excluded=agents)


def _of_the_quota(model: Model) -> Iterator[Reason]:
    """That the offers held are all that the role's quota leaves.

    Mesos offers that on one agent, if it has as much, so members never find places on several.
    """
    offered = sums(r for held in model.offers.values() for r in held.offer.resources)
    amounts = {"cpus": offered.cpus, "mem": offered.mem, "disk": offered.disk}
    left = model.mesos.state.quota_left if model.mesos.state is not None else {}
    for name, amount in amounts.items():
        if amount and name in left and round(left[name] * 1000) == amount:
            role, size = model.settings.role, model.record.target_size
            yield Reason(Code.QUOTA_ENDS, role=role, amount=f"{name} {left[name]:g}", size=size)
            return


def _launch(context: Context, places: tuple[Place, ...]) -> Context:
    """Record all members of a new generation, then launch them all."""
    generation = context.model.record.next_generation
    return launch_gang(context, places, generation, generation=generation).wake_by(
        context.now + context.model.settings.bootstrap_limit
    )


def launch_gang(
    context: Context, places: tuple[Place, ...], of_generation: int, **recorded: Any
) -> Context:
    """Record new members at `places`, in a generation that is used for the first time, and launch
    them together.

    `recorded` are other fields of the record to change in the same save.
    """
    model = context.model
    record, settings = model.record, model.settings
    unix, given = model.unix_time(context.now), current_launch_config(record, settings)
    members = tuple(
        new_member(place, number, of_generation, settings, unix, given)
        for number, place in enumerate(places, record.next_member)
    )
    record = evolve(
        record,
        attempted_generation=of_generation,
        members=members,
        next_member=record.next_member + len(members),
        **recorded,
    )
    by_agent: dict[tuple[str, ...], list[tuple[Member, Place]]] = {}
    for member, place in zip(members, places, strict=True):
        by_agent.setdefault(place.offer_ids, []).append((member, place))
    launches: list[Command] = [
        Launch(
            offer_ids=offer_ids,
            tasks=tuple(server_task(m, p, record, settings) for m, p in pairs),
        )
        for offer_ids, pairs in by_agent.items()
    ]
    used = {offer_id for offer_ids in by_agent for offer_id in offer_ids}
    counters = model.counters
    return context.update(
        record=record,
        offers={i: held for i, held in model.offers.items() if i not in used},
        bootstrap=evolve(model.bootstrap, holding_since=None, shortfalls=0),
        attempt_since=context.now,
        attempt_taken_over=False,
        counters=evolve(counters, launched=counters.launched + len(members)),
    ).emit(*launches)


def hopeless(model: Model, now: float) -> Reason | None:
    """Why the attempt under way has to be given up; None when it must not be.

    That is safe: without a quorum of started members the cluster never acknowledged a write, and if
    all were seen to end and none to serve, no client was told about it.
    """
    record = model.record
    if not record.members or record.served:
        return None
    size = len(record.members)
    if sum(_out_of_sight(model, m) for m in record.members) >= quorum(size):
        return None
    if all(model.ended(m) for m in record.members):
        return Reason(Code.ALL_MEMBERS_DIED)
    started = sum(m.step in (Step.JOINING, Step.VOTER) for m in record.members)
    if started >= quorum(size):
        return None
    waiting = sum(m.step is Step.LAUNCHING and not model.ended(m) for m in record.members)
    if started + waiting < quorum(size):
        return Reason(Code.TOO_FEW_STARTED, started=started, size=size)
    limit = model.settings.bootstrap_limit
    if now >= model.attempt_since + limit:
        return Reason(Code.START_TIMEOUT, started=started, size=size, seconds=limit)
    return None


def _has_quorum_left(model: Model) -> bool:
    """Whether the members that are left can still become the cluster, or already are."""
    members = model.record.members
    away = model.out_of_reach.keys()
    left = [m for m in members if not model.ended(m) and away.isdisjoint(t.id for t in m.tasks)]
    return model.record.served or len(left) >= quorum(len(members))


def _out_of_sight(model: Model, member: Member) -> bool:
    """Whether `member` may have served, and nobody can say."""
    states = {status.state for status in statuses(model, member) if not status.uuid}
    if member.step is not Step.LAUNCHING:
        return not states.isdisjoint({*MAY_RUN, TaskState.GONE}) or _ended_unwatched(model, member)
    if member.volume and _ended_unwatched(model, member):
        return True  # a record that was rolled back lacks its start, so the volume must be read
    # If its agent is there and does not know the task, it was never launched.
    return model.attempt_taken_over and not states.isdisjoint(MAY_RUN)


def _ended_unwatched(model: Model, member: Member) -> bool:
    """Whether it ended as by a power cut: under an earlier scheduler, and without a word of its
    executor.  etcd takes writes a moment before an executor says that it serves."""
    return model.attempt_taken_over and any(
        status.silent_end
        or status.state is TaskState.GONE_BY_OPERATOR
        or (status.state is TaskState.GONE and _volume_exists(model, member))
        or (status.state is TaskState.FAILED and status.source == "SOURCE_MASTER")
        for status in statuses(model, member)
    )


def _volume_exists(model: Model, member: Member) -> bool:
    """Whether an agent has the member's volume, which shows that its launch reached Mesos."""
    agents = model.mesos.state.idle_volumes if model.mesos.state is not None else ()
    wanted = model.record.claim_of(member.name).volume_id
    return any(volume_id(volume) == wanted for agent in agents for volume in agent.resources)


def _treat_as_served(context: Context) -> Context:
    """From now on it is a cluster without a quorum: its members are started again where they left
    data, and nothing empty takes their place."""
    model, fid = context.model, context.model.record.framework_id
    members = tuple(
        evolve(advance(m, "started"), sandbox=m.sandbox or m.tasks[-1].sandbox(fid))
        if _out_of_sight(model, m)
        else m
        for m in model.record.members
    )
    return context.update_record(served=True, members=members).wake_by(context.now + SOON)


def _give_up(context: Context, reason: Reason) -> Context:
    """Record that the attempt is over, before any of its tasks is killed."""
    model = context.model
    ends = [
        of_an_end(member.name, status)
        for member in model.record.members
        for task in member.tasks
        if (status := model.tasks.get(task.id)) is not None and status.dead
    ]
    context = context.update_bootstrap(last_failure=(reason, *ends[:1]))
    agent_failures = back_off_from_failed(model, context.now)
    members = tuple(advance(m, "removal_begun") for m in model.record.members)
    context = context.update(agent_failures=agent_failures).update_record(members=members)
    return _finish_giving_up(context)


def back_off_from_failed(model: Model, now: float) -> Mapping[str, AgentFailures]:
    """The agents to avoid, including those on which a member of this attempt failed."""
    failed: dict[str, frozenset[int]] = {}
    for member in model.record.members:
        if model.ended(member) or member.step is Step.LAUNCHING:
            others = failed.get(member.agent_id, frozenset())
            failed[member.agent_id] = others | member.ports
    return back_off_from(model.agent_failures, failed, Failure.LAUNCH, model.settings, now)


def _finish_giving_up(context: Context) -> Context:
    """Once every task of the attempt has ended or is out of reach, forget it, and wait before the
    next one.

    Tasks out of reach are not waited for: their generation never served, they cannot join another
    one, and they are killed when they come back.
    """
    model = context.model
    if not nobody_vouched_for(model):
        return context
    attempts = model.record.failed_attempts + 1
    settings = model.settings
    wait = doubling(settings.retry_first, settings.retry_most, attempts)
    ended = [task.id for member in model.record.members for task in member.tasks]
    return (
        leave_volumes(context, model.record.members, disposable=True)
        .update_record(members=(), failed_attempts=attempts, cluster_id="")
        .update_bootstrap(retry_at=context.now + wait)
        .update(
            views={},
            terms=Terms(),
            kills=without(model.kills, *ended),
        )
        .wake_by(context.now + wait)
    )


def nobody_vouched_for(model: Model) -> bool:
    """Whether every task on record has ended, or is out of reach according to Mesos."""
    statuses = [model.tasks.get(task.id) for m in model.record.members for task in m.tasks]
    return all(status is not None and (status.dead or status.out_of_reach) for status in statuses)
