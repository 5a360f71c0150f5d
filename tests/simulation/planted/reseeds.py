"""Planted bugs in reseeding: when it starts, which voters count, and how it proceeds."""

from collections.abc import Callable, Iterator, Mapping
from typing import Any

from attrs import evolve

from etcdmesos.cluster.controller import ACTIONS
from etcdmesos.cluster.queries.quorum import voters
from etcdmesos.cluster.safety import recovery, seed_choice
from etcdmesos.cluster.safety.acts import Granted
from etcdmesos.cluster.state.commands import SendMessage
from etcdmesos.cluster.state.model import Context, Model, WriteProbeView
from etcdmesos.cluster.state.reseed import ReseedStage
from etcdmesos.executor.commands import PutBack, RunCopy, StartEtcd
from etcdmesos.executor.controller import CONDITIONS as EXECUTOR_GUARDS
from etcdmesos.executor.model import Context as ExecutorDraft
from etcdmesos.executor.model import ExecutorRecord
from etcdmesos.executor.model import Model as ExecutorModel
from etcdmesos.mesos.tasks import TaskState
from etcdmesos.protocol import orders
from etcdmesos.simulation.options import Cores, real_cores
from etcdmesos.statemachine.step import Command, Event, Step
from tests.simulation.planted.registry import (
    Action,
    change_commands,
    executor_with,
    planted,
    scheduler_with,
    with_changed_result,
    with_patched_module,
    with_unchanged_history,
)

RESEED_ACTIONS = ("watch_quorum", "plan_reseed")


@planted("reseeds_wait_for_data")
def reseeds_though_data_may_return() -> Cores:
    """Plant a bug: the scheduler reseeds as soon as a majority has exited, instead of waiting for
    those members to restart with their data."""

    def watch(context: Context) -> Context:
        real = context.model.record
        without_data = tuple(evolve(member, data_gone=True) for member in real.members)
        result = ACTIONS["watch_quorum"](context.update(record=evolve(real, members=without_data)))
        real_data_gone = {member.name: member.data_gone for member in real.members}
        members = tuple(
            evolve(member, data_gone=real_data_gone[member.name])
            for member in result.model.record.members
        )
        return result.update(record=evolve(result.model.record, members=members))

    return scheduler_with(actions={"watch_quorum": watch})


FieldOverrides = Callable[[Model, float], Mapping[str, Any]]
"""A function of the model and the time that returns false values for fields, by name."""


def _with_false_model(falsify: FieldOverrides) -> Cores:
    """Return controllers that plan reseeds with the model's fields overridden by `falsify`."""

    def wrap_action(name: str) -> Action:
        def action(context: Context) -> Context:
            real = context.model
            overrides = dict(falsify(context.model, context.now))
            result = ACTIONS[name](context.update(**overrides))
            # Restore the real value of each field that the action has not changed.
            restored = {
                field: getattr(real, field)
                for field in overrides
                if getattr(result.model, field) is overrides[field]
            }
            return result.update(**restored)

        return action

    return scheduler_with(actions={name: wrap_action(name) for name in RESEED_ACTIONS})


def _with_false_record(falsify: FieldOverrides) -> Cores:
    """Return controllers that plan reseeds with the record's fields overridden by `falsify`."""

    def wrap_action(name: str) -> Action:
        def action(context: Context) -> Context:
            real = context.model.record
            overrides = dict(falsify(context.model, context.now))
            false_record = evolve(real, **overrides)
            result = ACTIONS[name](context.update(record=false_record))
            # Undo the overrides, unless the action has changed them or begun a new generation.
            if result.model.record is false_record:
                return result.update(record=real)
            if result.model.record.generation != real.generation:
                return result
            new_record = result.model.record
            restored = {
                field: getattr(real, field)
                for field in overrides
                if getattr(new_record, field) == overrides[field]
            }
            return result.update(record=evolve(new_record, **restored))

        return action

    return scheduler_with(actions={name: wrap_action(name) for name in RESEED_ACTIONS})


def _stage(context: Context) -> ReseedStage | None:
    reseed = context.model.record.reseed
    return reseed.stage if reseed is not None else None


# When a reseed starts


