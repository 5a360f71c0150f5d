"""Planted bugs in the executor's controller."""

from attrs import evolve, frozen

from etcdmesos.cluster.queries import kept_data
from etcdmesos.executor.commands import Prepare, SendUpdate, StartEtcd
from etcdmesos.executor.controller import ACTIONS, CONDITIONS
from etcdmesos.executor.events import EtcdExited
from etcdmesos.executor.model import Context, Process, StatusContent
from etcdmesos.executor.plans import member_arguments
from etcdmesos.simulation.options import Cores
from etcdmesos.simulation.simulated.etcd.members import hex_id
from etcdmesos.simulation.simulated.executor import host
from etcdmesos.simulation.simulated.executor.host import ExecutorHosts
from etcdmesos.simulation.simulated.mesos.agent import Container
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Command, CommandDone, CommandFailed, Event
from tests.simulation.planted.registry import (
    change_commands,
    executor_with,
    planted,
    with_patched_module,
)


@planted("the_end_is_told_after_it")
def says_the_end_before_etcd_is_reaped() -> Cores:
    """Plant a bug: a task is reported as killed when etcd is signalled, not when it has exited."""

    def etcd_gone(context: Context) -> bool:
        return (
            CONDITIONS["etcd_stopped_and_data_idle"](context) or context.model.etcd.last_signal != 0
        )

    return executor_with(conditions={"etcd_stopped_and_data_idle": etcd_gone})


@planted("running_means_serving")
def says_running_at_once() -> Cores:
    """Plant a bug: the executor reports TASK_RUNNING when etcd's process starts, as the original
    etcd-mesos did, instead of when etcd serves."""

    def serving(context: Context) -> bool:
        return context.model.etcd.process is Process.ALIVE

    return executor_with(conditions={"serving": serving})


@planted("one_etcd_per_executor", "the_core_takes_everything_in")
def starts_a_second_etcd() -> Cores:
    """Plant a bug: the executor starts a new etcd without first stopping the unresponsive one."""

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
    """Plant a bug: a restarted etcd gets an empty data directory instead of its own, so the member
    forgets its votes and log."""

    def plan(context: Context) -> Context:
        result = ACTIONS["plan_start"](context)
        run = result.model.etcd.run

        def change(start: StartEtcd) -> StartEtcd:
            arguments = tuple(_with_new_data_directory(each, run) for each in start.arguments)
            return evolve(start, arguments=arguments, needs_data=False)

        return change_commands(result, StartEtcd, change) if run > 1 else result

    return executor_with(actions={"plan_start": plan})


def _with_new_data_directory(argument: str, run: int) -> str:
    """Append the number of etcd's start to a --data-dir argument, and leave others unchanged."""
    return f"{argument}-{run}" if argument.startswith("--data-dir=") else argument


@planted("members_keep_their_data", "data_belongs_to_one_member")
def begins_without_the_data_that_is_there() -> Cores:
    """Plant a bug: a relaunched member starts empty, instead of with its previous task's data."""

    def plan(context: Context) -> Context:
        result = ACTIONS["plan_preparation"](context)
        return change_commands(result, Prepare, lambda command: evolve(command, own_data=None))

    def prepared(context: Context) -> Context:
        return ACTIONS["handle_etcd_prepared"](context).update(had_data=False)

    return executor_with(actions={"plan_preparation": plan, "handle_etcd_prepared": prepared})


@planted("it_ends_well")
def never_restarts() -> Cores:
    """Plant a bug: the executor keeps running, but never restarts a crashed etcd."""
    return executor_with(
        {"plan_restart": lambda context: context}, {"restart_due": lambda _: False}
    )


@planted("updates_reach_their_agents", "it_ends_well")
def drops_updates_without_an_agent() -> Cores:
    """Plant a bug: while its agent is down, the executor drops status updates, as pymesos does,
    instead of queueing them."""

    def handle(context: Context) -> Context:
        result = ACTIONS["handle_disconnected"](context)
        return result.update(updates=())

    def plan(context: Context) -> Context:
        result = ACTIONS["plan_status_update"](context)
        return result if result.model.link.subscribed else result.update(updates=())

    return executor_with(actions={"handle_disconnected": handle, "plan_status_update": plan})


