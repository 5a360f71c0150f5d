"""The executor's entry point, `Controller.step`, with its chart's conditions and its invariants.

Only a step changes the model.  `statemachine/controller.py` describes how an event passes through
the chart.
"""

from collections.abc import Callable, Mapping

from attrs import evolve

from etcdmesos.errors import InvariantBroken
from etcdmesos.executor import (
    agent,
    backups,
    certificates,
    copies,
    crashes,
    events,
    holding,
    log_memory,
    observe,
    orders,
    plans,
    preparation,
    snapshots,
    termination,
)
from etcdmesos.executor import commands as c
from etcdmesos.executor.agent import subscription_timed_out
from etcdmesos.executor.crashes import MEMBER_REMOVED_MESSAGE, count_crash, holds_data
from etcdmesos.executor.events import CommandFailed, EtcdExited, KillAsked, SaveFailed
from etcdmesos.executor.holding import etcd_must_not_run
from etcdmesos.executor.model import Context, ExecutorRecord, Link, Model, Process
from etcdmesos.executor.settings import RESTARTS_MAX, Settings
from etcdmesos.executor.termination import launch_blocker
from etcdmesos.protocol.member_spec import is_drain_kill
from etcdmesos.statemachine import controller
from etcdmesos.statemachine.asking import commands_to_save
from etcdmesos.statemachine.context import NEXT_STEP_DELAY, with_fields
from etcdmesos.statemachine.controller import functions_defined_in
from etcdmesos.statemachine.definition import Definition, read
from etcdmesos.statemachine.step import Event, Step

# The conditions of `statecharts/executor.yaml`


def task_is_valid(context: Context) -> bool:
    """Return whether the launched task describes a member, and is not from a replaced scheduler."""
    return not launch_blocker(context)


def kill_is_for_own_task(context: Context) -> bool:
    """Return whether the KILL is for this executor's task."""
    task = context.model.task
    event = context.event
    return isinstance(event, KillAsked) and task is not None and task.id == event.task_id


def agent_drained(context: Context) -> bool:
    """Return whether the KILL comes from DRAIN_AGENT, and may be ignored for now.

    With `serve_when_drained`, the member keeps serving until the scheduler has replaced it.
    """
    event = context.event
    spec = context.model.spec
    if not isinstance(event, KillAsked) or spec is None:
        return False
    may_serve = context.model.settings.serve_when_drained
    return may_serve and is_drain_kill(event.grace_seconds, spec.grace_seconds)


def preparation_failed(context: Context) -> bool:
    """Return whether the event reports that the Prepare command failed."""
    event = context.event
    return isinstance(event, CommandFailed) and isinstance(event.command, c.Prepare)


def logged_own_removal(context: Context) -> bool:
    """Return whether etcd logged before its exit that the member was removed from the cluster."""
    return (
        isinstance(context.event, EtcdExited) and MEMBER_REMOVED_MESSAGE in context.event.log_tail
    )


def data_gone(context: Context) -> bool:
    """Return whether a member that has run before has exited and lost its write-ahead log."""
    event = context.event
    return isinstance(event, EtcdExited) and not event.data_kept and context.model.had_data


def restarts_used_up(context: Context) -> bool:
    """Return whether this crash exceeds the allowed number of restarts."""
    return count_crash(context).count > RESTARTS_MAX


def nothing_to_keep(context: Context) -> bool:
    """Return whether the sandbox has no copy of the data, so that Mesos may delete it."""
    return not holds_data(context)


def serving(context: Context) -> bool:
    """Return whether etcd reports that it is a voter and has a leader."""
    return context.model.etcd.serving_since is not None


def must_stay_down(context: Context) -> bool:
    """Return whether etcd must never restart: the member was removed, or its raft log is gone."""
    return context.model.outage is not None and context.model.outage.is_permanent


def restart_due(context: Context) -> bool:
    """Return whether the pause after a crash is over."""
    return context.now >= context.model.crashes.restart_at


def etcd_stopped_and_data_idle(context: Context) -> bool:
    """Return whether no etcd process exists, and no operation is working on the data."""
    model = context.model
    return model.etcd.process is Process.NONE and not model.under_way(*c.DATA_OPERATIONS)


def must_not_run(context: Context) -> bool:
    """Return whether etcd must stay stopped for a reseed, its rollback, or a pending restore."""
    return etcd_must_not_run(context.model)