@planted("reseeds_only_when_quorum_is_gone", "reseeds_wait_for_data")
def does_not_wait_for_the_time_out() -> Cores:
    """Plant a bug: the scheduler reseeds as soon as quorum is lost, ignoring -reseed-timeout."""
    return _with_false_model(
        lambda model, _: {"settings": evolve(model.settings, reseed_timeout=0.0)}
    )


@planted("reseeds_only_when_quorum_is_gone")
def reseeds_unasked() -> Cores:
    """Plant a bug: the scheduler reseeds by itself despite -auto-reseed=false."""
    return with_patched_module(scheduler_with(), recovery, _needs_operator=lambda _: False)


@planted("reseeds_only_when_quorum_is_gone")
def the_clock_survives_progress() -> Cores:
    """Plant a bug: the reseed timeout keeps running when quorum returns, instead of being reset."""

    def falsify(context: Context, result: Context) -> Context:
        old_watch = context.model.quorum_watch
        if old_watch is None:
            return result
        new_watch = result.model.quorum_watch
        seen_at = new_watch.seen_at if new_watch is not None else context.now
        return result.update(quorum_watch=evolve(old_watch, seen_at=seen_at))

    return with_changed_result("watch_quorum", falsify)


@planted("reseeds_only_when_quorum_is_gone")
def the_clock_survives_a_reconnection() -> Cores:
    """Plant a bug: the reseed timeout is not reset while the scheduler has no master or no
    record."""

    def keep_timer(context: Context) -> Context:
        watch = context.model.quorum_watch
        return context.update(quorum_watch=watch and evolve(watch, seen_at=context.now))

    return scheduler_with(actions={"reset_quorum_loss_timer": keep_timer})


@planted("reseeds_only_when_quorum_is_gone")
def the_clock_runs_while_nobody_is_in_reach() -> Cores:
    """Plant a bug: the reseed timeout runs while all members are unreachable, so the cluster is
    reseeded from the first one to return instead of waiting for the others."""

    def falsify(_: Context, result: Context) -> Context:
        new_watch = result.model.quorum_watch
        return result.update(
            quorum_watch=new_watch and evolve(new_watch, reachable_since=new_watch.since)
        )

    return with_changed_result("watch_quorum", falsify)


@planted("reseeds_only_when_quorum_is_gone")
def takes_failed_probes_for_a_lost_quorum() -> Cores:
    """Plant a bug: the scheduler trusts its failed probes over the executors' reports, so when it
    is cut off it reseeds a healthy cluster, as the original etcd-mesos did."""

    def falsify(model: Model, _: float) -> Mapping[str, Any]:
        tasks = dict(model.tasks)
        for member in model.record.members:
            if model.member_view(member.name).failing_since is None:
                continue
            for task in member.tasks:
                if task.id in tasks:
                    tasks[task.id] = evolve(tasks[task.id], healthy=False)
        return {"tasks": tasks}

    return _with_false_model(falsify)


@planted("reseeds_only_when_quorum_is_gone")
def holds_though_a_survivor_knows_a_leader() -> Cores:
    """Plant a bug: a reseed continues instead of being cancelled when a survivor reports a
    leader."""

    def falsify(model: Model, _: float) -> Mapping[str, Any]:
        reseed = model.record.reseed
        if reseed is None or reseed.stage in (ReseedStage.SEEDING, ReseedStage.RELEASING):
            return {}
        views = {
            name: evolve(view, latest=view.latest and evolve(view.latest, leader=""))
            for name, view in model.member_views.items()
        }
        return {"member_views": views, "write_probe": WriteProbeView()}

    return _with_false_model(falsify)


# Which voters count


@planted("others_are_dead_or_held", "reseeds_only_when_quorum_is_gone")
def counts_the_unreachable_as_dead() -> Cores:
    """Plant a bug: a reseed counts an unreachable member as dead, although it may still be
    serving."""

    def falsify(model: Model, _: float) -> Mapping[str, Any]:
        tasks = {
            task_id: evolve(status, state=TaskState.FAILED)
            if status.state is TaskState.UNREACHABLE
            else status
            for task_id, status in model.tasks.items()
        }
        return {"tasks": tasks}

    return _with_false_model(falsify)


@planted("others_are_dead_or_held", "reseeds_only_when_quorum_is_gone")
def forgets_the_change_in_flight() -> Cores:
    """Plant a bug: a reseed ignores a pending membership change, which may have shrunk the
    quorum."""
    return _with_false_record(lambda _model, _now: {"change": None})


