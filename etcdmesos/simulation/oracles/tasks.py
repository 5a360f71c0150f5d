"""Oracles on tasks, their updates, and offers."""

from collections.abc import Iterator

from etcdmesos.cluster.queries.quorum import has_quorum
from etcdmesos.cluster.queries.stale_record import member_name, newer_than_record
from etcdmesos.cluster.state.commands import (
    Acknowledge,
    DestroyVolumes,
    Exit,
    Kill,
    Launch,
    Shutdown,
)
from etcdmesos.cluster.state.constraints import Agent, first_violated
from etcdmesos.cluster.state.events import CommandFailed, TaskUpdated
from etcdmesos.cluster.state.model import EXECUTOR_RUNNING_STATES, Model
from etcdmesos.cluster.state.observations import MAX_DESCRIBE_REQUESTS
from etcdmesos.cluster.state.record import Member, Record, Role, task_number
from etcdmesos.cluster.status import report
from etcdmesos.mesos.resources import volume_id
from etcdmesos.mesos.tasks import TaskStatus
from etcdmesos.simulation.facts import (
    CommandSent,
    EtcdStarted,
    MasterCallExecuted,
    MountDiskUsed,
    Settled,
    Stepped,
    Stored,
    Uninstalled,
    UpdateSent,
)
from etcdmesos.simulation.invariants import Invariant
from etcdmesos.simulation.oracles.books import Ledger, oracle


@oracle(Invariant.STRAYS, Stepped)
def strays_are_ended(ledger: Ledger, fact: Stepped) -> Iterator[str]:
    """Check that a live task that is not in the record is killed repeatedly until it exits.

    It may stay while /healthz reports no quorum, because it may have the newest data.  It may also
    stay for a few seconds, until it answers the question whose data it has.
    """
    model = fact.step.model
    exits = any(isinstance(command, Exit) for command in fact.step.commands)
    if model.phase == "recovering" or not model.store.loaded or exits:
        return
    knowledge = ledger.knowledge_of(fact.process)
    settings = ledger.settings
    killed_now = {command.task_id for command in fact.step.commands if isinstance(command, Kill)}
    retry_limit = settings.grace + settings.kill_again + 1.0
    for task_id in sorted(knowledge.live_tasks):
        if model.record.member_or_leftover_of_task(task_id) is not None or task_id in killed_now:
            continue
        view = model.task_view(task_id)
        if view.describe_requests.count and not view.copy_report:
            asked_for = fact.now - max(knowledge.alive_since[task_id], model.phase_since)
            if asked_for <= MAX_DESCRIBE_REQUESTS * settings.order_again + 1.0:
                continue
        killed_at = knowledge.last_kill_at.get(task_id)
        overdue = killed_at is None or fact.now - killed_at > retry_limit
        # The first result of `report.health` says whether /healthz succeeds.
        if overdue and (not model.record.served or report.health(model, fact.now)[0]):
            yield f"{task_id} is running and not in the record, but is not being killed"


@oracle(Invariant.REPLACED, CommandSent)
def members_are_spared(ledger: Ledger, fact: CommandSent) -> Iterator[str]:
    """Check that no member's task is killed once the cluster has served.

    The exceptions are an uninstall, a restart while a quorum of the others serves, and the cases in
    `Ledger.may_be_killed`.
    """
    record = ledger.record_of(fact.process)
    if not isinstance(fact.command, Kill | Shutdown) or record is None or not record.served:
        return
    if record.uninstalling or record.restore is not None:
        return  # during a restore, the only member has not been announced to clients
    target = fact.command.task_id if isinstance(fact.command, Kill) else fact.command.executor_id
    if ledger.may_be_killed(target):
        return
    knowledge = ledger.knowledge_of(fact.process)
    if knowledge.first_kill_at.get(target) != knowledge.last_kill_at.get(target):
        return  # a KILL cannot be withdrawn, so it is repeated until the task exits
    for member in record.members:
        if not any(target in (task.id, task.executor_id) for task in member.tasks):
            continue
        if not _restarts_safely(record, member, knowledge.serving_ids(ledger.settings)):
            yield f"{target} is being stopped, but {member.name} is a member"


def _restarts_safely(record: Record, member: Member, serving_ids: set[str]) -> bool:
    """Return whether a member has a planned restart, and a quorum serves without it."""
    others = serving_ids - {member.id}
    voters = sum(other.role is Role.VOTER for other in record.members)
    return bool(member.restart_reason) and has_quorum(len(others), voters)


@oracle(Invariant.REPLACED, CommandSent)
def shutdowns_follow_a_kill(ledger: Ledger, fact: CommandSent) -> Iterator[str]:
    """Check that an executor is shut down only when a KILL of its task was not answered in time."""
    if not isinstance(fact.command, Shutdown):
        return
    record = ledger.record_of(fact.process)
    is_leftover = (
        record is not None and record.leftover_of_task(fact.command.executor_id) is not None
    )
    if is_leftover or fact.command.executor_id in ledger.unconfirmed_holds:
        return  # it is a former member, or has not confirmed that its etcd is stopped
    knowledge = ledger.knowledge_of(fact.process)
    settings = ledger.settings
    # A member's executor has the id of its task.
    killed_at = knowledge.first_kill_at.get(fact.command.executor_id)
    if killed_at is None:
        yield f"{fact.command.executor_id} is shut down without an earlier KILL"
    elif knowledge.now - killed_at < settings.grace + settings.kill_again - 0.001:
        yield (
            f"{fact.command.executor_id} is shut down "
            f"{knowledge.now - killed_at:.1f} s after the KILL"
        )


