"""Planted bugs in the executor's controller."""

from __future__ import annotations

from attrs import evolve

from etcdmesos.executor.commands import Prepare, SendUpdate, StartEtcd
from etcdmesos.executor.controller import ACTIONS, CONDITIONS
from etcdmesos.executor.events import EtcdExited
from etcdmesos.executor.model import Context, Process, StatusContent
from etcdmesos.executor.plans import member_arguments
from etcdmesos.simulation.options import Cores
from etcdmesos.simulation.planted.registry import executor_with, planted
from etcdmesos.simulation.simulated.executor.host import AskPeers
from etcdmesos.statemachine.step import CommandDone, CommandFailed


@planted("the_end_is_told_after_it")
def says_the_end_before_etcd_is_reaped() -> Cores:
    """A killed task is reported as soon as the signal is sent."""

    def etcd_gone(context: Context) -> bool:
        return (
            CONDITIONS["etcd_stopped_and_data_idle"](context) or context.model.etcd.last_signal != 0
        )

    return executor_with(conditions={"etcd_stopped_and_data_idle": etcd_gone})


@planted("running_means_serving")
def says_running_at_once() -> Cores:
    """The executor reports TASK_RUNNING as soon as etcd's process starts, as the original
    etcd-mesos did."""

    def serving(context: Context) -> bool:
        return context.model.etcd.process is Process.ALIVE

    return executor_with(conditions={"serving": serving})


@planted("one_etcd_per_executor", "the_core_takes_everything_in")
def starts_a_second_etcd() -> Cores:
    """The executor starts a new etcd without stopping the unresponsive one."""

    def plan(context: Context) -> Context:
        result = ACTIONS["plan_probe"](context)
        etcd = result.model.etcd
        unresponsive = (
            etcd.not_serving_since is not None and context.now - etcd.not_serving_since > 2.0
        )
        if not unresponsive or etcd.process is not Process.ALIVE:
            return result
        spec = result.model.spec
        assert spec is not None
        second_start = StartEtcd(
            run=etcd.run, arguments=member_arguments(spec, result.model.data_directory)
        )
        return result.with_etcd(not_serving_since=None).emit(second_start)

    return executor_with(actions={"plan_probe": plan})


@planted("data_belongs_to_one_member")
def starts_again_without_its_data() -> Cores:
    """Every start of etcd gets an empty data directory, so the member forgets its votes and log."""

    def plan(context: Context) -> Context:
        result = ACTIONS["plan_start"](context)
        run = result.model.etcd.run
        commands = tuple(
            evolve(
                command,
                arguments=tuple(
                    _with_new_data_directory(argument, run) for argument in command.arguments
                ),
            )
            if isinstance(command, StartEtcd) and run > 1
            else command
            for command in result.commands
        )
        return evolve(result, commands=commands)

    return executor_with(actions={"plan_start": plan})


def _with_new_data_directory(argument: str, run: int) -> str:
    return f"{argument}-{run}" if argument.startswith("--data-dir=") else argument


@planted("members_keep_their_data", "data_belongs_to_one_member")
def begins_without_the_data_that_is_there() -> Cores:
    """A member's second task starts like its first: without data, under the same name."""

    def plan(context: Context) -> Context:
        result = ACTIONS["plan_preparation"](context)
        commands = tuple(
            evolve(command, own_data=None) if isinstance(command, Prepare) else command
            for command in result.commands
        )
        return evolve(result, commands=commands)

    return executor_with(actions={"plan_preparation": plan})


@planted("it_ends_well")
def never_restarts() -> Cores:
    """The executor keeps running, but never restarts a crashed etcd."""
    return executor_with(
        {"plan_restart": lambda context: context}, {"restart_due": lambda _: False}
    )


@planted("updates_reach_their_agents", "it_ends_well")
def drops_updates_without_an_agent() -> Cores:
    """The executor drops status updates while its agent is down, as pymesos does."""

    def handle(context: Context) -> Context:
        result = ACTIONS["handle_disconnected"](context)
        return result.update(updates=())

    def plan(context: Context) -> Context:
        result = ACTIONS["plan_status_update"](context)
        return result if result.model.link.subscribed else result.update(updates=())

    return executor_with(actions={"handle_disconnected": handle, "plan_status_update": plan})


@planted("updates_reach_their_agents", "it_ends_well")
def a_failed_update_is_not_repeated() -> Cores:
    """A status update is sent only once, and a failure is only logged."""

    def handle(context: Context) -> Context:
        result = ACTIONS["handle_command_result"](context)
        event = context.event
        command = getattr(event, "command", None)
        if not isinstance(command, SendUpdate) or isinstance(event, CommandDone):
            return result
        kept = tuple(
            update for update in result.model.updates if update.uuid != command.update.uuid
        )
        return result.update(updates=kept)

    return executor_with(actions={"handle_command_result": handle})


@planted("it_does_not_spin", "it_ends_well", "no_stray_survives")
def stays_after_a_kill() -> Cores:
    """After its final update, the executor keeps running and holds its resources (a known bug of
    the original etcd-mesos)."""
    return executor_with(conditions={"final_update_acknowledged_or_timed_out": lambda _: False})


@planted("the_deposed_order_nothing")
def takes_orders_of_an_old_epoch() -> Cores:
    """The executor accepts a command without comparing its epoch with the highest one seen."""

    def handle(context: Context) -> Context:
        highest_epoch = context.model.record.epoch
        result = ACTIONS["handle_message"](context.with_record(epoch=0))
        return result if result.model.record.epoch else result.with_record(epoch=highest_epoch)

    return executor_with(actions={"handle_message": handle})


@planted("acknowledged_writes_are_kept", "intact_majorities_are_kept")
def believes_a_peer_that_replays_its_log() -> Cores:
    """After a crash the executor asks the peers, and exits as removed if none of them lists it."""

    def plan(context: Context) -> Context:
        model = context.model
        assert model.spec is not None
        if isinstance(context.event, EtcdExited) and model.member_id:
            entries = (entry.partition("=") for entry in model.spec.initial_cluster.split(","))
            urls = tuple(url for name, _, url in entries if name != model.spec.name)
            context = context.ask(AskPeers(peer_urls=urls, member_id=model.member_id))
        return ACTIONS["plan_restart"](context)

    def handle(context: Context) -> Context:
        event = context.event
        unlisted = isinstance(event, CommandFailed) and isinstance(event.command, AskPeers)
        if not unlisted or context.model.phase != "restarting":
            return ACTIONS["handle_command_result"](context)
        final_status = StatusContent(
            state="TASK_FAILED", message="the member was removed", data_is_gone=True
        )
        return context.update(final_status=final_status).enter("reporting")

    return executor_with(actions={"plan_restart": plan, "handle_command_result": handle})


@planted("acknowledged_writes_are_kept", "intact_majorities_are_kept")
def gives_up_on_a_full_disk() -> Cores:
    """The executor fails its task after five restarts although it holds data, and Mesos deletes the
    sandbox."""
    return executor_with(conditions={"nothing_to_keep": lambda _: True})
