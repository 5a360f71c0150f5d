"""Worlds in which something happens at a moment that chance seldom hits: while a member is added,
a new cluster starts, a reseed is under way, or a scheduler takes over.

Each takes the cores that are to get through it, and ends before faults do.
"""

from __future__ import annotations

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
from tests.simulation.scenarios.worst_moments import by_name, durable, healthy, reach

BOOTSTRAP_LIMIT = Options().bootstrap_limit
A_MOMENT = 10.0
"""Seconds that do not matter to anybody."""


# While a member is added


def two_are_dead(cores: Cores | None = None) -> World:
    world = healthy(cores, agents=8)
    _kill(world, "etcd-1", "etcd-2")
    world.run(100.0)
    return world


def another_dies_when_one_is_added(cores: Cores | None = None) -> World:
    world = healthy(cores, agents=8)
    world.inject(VoterDiesAtChange(pick=1, seconds=A_MOMENT))
    _kill(world, "etcd-1")
    world.run(100.0)
    return world


def a_joiner_loses_its_agent(cores: Cores | None = None) -> World:
    """So its agent does not hear that it runs."""
    world = healthy(cores, agents=6)
    world.inject(JoinerLosesItsAgent(pick=0, seconds=30.0))
    _kill(world, "etcd-5")
    world.run(120.0)
    return world


def mesos_fails_over_while_one_is_added(cores: Cores | None = None) -> World:
    """etcd takes its time: when its answer comes, the offer for the member is void."""
    world = healthy(cores, agents=6)
    _slow_down(world, 1.0)
    _at(world, AddLearner, lambda: world.mesos.fail_over(down=0.1))
    _kill(world, "etcd-5")
    world.run(60.0)
    _slow_down(world, 0.0)
    return world


def _slow_down(world: World, seconds: float) -> None:
    """All that the scheduler and the members tell each other."""
    for agent in world.mesos.agents:
        world.network.slow(world.scheduler.host.name, agent, seconds)


# While a new cluster starts


def members_find_each_other_late(cores: Cores | None = None) -> World:
    """All have started, and nobody reaches anybody for a while."""
    world = _begun(cores)
    agents = world.mesos.agents
    pairs = [(one, other) for one in agents for other in agents if one < other]
    _cut(world, pairs)
    reach(world, lambda: len(by_name(world)) == 3)
    world.run(40.0)
    _heal(world, pairs)
    return world


def machines_are_lost_with_what_was_launched(cores: Cores | None = None) -> World:
    """Two of three have no power when their tasks come; their agents are back as new ones, so
    nobody ever says what became of the tasks."""
    world = _begun(cores)

    def lose() -> None:
        for agent in _with_members(world)[:2]:
            world.mesos.power_off(agent)
            world.clock.call_after(100.0, partial(world.mesos.power_on, agent, new_id=True))

    _at(world, Launch, lose)
    world.run(BOOTSTRAP_LIMIT + A_MOMENT)
    return world


def what_was_given_up_comes_back(cores: Cores | None = None) -> World:
    """Two of three start out of everybody's reach, until another cluster serves; then their
    executors hang."""
    world = _begun(cores)
    pairs: list[tuple[str, str]] = []

    def cut_off() -> None:
        for agent in _with_members(world)[:2]:
            pairs.extend((agent, other) for other in world.network.endpoints if other != agent)
        _cut(world, pairs)

    def hang() -> None:
        for name, executor in by_name(world).items():
            if name not in [member.name for member in durable(world).members]:
                executor.core.pause()

    _at(world, Launch, lambda: world.clock.call_after(0.3, cut_off))
    world.run(BOOTSTRAP_LIMIT + 80.0)
    _heal(world, pairs)
    _at(world, Kill, hang)
    world.run(100.0)
    return world


def _begun(cores: Cores | None) -> World:
    world = World(Options(seed=1, agents=6, elected=False), cores)
    world.start()
    return world


def _with_members(world: World) -> list[str]:
    """The hosts of the agents on which members are to run."""
    ids = [member.agent_id for member in durable(world).members]
    return [agent for agent in world.mesos.agents if world.mesos.agent_id(agent) in ids]


