"""Oracles on the preconditions of changes: a saved record, a subscription, and an election."""

from collections.abc import Iterable, Iterator

from etcdmesos.cluster.state.commands import (
    DeleteRecord,
    DestroyVolumes,
    Kill,
    Launch,
    SendMessage,
    Shutdown,
    Subscribe,
    Teardown,
)
from etcdmesos.cluster.state.events import TaskUpdated
from etcdmesos.cluster.state.record import Member, Record, Step
from etcdmesos.cluster.state.reseed import ReseedStage
from etcdmesos.cluster.state.restore import Restore, RestoreStage
from etcdmesos.cluster.tasks.launch import initial_cluster
from etcdmesos.protocol import orders
from etcdmesos.protocol.member_spec import MemberSpec
from etcdmesos.protocol.orders import NewCertificate, decode
from etcdmesos.simulation.facts import (
    CommandSent,
    EtcdStarted,
    ExecutorCommandReceived,
    MasterCallExecuted,
    Settled,
    Stepped,
    Stored,
)
from etcdmesos.simulation.invariants import Invariant
from etcdmesos.simulation.oracles.books import Ledger, oracle
from etcdmesos.simulation.oracles.knowledge import (
    FRESH_INTERVALS,
    MEMBERSHIP_COMMANDS,
    SchedulerKnowledge,
)
from etcdmesos.statemachine.step import Command, Exit

MUTATING_COMMANDS = (Launch, Kill, Shutdown, SendMessage, *MEMBERSHIP_COMMANDS)
"""These commands change the cluster."""
REPORT_SECONDS = 15.0
"""The master has this long to report a task, even if a quorum serves."""


@oracle(Invariant.INTENT, CommandSent)
def launches_are_on_record(ledger: Ledger, fact: CommandSent) -> Iterator[str]:
    """Check that a launched task matches the saved record, and was never launched before."""
    if not isinstance(fact.command, Launch):
        return
    record = ledger.record_of(fact.process)
    for task in fact.command.tasks:
        if task.id in ledger.launched:
            yield f"{task.id} is launched a second time"
        member = record.member_or_leftover_of_task(task.id) if record is not None else None
        if record is None or member is None:
            yield f"{task.id} is launched, but is not in the saved record"
            return
        spec = MemberSpec.from_json(task.data)
        if (spec.epoch, spec.name) != (record.epoch, member.name):
            yield f"{task.id} is launched with an epoch or name that differs from the record"
        # An etcd with data ignores --initial-cluster.
        if not spec.data_from and spec.initial_cluster != initial_cluster(record.members):
            yield f"{task.id} is launched with a cluster configuration that differs from the record"
        if task.agent_id != member.agent_id:
            yield f"{task.id} is launched on an agent that differs from the record"


@oracle(Invariant.INTENT, CommandSent)
def kills_are_on_record(ledger: Ledger, fact: CommandSent) -> Iterator[str]:
    """Check that a member's task is killed only if its etcd keeps failing, or if the saved record
    shows its removal, its restart or an uninstall."""
    command = fact.command
    record = ledger.record_of(fact.process)
    if not isinstance(command, Kill | Shutdown) or record is None or record.uninstalling:
        return
    target = _target(command)
    if ledger.may_be_killed(target):
        return
    for member in record.members:
        for task in member.tasks:
            recorded_id = task.id if isinstance(command, Kill) else task.executor_id
            if target == recorded_id and not _is_meant_to_stop(member):
                yield (
                    f"{target} is killed "
                    f"while the record lists {member.name} as {member.step.value}"
                )


def _target(command: Kill | Shutdown) -> str:
    """Return the ID of the task or executor that `command` stops."""
    return command.task_id if isinstance(command, Kill) else command.executor_id


def _is_meant_to_stop(member: Member) -> bool:
    """Return whether the record shows the member's removal, or a planned restart."""
    return member.step is Step.REMOVING or bool(member.restart_reason)


@oracle(Invariant.INTENT, Stored)
def epochs_have_one_holder(ledger: Ledger, fact: Stored) -> Iterator[str]:
    """Check that every scheduler process writes under an epoch of its own, higher than all
    before."""
    record = fact.record
    before = ledger.saved_record
    writer = ledger.writer_of_epoch.get(record.epoch, fact.process)
    if writer != fact.process:
        yield f"scheduler processes {writer} and {fact.process} share the epoch {record.epoch}"
    if before is not None and record.epoch < before.epoch:
        yield f"the epoch went back from {before.epoch} to {record.epoch}"


