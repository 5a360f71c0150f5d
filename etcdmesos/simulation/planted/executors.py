"""Planted bugs in the executor's core."""

from __future__ import annotations

from attrs import evolve

from etcdmesos.executor.commands import Prepare, SendUpdate, StartEtcd
from etcdmesos.executor.controller import ACTIONS, CONDITIONS
from etcdmesos.executor.events import EtcdExited
from etcdmesos.executor.model import Context, Ending, Process
from etcdmesos.executor.plans import arguments
from etcdmesos.simulation.executor_host import AskPeers
from etcdmesos.simulation.options import Cores
from etcdmesos.simulation.planted.registry import executor_with, planted
from etcdmesos.statemachine.step import CommandDone, CommandFailed


@planted("the_end_is_told_after_it")
def says_the_end_before_etcd_is_reaped() -> Cores:
    """A killed task is reported as soon as the signal is sent."""

    def etcd_gone(context: Context) -> bool:
        return CONDITIONS["etcd_gone"](context) or context.model.etcd.signalled != 0

    return executor_with(conditions={"etcd_gone": etcd_gone})


@planted("running_means_serving")
def says_running_at_once() -> Cores:
    """TASK_RUNNING is said when etcd's process runs, as in the original."""

    def serving(context: Context) -> bool:
        return context.model.etcd.process is Process.ALIVE

    return executor_with(conditions={"serving": serving})


@planted("one_etcd_per_executor", "the_core_takes_everything_in")
def starts_a_second_etcd() -> Cores:
    """An etcd that does not answer is replaced, and not ended first."""

    def plan(context: Context) -> Context:
        done = ACTIONS["plan_probe"](context)
        etcd = done.model.etcd
        unwell = etcd.unwell_since is not None and context.now - etcd.unwell_since > 2.0
        if not unwell or etcd.process is not Process.ALIVE:
            return done
        spec = done.model.spec
        assert spec is not None
        again = StartEtcd(run=etcd.run, arguments=arguments(spec, done.model.data_directory))
        return done.with_etcd(unwell_since=None).emit(again)

    return executor_with(actions={"plan_probe": plan})


@planted("data_belongs_to_one_member")
def starts_again_without_its_data() -> Cores:
    """Every start of etcd gets a fresh data directory: a member that forgets what it promised."""

    def plan(context: Context) -> Context:
        done = ACTIONS["plan_start"](context)
        run = done.model.etcd.run
        commands = tuple(
            evolve(c, arguments=tuple(_elsewhere(x, run) for x in c.arguments))
            if isinstance(c, StartEtcd) and run > 1
            else c
            for c in done.commands
        )
        return evolve(done, commands=commands)

    return executor_with(actions={"plan_start": plan})


def _elsewhere(argument: str, run: int) -> str:
    return f"{argument}-{run}" if argument.startswith("--data-dir=") else argument


@planted("members_keep_their_data", "data_belongs_to_one_member")
def begins_without_the_data_that_is_there() -> Cores:
    """A second task of a member begins like the first: empty, under the old name."""

    def plan(context: Context) -> Context:
        done = ACTIONS["plan_preparation"](context)
        commands = tuple(
            evolve(c, own_data=None) if isinstance(c, Prepare) else c for c in done.commands
        )
        return evolve(done, commands=commands)

    return executor_with(actions={"plan_preparation": plan})


@planted("it_ends_well")
def never_restarts() -> Cores:
    """An etcd that crashed is left lying, and its executor lives on."""
    return executor_with(
        {"plan_restart": lambda context: context}, {"restart_due": lambda _: False}
    )


@planted("updates_reach_their_agents", "it_ends_well")
def drops_updates_without_an_agent() -> Cores:
    """Updates made while no agent is there are lost: pymesos keeps none either."""

    def note(context: Context) -> Context:
        done = ACTIONS["note_disconnected"](context)
        return done.update(updates=())

    def plan(context: Context) -> Context:
        done = ACTIONS["plan_report"](context)
        return done if done.model.link.subscribed else done.update(updates=())

    return executor_with(actions={"note_disconnected": note, "plan_report": plan})


@planted("updates_reach_their_agents", "it_ends_well")
def a_failed_update_is_not_repeated() -> Cores:
    """An update is sent once, and its failure only logged."""

    def take(context: Context) -> Context:
        done = ACTIONS["take_outcome"](context)
        event = context.event
        command = getattr(event, "command", None)
        if not isinstance(command, SendUpdate) or isinstance(event, CommandDone):
            return done
        kept = tuple(u for u in done.model.updates if u.uuid != command.update.uuid)
        return done.update(updates=kept)

    return executor_with(actions={"take_outcome": take})


@planted("it_does_not_spin", "it_ends_well", "no_stray_survives")
def stays_after_a_kill() -> Cores:
    """After its last word the executor waits for the next task, for ever: a zombie that eats
    offers (recorded by the original)."""
    return executor_with(conditions={"last_word_heard": lambda _: False})


@planted("the_deposed_order_nothing")
def takes_orders_of_an_old_epoch() -> Cores:
    """An order is an order: its epoch is noted, and not compared with the highest one seen."""

    def take(context: Context) -> Context:
        seen = context.model.record.epoch
        done = ACTIONS["take_message"](context.with_record(epoch=0))
        return done if done.model.record.epoch else done.with_record(epoch=seen)

    return executor_with(actions={"take_message": take})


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

    def take(context: Context) -> Context:
        event = context.event
        unlisted = isinstance(event, CommandFailed) and isinstance(event.command, AskPeers)
        if not unlisted or context.model.phase != "restarting":
            return ACTIONS["take_outcome"](context)
        ending = Ending(state="TASK_FAILED", message="the member was removed", for_good=True)
        return context.update(ending=ending).enter("reporting")

    return executor_with(actions={"plan_restart": plan, "take_outcome": take})


@planted("acknowledged_writes_are_kept", "intact_majorities_are_kept")
def gives_up_on_a_full_disk() -> Cores:
    """The executor fails its task after five restarts although it holds data, and Mesos deletes the
    sandbox."""
    return executor_with(conditions={"nothing_to_keep": lambda _: True})
