"""Faults of machines: agents and their hosts, power, disks and volumes."""

from functools import partial

from attrs import frozen

from etcdmesos.simulation.facts import Fact, MasterCallExecuted
from etcdmesos.simulation.faults.base import (
    Fault,
    NeedsAgent,
    NeedsExecutor,
    NeedsMaster,
    NeedsScheduler,
    chosen,
    cut_links,
)
from etcdmesos.simulation.faults.recoveries import kill_all_containers
from etcdmesos.simulation.simulated.executor.host import ExecutorHost
from etcdmesos.simulation.simulated.mesos.master import MASTER
lazy from etcdmesos.simulation.world import World


class _NeedsRunningAgent:
    """The fault is possible while an agent runs, and is not frozen."""

    def available(self, world: World) -> bool:
        return bool(_running_agents(world))


@frozen(kw_only=True)
class AgentRestarted(_NeedsRunningAgent, Fault):
    """One Mesos agent is killed, and restarts after `seconds`.  Its executors keep running."""

    def inject(self, world: World) -> None:
        agent = chosen(_running_agents(world), self.pick)
        world.mesos.kill_agent(agent)
        world.undo_after(self.seconds, lambda: world.mesos.start_agent(agent))


@frozen(kw_only=True)
class AgentPaused(_NeedsRunningAgent, Fault):
    """One Mesos agent is frozen.  Its executors keep running."""

    def inject(self, world: World) -> None:
        agent = chosen(_running_agents(world), self.pick)
        world.mesos.pause_agent(agent)
        world.undo_after(self.seconds, lambda: world.mesos.resume_agent(agent))


@frozen(kw_only=True)
class AgentLeaves(_NeedsRunningAgent, Fault):
    """One Mesos agent gets SIGUSR1, so it unregisters and stops its executors.  It returns with a
    new ID."""

    def inject(self, world: World) -> None:
        agent = chosen(_running_agents(world), self.pick)
        world.mesos.unregister_agent(agent)
        world.undo_after(self.seconds, lambda: world.mesos.start_agent(agent))


@frozen(kw_only=True)
class PowerLost(Fault):
    """One agent's machine loses power.  Its disk keeps the data that was synced."""

    def available(self, world: World) -> bool:
        return bool(_powered_agents(world))

    def inject(self, world: World) -> None:
        agent = chosen(_powered_agents(world), self.pick)
        world.mesos.power_off(agent)
        world.undo_after(self.seconds, lambda: world.mesos.power_on(agent))


@frozen(kw_only=True)
class AllPowerLost(Fault):
    """The machines of all agents lose power at once.  `pick` must be a multiple of 4."""

    def available(self, world: World) -> bool:
        # `pick` is random, so this allows the drastic fault only one time in four.
        return bool(_powered_agents(world)) and self.pick % 4 == 0

    def inject(self, world: World) -> None:
        """Power off all running agents at once, and power them on again after `seconds`."""
        agents = _powered_agents(world)
        for agent in agents:
            world.mesos.power_off(agent)

        def undo() -> None:
            for agent in agents:
                world.mesos.power_on(agent)

        world.undo_after(self.seconds, undo)


@frozen(kw_only=True)
class HostReplaced(Fault):
    """One agent's machine loses power, and the operator marks the agent as gone.  The machine
    returns as a new agent."""

    def available(self, world: World) -> bool:
        return len(_powered_agents(world)) > 1

    def inject(self, world: World) -> None:
        """Power off a random agent, mark it as gone, and later boot it with a new agent ID."""
        agent = chosen(_powered_agents(world), self.pick)
        world.mesos.power_off(agent)
        world.mesos.mark_agent_gone(agent)
        world.undo_after(self.seconds, lambda: world.mesos.power_on(agent, new_id=True))


def _running_agents(world: World) -> list[str]:
    mesos = world.mesos
    daemons = [(name, mesos.daemon(name)) for name in mesos.agents]
    return [name for name, daemon in daemons if daemon is not None and not daemon.paused]


def _powered_agents(world: World) -> list[str]:
    return [name for name in world.mesos.agents if world.hosts[name].up]


# Faults that stop all members at once, and the loss of a disk.


LONG_DOWNTIME_SECONDS = 3600.0
"""A fault of this length usually lasts until all faults stop."""