@planted("others_are_dead_or_held", "reseeds_only_when_quorum_is_gone")
def forgets_voters_added_by_hand() -> Cores:
    """Plant a bug: a reseed ignores voters that were added by hand, although they may be
    serving."""
    return _with_false_record(lambda _model, _now: {"foreign_voters": ()})


@planted("nothing_is_seeded_beside_outsiders", "reseeds_only_when_quorum_is_gone")
def forgets_voters_outside() -> Cores:
    """Plant a bug: a reseed ignores voters that run outside Mesos, although they may be serving."""

    def falsify(model: Model, _: float) -> Mapping[str, Any]:
        return {
            "members": tuple(member for member in model.record.members if not member.is_external)
        }

    return _with_false_record(falsify)


# How a reseed proceeds


@planted("orders_are_on_record")
def holds_while_it_measures() -> Cores:
    """Plant a bug: a reseed stops the survivors' etcd (`Hold`) while it should only take their
    snapshots, before the decision to stop them is saved."""

    def change(before: Context, result: Context) -> Context:
        if (
            _stage(before) is not ReseedStage.MEASURING
            or _stage(result) is not ReseedStage.MEASURING
        ):
            return result
        return change_commands(result, SendMessage, _as_hold)

    def _as_hold(command: SendMessage) -> SendMessage:
        decoded = orders.decode(command.data)
        if not isinstance(decoded, orders.TakeSnapshot):
            return command
        hold = orders.Hold(
            task_id=decoded.task_id, epoch=decoded.epoch, generation=decoded.generation, in_force=0
        )
        return evolve(command, data=orders.encode(hold))

    return with_changed_result("plan_reseed", change)


@planted("orders_are_on_record")
def two_seeds() -> Cores:
    """Plant a bug: a reseed tells every survivor to start the new cluster, not just the chosen
    one."""

    def change(before: Context, result: Context) -> Context:
        reseed = before.model.record.reseed
        if reseed is None or reseed.stage is not ReseedStage.SEEDING or not reseed.seed_snapshot:
            return result
        commands: list[Command] = []
        for command in result.commands:
            commands.append(command)
            if isinstance(command, SendMessage):
                commands.extend(_seed_orders_for_others(before.model, command))
        return evolve(result, commands=tuple(commands))

    return with_changed_result("plan_reseed", change)


def _seed_orders_for_others(model: Model, message: SendMessage) -> Iterator[SendMessage]:
    """Yield a copy of `message` for every other voter, if it is an order to seed a new cluster."""
    order = orders.decode(message.data)
    if not isinstance(order, orders.Seed):
        return
    tasks = [member.tasks[-1] for member in voters(model.record) if member.tasks]
    for task in tasks:
        if task.id != order.task_id:
            data = orders.encode(evolve(order, task_id=task.id))
            yield SendMessage(executor_id=task.executor_id, agent_id=task.agent_id, data=data)


@planted("orders_are_on_record")
def releases_others_before_the_seed_serves() -> Cores:
    """Plant a bug: a reseed lets the other survivors restart etcd while the chosen one starts the
    new cluster, instead of keeping them stopped."""

    def change(before: Context, result: Context) -> Context:
        reseed = before.model.record.reseed
        record = before.model.record
        if reseed is None or reseed.stage is not ReseedStage.SEEDING:
            return result
        others = [
            member for member in record.members if member.name != reseed.seed and member.tasks
        ]
        messages = []
        for member in others:
            task = member.tasks[-1]
            release = orders.Release(
                task_id=task.id,
                epoch=record.epoch,
                generation=reseed.generation,
                in_force=record.generation,
            )
            data = orders.encode(release)
            messages.append(
                SendMessage(executor_id=task.executor_id, agent_id=task.agent_id, data=data)
            )
        return result.emit(*messages)

    return with_changed_result("plan_reseed", change)


