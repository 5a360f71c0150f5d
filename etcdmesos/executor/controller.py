"""The entry to the executor's core, `Controller.step`, and what its chart can name.

Nothing else changes a model.  An event's way through the chart is in `statemachine/controller.py`.
"""

from __future__ import annotations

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
    observe,
    orders,
    plans,
    snapshots,
    termination,
)
from etcdmesos.executor.agent import given_up
from etcdmesos.executor.commands import (
    WORK,
    FetchSnapshot,
    Prepare,
    RestoreSeed,
    RunCopy,
    SignalEtcd,
    StartEtcd,
    WriteExtended,
)
from etcdmesos.executor.crashes import REMOVED, crashes_now, holds_data
from etcdmesos.executor.events import CommandFailed, EtcdExited, KillAsked, SaveFailed
from etcdmesos.executor.holding import to_be_stopped
from etcdmesos.executor.model import Context, ExecutorRecord, Link, Model, Process
from etcdmesos.executor.settings import RESTARTS_MAX, Settings
from etcdmesos.executor.termination import spec_problem
from etcdmesos.protocol.member_spec import of_a_drain
from etcdmesos.statemachine import controller
from etcdmesos.statemachine.asking import under_way
from etcdmesos.statemachine.context import SOON, changed
from etcdmesos.statemachine.controller import defined_in
from etcdmesos.statemachine.definition import Definition, read
from etcdmesos.statemachine.step import Event, Step

# Conditions of `statecharts/executor.yaml`: predicates on what is known, one sentence each.


def task_understood(context: Context) -> bool:
    """The task's data describes a member, of no older epoch than one seen before."""
    return not spec_problem(context)


def our_task(context: Context) -> bool:
    """The KILL names our task."""
    task, event = context.model.task, context.event
    return isinstance(event, KillAsked) and task is not None and task.id == event.task_id


def agent_drained(context: Context) -> bool:
    """The KILL comes of DRAIN_AGENT, and the scheduler replaces such a member first."""
    event, spec = context.event, context.model.spec
    if not isinstance(event, KillAsked) or spec is None:
        return False
    served = context.model.settings.serve_when_drained
    return served and of_a_drain(event.grace_seconds, spec.grace_seconds)


def preparation_failed(context: Context) -> bool:
    """What failed is the preparation."""
    event = context.event
    return isinstance(event, CommandFailed) and isinstance(event.command, Prepare)


def said_removed(context: Context) -> bool:
    """etcd's last words were that it was removed from its cluster."""
    return isinstance(context.event, EtcdExited) and REMOVED in context.event.log_tail


def data_gone(context: Context) -> bool:
    """The member has been up, and its data directory holds no write-ahead log any more."""
    event = context.event
    return isinstance(event, EtcdExited) and not event.data_kept and context.model.member_id != ""


def restarts_used_up(context: Context) -> bool:
    """This crash is one more than restarts are allowed for."""
    return crashes_now(context).count > RESTARTS_MAX


def nothing_to_keep(context: Context) -> bool:
    """The sandbox has no copy of the data, so Mesos may delete it."""
    return not holds_data(context)


def serving(context: Context) -> bool:
    """etcd says of itself that it is a voter and knows a leader."""
    return context.model.etcd.serving_since is not None


def must_stay_down(context: Context) -> bool:
    """The member was removed, or its log is gone."""
    return context.model.outage is not None and context.model.outage.final


def restart_due(context: Context) -> bool:
    """The pause after a crash is over."""
    return context.now >= context.model.crashes.restart_at


def etcd_gone(context: Context) -> bool:
    """There is no etcd of ours: none was started, or all were reaped."""
    return context.model.etcd.process is Process.NONE and not context.model.under_way(*WORK)


def must_not_run(context: Context) -> bool:
    """The member is to be held, or a seed's data is to be set aside."""
    return to_be_stopped(context.model)


def may_run(context: Context) -> bool:
    """Nothing holds the member; its own data is in its place, and no signal is on its way."""
    model, etcd = context.model, context.model.etcd
    if to_be_stopped(model) or model.under_way(*WORK):
        return False
    pending = under_way(model.commands_asked)
    signalling = any(isinstance(one, SignalEtcd) and one.run == etcd.run for one in pending)
    return etcd.process is Process.NONE or not (etcd.stopping or signalling)


def held_fast(context: Context) -> bool:
    """etcd is reaped, the member's own data is in its place, and its log was read."""
    model, reseed = context.model, context.model.reseed
    ready = etcd_gone(context) and not reseed.undo and reseed.log_end is not None
    return ready and model.record.held is not None


def copy_ordered(context: Context) -> bool:
    """A copy of the data is to be run, a backup fetched, or the snapshot extended."""
    return context.model.reseed.measuring or context.model.reseed.extend is not None


def copy_over(context: Context) -> bool:
    """That has ended, with or without a snapshot."""
    return not (copy_ordered(context) or context.model.under_way(*WORK))


def seed_ordered(context: Context) -> bool:
    """The snapshot is to be restored where the data is."""
    return context.model.reseed.seed is not None


def seed_unwanted(context: Context) -> bool:
    """Another order came since the seed was."""
    return context.model.reseed.seed is None


