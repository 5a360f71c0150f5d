"""Faults of machines: agents and their hosts, power, disks and volumes."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from attrs import frozen

from etcdmesos.simulation.faults.base import Fault, chosen
from etcdmesos.simulation.faults.recoveries import kill_everybody
from etcdmesos.simulation.mesos.master import MASTER

if TYPE_CHECKING:
    from etcdmesos.simulation.executor_host import ExecutorHost
    from etcdmesos.simulation.world import World


@frozen(kw_only=True)
class AgentRestarted(Fault):
    """SIGKILL of an agent's daemon, which restarts later.  Its executors keep running."""

    def available(self, world: World) -> bool:
        return bool(_running(world))

    def inject(self, world: World) -> None:
        agent = chosen(_running(world), self.pick)
        world.mesos.kill_agent(agent)
        world.undo_after(self.seconds, lambda: world.mesos.start_agent(agent))


@frozen(kw_only=True)
class AgentPaused(Fault):
    """SIGSTOP and, later, SIGCONT of an agent's daemon."""

    def available(self, world: World) -> bool:
        return bool(_running(world))

    def inject(self, world: World) -> None:
        agent = chosen(_running(world), self.pick)
        world.mesos.pause_agent(agent)
        world.undo_after(self.seconds, lambda: world.mesos.resume_agent(agent))


@frozen(kw_only=True)
class AgentLeaves(Fault):
    """SIGUSR1: the agent unregisters and stops its executors.  Later it returns as a new agent."""

    def available(self, world: World) -> bool:
        return bool(_running(world))

    def inject(self, world: World) -> None:
        agent = chosen(_running(world), self.pick)
        world.mesos.unregister_agent(agent)
        world.undo_after(self.seconds, lambda: world.mesos.start_agent(agent))


@frozen(kw_only=True)
class PowerLost(Fault):
    """A host of an agent loses power, and gets it back later."""

    def available(self, world: World) -> bool:
        return bool(_powered(world))

    def inject(self, world: World) -> None:
        agent = chosen(_powered(world), self.pick)
        world.mesos.power_off(agent)
        world.undo_after(self.seconds, lambda: world.mesos.power_on(agent))


@frozen(kw_only=True)
class AllPowerLost(Fault):
    """All hosts of agents lose power at once."""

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
    """A host loses power.  The operator marks its agent as gone, and a new agent replaces it."""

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


# Faults that end everything at once, and leave the disks; and those of the disks meanwhile.


NEVER = 3600.0
"""Seconds: what ends so late ends when all is healed."""


@frozen(kw_only=True)
class PowerCut(Fault):
    """Agents, members, the Mesos master and the scheduler lose power at once.  The agents return
    one by one, sometimes all with new IDs.  One of them may stay off until all faults stop."""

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
    """SIGKILL of all containers, at once or one by one; nothing else happens to their agents."""

    group = "power"

    def available(self, world: World) -> bool:
        return bool(world.executors.running)

    def inject(self, world: World) -> None:
        kill_everybody(world, 0.0 if self.pick % 3 else min(self.seconds, 2.0))


@frozen(kw_only=True)
class DiskLost(Fault):
    """A host loses power, unless it is already off, and returns with an empty disk."""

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


# Machines that vanish without a word: no connection to them ends, and whoever waits for an answer
# waits until it gives up.


AWAY = 4.0
"""How much longer than other faults this lasts: who notices by silence alone needs a while."""


@frozen(kw_only=True)
class SchedulerVanishes(Fault):
    """The active scheduler's machine loses power."""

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
    """The machine of the leading Mesos master loses its power; later another master leads."""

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
    """A member exits.  Its volume and its agent's resources are first offered to another framework
    in the role, which is slow to decline them."""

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
    """A member exits.  Its volume is first offered to another framework in the role, which destroys
    it."""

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
    """The machine of a member is rebooted with other attributes: its agent comes back under
    another id, with the same volume."""

    group = "volumes"

    def available(self, world: World) -> bool:
        return bool(_on_volumes(world))

    def inject(self, world: World) -> None:
        agent = chosen(_on_volumes(world), self.pick).container.host.name
        world.mesos.power_off(agent)
        world.undo_after(self.seconds, partial(world.mesos.power_on, agent, new_id=True))


def _on_volumes(world: World) -> list[ExecutorHost]:
    return [one for one in world.executors.running if one.container.volume]
