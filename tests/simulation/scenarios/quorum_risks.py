"""Rare scenarios in a cluster of five, and the helpers that all scenarios share.

Quorum is lost while the survivors' data differs or the member list is changing.  Or quorum only
seems lost, or one more stop would lose it.  Or a member dies while a rollout is undone.

Each scenario takes the step functions under test (`cores`), and returns its world before the faults
heal.
"""

from collections.abc import Callable
from typing import Any

from etcdmesos.cluster.queries.former_settings import UNDONE
from etcdmesos.cluster.state.commands import RemoveMember
from etcdmesos.cluster.state.record import Record
from etcdmesos.simulation.faults.operations import (
    APPLIED_OPTION,
    REDUCED_CPUS,
    NothingTold,
    UsersSwitched,
)
from etcdmesos.simulation.options import Cores, Options
from etcdmesos.simulation.simulated.executor.host import ExecutorHost
from etcdmesos.simulation.world import World
from etcdmesos.statemachine.step import Command

WAIT_DEADLINE = 400.0
RESEED_DEADLINE = 400.0
"""Seconds that cover Mesos's agent timeout plus the reseed timeout."""
BEHIND, AHEAD = "etcd-1", "etcd-5"


def healthy_cluster(
    cores: Cores | None, agents: int, cluster_size: int = 5, **overrides: Any
) -> World:
    """Start a world and run it until its cluster is healthy.  `overrides` are fields of Options."""
    options = Options(seed=1, elected=False, agents=agents, cluster_size=cluster_size, **overrides)
    world = World(options, cores)
    world.start()
    run_until(world, lambda: phase(world) == "healthy")
    return world


def run_until(world: World, condition: Callable[[], bool]) -> None:
    """Run the world until `condition()` holds.  Fail if the clock passes WAIT_DEADLINE first."""
    world.clock.run_while(lambda: not condition(), WAIT_DEADLINE)
    assert condition()


def phase(world: World) -> str:
    return world.scheduler.model.phase if world.scheduler.model is not None else ""


def saved_record(world: World) -> Record:
    assert world.ledger.saved_record is not None
    return world.ledger.saved_record


def executors_by_member(world: World) -> dict[str, ExecutorHost]:
    """Return the executors that run an etcd, by member name."""
    return {
        executor.etcd.options.name: executor
        for executor in world.executors.running
        if executor.etcd is not None
    }


def one_survivor_lags(cores: Cores | None = None) -> World:
    """Only two members survive: BEHIND, which has missed a few writes, and AHEAD."""
    world = healthy_cluster(cores, agents=6)
    members = executors_by_member(world)
    behind = members[BEHIND].container.host.name
    cuts = [(behind, other) for other in world.mesos.agents if other != behind]
    for pair in cuts:
        world.network.cut(*pair)
    written = world.workload.acknowledged
    run_until(world, lambda: world.workload.acknowledged >= written + 3)
    for name, executor in members.items():
        if name not in (BEHIND, AHEAD):
            executor.kill()
    for pair in cuts:
        world.network.heal(*pair)
    return world


def a_removal_is_in_progress(cores: Cores | None = None) -> World:
    """One of four voters dies, and no scheduler learns the result of its removal.

    The removal shrinks the quorum to two, so two unreachable members keep serving.
    """
    world, hosts = _four_of_five_members(cores)
    executors_by_member(world)["etcd-2"].kill()
    return _partition_during_removal(world, hosts)


def a_voter_is_added_by_hand(cores: Cores | None = None) -> World:
    """The operator adds a fifth voter by hand, which may serve with two unreachable members.

    Its removal has been requested, but no scheduler knows the result.
    """
    world, hosts = _four_of_five_members(cores)
    etcd = executors_by_member(world)["etcd-5"].etcd
    assert etcd is not None
    world.operator.add(etcd, "http://10.9.9.9:2380", learner=False)
    return _partition_during_removal(world, hosts)


def etcd_denies_all_probes(cores: Cores | None = None) -> World:
    """Authentication is enabled, and etcd denies even status requests without credentials.

    The scheduler has no credentials.  The members keep serving for longer than a reseed would wait.
    """
    world = healthy_cluster(cores, agents=6)
    world.inject(UsersSwitched(seconds=RESEED_DEADLINE))
    run_until(world, lambda: all(p.raft.state.users for p in world.etcd.processes))
    world.inject(NothingTold(seconds=RESEED_DEADLINE))
    world.run(RESEED_DEADLINE)
    assert saved_record(world).generation == 1
    return world