@oracle(Invariant.INTENT, CommandSent)
def subscribes_after_takeover(ledger: Ledger, fact: CommandSent) -> Iterator[str]:
    """Check that a scheduler process subscribes only after it has saved its own epoch."""
    taken_over = fact.process in ledger.writer_of_epoch.values()
    if isinstance(fact.command, Subscribe) and not taken_over:
        yield "the scheduler subscribes before it has saved its own epoch"


@oracle(Invariant.INTENT, EtcdStarted)
def executors_obey_the_highest_epoch(ledger: Ledger, fact: EtcdStarted) -> Iterator[str]:
    """Check that no executor starts etcd for a deposed scheduler, which has a lower epoch.

    This covers starts that a task's launch causes.  The first member of a reseed or restore, and
    members that have run before, start on a later message from the scheduler instead, which
    `the_deposed_order_nothing` checks.
    """
    reseed = ledger.seeds.get(fact.generation)  # the reseed that created this generation, if any
    is_seed = reseed is not None and reseed.seed == fact.member
    on_command = (
        is_seed or fact.generation in ledger.restores.attempts or fact.executor in ledger.started
    )
    # `fact.epoch` is the launching scheduler's.  With TLS, etcd waits for a certificate, so a newer
    # scheduler that sends one has approved the start too.
    epoch = max(fact.epoch, ledger.certificate_epochs.get(fact.executor, 0))
    if not on_command and epoch < fact.epoch_seen:
        yield f"{fact.executor} accepts epoch {epoch} after it has seen {fact.epoch_seen}"


@oracle(Invariant.INTENT, ExecutorCommandReceived)
def the_deposed_order_nothing(_ledger: Ledger, fact: ExecutorCommandReceived) -> Iterator[str]:
    """Check that no executor obeys a deposed scheduler, whose epoch is below the highest seen."""
    if fact.recorded and fact.epoch < fact.epoch_seen:
        yield f"{fact.executor} accepts a command of epoch {fact.epoch} after {fact.epoch_seen}"


@oracle(Invariant.PAUSED, Stepped)
def the_paused_change_nothing(_ledger: Ledger, fact: Stepped) -> Iterator[str]:
    """Check that a paused scheduler with no change in progress leaves the cluster as it is.

    Messages to executors are allowed, because backups need them.
    """
    record = fact.before.record
    if not _stays_paused(fact) or _change_in_progress(record):
        return
    for command in fact.step.commands:
        if isinstance(command, Kill | Shutdown) and record.member_of_task(_target(command)) is None:
            continue  # a task that belongs to no member may still be killed
        if isinstance(command, MUTATING_COMMANDS) and not isinstance(command, SendMessage):
            yield f"{type(command).__name__} is sent while the scheduler is paused"


def _stays_paused(fact: Stepped) -> bool:
    """Return whether the scheduler is paused both before and after this step."""
    pause = fact.before.record.pause
    if pause is None or fact.step.model.record.pause is None:
        return False
    expired = 0 < pause.until <= fact.before.unix_time(fact.now)
    return not expired


def _change_in_progress(record: Record) -> bool:
    """Return whether a change to a member, or to the whole cluster, is unfinished."""
    if any(member.step is not Step.VOTER or member.restart_reason for member in record.members):
        return True
    return bool(record.change or record.reseed or record.restore or record.uninstalling)


@oracle(Invariant.LINKS, Stepped)
def nothing_changes_without_links(ledger: Ledger, fact: Stepped) -> Iterator[str]:
    """Check that a scheduler changes the cluster only after it has loaded its record, subscribed to
    Mesos and reconciled its tasks.

    A bootstrap also requires the master's state.  Sending a certificate is not a change.
    """
    if fact.step.save is not None and not fact.step.model.store.loaded:
        yield "the record is written before it was read"
    changes = [
        command
        for command in fact.step.commands
        if isinstance(command, MUTATING_COMMANDS) and not _sends_certificate(command)
    ]
    if not changes:
        return
    model = fact.step.model
    knowledge = ledger.knowledge_of(fact.process)
    kind = type(changes[0]).__name__
    if not model.store.loaded:
        yield f"{kind} is sent without the record"
    if not knowledge.subscribed:
        yield f"{kind} is sent without the Mesos master"
    if knowledge.master_state is None and _needs_master_state(fact.before.record, changes):
        yield f"{kind} is sent before the master's state was read"
    unreconciled = _unreconciled_tasks(knowledge, model.record) - _launched_tasks(changes)
    # Launches on existing data are allowed before all tasks are reconciled.
    only_restarts = all(isinstance(c, Launch) and _reuses_data(c) for c in changes)
    if unreconciled and not only_restarts and not _quorum_excuses_reports(ledger, fact):
        yield f"{kind} is sent before the reconciliation of {', '.join(sorted(unreconciled))}"


