"""This planner sends RESERVE, CREATE, DESTROY and UNRESERVE only when they cannot abort Mesos.

An agent repeats its registration until it hears the answer, and each time the master overwrites its
list of the agent's resources.  The master then forgets operations that the agent has yet to apply,
and a later operation on the same resources aborts one of the two.  So an agent gets operations only
after it has settled, one ACCEPT at a time, and while the master's list agrees with its own.
"""

import math
from collections.abc import Iterable, Iterator

from attrs import evolve

from etcdmesos.cluster.queries.agents import (
    FRESH_SECONDS,
    blocked_agents,
    may_operate,
    registering_agents,
)
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.agents import (
    AgentView,
    OpenOperation,
)
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.placement import Placement
from etcdmesos.errors import InvariantBroken
from etcdmesos.mesos.machines import ListedAgent
from etcdmesos.mesos.offers import Offer
from etcdmesos.mesos.operations import APPLIED, claimed
from etcdmesos.statemachine.context import event_of

SETTLE_SECONDS = 70.0
"""An agent that hears no answer registers again within 60 s."""
ASK_SECONDS = 10.0
"""The master is asked this often about an open operation."""
REMEMBER_SECONDS = 600.0
MAX_REGISTERING = 10
"""No more agents are read while this many are registering, as all are after a master failover."""


def check_agents(context: Context, places: Iterable[Placement | Offer]) -> tuple[Context, bool]:
    """Read the agents if that is needed.  Return the context, and whether operations must wait.

    A placement needs operations only if it creates a volume.
    """
    model, now = context.model, context.now
    wanted = tuple(sorted({p.agent_id for p in places if isinstance(p, Offer) or p.creates_volume}))
    if all(may_operate(model, agent_id, now) for agent_id in wanted):
        return context, False
    registering = len(registering_agents(model, now))
    if registering < MAX_REGISTERING and blocked_agents(model, now).isdisjoint(wanted):
        context = context.ask(_read(model, wanted), every=FRESH_SECONDS)
    return context, True


def _read(model: Model, agent_ids: tuple[str, ...], after: str = "") -> c.ReadAgents:
    subscription = model.mesos.subscription_number
    return c.ReadAgents(agent_ids=agent_ids, subscription=subscription, after=after)


def send_accept(context: Context, agent_id: str, command: c.Launch | c.DestroyVolumes) -> Context:
    """Send `command` after its operations are saved.  If it has any, call `check_agents` first."""
    model = context.model
    if not command.operations:
        return context.emit(command)
    if not may_operate(model, agent_id, context.now):
        raise InvariantBroken(f"an operation would be sent to the unsettled agent {agent_id}")
    agent = model.mesos.agents[agent_id].listed
    operations = (*model.record.operations, *(_open(o.id, agent) for o in command.operations))
    link = evolve(model.mesos, ask_operations_at=context.now + ASK_SECONDS)
    return _save(context, operations).update(mesos=link).emit(command)


def _open(operation_id: str, agent: ListedAgent) -> OpenOperation:
    return OpenOperation(
        id=operation_id,
        agent_id=agent.id,
        hostname=agent.hostname,
        reregistered_at=agent.reregistered_at,
    )


def _save(context: Context, operations: Iterable[OpenOperation]) -> Context:
    changed = tuple(operations)
    unchanged = changed == context.model.record.operations
    return context if unchanged else context.update_record(operations=changed)


def plan_operations(context: Context) -> Context:
    """Read each agent whose operations all have a result, or that has long reported none."""
    model = context.model
    operations = model.record.operations
    if not operations or not model.may_change_record:
        return context
    unanswered = {operation.agent_id for operation in operations if not operation.applied}
    for agent_id, last in {operation.agent_id: operation for operation in operations}.items():
        if agent_id not in unanswered:
            context = context.ask(_read(model, (agent_id,), after=last.id), every=ASK_SECONDS)
        elif context.now < model.mesos.ask_operations_at:
            context = context.wake_by(model.mesos.ask_operations_at)
        else:
            context = context.ask(_read(model, (agent_id,)), every=ASK_SECONDS)
    return context


