"""Faults of machines: agents and their hosts, power, disks and volumes."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from attrs import frozen

from etcdmesos.simulation.faults.base import Fault, chosen
from etcdmesos.simulation.faults.recoveries import kill_everybody
from etcdmesos.simulation.simulated.mesos.master import MASTER

if TYPE_CHECKING:
    from etcdmesos.simulation.simulated.executor.host import ExecutorHost
    from etcdmesos.simulation.world import World


@frozen(kw_only=True)
class AgentRestarted(Fault):
    """One Mesos agent is killed, and restarts after `seconds`.  Its executors keep running."""

    def available(self, world: World) -> bool:
        return bool(_running(world))

    def inject(self, world: World) -> None:
        agent = chosen(_running(world), self.pick)
        world.mesos.kill_agent(agent)
        world.undo_after(self.seconds, lambda: world.mesos.start_agent(agent))


@frozen(kw_only=True)
class AgentPaused(Fault):
    """One Mesos agent is frozen.  Its executors keep running."""

    def available(self, world: World) -> bool:
        return bool(_running(world))

    def inject(self, world: World) -> None:
        agent = chosen(_running(world), self.pick)
        world.mesos.pause_agent(agent)
        world.undo_after(self.seconds, lambda: world.mesos.resume_agent(agent))


@frozen(kw_only=True)
class AgentLeaves(Fault):
    """One Mesos agent gets SIGUSR1, so it unregisters and stops its executors.  It returns with a
    new ID."""

    def available(self, world: World) -> bool:
        return bool(_running(world))

    def inject(self, world: World) -> None:
        agent = chosen(_running(world), self.pick)
        world.mesos.unregister_agent(agent)
        world.undo_after(self.seconds, lambda: world.mesos.start_agent(agent))


@frozen(kw_only=True)
class PowerLost(Fault):
    """One agent's machine loses power.  Its disk keeps the data that was synced."""

    def available(self, world: World) -> bool:
        return bool(_powered(world))

    def inject(self, world: World) -> None:
        agent = chosen(_powered(world), self.pick)
        world.mesos.power_off(agent)
        world.undo_after(self.seconds, lambda: world.mesos.power_on(agent))


@frozen(kw_only=True)
class AllPowerLost(Fault):
    """The machines of all agents lose power at once.  `pick` must be a multiple of 4."""

    def available(self, world: World) -> bool:
        return bool(_powered(world)) and self.pick % 4 == 0

    def inject(self, world: World) -> None:
        off = _powered(world)
        for agent in off:
            world.mesos.power_off(agent)

        def undo() -> None:
            for agent in off:
                world.mesos.power_on(agent)

        world.undo_after(self.seconds, undo)


@frozen(kw_only=True)
class HostReplaced(Fault):
    """One agent's machine loses power, and the operator marks the agent as gone.  The machine
    returns as a new agent."""

    def available(self, world: World) -> bool:
        return len(_powered(world)) > 1

    def inject(self, world: World) -> None:
        agent = chosen(_powered(world), self.pick)
        world.mesos.power_off(agent)
        world.mesos.mark_agent_gone(agent)
        world.undo_after(self.seconds, lambda: world.mesos.power_on(agent, new_id=True))


def _running(world: World) -> list[str]:
    mesos = world.mesos
    daemons = [(name, mesos.daemon(name)) for name in mesos.agents]
    return [name for name, one in daemons if one is not None and not one.paused]


def _powered(world: World) -> list[str]:
    return [name for name in world.mesos.agents if world.hosts[name].up]


# Faults that stop all members at once, and the loss of a disk.


NEVER = 3600.0
"""Seconds.  A fault of this length usually lasts until all faults stop."""


@frozen(kw_only=True)
class PowerCut(Fault):
    """All agents' machines lose power, and the Mesos master and the scheduler are killed.  The
    master and the agents return one by one within `seconds`, sometimes with new agent IDs.  Usually
    one machine stays off for an hour."""

    group = "power"

    def available(self, world: World) -> bool:
        return bool(_powered(world)) and world.mesos.master.running

    def inject(self, world: World) -> None:
        off, mesos, new_id = _powered(world), world.mesos, self.pick % 5 == 0
        for agent in off:
            mesos.power_off(agent)
        mesos.kill_master()
        world.scheduler.kill()
        world.undo_after(self.seconds / 4, mesos.start_master)
        for number, agent in enumerate(off):
            late = NEVER if number == self.pick % 4 else self.seconds * (1 + number) / len(off)
            world.undo_after(late, partial(mesos.power_on, agent, new_id=new_id))