def _quorum_excuses_reports(ledger: Ledger, fact: Stepped) -> bool:
    """Return whether the master is late, a quorum has served since, and no reseed is under way."""
    knowledge, reseed = ledger.knowledge_of(fact.process), fact.step.model.record.reseed
    overdue_at = knowledge.subscribed_at + REPORT_SECONDS
    valid_until = knowledge.last_commit_at + FRESH_INTERVALS * ledger.settings.probe_interval
    return min(knowledge.now, valid_until) >= overdue_at and (reseed is None or reseed.is_rollback)


def _needs_master_state(record: Record, changes: Iterable[Command]) -> bool:
    """Return whether these changes must wait until the Mesos master's state has been read."""
    if record.members or record.served:
        return False  # the cluster exists, so this is not a bootstrap
    # A task of an abandoned bootstrap is known to be a stray.
    only_kills_strays = record.attempted_generation > 0 and all(
        isinstance(command, Kill) for command in changes
    )
    return not only_kills_strays


def _unreconciled_tasks(knowledge: SchedulerKnowledge, record: Record) -> set[str]:
    """Return the members' tasks that the scheduler has not reconciled, seen die or launched."""
    recorded = {task.id for member in record.members for task in member.tasks}
    return (
        recorded - knowledge.reconciled_tasks - knowledge.reported_dead - knowledge.launched_tasks
    )


def _launched_tasks(commands: Iterable[Command]) -> set[str]:
    """Return the IDs of the tasks that these commands launch."""
    launches = [command for command in commands if isinstance(command, Launch)]
    return {task.id for launch in launches for task in launch.tasks}


def _sends_certificate(command: Command) -> bool:
    return isinstance(command, SendMessage) and isinstance(decode(command.data), NewCertificate)


def _reuses_data(launch: Launch) -> bool:
    """Return whether all tasks of the launch take over existing data."""
    return all(MemberSpec.from_json(task.data).data_from for task in launch.tasks)


@oracle(Invariant.LINKS, Stepped)
def nothing_is_asked_at_the_end(_ledger: Ledger, fact: Stepped) -> Iterator[str]:
    """Check that a scheduler that exits sends no other command, because it could not follow it
    up."""
    commands = fact.step.commands
    if any(isinstance(command, Exit) for command in commands) and len(commands) > 1:
        yield f"the scheduler sends {', '.join(type(c).__name__ for c in commands)} as it exits"


@oracle(Invariant.LINKS, Stepped)
def only_the_proven_dead_are_dead(ledger: Ledger, fact: Stepped) -> Iterator[str]:
    """Check that a task counts as dead only after a report that it has exited.

    A cluster counts as lost only when all its members are dead, keep failing, or were given up.
    """
    model = fact.step.model
    event = fact.event
    dead = ledger.knowledge_of(fact.process).reported_dead
    if isinstance(event, TaskUpdated):
        task_id = event.status.task_id
        if model.known_dead(task_id) and task_id not in dead:
            yield f"{task_id} counts as dead, but was reported as {event.status.state.value}"
    for task in (task for member in model.record.members for task in member.tasks):
        if fact.step.save is not None and task.final_state and task.id not in dead:
            yield f"{task.id} is recorded as {task.final_state}, but that was never reported"
    if model.phase == "lost" and fact.before.phase != "lost":
        yield from _check_all_members_dead(fact, dead | ledger.failing | ledger.given_up)