def restore_failed(context: Context) -> bool:
    """What failed is the restoring of the seed."""
    event = context.event
    return isinstance(event, CommandFailed) and isinstance(event.command, RestoreSeed)


def nothing_to_report(context: Context) -> bool:
    """There is no task to say anything about."""
    return context.model.task is None


def agent_given_up(context: Context) -> bool:
    """The agent will not take this executor back."""
    return given_up(context.model, context.now)


def last_word_heard(context: Context) -> bool:
    """The agent has acknowledged the last update, or waiting for that makes no sense any more."""
    model = context.model
    if given_up(model, context.now):
        return True
    if model.leave_at is None:
        return False
    return context.now >= model.leave_at or not any(update.last for update in model.updates)


ACTIONS: Mapping[str, Callable[[Context], Context]] = defined_in(
    *(agent, backups, certificates, copies, crashes, holding, observe, orders, plans, snapshots),
    termination,
)
"""What `statecharts/executor.yaml` has done; each is defined with its subject."""
CONDITIONS: Mapping[str, Callable[[Context], bool]] = globals()
"""What it asks: the functions above."""

CHART = "executor"


def check(before: Model, step: Step[Model, ExecutorRecord]) -> None:
    """Raises InvariantBroken when `step` must not be let out.

    A second line of defence, written from its invariants and not from the plans.
    """
    model = step.model
    starts = [command for command in step.commands if isinstance(command, StartEtcd)]
    if starts and (starts[0].run != model.etcd.reaped + 1 or len(starts) > 1):
        raise InvariantBroken("a second etcd would be started while the first is running")
    removed = model.outage is not None and model.outage.final
    if starts and (removed or model.ending is not None):
        raise InvariantBroken("etcd would be restarted after it was removed or asked to stop")
    running = model.etcd.process is not Process.NONE or model.under_way(*WORK)
    if running and any(update.last for update in model.updates):
        raise InvariantBroken("the final status would be reported before etcd was reaped")
    if model.record.epoch < before.record.epoch:
        raise InvariantBroken("the epoch would decrease")
    _check_hold(step, bool(starts))
    for command in step.commands:
        if isinstance(command, RestoreSeed):
            _check_seed(model, command)


def _check_hold(step: Step[Model, ExecutorRecord], starts: bool) -> None:
    model = step.model
    if starts and model.record.held is not None:
        raise InvariantBroken("etcd would be started while the member is held")
    if starts and (model.reseed.undo or model.under_way(*WORK)):
        raise InvariantBroken("etcd would be started on data that another operation is using")
    if starts and model.spec is not None and model.spec.restores:
        raise InvariantBroken("etcd would be started empty instead of from the backup")
    work = [command for command in step.commands if isinstance(command, WORK)]
    if len(work) > 1 or (work and model.etcd.process is not Process.NONE):
        raise InvariantBroken("an operation would start on data that is in use")
    runs = [one for one in work if isinstance(one, RunCopy | FetchSnapshot | WriteExtended)]
    if runs and model.record.held is None:
        raise InvariantBroken("etcd would run on a copy of a member that is not held")


def _check_seed(model: Model, command: RestoreSeed) -> None:
    record, chosen = model.record, model.reseed.snapshot_of(command.sha256)
    if record.held is None or record.seeded != command.generation:
        raise InvariantBroken("a seed would be restored without a hold, or before it is recorded")
    if chosen is None or chosen.path != command.snapshot:
        raise InvariantBroken("a seed would be restored from a snapshot other than the chosen one")
    if model.reseed.seed_taken != command.generation:
        raise InvariantBroken("a seed would be restored without a request from the scheduler")


class Controller(controller.Controller[Context, Model, ExecutorRecord]):
    """The executor's chart and the step function on it.  Holds no state of the executor."""

    context = Context
    check = staticmethod(check)
    """The second line of defence; a subclass in the simulation does without it."""

    def __init__(self, definition: Definition | None = None) -> None:
        """Raises BadChart when the chart (the shipped one by default) must not run."""
        functions = {**vars(events), **CONDITIONS, **ACTIONS}
        super().__init__(definition or read(CHART), invariants=[self.check], functions=functions)

    def start(self, settings: Settings, now: float, record: ExecutorRecord | None = None) -> Model:
        """The model of an executor that knows nothing but what it kept on disk."""
        return Model(
            settings=settings,
            phase=self.chart.definition.initial,
            record=record or ExecutorRecord(),
            link=Link(down_since=now),
        )

    def _begin(self, model: Model, event: Event, now: float) -> Context:
        return super()._begin(model, event, now).update(remark="")

    def _finish(self, before: Model, context: Context) -> Step[Model, ExecutorRecord]:
        # After a save that failed, the one before is still the last that was saved.
        if context.model.record != before.record and not isinstance(context.event, SaveFailed):
            context = context.update(record_before=before.record)
        model = context.model
        unsaved = model.save_at is not None or isinstance(context.event, SaveFailed)
        if not unsaved or not context.commands or model.record != before.record:
            return super()._finish(before, context)
        # A failed save is retried in a step without commands.  Otherwise a full disk would drop
        # every command, and the executor could neither subscribe nor restart etcd.
        if model.save_at is not None:
            context = context.update(save_at=max(model.save_at, context.now + SOON))
        step = super()._finish(before, changed(context, {"commands": ()}))
        return evolve(step, commands=context.commands)