@frozen(kw_only=True)
class PowerCut(Fault):
    """All agents' machines lose power, and the Mesos master and the scheduler are killed.  The
    master and the agents return one by one within `seconds`, sometimes with new agent IDs.  Usually
    one machine stays off for an hour."""

    group = "power"

    def available(self, world: World) -> bool:
        return bool(_powered_agents(world)) and world.mesos.master.running

    def inject(self, world: World) -> None:
        """Power off all agents, kill the master and the scheduler, then bring them back in turn."""
        agents = _powered_agents(world)
        mesos = world.mesos
        # One time in five, the agents return with new IDs.
        new_id = self.pick % 5 == 0
        for agent in agents:
            mesos.power_off(agent)
        mesos.kill_master()
        world.scheduler.kill()
        world.undo_after(self.seconds / 4, mesos.start_master)
        for number, agent in enumerate(agents):
            # The random `pick` selects at most one machine that stays off for long.
            downtime = (
                LONG_DOWNTIME_SECONDS
                if number == self.pick % 4
                else self.seconds * (1 + number) / len(agents)
            )
            world.undo_after(downtime, partial(mesos.power_on, agent, new_id=new_id))


@frozen(kw_only=True)
class EverybodyEnds(NeedsExecutor, Fault):
    """All containers are killed, at once or within 2 s.  Their agents keep running."""

    group = "power"

    def inject(self, world: World) -> None:
        """Kill all containers: at once, or one time in three spread over up to 2 s."""
        kill_all_containers(world, 0.0 if self.pick % 3 else min(self.seconds, 2.0))


@frozen(kw_only=True)
class DiskLost(NeedsAgent, Fault):
    """One agent's machine loses power, and returns with an empty disk.  A machine that is already
    off is chosen first."""

    group = "power"

    def inject(self, world: World) -> None:
        """Erase the disk of one agent, preferably one that is already off, and boot it later."""
        powered_off = [name for name in world.mesos.agents if not world.hosts[name].up]
        agent = chosen(powered_off or _powered_agents(world), self.pick)
        world.mesos.power_off(agent)
        erase_data(world, agent)
        world.undo_after(self.seconds, partial(world.mesos.power_on, agent))


def erase_data(world: World, agent: str) -> None:
    """Delete the contents of all sandboxes and volumes on the machine of `agent`."""
    host = world.hosts[agent]
    folders = {path.partition("/data/")[0].partition("/aside/")[0] for path in host.disk.paths}
    for folder in sorted(folders):
        world.executors.delete_sandbox(host, folder)


# Machines that vanish without closing their connections, so requests to them must time out.


DURATION_FACTOR = 4.0
"""These faults last this many times `seconds`, because only a timeout reveals them."""


@frozen(kw_only=True)
class SchedulerVanishes(NeedsScheduler, Fault):
    """The scheduler's machine loses power for 4 times `seconds`.  Its connections are not closed,
    so they must time out."""

    group = "vanishing"

    def inject(self, world: World) -> None:
        """Power off the scheduler's machine for a while, so its connections must time out."""
        scheduler = world.scheduler
        scheduler.host.power_off()

        def undo() -> None:
            scheduler.host.power_on()
            scheduler.start()

        world.undo_after(DURATION_FACTOR * self.seconds, undo)


@frozen(kw_only=True)
class MasterVanishes(NeedsMaster, Fault):
    """The leading Mesos master's machine loses power, and its connections are not closed.  Another
    master leads after 4 times `seconds`."""

    group = "vanishing"

    def inject(self, world: World) -> None:
        """Kill the master without closing its connections, and start another later."""
        world.network.set_down(MASTER[0], True)
        world.mesos.kill_master()

        def undo() -> None:
            world.network.set_down(MASTER[0], False)
            world.mesos.start_master()

        world.undo_after(DURATION_FACTOR * self.seconds, undo)


# Faults of persistent volumes: offered late, under another agent's id, or destroyed by others.


EXIT_DETECTION_SECONDS = 1.0
"""The time until an agent notices that an executor has exited."""


@frozen(kw_only=True)
class VolumeOfferedLate(Fault):
    """A container with a persistent volume is killed.  Mesos offers its agent's resources to
    another framework in the role, which declines them after `seconds`."""

    group = "volumes"

    def available(self, world: World) -> bool:
        return bool(_executors_with_volumes(world))

    def inject(self, world: World) -> None:
        """Kill a member, and offer its volume only to another framework for `seconds`."""
        executor = chosen(_executors_with_volumes(world), self.pick)
        offered_elsewhere = world.mesos.registry.offered_elsewhere
        host = executor.container.host.name
        offered_elsewhere.add(host)
        executor.kill()
        world.undo_after(self.seconds, partial(offered_elsewhere.discard, host))