@planted("updates_reach_their_agents", "it_ends_well")
def a_failed_update_is_not_repeated() -> Cores:
    """Plant a bug: the executor drops a status update that failed to send, instead of retrying."""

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
    """Plant a bug: after its final status update, the executor keeps its resources instead of
    exiting (a known bug of the original etcd-mesos)."""
    return executor_with(conditions={"final_update_acknowledged_or_timed_out": lambda _: False})


@planted("the_deposed_order_nothing")
def takes_orders_of_an_old_epoch() -> Cores:
    """Plant a bug: the executor obeys a replaced scheduler, instead of rejecting commands whose
    epoch is below the highest one seen."""

    def handle(context: Context) -> Context:
        highest_epoch = context.model.record.epoch
        # With epoch 0, no command looks old.  Put the real one back unless the command set its own.
        result = ACTIONS["handle_message"](context.with_record(epoch=0))
        return result if result.model.record.epoch else result.with_record(epoch=highest_epoch)

    return executor_with(actions={"handle_message": handle})


@frozen(kw_only=True)
class AskPeers(Command):
    """Ask the peers for their member lists.  Fails if some answer, and none lists the member."""

    peer_urls: tuple[str, ...]
    member_id: str


class _PortThatAsksPeers(host._ProbePort):
    """The simulated executor's port for probes, which also carries out AskPeers."""

    carries_out = (*host._ProbePort.carries_out, AskPeers)

    def __init__(self, hosts: ExecutorHosts, container: Container, post: Post[Event]) -> None:
        super().__init__(hosts, container, post)
        self._etcd = hosts.etcd
        self._host = container.host

    def submit(self, command: Command, /) -> None:
        if isinstance(command, AskPeers):
            self._ask_peers(command)
        else:
            super().submit(command)

    def _ask_peers(self, command: AskPeers) -> None:
        peers = (self._etcd.process_at_peer_url(url) for url in command.peer_urls)
        lists = [
            [hex_id(member.id) for member in peer.local_members()]
            for peer in peers
            if peer is not None and self._etcd.network.connected(self._host.name, peer.host.name)
        ]
        if lists and not any(command.member_id in listed for listed in lists):
            self._post(CommandFailed(command=command, reason="no peer lists the member"))
        else:
            self._post(CommandDone(command=command))


@planted("acknowledged_writes_are_kept", "last_copies_are_kept", "intact_majorities_are_kept")
def believes_a_peer_that_replays_its_log() -> Cores:
    """Plant a bug: after a crash the executor exits as removed if no peer lists its member,
    although a peer that is still replaying its log has an outdated list."""
    # Later worlds keep this port.  They do not notice, because no other controller asks its peers.
    vars(host)["_ProbePort"] = _PortThatAsksPeers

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
        # AskPeers fails if some peers answer, and none of them lists the member.
        unlisted = isinstance(event, CommandFailed) and isinstance(event.command, AskPeers)
        if not unlisted or context.model.phase != "restarting":
            return ACTIONS["handle_command_result"](context)
        final_status = StatusContent(
            state="TASK_FAILED", message="the member was removed", data_is_gone=True
        )
        return context.update(final_status=final_status).enter("reporting")

    return executor_with(actions={"plan_restart": plan, "handle_command_result": handle})


@planted("acknowledged_writes_are_kept", "last_copies_are_kept", "intact_majorities_are_kept")
def gives_up_on_a_full_disk() -> Cores:
    """Plant a bug: an executor that holds data fails its task after five restarts instead of
    retrying.  The scheduler acknowledges that at once, so Mesos deletes the sandbox."""
    cores = executor_with(conditions={"nothing_to_keep": lambda _: True})
    return with_patched_module(cores, kept_data, is_sandbox_needed=lambda *_: False)