@oracle(Invariant.STRAYS, Settled)
def no_stray_survives(_ledger: Ledger, fact: Settled) -> Iterator[str]:
    """Check that every task that runs at the end of a run is in the record."""
    model = fact.model
    if model is None or model.rebuilding:
        return
    for task_id in sorted(fact.alive):
        if model.record.member_or_leftover_of_task(task_id) is None:
            yield f"{task_id} still runs, but is not in the record"


@oracle(Invariant.STRAYS, Settled)
def former_members_are_stopped(ledger: Ledger, fact: Settled) -> Iterator[str]:
    """Check that, at the end of a run, tasks that only keep a former member's data run no etcd."""
    if fact.model is None or fact.model.rebuilding:
        return  # an unfinished rebuild has not decided which tasks are members
    for leftover in fact.model.record.leftovers:
        if leftover.task.id in fact.alive and leftover.task.executor_id in ledger.running_etcds:
            yield f"{leftover.name} is no longer a member, but its etcd still runs"


@oracle(Invariant.UPDATES, Stepped)
def acknowledges_what_it_took_in(_ledger: Ledger, fact: Stepped) -> Iterator[str]:
    """Check that each delivered status update is acknowledged once, after it was processed.

    An update that arrives before the record is loaded is acknowledged after the load, because its
    effect may need a save.  Only the end of a task whose sandbox may be needed waits longer.
    """
    event, before, model = fact.event, fact.before, fact.step.model
    acknowledged = [c.status.uuid for c in fact.step.commands if isinstance(c, Acknowledge)]
    deferred = model.mesos.unacknowledged_updates
    # Mesos sends the updates again to a new subscription.
    is_same_link = model.mesos.subscription_number == before.mesos.subscription_number
    kept = is_same_link and (model.mesos.subscribed or not before.mesos.subscribed)
    received = dict(before.mesos.unacknowledged_updates) if kept else {}
    match event:
        case CommandFailed(command=Acknowledge(status=status)) if status.uuid in deferred:
            received[status.uuid] = status
        case TaskUpdated(status=status) if status.uuid:
            received[status.uuid] = status
            if before.may_change_record and not _is_processed(fact, status):
                verb = "acknowledged" if status.uuid in acknowledged else "deferred"
                yield f"{status.state.value} of {status.task_id} is {verb}, but not processed"
    if not set(acknowledged) <= set(received):
        yield "an update is acknowledged that was not received"
    if acknowledged and not (before.may_change_record or model.may_change_record):
        yield "an update is acknowledged before the record is loaded"
    for uuid, status in received.items():
        name = f"{status.state.value} of {status.task_id}"
        if acknowledged.count(uuid) + (uuid in deferred) != 1:
            yield f"{name} is not acknowledged as received"
        is_withheld = uuid in deferred and model.may_change_record and model.mesos.subscribed
        # A planner may release a sandbox after the step's acknowledgements have been chosen.
        if is_withheld and not any(_may_keep_sandbox(each, status) for each in (before, model)):
            yield f"{name} is not acknowledged, although its sandbox is not needed"


def _may_keep_sandbox(model: Model, status: TaskStatus) -> bool:
    """Return whether `status` ends a task whose data no later task has, and may be wanted."""
    record, name = model.record, member_name(status.task_id)
    if not status.terminal or record.uninstalling:
        return False
    former = [leftover.member for leftover in record.leftovers if not leftover.released]
    owners = [m for m in (*record.members, *record.lost_members, *former) if m.name == name]
    if not owners:
        return model.rebuilding or bool(newer_than_record(model))
    later = (t for t in owners[0].tasks[-1:] if task_number(t.id) > task_number(status.task_id))
    states = (model.tasks[task.id].state for task in later if task.id in model.tasks)
    return not owners[0].volume_size and set(states).isdisjoint(EXECUTOR_RUNNING_STATES)


def _is_processed(fact: Stepped, status: TaskStatus) -> bool:
    """Return whether the model has the update's state after this step, or need not have it."""
    model = fact.step.model
    old_status = fact.before.tasks.get(status.task_id)
    if old_status is not None and old_status.dead:
        return True  # no update replaces a proof of death
    stray = model.record.member_of_task(status.task_id) is None
    if stray and (status.terminal or old_status is None):
        return True  # a stray is forgotten when it exits, and a new one need not be stored
    new_status = model.tasks.get(status.task_id)
    return new_status is not None and new_status.state is status.state


@oracle(Invariant.UPDATES, Settled)
def updates_reach_their_agents(_ledger: Ledger, fact: Settled) -> Iterator[str]:
    """Check that each executor's last status update has reached its agent by the end of a run."""
    for executor in fact.unsaid:
        yield f"the last update of {executor} never reached its agent"


