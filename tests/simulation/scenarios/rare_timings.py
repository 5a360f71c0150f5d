"""Scenarios whose timing random schedules seldom produce.

A fault hits during a member's addition, a bootstrap, a recovery or a scheduler failover.  Each
scenario takes the step functions under test (`cores`), and returns its world before the faults
heal.
"""

from collections.abc import Callable, Iterable
from functools import partial
from typing import Any

from etcdmesos.cluster.state.commands import AddLearner, Kill, Launch
from etcdmesos.protocol import orders
from etcdmesos.simulation.facts import DataMoved
from etcdmesos.simulation.faults.base import cause_failure, on_executor_command
from etcdmesos.simulation.faults.members import JoinerLosesItsAgent, VoterDiesAtChange
from etcdmesos.simulation.faults.recoveries import BackupRots, EverybodyKilled
from etcdmesos.simulation.faults.schedulers import TakeoverContested
from etcdmesos.simulation.options import Cores, Options
from etcdmesos.simulation.world import World
from etcdmesos.statemachine.step import Command
from tests.simulation.scenarios.quorum_risks import (
    executors_by_member,
    healthy_cluster,
    run_until,
    saved_record,
)

BOOTSTRAP_LIMIT = Options().bootstrap_limit
SHORT_WAIT_SECONDS = 10.0
"""A short time whose exact length does not matter."""


# While a member is added


def two_members_die(cores: Cores | None = None) -> World:
    world = healthy_cluster(cores, agents=8)
    _kill(world, "etcd-1", "etcd-2")
    world.run(100.0)
    return world


def a_voter_dies_while_a_member_is_added(cores: Cores | None = None) -> World:
    world = healthy_cluster(cores, agents=8)
    world.inject(VoterDiesAtChange(pick=1, seconds=SHORT_WAIT_SECONDS))
    _kill(world, "etcd-1")
    world.run(100.0)
    return world


def a_joiner_loses_its_agent(cores: Cores | None = None) -> World:
    """The agent of a joining member is down, so it misses the update that the task is running."""
    world = healthy_cluster(cores, agents=6)
    world.inject(JoinerLosesItsAgent(pick=0, seconds=30.0))
    _kill(world, "etcd-5")
    world.run(120.0)
    return world


def mesos_fails_over_while_a_member_is_added(cores: Cores | None = None) -> World:
    """etcd responds slowly, so the offer for the new member is invalid when the response
    arrives."""
    world = healthy_cluster(cores, agents=6)
    _slow_down(world, 1.0)
    _after_command(world, AddLearner, lambda: world.mesos.fail_over(down=0.1))
    _kill(world, "etcd-5")
    world.run(60.0)
    _slow_down(world, 0.0)
    return world


def _slow_down(world: World, seconds: float) -> None:
    """Delay all messages between the scheduler and the agents' hosts by `seconds`."""
    for agent in world.mesos.agents:
        world.network.set_extra_latency(world.scheduler.host.name, agent, seconds)


# While a new cluster starts


def members_find_each_other_late(cores: Cores | None = None) -> World:
    """All members have started, but cannot reach each other for a while."""
    world = _bootstrapping_world(cores)
    agents = world.mesos.agents
    pairs = [(agent, other) for agent in agents for other in agents if agent < other]
    _cut(world, pairs)
    run_until(world, lambda: len(executors_by_member(world)) == 3)
    world.run(40.0)
    _heal(world, pairs)
    return world


def machines_are_lost_during_the_first_launch(cores: Cores | None = None) -> World:
    """Two of three machines lose power just as their tasks are launched.

    Their agents return with new IDs, so Mesos never reports what became of the tasks.
    """
    world = _bootstrapping_world(cores)

    def power_off_two() -> None:
        for agent in _member_hosts(world)[:2]:
            world.mesos.power_off(agent)
            world.clock.call_after(100.0, partial(world.mesos.power_on, agent, new_id=True))

    _after_command(world, Launch, power_off_two)
    world.run(BOOTSTRAP_LIMIT + SHORT_WAIT_SECONDS)
    return world


def an_abandoned_bootstrap_returns(cores: Cores | None = None) -> World:
    """Members of an abandoned bootstrap return.

    Two of three members are cut off until another cluster serves.  Their executors hang when the
    scheduler tries to kill them.
    """
    world = _bootstrapping_world(cores)
    pairs: list[tuple[str, str]] = []

    def cut_off() -> None:
        for agent in _member_hosts(world)[:2]:
            pairs.extend((agent, other) for other in world.network.endpoints if other != agent)
        _cut(world, pairs)

    def hang() -> None:
        for executor in world.executors.running:
            if executor.container.executor_id in world.scheduler.model.pending_kills:
                executor.core.pause()

    _after_command(world, Launch, lambda: world.clock.call_after(0.3, cut_off))
    world.run(BOOTSTRAP_LIMIT + 80.0)
    _heal(world, pairs)
    _after_command(world, Kill, hang)
    world.run(100.0)
    return world