def may_run(context: Context) -> bool:
    """Return whether etcd may run again after it was held (kept stopped) for a reseed.

    The hold must be over, and no operation may be working on the data.  A hold can end before etcd
    has exited.  If a signal was already sent to etcd, the executor must first wait for the exit.
    """
    model = context.model
    etcd = model.etcd
    if etcd_must_not_run(model) or model.under_way(*c.DATA_OPERATIONS):
        return False
    in_progress = commands_to_save(model.commands_asked)
    signal_in_progress = any(
        isinstance(command, c.SignalEtcd) and command.run == etcd.run for command in in_progress
    )
    about_to_exit = etcd.stopping or signal_in_progress
    return etcd.process is Process.NONE or not about_to_exit


def hold_complete(context: Context) -> bool:
    """Return whether etcd is stopped for a reseed, on its own data, and its raft log was read."""
    model = context.model
    is_held = model.record.held is not None
    must_move_data_back = model.reseed.must_undo_seed
    log_was_read = model.reseed.log_end is not None
    return (
        is_held and etcd_stopped_and_data_idle(context) and not must_move_data_back and log_was_read
    )


def snapshot_work_requested(context: Context) -> bool:
    """Return whether the scheduler wants a snapshot from a member that is stopped for a reseed."""
    reseed = context.model.reseed
    from_data_or_backup = reseed.making_snapshot
    from_change_log = reseed.extend is not None
    return from_data_or_backup or from_change_log


def snapshot_work_finished(context: Context) -> bool:
    """Return whether the stopped member has finished making a snapshot for a reseed, or failed."""
    return not (snapshot_work_requested(context) or context.model.under_way(*c.DATA_OPERATIONS))


def seed_requested(context: Context) -> bool:
    """Return whether the scheduler wants the member's data replaced with the chosen snapshot."""
    return context.model.reseed.seed is not None


def seed_cancelled(context: Context) -> bool:
    """Return whether the request to start a new cluster from this member (Seed) was cancelled."""
    return context.model.reseed.seed is None


def restore_failed(context: Context) -> bool:
    """Return whether the event reports a failure to restore the snapshot for a new cluster."""
    event = context.event
    return isinstance(event, CommandFailed) and isinstance(event.command, c.RestoreSeed)


def nothing_to_report(context: Context) -> bool:
    """Return whether the executor has no task, and therefore no status to report."""
    return context.model.task is None


def agent_lost(context: Context) -> bool:
    """Return whether the executor has stopped waiting for the agent to accept it again."""
    return subscription_timed_out(context.model, context.now)


def final_update_acknowledged_or_timed_out(context: Context) -> bool:
    """Return whether the final update was acknowledged, or the executor has stopped waiting."""
    model = context.model
    if subscription_timed_out(model, context.now):
        return True
    if model.exit_deadline is None:
        return False  # the final update has not been queued yet
    awaits_acknowledgement = any(update.last for update in model.updates)
    return context.now >= model.exit_deadline or not awaits_acknowledgement


ACTIONS: Mapping[str, Callable[[Context], Context]] = functions_defined_in(
    *(agent, backups, certificates, copies, crashes, holding, observe, orders, plans, snapshots),
    log_memory,
    preparation,
    termination,
)
"""The actions that `statecharts/executor.yaml` can name.  Each is in the module of its subject."""
CONDITIONS: Mapping[str, Callable[[Context], bool]] = globals()
"""The conditions that the chart can name, which are the functions above."""

CHART = "executor"


def check(before: Model, step: Step[Model, ExecutorRecord]) -> None:
    """Raise InvariantBroken if `step` is unsafe and its commands must not be sent.

    This is a second line of defence, independent of the code that chose the commands.
    """
    model = step.model
    starts = [command for command in step.commands if isinstance(command, c.StartEtcd)]
    if starts:
        _check_starts(model, starts)
    data_in_use = model.etcd.process is not Process.NONE or model.under_way(*c.DATA_OPERATIONS)
    final_update_queued = any(update.last for update in model.updates)
    if data_in_use and final_update_queued:
        raise InvariantBroken("the final status would be reported before etcd was reaped")
    if model.record.epoch < before.record.epoch:
        raise InvariantBroken("the epoch would decrease")
    _check_hold(step, starts_etcd=bool(starts))
    for command in step.commands:
        if isinstance(command, c.RestoreSeed):
            _check_seed(model, command)


def _check_starts(model: Model, starts: list[c.StartEtcd]) -> None:
    """Raise InvariantBroken if `starts` would run a second etcd, or one that must stay stopped."""
    # Each start of etcd has a number, `run`.  Run N may start only after run N - 1 was reaped.
    next_run = model.etcd.last_reaped_run + 1
    if starts[0].run != next_run or len(starts) > 1:
        raise InvariantBroken("a second etcd would be started while the first is running")
    must_never_restart = model.outage is not None and model.outage.is_permanent
    if must_never_restart or model.final_status is not None:
        raise InvariantBroken("etcd would be restarted after it was removed or asked to stop")


