"""Oracles on tasks, their updates, and offers."""

from __future__ import annotations

from collections.abc import Iterator

from etcdmesos.cluster.queries.quorum import has_quorum
from etcdmesos.cluster.state.commands import Acknowledge, DestroyVolumes, Kill, Launch, Shutdown
from etcdmesos.cluster.state.constraints import Agent, first_violated
from etcdmesos.cluster.state.events import TaskUpdated
from etcdmesos.cluster.state.record import Member, Role
from etcdmesos.cluster.status import report
from etcdmesos.mesos.resources import volume_id
from etcdmesos.simulation.facts import (
    EtcdStarted,
    Obeyed,
    Released,
    Settled,
    Stepped,
    Stored,
    Uninstalled,
    UpdateSent,
)
from etcdmesos.simulation.invariants import Invariant
from etcdmesos.simulation.oracles.books import Books, oracle
from etcdmesos.statemachine.step import RecordLoaded


@oracle(Invariant.STRAYS, Stepped)
def strays_are_ended(books: Books, fact: Stepped) -> Iterator[str]:
    """A task that lives and is not on record is asked to end, again and again, until it does.
    While /healthz reports no quorum it may have the newest copy, and may stay."""
    model = fact.step.model
    if model.phase == "recovering" or not model.store.loaded:
        return
    told, settings = books.to(fact.process), books.settings
    now_asked = {x.task_id for x in fact.step.commands if isinstance(x, Kill)}
    patience = settings.grace + settings.kill_again + 1.0
    for task_id in sorted(told.alive):
        if model.record.member_or_leftover_of_task(task_id) is not None or task_id in now_asked:
            continue
        asked = told.asked.get(task_id)
        late = asked is None or fact.now - asked > patience
        if late and (not model.record.served or report.health(model, fact.now)[0]):
            yield f"{task_id} is running and not in the record, but is not being killed"


@oracle(Invariant.REPLACED, Released)
def members_are_spared(books: Books, fact: Released) -> Iterator[str]:
    """Once it has served, nobody asks for the end of a recorded member's task, unless the whole
    cluster is to end, or the member goes on in another one while the others serve."""
    record = books.record_of(fact.process)
    if not isinstance(fact.command, Kill | Shutdown) or record is None or not record.served:
        return
    if record.uninstalling or record.restore is not None:
        return  # all it can be is one that was to be restored, which nobody was told of
    named = fact.command.task_id if isinstance(fact.command, Kill) else fact.command.executor_id
    if books.may_be_killed(named):
        return
    told = books.to(fact.process)
    if told.asked_first.get(named) != told.asked.get(named):
        return  # nobody can take back the first KILL, so it is repeated until the task has ended
    for member in record.members:
        if any(named in (task.id, task.executor_id) for task in member.tasks):
            others = told.serving_ids(books.settings) - {member.id}
            voters = sum(one.role is Role.VOTER for one in record.members)
            if not member.renewal or not has_quorum(len(others), voters):
                yield f"{named} is being stopped, but {member.name} is a member"


@oracle(Invariant.REPLACED, Released)
def shutdowns_follow_a_kill(books: Books, fact: Released) -> Iterator[str]:
    """An executor is shut down only when a KILL of its task was not answered in time."""
    if not isinstance(fact.command, Shutdown):
        return
    record = books.record_of(fact.process)
    former = record is not None and record.leftover_of_task(fact.command.executor_id) is not None
    if former or fact.command.executor_id in books.ended_by_force:
        return  # it did not confirm a hold
    told, settings = books.to(fact.process), books.settings
    # A member's executor has the id of its task.
    asked = told.asked_first.get(fact.command.executor_id)
    if asked is None:
        yield f"{fact.command.executor_id} is shut down without an earlier KILL"
    elif told.now - asked < settings.grace + settings.kill_again - 0.001:
        yield f"{fact.command.executor_id} is shut down {told.now - asked:.1f} s after the KILL"


@oracle(Invariant.STRAYS, Settled)
def no_stray_survives(_books: Books, fact: Settled) -> Iterator[str]:
    """At rest, every running task is in the record."""
    model = fact.model
    if model is None or model.store.rebuilding:
        return
    for task_id in sorted(fact.alive):
        if model.record.member_or_leftover_of_task(task_id) is None:
            yield f"{task_id} still runs, but is not in the record"


@oracle(Invariant.STRAYS, Settled)
def former_members_are_stopped(books: Books, fact: Settled) -> Iterator[str]:
    """At rest, a task that is kept for the data of a former member runs no etcd."""
    for leftover in fact.model.record.leftovers if fact.model is not None else ():
        if leftover.task.id in fact.alive and leftover.task.executor_id in books.running:
            yield f"{leftover.name} is no longer a member, but its etcd still runs"