@frozen(kw_only=True)
class VolumeDestroyed(Fault):
    """A container with a persistent volume is killed.  Mesos offers the volume to another framework
    in the role, which destroys it after `seconds`."""

    group = "volumes"

    def available(self, world: World) -> bool:
        return bool(_executors_with_volumes(world)) and world.mesos.master.running

    def inject(self, world: World) -> None:
        """Kill a member, and let another framework get its volume and destroy it."""
        executor = chosen(_executors_with_volumes(world), self.pick)
        offered_elsewhere = world.mesos.registry.offered_elsewhere
        host = executor.container.host.name
        offered_elsewhere.add(host)
        executor.kill()
        volume = executor.container.volume.rpartition("/")[2]

        def undo() -> None:
            """End the fault: the volume is destroyed, and the agent is offered to us again."""
            world.mesos.destroy_volume(host, volume)
            offered_elsewhere.discard(host)

        world.undo_after(max(self.seconds, EXIT_DETECTION_SECONDS), undo)


@frozen(kw_only=True)
class VolumeUnderAnotherId(Fault):
    """The machine of a member with a persistent volume loses power.  Its agent returns with a new
    ID and the same volume."""

    group = "volumes"

    def available(self, world: World) -> bool:
        return bool(_executors_with_volumes(world))

    def inject(self, world: World) -> None:
        """Reboot a member's machine, so that its volume is offered under a new agent ID."""
        agent = chosen(_executors_with_volumes(world), self.pick).container.host.name
        world.mesos.power_off(agent)
        world.undo_after(self.seconds, partial(world.mesos.power_on, agent, new_id=True))


@frozen(kw_only=True)
class MachineReturnsDeaf(Fault):
    """The machine of a member with a persistent volume loses power, and in half of the cases the
    operator replaces that member.  For up to 2 minutes after its return, the agent hears nothing
    from the master, and repeats its registration.  The master's messages are then late or lost."""

    group = "deaf"

    def available(self, world: World) -> bool:
        return bool(_executors_with_volumes(world))

    def inject(self, world: World) -> None:
        agent = chosen(_executors_with_volumes(world), self.pick).container.host.name
        world.mesos.power_off(agent)
        members = world.scheduler.model.record.members if world.scheduler.model else ()
        for number, member in enumerate(members):
            if member.hostname == agent and self.pick // 2 % 2:
                world.operator.replace(number)
        world.undo_after(self.seconds, partial(world.mesos.power_on, agent))
        world.undo_after(self.seconds, partial(_deafen, world, agent, self.pick))


@frozen(kw_only=True)
class AgentDeafAtOperation(NeedsScheduler, Fault):
    """The next reservation or volume operation stays on its way to the agent, which hears nothing
    from the master for up to 2 minutes, and repeats its registration.  The master's messages are
    then late or lost.  In half of the cases, the operator first replaces a member."""

    group = "deaf"

    def inject(self, world: World) -> None:
        def listen(fact: Fact) -> None:
            if isinstance(fact, MasterCallExecuted):
                world.clock.call_after(0.0, strike)

        def strike() -> None:
            for agent in world.mesos.master.records.agents.values():
                disk = world.mesos.disks[agent.hostname]
                is_on_its_way = disk.daemon and disk.daemon.master and disk.total != agent.total
                if is_on_its_way and listen in world.listeners:
                    world.listeners.remove(listen)
                    _deafen(world, agent.hostname, self.pick)

        world.listeners.append(listen)
        if self.pick // 2 % 2:
            world.operator.replace(self.pick)


def _deafen(world: World, agent: str, pick: int) -> None:
    """Block the master's messages to an agent that registers.  With an odd `pick` they are lost."""
    if world.healed:
        return
    heal = cut_links(world, [(MASTER[0], agent)], one_way=True)
    if (daemon := world.mesos.daemon(agent)) and daemon.master:
        daemon.dispatch(daemon.reregister)

    def undo() -> None:
        if pick % 2 and (daemon := world.mesos.daemon(agent)):
            daemon.dispatch(daemon.disconnect)
        heal()

    world.undo_after(1 + pick // 4 % 120, undo)


def _executors_with_volumes(world: World) -> list[ExecutorHost]:
    return [executor for executor in world.executors.running if executor.container.volume]