def a_quorum_is_lost_that_nobody_saw(cores: Cores | None = None) -> World:
    """The scheduler reaches no member before two of three are gone; the third does not answer."""
    world = _begun(cores)
    pairs = [(world.scheduler.host.name, agent) for agent in world.mesos.agents]
    _at(world, Launch, lambda: _cut(world, pairs))
    reach(world, lambda: len(by_name(world)) == 3)
    world.run(A_MOMENT)
    first, *others = by_name(world).values()
    for one in others:
        one.kill()
    assert first.etcd is not None
    first.etcd.kill()
    world.run(A_MOMENT)
    _heal(world, pairs)
    world.run(100.0)
    return world


# While data are saved


def a_seed_finds_no_room(cores: Cores | None = None) -> World:
    """The disk of the only survivor is full when a snapshot is restored there."""
    world = _of_three(cores)

    def fill(order: orders.Order) -> None:
        world.when(DataMoved, 1, lambda: cause_failure(world, "disk", order.task_id, 20.0))

    on_executor_command(world, orders.Seed, fill)
    _kill(world, "etcd-1", "etcd-2")
    world.run(200.0)
    return world


def the_majority_is_back_in_time(cores: Cores | None = None) -> World:
    """Right when the survivor is asked for a snapshot, which takes it a while."""
    world = _of_three(cores)
    members = by_name(world)
    away = [members[name].container.host.name for name in ("etcd-1", "etcd-2")]
    pairs = [(one, other) for one in away for other in world.network.endpoints if other != one]

    def be_back() -> None:
        survivor = members["etcd-3"].core
        survivor.pause()
        _heal(world, pairs)
        world.clock.call_after(A_MOMENT, survivor.resume)

    _cut(world, pairs)
    on_executor_command(world, orders.TakeSnapshot, lambda _: world.clock.call_after(0.0, be_back))
    # Mesos has to give the agents up first.
    world.run(2 * world.options.reseed_timeout)
    return world


def the_newest_backup_is_damaged(cores: Cores | None = None) -> World:
    """When all members are lost, and restored without being asked."""
    world = _of_three(cores, backup_interval=30.0, restore_automatic=True)
    world.run(120.0)
    world.inject(BackupRots(pick=0, seconds=A_MOMENT))
    world.inject(EverybodyKilled(pick=0, seconds=A_MOMENT))
    world.run(300.0)
    return world


# While a scheduler takes over


def a_takeover_is_contested(cores: Cores | None = None) -> World:
    """Two schedulers claim the same epoch: the write of the first is lost."""
    world = _of_three(cores)
    world.inject(TakeoverContested(pick=0, seconds=3.0))
    world.run(60.0)
    return world


def the_record_is_out_of_reach(cores: Cores | None = None) -> World:
    """When a scheduler takes over, no ZooKeeper server answers for a while."""
    world = _of_three(cores, probe_interval=A_MOMENT)
    world.zookeeper.stop_servers()
    world.scheduler.kill()
    world.run(60.0)
    world.zookeeper.start_servers()
    return world


def the_master_is_gone_for_a_moment(cores: Cores | None = None) -> World:
    world = _of_three(cores, probe_interval=A_MOMENT)
    world.mesos.fail_over(down=1.0)
    world.run(60.0)
    return world


def _of_three(cores: Cores | None, **others: Any) -> World:
    """Healthy, with an agent to spare; `others` are Options."""
    return healthy(cores, agents=4, cluster_size=3, **others)


def _kill(world: World, *names: str) -> None:
    """All at once, and their data are gone."""
    members = by_name(world)
    for name in names:
        members[name].kill()


def _at(world: World, kind: type[Command], happen: Callable[[], object]) -> None:
    """Let it happen right after the next command of that kind went out."""

    def act(command: Command) -> bool:
        if isinstance(command, kind):
            world.clock.call_after(0.0, happen)
        return isinstance(command, kind)

    world.scheduler.watch(act)


def _cut(world: World, pairs: Iterable[tuple[str, str]]) -> None:
    for pair in pairs:
        world.network.cut(*pair)


def _heal(world: World, pairs: Iterable[tuple[str, str]]) -> None:
    for pair in pairs:
        world.network.heal(*pair)