def _check_all_members_dead(fact: Stepped, dead_tasks: set[str]) -> Iterator[str]:
    """Report the members that may still run when this step declares the cluster lost.

    The same step may launch tasks that look for missing data.
    """
    launched = _launched_tasks(fact.step.commands)
    for member in fact.step.model.record.members:
        excused = dead_tasks | launched if member.data_gone else dead_tasks
        alive = [task.id for task in member.tasks if task.id not in excused]
        if alive:
            yield f"{member.name} counts as lost, but {alive[0]} was never reported dead"


# Oracles on several schedulers of one framework, of which only one may act.


LEADER_ONLY_COMMANDS = (
    Subscribe,
    Launch,
    DestroyVolumes,
    Kill,
    Shutdown,
    SendMessage,
    Teardown,
    DeleteRecord,
    *MEMBERSHIP_COMMANDS,
)
"""Only the elected scheduler may send these commands."""


@oracle(Invariant.LINKS, Stepped)
def only_the_leader_acts(ledger: Ledger, fact: Stepped) -> Iterator[str]:
    """Check that a scheduler whose election is not confirmed sends no commands and writes
    nothing."""
    step = fact.step
    if ledger.knowledge_of(fact.process).is_active:
        return
    for command in step.commands:
        if isinstance(command, LEADER_ONLY_COMMANDS):
            yield f"{type(command).__name__} is sent by a scheduler that is not elected"
    if step.save is not None:
        yield "a scheduler that is not elected writes the record"


@oracle(Invariant.FAILED_OVER, Stepped)
def the_failed_over_stay_away(ledger: Ledger, fact: Stepped) -> Iterator[str]:
    """Check that a scheduler does not subscribe again after the master has failed over to another
    one."""
    subscribes = any(isinstance(command, Subscribe) for command in fact.step.commands)
    if subscribes and ledger.knowledge_of(fact.process).failed_over:
        yield "the scheduler subscribes again after the master reported a failover"


@oracle(Invariant.FENCED, CommandSent)
def changes_follow_a_write(ledger: Ledger, fact: CommandSent) -> Iterator[str]:
    """Check that a scheduler saves the record between any two membership changes.

    A deposed scheduler's save fails, so it can send at most one late change.
    """
    if (
        isinstance(fact.command, MEMBERSHIP_COMMANDS)
        and ledger.knowledge_of(fact.process).change_sent_since_save
    ):
        yield (
            f"{type(fact.command).__name__} is sent, "
            "but the record was not written since the last change"
        )


@oracle(Invariant.FENCED, MasterCallExecuted)
def the_deposed_are_not_obeyed(ledger: Ledger, fact: MasterCallExecuted) -> Iterator[str]:
    """Check that the master executes no launch or kill that contradicts the saved record, as one
    from a deposed scheduler would.

    A delayed launch is excused if a scheduler has requested the task's kill in the meantime.
    """
    record = ledger.saved_record
    command = fact.command
    if record is None or fact.framework_id != record.framework_id:
        return
    if isinstance(command, Launch):
        yield from _check_executed_launch(ledger, record, command)
    elif isinstance(command, Kill | Shutdown) and not record.uninstalling:
        yield from _check_executed_kill(ledger, record, _target(command))


def _check_executed_launch(ledger: Ledger, record: Record, command: Launch) -> Iterator[str]:
    """Report the launched tasks that the record lacks, and that no scheduler has tried to kill."""
    for task in command.tasks:
        kill_requested = any(
            task.id in knowledge.last_kill_at for knowledge in ledger.knowledge_by_process.values()
        )
        if record.member_or_leftover_of_task(task.id) is None and not kill_requested:
            yield f"{task.id} is launched, but is not in the saved record"


def _check_executed_kill(ledger: Ledger, record: Record, target: str) -> Iterator[str]:
    """Report the kill of the task or executor `target` if its member should keep running."""
    if ledger.may_be_killed(target):
        return
    for member in record.members:
        ids = {i for task in member.tasks for i in (task.id, task.executor_id)}
        if target in ids and not _is_meant_to_stop(member):
            yield (
                f"{target} is being stopped, "
                f"but the record lists {member.name} as {member.step.value}"
            )


@oracle(Invariant.LIVENESS, Settled)
def one_leads(_ledger: Ledger, fact: Settled) -> Iterator[str]:
    """Check that exactly one scheduler considers itself active at the end of a run."""
    if fact.leaders != 1:
        yield f"{fact.leaders} schedulers consider themselves active"


# Oracles on commands to executors, which the saved record must show before they are sent.