@planted("the_best_is_the_seed", "losses_are_admitted")
def takes_the_first_survivor() -> Cores:
    """Plant a bug: a reseed uses the first survivor instead of the one with the newest Raft log."""

    def falsify(model: Model, _: float) -> Mapping[str, Any]:
        # Zero every log position, so that all survivors look equally new.
        reports = {
            task_id: evolve(
                report,
                commit_index=0,
                last_index=0,
                last_term=0,
                snapshot=report.snapshot
                and evolve(report.snapshot, applied_index=0, revision=0, tail=None),
            )
            for task_id, view in model.task_views.items()
            if (report := view.recovery_report)
        }
        views = {
            task_id: evolve(view, recovery_report=reports.get(task_id))
            for task_id, view in model.task_views.items()
        }
        return {"task_views": views}

    # Also disable the safety rule that would notice a newer copy.
    return with_patched_module(
        _with_false_model(falsify), seed_choice, _grant_unless_copy_is_newer=lambda *_: Granted()
    )


@planted("attempts_have_their_own_generations")
def reuses_the_generation() -> Cores:
    """Plant a bug: after a failed reseed attempt, the next one reuses its generation number instead
    of taking a new one."""
    return _with_false_record(lambda model, _: {"attempted_generation": model.record.generation})


@planted("announced_when_verified")
def announces_before_it_is_verified() -> Cores:
    """Plant a bug: a reseeded cluster is announced to clients as soon as it responds, instead of
    after it has committed a test write."""

    def falsify(model: Model, now: float) -> Mapping[str, Any]:
        reseed = model.record.reseed
        if reseed is None or reseed.stage is not ReseedStage.SEEDING:
            return {}
        return {
            "write_probe": evolve(model.write_probe, committed_via=reseed.seed, committed_at=now)
        }

    return _with_false_model(falsify)


@planted("reseeds_are_told")
def does_not_tell_of_it() -> Cores:
    """Plant a bug: a reseed and its possibly lost writes are left out of the record's history."""
    return with_unchanged_history("plan_reseed", "reseeds")


# Executors


def _with_executor_command_filter(change: Callable[[ExecutorModel, Command], Command]) -> Cores:
    """Return controllers that apply `change` to each command of an executor."""
    cores = executor_with()

    def step(model: ExecutorModel, event: Event, now: float) -> Step[ExecutorModel, ExecutorRecord]:
        result = cores.executor_step(model, event, now)
        commands = tuple(change(result.model, command) for command in result.commands)
        return evolve(result, commands=commands)

    return evolve(real_cores(), executor_start=cores.executor_start, executor_step=step)


@planted("only_copies_are_forced")
def measures_the_data_itself() -> Cores:
    """Plant a bug: --force-new-cluster is run on the member's own data instead of a copy."""

    def change(_: ExecutorModel, command: Command) -> Command:
        if isinstance(command, RunCopy):
            return evolve(command, copy_directory=command.data_directory)
        return command

    return _with_executor_command_filter(change)


@planted("only_copies_are_forced")
def seeds_with_force() -> Cores:
    """Plant a bug: a reseeded member starts with --force-new-cluster, as in the original
    etcd-mesos, although that flag is safe only on a temporary copy of the data."""

    def change(model: ExecutorModel, command: Command) -> Command:
        if isinstance(command, StartEtcd) and model.record.seeded:
            return evolve(command, arguments=(*command.arguments, "--force-new-cluster"))
        return command

    return _with_executor_command_filter(change)


@planted("what_is_set_aside_is_kept")
def clears_away_what_was_set_aside() -> Cores:
    """Plant a bug: after a failed reseed, the member's original data is deleted, not moved back."""

    def change(_: ExecutorModel, command: Command) -> Command:
        if isinstance(command, PutBack):
            # PutBack restores the folder `aside`, which has the original data, and deletes those
            # in `remove`.  Make it restore the failed seed's folder and delete the original.
            return evolve(command, aside=command.failed, remove=(command.aside,))
        return command

    return _with_executor_command_filter(change)


@planted("the_held_stay_down")
def starts_what_is_held() -> Cores:
    """Plant a bug: an executor restarts an etcd that the scheduler has told it to keep stopped."""

    def may_run(context: ExecutorDraft) -> bool:
        # Leave the phase "held", in which etcd is kept stopped.
        return EXECUTOR_GUARDS["may_run"](context) or context.model.phase == "held"

    def must_not_run(context: ExecutorDraft) -> bool:
        # Do not stop etcd again while it starts.
        return EXECUTOR_GUARDS["must_not_run"](context) and context.model.phase != "starting"

    return executor_with(conditions={"may_run": may_run, "must_not_run": must_not_run})
