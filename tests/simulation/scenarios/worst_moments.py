"""Worlds of five in which what chance seldom brings about comes together: a quorum goes while its
survivors are unequal, or while etcd's list is being changed; or it only seems to have gone, or
would go with one member more; or a member ends while a rollout is undone.

Each takes the cores that are to get through it, and ends before faults do.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from attrs import evolve

from etcdmesos.cluster.rollout.undo import UNDONE
from etcdmesos.cluster.state.commands import RemoveMember
from etcdmesos.cluster.state.record import Record
from etcdmesos.simulation.faults.operations import REDUCED_CPUS, NothingTold, UsersSwitched
from etcdmesos.simulation.options import Cores, Options
from etcdmesos.simulation.simulated.executor.host import ExecutorHost
from etcdmesos.simulation.world import World
from etcdmesos.statemachine.step import Command

WITHIN = 400.0
RESEEDS_WITHIN = 400.0
"""More than the time after which Mesos gives agents up, and the time-out of a reseed."""
BEHIND, AHEAD = "etcd-1", "etcd-5"


def healthy(cores: Cores | None, agents: int, cluster_size: int = 5, **others: Any) -> World:
    """`others` are Options, too."""
    options = Options(seed=1, elected=False, agents=agents, cluster_size=cluster_size, **others)
    world = World(options, cores)
    world.start()
    reach(world, lambda: phase(world) == "healthy")
    return world


def reach(world: World, end: Callable[[], bool]) -> None:
    """Let time pass until it has come to that."""
    world.clock.run_while(lambda: not end(), WITHIN)
    assert end()


def phase(world: World) -> str:
    return world.scheduler.model.phase if world.scheduler.model is not None else ""


def durable(world: World) -> Record:
    assert world.ledger.saved_record is not None
    return world.ledger.saved_record


def by_name(world: World) -> dict[str, ExecutorHost]:
    """The executors that run, by the names of their members."""
    return {one.etcd.options.name: one for one in world.executors.running if one.etcd is not None}


def one_is_behind(cores: Cores | None = None) -> World:
    """The first, which missed a few writes, and the last are left."""
    world = healthy(cores, agents=6)
    members = by_name(world)
    behind = members[BEHIND].container.host.name
    away = [(behind, other) for other in world.mesos.agents if other != behind]
    for pair in away:
        world.network.cut(*pair)
    written = world.workload.acknowledged
    reach(world, lambda: world.workload.acknowledged >= written + 3)
    for name, one in members.items():
        if name not in (BEHIND, AHEAD):
            one.kill()
    for pair in away:
        world.network.heal(*pair)
    return world


def a_removal_is_in_flight(cores: Cores | None = None) -> World:
    """Of four voters one dies, and its removal shrinks the quorum to two; no scheduler hears that.
    Two go on serving, out of reach."""
    world, hosts = _four(cores)
    by_name(world)["etcd-2"].kill()
    return _cut_in_two(world, hosts)


def a_stranger_votes(cores: Cores | None = None) -> World:
    """To four voters somebody adds a fifth by hand, which may serve with two out of reach: its
    removal was asked for, and no scheduler knows what became of that."""
    world, hosts = _four(cores)
    through = by_name(world)["etcd-5"].etcd
    assert through is not None
    world.operator.add(through, "http://10.9.9.9:2380", learner=False)
    return _cut_in_two(world, hosts)


def etcd_refuses_to_say_anything(cores: Cores | None = None) -> World:
    """etcd's users are switched on, the scheduler knows none, and nobody is told how members are.
    They serve on, for as long as a reseed may wait and longer."""
    world = healthy(cores, agents=6)
    world.inject(UsersSwitched(seconds=RESEEDS_WITHIN))
    reach(world, lambda: all(p.raft.state.users for p in world.etcd.processes))
    world.inject(NothingTold(seconds=RESEEDS_WITHIN))
    world.run(RESEEDS_WITHIN)
    assert durable(world).generation == 1
    return world


def a_restart_would_cost_the_quorum(cores: Cores | None = None) -> World:
    """Two of five are without power when the operator has the last one restarted."""
    world = healthy(cores, agents=5, keeps_sandboxes=True)
    members = by_name(world)
    for name in ("etcd-1", "etcd-2"):
        world.mesos.power_off(members[name].container.host.name)
    reach(world, lambda: phase(world) == "degraded")
    world.operator.restart([one.name for one in durable(world).members].index(AHEAD))
    reach(world, lambda: any(one.renewal for one in durable(world).members))
    world.run(10.0)
    return world


def a_rollout_is_undone(cores: Cores | None = None) -> World:
    """One member has other resources when the operator goes back, and then another one ends."""
    world = healthy(cores, agents=6, keeps_sandboxes=True)
    undo_a_rollout(world)
    reach(world, lambda: bool(rollout := durable(world).rollout) and rollout.undone)
    by_name(world)[AHEAD].kill()
    return world


def a_rollout_was_undone(cores: Cores | None = None) -> World:
    """All members have what they had before, and then one ends."""
    world = healthy(cores, agents=6, keeps_sandboxes=True)
    undo_a_rollout(world)
    reach(world, lambda: bool(rollout := durable(world).rollout) and rollout.stopped == UNDONE)
    by_name(world)[AHEAD].kill()
    return world


def begin_a_rollout(world: World) -> None:
    """To fewer cpus."""
    world.settings = evolve(world.settings, cpus=REDUCED_CPUS)
    world.scheduler.kill()
    world.operator.keep_rolling_out()


def undo_a_rollout(world: World) -> None:
    """Begin one, and go back once a member was changed."""
    begin_a_rollout(world)
    reach(world, lambda: REDUCED_CPUS in cpus(world) and phase(world) == "healthy")
    world.operator.undo_rollout()


def cpus(world: World) -> list[float]:
    """What each member was launched with."""
    members = durable(world).members
    return [float(member.tasks[-1].given["cpus"]) for member in members if member.tasks]


def _four(cores: Cores | None) -> tuple[World, dict[str, str]]:
    """One of five is gone for good, and there is no agent for another; and all their hosts."""
    world = healthy(cores, agents=5)
    hosts = {name: one.container.host.name for name, one in by_name(world).items()}
    world.mesos.power_off(hosts["etcd-1"])
    reach(world, lambda: len(durable(world).members) == 4 and durable(world).change is None)
    return world, hosts


def _cut_in_two(world: World, hosts: dict[str, str]) -> World:
    """Once a removal was asked for the scheduler dies; then two members can be reached by nobody
    but each other, for as long as a reseed may wait."""
    asked: list[Command] = []

    def act(command: Command) -> bool:
        if isinstance(command, RemoveMember):
            asked.append(command)
            world.clock.call_after(0.0, world.scheduler.kill)
        return bool(asked)

    world.scheduler.watch(act)
    reach(world, lambda: bool(asked))
    world.run(1.0)
    away = (hosts["etcd-3"], hosts["etcd-4"])
    for one in away:
        for other in world.network.endpoints:
            if other not in away:
                world.network.cut(one, other)
    assert durable(world).change is not None
    world.run(RESEEDS_WITHIN)
    return world