@frozen(kw_only=True)
class EverybodyEnds(Fault):
    """All containers are killed, at once or within 2 s.  Their agents keep running."""

    group = "power"

    def available(self, world: World) -> bool:
        return bool(world.executors.running)

    def inject(self, world: World) -> None:
        kill_everybody(world, 0.0 if self.pick % 3 else min(self.seconds, 2.0))


@frozen(kw_only=True)
class DiskLost(Fault):
    """One agent's machine loses power, and returns with an empty disk.  A machine that is already
    off is chosen first."""

    group = "power"

    def available(self, world: World) -> bool:
        return bool(world.mesos.agents)

    def inject(self, world: World) -> None:
        dark = [name for name in world.mesos.agents if not world.hosts[name].up]
        agent = chosen(dark or _powered(world), self.pick)
        world.mesos.power_off(agent)
        erase_data(world, agent)
        world.undo_after(self.seconds, partial(world.mesos.power_on, agent))


def erase_data(world: World, agent: str) -> None:
    """Delete the contents of all sandboxes and volumes on that machine."""
    host = world.hosts[agent]
    folders = {path.partition("/data/")[0].partition("/aside/")[0] for path in host.disk.paths}
    for folder in sorted(folders):
        world.executors.collect(host, folder)


# Machines that vanish without closing their connections, so requests to them must time out.


AWAY = 4.0
"""These faults last this many times `seconds`, because only a timeout reveals them."""


@frozen(kw_only=True)
class SchedulerVanishes(Fault):
    """The scheduler's machine loses power for 4 times `seconds`.  Its connections are not closed,
    so they must time out."""

    group = "vanishing"

    def available(self, world: World) -> bool:
        return world.scheduler.running

    def inject(self, world: World) -> None:
        scheduler = world.scheduler
        scheduler.host.power_off()

        def undo() -> None:
            scheduler.host.power_on()
            scheduler.start()

        world.undo_after(AWAY * self.seconds, undo)


@frozen(kw_only=True)
class MasterVanishes(Fault):
    """The leading Mesos master's machine loses power, and its connections are not closed.  Another
    master leads after 4 times `seconds`."""

    group = "vanishing"

    def available(self, world: World) -> bool:
        return world.mesos.master.running

    def inject(self, world: World) -> None:
        world.network.set_down(MASTER[0], True)
        world.mesos.kill_master()

        def undo() -> None:
            world.network.set_down(MASTER[0], False)
            world.mesos.start_master()

        world.undo_after(AWAY * self.seconds, undo)


# Faults of persistent volumes: offered late, under another agent's id, or destroyed by others.


AT_LEAST = 1.0
"""Seconds until an agent knows that an executor has ended."""


@frozen(kw_only=True)
class VolumeOfferedLate(Fault):
    """A container with a persistent volume is killed.  Mesos offers its agent's resources to
    another framework in the role, which declines them after `seconds`."""

    group = "volumes"

    def available(self, world: World) -> bool:
        return bool(_on_volumes(world))

    def inject(self, world: World) -> None:
        executor = chosen(_on_volumes(world), self.pick)
        elsewhere, host = world.mesos.registry.offered_elsewhere, executor.container.host.name
        elsewhere.add(host)
        executor.kill()
        world.undo_after(self.seconds, partial(elsewhere.discard, host))


@frozen(kw_only=True)
class VolumeDestroyed(Fault):
    """A container with a persistent volume is killed.  Mesos offers the volume to another framework
    in the role, which destroys it after `seconds`."""

    group = "volumes"

    def available(self, world: World) -> bool:
        return bool(_on_volumes(world)) and world.mesos.master.running

    def inject(self, world: World) -> None:
        executor = chosen(_on_volumes(world), self.pick)
        elsewhere, host = world.mesos.registry.offered_elsewhere, executor.container.host.name
        elsewhere.add(host)
        executor.kill()
        volume = executor.container.volume.rpartition("/")[2]

        def undo() -> None:
            world.mesos.destroy_volume(host, volume)
            elsewhere.discard(host)

        world.undo_after(max(self.seconds, AT_LEAST), undo)


@frozen(kw_only=True)
class VolumeUnderAnotherId(Fault):
    """The machine of a member with a persistent volume loses power.  Its agent returns with a new
    ID and the same volume."""

    group = "volumes"

    def available(self, world: World) -> bool:
        return bool(_on_volumes(world))

    def inject(self, world: World) -> None:
        agent = chosen(_on_volumes(world), self.pick).container.host.name
        world.mesos.power_off(agent)
        world.undo_after(self.seconds, partial(world.mesos.power_on, agent, new_id=True))


def _on_volumes(world: World) -> list[ExecutorHost]:
    return [one for one in world.executors.running if one.container.volume]