def _bootstrapping_world(cores: Cores | None) -> World:
    world = World(Options(seed=1, agents=6, elected=False), cores)
    world.start()
    return world


def _member_hosts(world: World) -> list[str]:
    """Return the hosts of the agents on which the record places members."""
    ids = [member.agent_id for member in saved_record(world).members]
    return [agent for agent in world.mesos.agents if world.mesos.agent_id(agent) in ids]


def quorum_is_lost_before_any_probe(cores: Cores | None = None) -> World:
    """The scheduler reaches no member before two of three are gone; the third does not answer."""
    world = _bootstrapping_world(cores)
    pairs = [(world.scheduler.host.name, agent) for agent in world.mesos.agents]
    _after_command(world, Launch, lambda: _cut(world, pairs))
    run_until(world, lambda: len(executors_by_member(world)) == 3)
    world.run(SHORT_WAIT_SECONDS)
    first, *others = executors_by_member(world).values()
    for executor in others:
        executor.kill()
    assert first.etcd is not None
    first.etcd.kill()
    world.run(SHORT_WAIT_SECONDS)
    _heal(world, pairs)
    world.run(100.0)
    return world


# During a reseed or restore


def the_seeds_disk_is_full(cores: Cores | None = None) -> World:
    """The disk of the only survivor is full when a snapshot is restored there."""
    world = _cluster_of_three(cores)

    def fill(order: orders.Order) -> None:
        world.when(DataMoved, 1, lambda: cause_failure(world, "disk", order.task_id, 20.0))

    on_executor_command(world, orders.Seed, fill)
    _kill(world, "etcd-1", "etcd-2")
    world.run(200.0)
    return world


def the_majority_is_back_in_time(cores: Cores | None = None) -> World:
    """A partition heals just as the survivor is asked for a snapshot, which it is slow to take."""
    world = _cluster_of_three(cores, reseed_policy="timeout")
    members = executors_by_member(world)
    away = [members[name].container.host.name for name in ("etcd-1", "etcd-2")]
    pairs = [(host, other) for host in away for other in world.network.endpoints if other != host]

    def heal_partition() -> None:
        survivor = members["etcd-3"].core
        survivor.pause()
        _heal(world, pairs)
        world.clock.call_after(SHORT_WAIT_SECONDS, survivor.resume)

    _cut(world, pairs)
    on_executor_command(
        world, orders.TakeSnapshot, lambda _: world.clock.call_after(0.0, heal_partition)
    )
    # Mesos must first mark the agents unreachable.
    world.run(2 * world.options.reseed_timeout)
    return world


def the_newest_backup_is_damaged(cores: Cores | None = None) -> World:
    """All members are lost, and the automatic restore finds the newest backup damaged."""
    world = _cluster_of_three(cores, backup_interval=30.0, restore_automatic=True)
    world.run(120.0)
    world.inject(BackupRots(pick=0, seconds=SHORT_WAIT_SECONDS))
    world.inject(EverybodyKilled(pick=0, seconds=SHORT_WAIT_SECONDS))
    world.run(300.0)
    return world


# While a scheduler takes over


def a_takeover_is_contested(cores: Cores | None = None) -> World:
    """Two schedulers claim the same epoch: the write of the first is lost."""
    world = _cluster_of_three(cores)
    world.inject(TakeoverContested(pick=0, seconds=3.0))
    world.run(60.0)
    return world


def zookeeper_is_down_during_a_takeover(cores: Cores | None = None) -> World:
    """When a scheduler takes over, no ZooKeeper server answers for a while."""
    world = _cluster_of_three(cores, probe_interval=SHORT_WAIT_SECONDS)
    world.zookeeper.stop_servers()
    world.scheduler.kill()
    world.run(60.0)
    world.zookeeper.start_servers()
    return world


def the_master_is_gone_for_a_moment(cores: Cores | None = None) -> World:
    world = _cluster_of_three(cores, probe_interval=SHORT_WAIT_SECONDS)
    world.mesos.fail_over(down=1.0)
    world.run(60.0)
    return world


def _cluster_of_three(cores: Cores | None, **options: Any) -> World:
    """Return a healthy cluster of three members with one spare agent."""
    return healthy_cluster(cores, agents=4, cluster_size=3, **options)


def _kill(world: World, *names: str) -> None:
    """Kill these members' executors at once.  Their data is lost."""
    members = executors_by_member(world)
    for name in names:
        members[name].kill()


def _after_command(world: World, kind: type[Command], action: Callable[[], object]) -> None:
    """Call `action` right after the scheduler sends its next command of type `kind`."""

    def on_command(command: Command) -> bool:
        if isinstance(command, kind):
            world.clock.call_after(0.0, action)
        return isinstance(command, kind)

    world.scheduler.watch(on_command)


def _cut(world: World, pairs: Iterable[tuple[str, str]]) -> None:
    for pair in pairs:
        world.network.cut(*pair)


def _heal(world: World, pairs: Iterable[tuple[str, str]]) -> None:
    for pair in pairs:
        world.network.heal(*pair)