@oracle(Invariant.OFFERS, Stepped)
def offers_stand_when_used(ledger: Ledger, fact: Stepped) -> Iterator[str]:
    """Check that launches and volume deletions use only currently held offers, each once."""
    offered = set(ledger.knowledge_of(fact.process).held_offers)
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
def one_etcd_per_executor(ledger: Ledger, fact: EtcdStarted) -> Iterator[str]:
    """Check that an executor starts an etcd only when its earlier one is gone."""
    if fact.executor in ledger.running_etcds:
        yield f"{fact.executor} starts a second etcd while the first is running"


@oracle(Invariant.EXECUTOR, UpdateSent)
def the_end_is_told_after_it(ledger: Ledger, fact: UpdateSent) -> Iterator[str]:
    """Check that a terminal status is sent only when no etcd of this executor runs."""
    if fact.terminal and fact.executor in ledger.running_etcds:
        yield f"{fact.executor} reports {fact.state} while its etcd runs"


@oracle(Invariant.EXECUTOR, UpdateSent)
def running_means_serving(_ledger: Ledger, fact: UpdateSent) -> Iterator[str]:
    """Check that an executor reports TASK_RUNNING only once its etcd has served as a voter."""
    if fact.state == "TASK_RUNNING" and not fact.has_served:
        yield f"{fact.executor} reports TASK_RUNNING for an etcd that never served"


# Oracles on placement, which use the agents' true attributes.


@oracle(Invariant.PLACES, Stored)
def members_are_where_they_may_be(ledger: Ledger, fact: Stored) -> Iterator[str]:
    """Check that each new member satisfies the constraints, given the members before it.

    Its saved region and zone must be those that its agent offered.
    """
    saved = ledger.saved_record
    before = (*saved.members, *saved.lost_members) if saved else ()
    existing = {member.name for member in before}
    members = [member for member in fact.record.members if not member.is_external]
    for index, member in enumerate(members):
        if member.name in existing or member.agent_id not in ledger.agents:
            continue
        agent = ledger.agents[member.agent_id]
        occupied = [
            _true_agent(ledger, other) for other in members[:index] if not other.replace_reason
        ]
        violated = first_violated(ledger.settings.constraints, agent, occupied)
        if violated is not None:
            yield f"{member.name} on {agent.hostname} breaks {violated}"
        if (member.region, member.zone) != (agent.region, agent.zone):
            where = f"{agent.region}/{agent.zone}"
            yield f"{member.name} is recorded in {member.region}/{member.zone}, but is in {where}"


def _true_agent(ledger: Ledger, member: Member) -> Agent:
    """Return the member's agent as last offered, or else as the record describes it."""
    return ledger.agents.get(member.agent_id, member)


# Oracles on the use and destruction of persistent volumes.


@oracle(Invariant.VOLUMES, EtcdStarted)
def one_task_per_volume(ledger: Ledger, fact: EtcdStarted) -> Iterator[str]:
    """Check that no two tasks run an etcd on one volume."""
    for executor, running in ledger.running_etcds.items():
        if fact.volume and running.volume == fact.volume and executor != fact.executor:
            yield f"{fact.executor} and {executor} both run on {fact.volume}"


@oracle(Invariant.VOLUMES, MountDiskUsed)
def neighbours_keep_their_disks(_ledger: Ledger, fact: MountDiskUsed) -> Iterator[str]:
    """Check that another framework's disk is never taken for a member's by a guess."""
    if fact.has_neighbours_data and fact.guessed:
        yield f"a member's data is sought on {fact.disk}, which is the neighbour's"


@oracle(Invariant.VOLUMES, MasterCallExecuted)
def members_have_their_own_volumes(ledger: Ledger, fact: MasterCallExecuted) -> Iterator[str]:
    """Check that a member's task is never launched on another member's volume."""
    record = ledger.saved_record
    command = fact.command
    if record is None or not isinstance(command, Launch):
        return
    if fact.framework_id != record.framework_id:
        return
    for task in command.tasks:
        member = record.member_or_leftover_of_task(task.id)
        own_volume = record.claim_of(member.name).volume_id if member is not None else ""
        for resource in task.resources:
            if volume_id(resource) not in ("", own_volume):
                yield f"{task.id} is launched on the volume {volume_id(resource)}"


@oracle(Invariant.VOLUMES, Uninstalled)
def nothing_is_left(_ledger: Ledger, fact: Uninstalled) -> Iterator[str]:
    """Check that an uninstall leaves no task, volume or reservation, and a complete backup."""
    if not fact.has_ended:
        yield f"the uninstall has not ended: {fact.message}"
    if fact.lost_keys:
        yield f"no backup has {min(fact.lost_keys)}"
    for task_id in sorted(fact.alive):
        member = task_id.rpartition("-")[0]
        operator_was_told = member in fact.message.replace(",", " ").split()
        if not (task_id in fact.without_agent and operator_was_told):
            yield f"{task_id} still runs"
    for agent in fact.reserved:
        yield f"resources are still reserved on {agent}"