RESEED_STAGES_BY_COMMAND = {
    orders.TakeSnapshot: (ReseedStage.MEASURING,),
    orders.Hold: (
        ReseedStage.HOLDING,
        ReseedStage.COPYING,
        ReseedStage.EXTENDING,
        ReseedStage.SEEDING,
    ),
    orders.MeasureCopy: (ReseedStage.COPYING,),
    orders.FetchBackup: (ReseedStage.COPYING,),
    orders.ExtendSnapshot: (ReseedStage.EXTENDING,),
    orders.Seed: (ReseedStage.SEEDING,),
    orders.Release: (ReseedStage.RELEASING,),
}
"""The saved stages of a reseed in which each executor command may be sent."""
RESTORE_STAGE_BY_COMMAND = {
    orders.FetchBackup: RestoreStage.FETCHING,
    orders.Seed: RestoreStage.SEEDING,
}
"""The saved stage of a restore in which each executor command may be sent."""


@oracle(Invariant.INTENT, CommandSent)
def orders_are_on_record(ledger: Ledger, fact: CommandSent) -> Iterator[str]:
    """Check that each reseed or restore command to an executor matches the saved record."""
    # A reseed sends these to executors: Hold stops etcd, and Seed starts the new cluster.
    record = ledger.record_of(fact.process)
    if not isinstance(fact.command, SendMessage) or record is None:
        return
    command = orders.decode(fact.command.data)
    if not isinstance(command, orders.ReseedOrder):
        return
    # A former member may be stopped, and its data inspected, without a saved reseed.
    stops_or_inspects = isinstance(command, orders.Hold | orders.MeasureCopy)
    if record.leftover_of_task(command.task_id) and stops_or_inspects:
        return
    # A failed restore stays in the record, also during a later reseed.
    if record.restore is not None and record.restore.stage is not RestoreStage.FAILED:
        yield from _check_restore_command(record, record.restore, command)
    else:
        yield from _check_reseed_command(record, command)


def _check_reseed_command(record: Record, command: orders.ReseedOrder) -> Iterator[str]:
    """Report how a command to an executor contradicts the saved reseed."""
    reseed = record.reseed
    kind = type(command).__name__
    if reseed is None or (command.generation, command.epoch) != (reseed.generation, record.epoch):
        yield f"{kind} is sent for generation {command.generation}, which is not in the record"
        return
    owner = record.member_of_task(command.task_id)
    if owner is not None and owner.is_recalled and reseed.stage is ReseedStage.RELEASING:
        if not isinstance(command, orders.Hold):
            yield f"{kind} is sent to {owner.name}, whose replaced cluster must stay stopped"
    elif reseed.stage not in RESEED_STAGES_BY_COMMAND[type(command)]:
        yield f"{kind} is sent, but the saved stage is {reseed.stage.value}"
    seed_only = isinstance(
        command, orders.Seed | orders.MeasureCopy | orders.FetchBackup | orders.ExtendSnapshot
    )
    if owner is None or (seed_only and owner.name != reseed.seed):
        yield (
            f"{kind} is sent to {command.task_id}, "
            f"but the saved seed member is {reseed.seed or 'none'}"
        )
    if isinstance(command, orders.Seed) and command.token != record.cluster_token_for(
        command.generation
    ):
        yield f"{kind} has the token {command.token}, which is wrong for its generation"


def _check_restore_command(
    record: Record, restore: Restore, command: orders.ReseedOrder
) -> Iterator[str]:
    """Yield the ways in which an executor command contradicts the saved restore."""
    label = f"{type(command).__name__} of generation {command.generation}"
    if (command.generation, command.epoch) != (restore.generation, record.epoch):
        yield f"{label} is not in the record"
    if RESTORE_STAGE_BY_COMMAND.get(type(command)) is not restore.stage:
        yield f"{label} is sent, but the saved restore stage is {restore.stage.value}"
    owner = record.member_of_task(command.task_id)
    point = restore.point
    if owner is None or point is None:
        yield f"{label} is sent to {command.task_id}, which is not in the record"
    elif isinstance(command, orders.Seed):
        if command.token != record.cluster_token_for(command.generation):
            yield f"{label} has the token {command.token}, which is wrong for its generation"
        if command.snapshot_sha256 != point.sha256:
            yield f"{label} uses a snapshot other than {point.name}"