def handle_operation_updated(context: Context) -> Context:
    """Save an operation's result, and then acknowledge it.  Until then, its agent repeats it."""
    status = event_of(context, e.OperationUpdated).status
    if not context.model.may_change_record:
        return context
    operations = context.model.record.operations
    if status.state == APPLIED:
        if status.agent_id not in {operation.agent_id for operation in operations}:
            # The operation was lost with a record, and the master may have forgotten it too.
            context = context.ask(_read(context.model, (status.agent_id,)))
        operations = tuple(evolve(o, applied=True) if o.id == status.id else o for o in operations)
    context = _save(context, (o for o in operations if not o.is_undone_by(status)))
    return context.emit(c.AcknowledgeOperation(status=status)) if status.uuid else context


def handle_agents_read(context: Context) -> Context:
    """Note when each agent has settled, and follow up on its open operations."""
    event = event_of(context, e.AgentsRead)
    link, now = context.model.mesos, context.now
    is_current = link.subscribed and event.subscription == link.subscription_number
    if event.drains_only or not (is_current and context.model.may_change_record):
        return context
    views = {
        agent_id: view
        for agent_id, view in link.agents.items()
        if agent_id not in event.agent_ids and now < view.read_at + REMEMBER_SECONDS
    }
    for agent in event.agents:
        age = max(0.0, event.master_time - agent.reregistered_at)
        settled_at = now + SETTLE_SECONDS - age if agent.reregistered_at else -math.inf
        earlier = link.agents.get(agent.id)
        if earlier is not None and earlier.listed.reregistered_at == agent.reregistered_at:
            settled_at = min(settled_at, earlier.settled_at)
        views[agent.id] = AgentView(listed=agent, read_at=now, settled_at=settled_at)
    context = context.update(mesos=evolve(link, agents=views))
    for agent_id in event.agent_ids:
        context = _compare_lists(context, agent_id, event.after)
    # A master learns of earlier operations only once their agent has heard from it.
    registering = registering_agents(context.model, now)
    unanswered = tuple(
        (o.id, o.agent_id)
        for o in context.model.record.operations
        if o.agent_id in event.agent_ids and not o.applied and now >= link.ask_operations_at
        if o.agent_id not in registering
    )
    return context.emit(c.ReconcileOperations(operations=unanswered)) if unanswered else context


def _compare_lists(context: Context, agent_id: str, after: str) -> Context:
    """Close the agent's operations, and block it if the master's list of its resources is wrong.

    That needs a read that began `after` the result of the last operation, if there is one.
    """
    model = context.model
    operations = model.record.operations
    last = next((o for o in reversed(operations) if o.agent_id == agent_id), None)
    if last is not None and last.id != after:
        return context
    others = [operation for operation in operations if operation.agent_id != agent_id]
    view = model.mesos.agents.get(agent_id)
    if view is not None and _is_list_wrong(view.listed, last, model.record.installation_id):
        others.append(evolve(_open("forgotten", view.listed), applied=True, forgotten=True))
    return _save(context, others)


def _is_list_wrong(agent: ListedAgent, last: OpenOperation | None, framework_id: str) -> bool:
    """Return whether the master has forgotten an operation, or cannot be shown to remember it."""
    if agent.own_reserved is not None:  # This also reveals the operations of a lost record.
        return claimed(agent.own_reserved, framework_id) != claimed(agent.reserved, framework_id)
    if last is None:
        return False
    # A registration before the result may have erased the operation.  One after it restores it.
    registered_since = agent.reregistered_at != last.reregistered_at
    return not registered_since if last.forgotten else registered_since


def agent_wait_reasons(model: Model, now: float) -> Iterator[Reason]:
    """Yield the agents that must be restarted, and those that are still registering."""
    for operation in model.record.operations:
        if operation.forgotten:
            yield Reason(Code.AGENT_NEEDS_RESTART, hostname=operation.hostname)
    if hosts := [model.mesos.agents[i].listed.hostname for i in registering_agents(model, now)]:
        yield Reason(Code.AGENTS_REGISTERING, hosts=tuple(sorted(hosts)))