def _check_hold(step: Step[Model, ExecutorRecord], starts_etcd: bool) -> None:
    """Raise InvariantBroken if the step would start etcd, or touch its data, at an unsafe time.

    A member is "held" while etcd must stay stopped for a reseed.
    """
    model = step.model
    if starts_etcd:
        _check_data_is_ready(model)
    operations = [command for command in step.commands if isinstance(command, c.DATA_OPERATIONS)]
    etcd_may_be_running = model.etcd.process is not Process.NONE
    if len(operations) > 1 or (operations and etcd_may_be_running):
        raise InvariantBroken("an operation would start on data that is in use")
    needs_hold = any(
        isinstance(command, c.RunCopy | c.FetchSnapshot | c.WriteExtended) for command in operations
    )
    if needs_hold and model.record.held is None:
        raise InvariantBroken("etcd would run on a copy of a member that is not held")


def _check_data_is_ready(model: Model) -> None:
    """Raise InvariantBroken if etcd must wait for a reseed or restore before it starts."""
    if model.record.held is not None:
        raise InvariantBroken("etcd would be started while the member is held")
    if model.reseed.must_undo_seed or model.under_way(*c.DATA_OPERATIONS):
        raise InvariantBroken("etcd would be started on data that another operation is using")
    if model.spec is not None and model.spec.restores:
        raise InvariantBroken("etcd would be started empty instead of from the backup")


def _check_seed(model: Model, command: c.RestoreSeed) -> None:
    """Raise InvariantBroken unless this snapshot (the seed) may replace the member's data.

    etcd must be held (kept stopped), and the executor's saved record must already name this reseed.
    The scheduler must have requested the restore and chosen the snapshot.
    """
    record = model.record
    chosen = model.reseed.find_snapshot(command.sha256)
    if record.held is None or record.seeded != command.generation:
        raise InvariantBroken("a seed would be restored without a hold, or before it is recorded")
    if chosen is None or chosen.path != command.snapshot:
        raise InvariantBroken("a seed would be restored from a snapshot other than the chosen one")
    if model.reseed.accepted_seed_generation != command.generation:
        raise InvariantBroken("a seed would be restored without a request from the scheduler")


class Controller(controller.Controller[Context, Model, ExecutorRecord]):
    """The executor's chart and step function.  All state is in the model, not in this object."""

    context = Context
    check = staticmethod(check)
    """The check of the invariants.  A subclass in the simulation turns it off."""

    def __init__(self, definition: Definition | None = None) -> None:
        """Load the chart, by default the shipped one.  Raises BadChart if it is invalid."""
        functions = {**vars(events), **CONDITIONS, **ACTIONS}
        super().__init__(definition or read(CHART), invariants=[self.check], functions=functions)

    def start(self, settings: Settings, now: float, record: ExecutorRecord | None = None) -> Model:
        """Return an executor's initial model.  `record` is the state that it saved earlier."""
        return Model(
            settings=settings,
            phase=self.chart.definition.initial,
            record=record or ExecutorRecord(),
            link=Link(down_since=now),
        )

    def _create_context(self, model: Model, event: Event, now: float) -> Context:
        """Start a step with an empty log message."""
        return super()._create_context(model, event, now).update(log_message="")

    def _build_step(self, before: Model, context: Context) -> Step[Model, ExecutorRecord]:
        """Finish the step.  Remember the previous record, and keep working while saves fail.

        The base class retries a failed save of the record before it sends commands.  If the save
        fails again, the commands are dropped.  With a full disk, the executor could then neither
        subscribe nor restart etcd.  So the retry is postponed to a step that has no commands.
        """
        save_failed = isinstance(context.event, SaveFailed)
        record_changed = context.model.record != before.record
        # Keep the last saved record, to fall back on if the new one cannot be saved.
        if record_changed and not save_failed:
            context = context.update(record_before=before.record)
        model = context.model
        # `save_at` is the time for which a retry is already scheduled.
        save_needs_retry = model.save_at is not None or save_failed
        # A new change is never postponed, because the commands may rely on its being saved.
        postpone_retry = save_needs_retry and bool(context.commands) and not record_changed
        if not postpone_retry:
            return super()._build_step(before, context)
        if model.save_at is not None:
            context = context.update(save_at=max(model.save_at, context.now + NEXT_STEP_DELAY))
        # Hide the commands from the base class, so that it does not save the record now.
        step = super()._build_step(before, with_fields(context, {"commands": ()}))
        return evolve(step, commands=context.commands)