def a_restart_would_cost_the_quorum(cores: Cores | None = None) -> World:
    """Two of five members have no power when the operator requests a restart of another."""
    world = healthy_cluster(cores, agents=5, keeps_sandboxes=True)
    members = executors_by_member(world)
    for name in ("etcd-1", "etcd-2"):
        world.mesos.power_off(members[name].container.host.name)
    run_until(world, lambda: phase(world) == "degraded")
    world.operator.restart([member.name for member in saved_record(world).members].index(AHEAD))
    run_until(world, lambda: any(member.restart_reason for member in saved_record(world).members))
    world.run(10.0)
    return world


def a_rollout_is_undone(cores: Cores | None = None) -> World:
    """The operator undoes a rollout that has changed one member, and then another member dies."""
    world = healthy_cluster(cores, agents=6, keeps_sandboxes=True)
    undo_a_rollout(world)
    run_until(world, lambda: bool(rollout := saved_record(world).rollout) and rollout.undone)
    executors_by_member(world)[AHEAD].kill()
    return world


def a_rollout_was_undone(cores: Cores | None = None) -> World:
    """A member dies after an undone rollout has restored all members' resources."""
    world = healthy_cluster(cores, agents=6, keeps_sandboxes=True)
    undo_a_rollout(world)
    run_until(
        world,
        lambda: bool(rollout := saved_record(world).rollout) and rollout.stop_reason == UNDONE,
    )
    executors_by_member(world)[AHEAD].kill()
    return world


def a_successor_lacks_the_applied_option(cores: Cores | None = None) -> World:
    """The operator applies an option.  Then the scheduler and a member die."""
    world = healthy_cluster(cores, agents=6)
    world.operator.apply_config(etcd_option=(APPLIED_OPTION,))
    run_until(world, lambda: APPLIED_OPTION in saved_record(world).config.etcd_option)
    world.scheduler.kill()
    executors_by_member(world)[AHEAD].kill()
    return world


def a_member_dies_before_the_rollout(cores: Cores | None = None) -> World:
    """The operator applies an option.  Then a member dies, and its data stays."""
    world = healthy_cluster(cores, agents=5, keeps_sandboxes=True)
    world.operator.apply_config(etcd_option=(APPLIED_OPTION,))
    run_until(world, lambda: APPLIED_OPTION in saved_record(world).config.etcd_option)
    executors_by_member(world)[AHEAD].kill()
    return world


def start_a_rollout(world: World) -> None:
    """Start a rollout that reduces the members' CPUs."""
    world.operator.set_config(sandbox_cpu_limit=REDUCED_CPUS)
    world.operator.keep_rolling_out()


def undo_a_rollout(world: World) -> None:
    """Start a rollout, and undo it once it has changed a member."""
    start_a_rollout(world)
    run_until(world, lambda: REDUCED_CPUS in cpus(world) and phase(world) == "healthy")
    world.operator.undo_rollout()


def cpus(world: World) -> list[float]:
    """Return the CPUs that each member's latest task was launched with."""
    members = saved_record(world).members
    return [float(member.tasks[-1].launch_config["cpus"]) for member in members if member.tasks]


def _four_of_five_members(cores: Cores | None) -> tuple[World, dict[str, str]]:
    """Return a cluster that has lost one of five members, and all five hosts by member name.

    No agent is free for a replacement.
    """
    world = healthy_cluster(cores, agents=5, reseed_policy="timeout")
    hosts = {
        name: executor.container.host.name for name, executor in executors_by_member(world).items()
    }
    world.mesos.power_off(hosts["etcd-1"])
    run_until(
        world, lambda: len(saved_record(world).members) == 4 and saved_record(world).change is None
    )
    return world, hosts


def _partition_during_removal(world: World, hosts: dict[str, str]) -> World:
    """Kill the scheduler as soon as it requests a removal, and then cut two members off.

    They reach only each other, for longer than a reseed would wait.
    """
    removals: list[Command] = []

    def kill_after_removal(command: Command) -> bool:
        if isinstance(command, RemoveMember):
            removals.append(command)
            world.clock.call_after(0.0, world.scheduler.kill)
        return bool(removals)

    world.scheduler.watch(kill_after_removal)
    run_until(world, lambda: bool(removals))
    world.run(1.0)
    isolated = (hosts["etcd-3"], hosts["etcd-4"])
    for host in isolated:
        for other in world.network.endpoints:
            if other not in isolated:
                world.network.cut(host, other)
    assert saved_record(world).change is not None
    world.run(RESEED_DEADLINE)
    return world