@oracle(Invariant.UPDATES, Stepped)
def acknowledges_what_it_took_in(_books: Books, fact: Stepped) -> Iterator[str]:
    """Every update is acknowledged once per delivery, in the step that takes it in; or once the
    record is at hand that may have to tell of it."""
    event, step = fact.event, fact.step
    acknowledged = [x.status.uuid for x in step.commands if isinstance(x, Acknowledge)]
    if not isinstance(event, TaskUpdated):
        late = fact.before.mesos.unacknowledged_updates if isinstance(event, RecordLoaded) else ()
        if not set(acknowledged) <= set(late):
            yield "an update is acknowledged that did not come with this event"
        if late and step.model.may_change_record and len(acknowledged) != len(late):
            yield "updates from before the record was loaded are not acknowledged"
        return
    status = event.status
    if acknowledged != ([status.uuid] if status.uuid and fact.before.may_change_record else []):
        yield f"{status.state.value} of {status.task_id} is not acknowledged as received"
    stray = step.model.record.member_of_task(status.task_id) is None
    if stray and status.terminal:
        return  # a stray is forgotten when it is over
    if stray or status.task_id in fact.before.tasks:
        held = fact.before.tasks.get(status.task_id)
        if held is None or held.dead:
            return  # the first proof of death stands
    taken = step.model.tasks.get(status.task_id)
    if acknowledged and (taken is None or taken.state is not status.state):
        yield f"{status.state.value} of {status.task_id} is acknowledged, but not processed"


@oracle(Invariant.UPDATES, Settled)
def updates_reach_their_agents(_books: Books, fact: Settled) -> Iterator[str]:
    """At rest, agents know what executors last said."""
    for executor in fact.unsaid:
        yield f"the last update of {executor} never reached its agent"


@oracle(Invariant.OFFERS, Stepped)
def offers_stand_when_used(books: Books, fact: Stepped) -> Iterator[str]:
    """A launch, or the end of a volume, uses offers that this subscription holds, each once."""
    offered = set(books.to(fact.process).offered)
    for command in fact.step.commands:
        if isinstance(command, Launch | DestroyVolumes):
            for offer_id in command.offer_ids:
                if offer_id not in offered:
                    yield (
                        f"{offer_id} was rescinded, used or declined, or belongs to "
                        "an old subscription"
                    )
                offered.discard(offer_id)


# Oracles on executors: what they start and what they say.


@oracle(Invariant.EXECUTOR, EtcdStarted)
def one_etcd_per_executor(books: Books, fact: EtcdStarted) -> Iterator[str]:
    """An executor starts an etcd only when its earlier one is gone."""
    if fact.executor in books.running:
        yield f"{fact.executor} starts a second etcd while the first is running"


@oracle(Invariant.EXECUTOR, UpdateSent)
def the_end_is_told_after_it(books: Books, fact: UpdateSent) -> Iterator[str]:
    """A terminal status is sent only when no etcd of this executor runs."""
    if fact.terminal and fact.executor in books.running:
        yield f"{fact.executor} reports {fact.state} while its etcd runs"


@oracle(Invariant.EXECUTOR, UpdateSent)
def running_means_serving(_books: Books, fact: UpdateSent) -> Iterator[str]:
    """The first TASK_RUNNING is sent for a voter that knows a leader."""
    if fact.state == "TASK_RUNNING" and not fact.serving:
        yield f"{fact.executor} reports TASK_RUNNING for an etcd that never served"


# Oracles on places: where members are put, by what is true of the agents.


@oracle(Invariant.PLACES, Stored)
def members_are_where_they_may_be(books: Books, fact: Stored) -> Iterator[str]:
    """Each new member keeps every constraint beside those recorded before it, and what is
    recorded of its agent is what its agent offered."""
    before = (*books.durable.members, *books.durable.lost_members) if books.durable else ()
    known = {member.name for member in before}
    members = [member for member in fact.record.members if member.outside is None]
    for number, member in enumerate(members):
        if member.name in known or member.agent_id not in books.agents:
            continue
        agent = books.agents[member.agent_id]
        beside = [_truth(books, other) for other in members[:number] if not other.leaving]
        broken = first_violated(books.settings.constraints, agent, beside)
        if broken is not None:
            yield f"{member.name} on {agent.hostname} breaks {broken}"
        if (member.region, member.zone) != (agent.region, agent.zone):
            where = f"{agent.region}/{agent.zone}"
            yield f"{member.name} is recorded in {member.region}/{member.zone}, but is in {where}"


def _truth(books: Books, member: Member) -> Agent:
    return books.agents.get(member.agent_id, member)


# Oracles on persistent volumes: who uses them, and when they end.


@oracle(Invariant.VOLUMES, EtcdStarted)
def one_task_per_volume(books: Books, fact: EtcdStarted) -> Iterator[str]:
    """No two tasks run an etcd on one volume."""
    for executor, running in books.running.items():
        if fact.volume and running.volume == fact.volume and executor != fact.executor:
            yield f"{fact.executor} and {executor} both run on {fact.volume}"


@oracle(Invariant.VOLUMES, Obeyed)
def members_have_their_own_volumes(books: Books, fact: Obeyed) -> Iterator[str]:
    """A member is launched on no volume but its own, and not on that of one that left."""
    record, command = books.durable, fact.command
    if record is None or not isinstance(command, Launch):
        return
    for task in command.tasks if fact.framework_id == record.framework_id else ():
        member = record.member_or_leftover_of_task(task.id)
        own = record.claim_of(member.name).volume_id if member is not None else ""
        for one in task.resources:
            if volume_id(one) not in ("", own):
                yield f"{task.id} is launched on the volume {volume_id(one)}"


@oracle(Invariant.VOLUMES, Uninstalled)
def nothing_is_left(_books: Books, fact: Uninstalled) -> Iterator[str]:
    """Once a cluster was uninstalled there is no record, no task, no volume and no reservation."""
    if fact.on_record:
        yield "the record still exists"
    for task_id in sorted(fact.alive):
        yield f"{task_id} still runs"
    for agent in fact.reserved:
        yield f"resources are still reserved on {agent}"
