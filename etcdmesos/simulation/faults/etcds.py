"""Faults of etcd processes, of the disks under them, and of the executors that run them."""

from attrs import frozen

from etcdmesos.simulation.engine.hosts import Host
from etcdmesos.simulation.faults.base import (
    Fault,
    NeedsAgent,
    NeedsExecutor,
    NeedsServingEtcd,
    NeedsThreeExecutors,
    chosen,
)
from etcdmesos.simulation.simulated.etcd import EtcdProcess
lazy from etcdmesos.simulation.world import World


@frozen(kw_only=True)
class EtcdKilled(Fault):
    """One etcd is killed.  Its executor keeps running."""

    def available(self, world: World) -> bool:
        return bool(world.etcd.processes)

    def inject(self, world: World) -> None:
        chosen(world.etcd.processes, self.pick).kill()


@frozen(kw_only=True)
class AllEtcdsKilled(Fault):
    """All etcd processes are killed at once.  Their executors keep running."""

    def available(self, world: World) -> bool:
        return len(world.etcd.processes) > 1

    def inject(self, world: World) -> None:
        for process in tuple(world.etcd.processes):
            process.kill()


@frozen(kw_only=True)
class EtcdTerminated(Fault):
    """Another process on the machine sends SIGTERM to one etcd."""

    def available(self, world: World) -> bool:
        return bool(_unpaused_etcds(world))

    def inject(self, world: World) -> None:
        chosen(_unpaused_etcds(world), self.pick).terminate()


@frozen(kw_only=True)
class LeaderKilled(Fault):
    """The leader's etcd is killed.  Its executor keeps running."""

    def available(self, world: World) -> bool:
        return bool(_leaders(world))

    def inject(self, world: World) -> None:
        chosen(_leaders(world), self.pick).kill()


@frozen(kw_only=True)
class EtcdPaused(Fault):
    """One etcd is frozen."""

    def available(self, world: World) -> bool:
        return bool(_unpaused_etcds(world))

    def inject(self, world: World) -> None:
        process = chosen(_unpaused_etcds(world), self.pick)
        process.pause()
        world.undo_after(self.seconds, process.resume)


@frozen(kw_only=True)
class DiskSlow(Fault):
    """Every fsync on one agent's machine takes 300 times as long."""

    def available(self, world: World) -> bool:
        return bool(_agent_hosts(world))

    def inject(self, world: World) -> None:
        """Make every fsync on a random agent 300 times slower for `seconds`."""
        disk = chosen(_agent_hosts(world), self.pick).disk
        disk.slowness = 300.0

        def undo() -> None:
            disk.slowness = 1.0

        world.undo_after(self.seconds, undo)


@frozen(kw_only=True)
class DiskStalls(Fault):
    """Every fsync on one agent's machine blocks.  This lasts at most 30 s."""

    def available(self, world: World) -> bool:
        return bool(_agent_hosts(world))

    def inject(self, world: World) -> None:
        """Block every fsync on a random agent for `seconds`, but at most 30 s."""
        disk = chosen(_agent_hosts(world), self.pick).disk
        disk.stalled_until = world.clock.now + min(self.seconds, 30.0)


@frozen(kw_only=True)
class SpaceAlarm(NeedsServingEtcd, Fault):
    """etcd raises the NOSPACE alarm.  The operator disarms it after `seconds`."""

    def inject(self, world: World) -> None:
        process = chosen([process for process in world.etcd.processes if process.ready], self.pick)
        process.server.raise_alarm("NOSPACE")
        world.undo_after(self.seconds, lambda: _disarm_space_alarm(world))


def _disarm_space_alarm(world: World) -> None:
    """Disarm it now, and again if it was raised without a quorum and is committed only later."""

    def check_again() -> None:
        states = (process.raft.state for process in world.etcd.processes if process.ready)
        if any(state.has_alarm("NOSPACE") for state in states):
            world.operator.disarm("NOSPACE")

    world.operator.disarm("NOSPACE")
    world.clock.call_after(20.0, check_again)


def _unpaused_etcds(world: World) -> list[EtcdProcess]:
    return [process for process in world.etcd.processes if not process.paused]


def _leaders(world: World) -> list[EtcdProcess]:
    return [
        process
        for process in world.etcd.processes
        if process.serving_peers and not process.paused and process.raft.leadership is not None
    ]


def _agent_hosts(world: World) -> list[Host]:
    return [world.hosts[name] for name in world.mesos.agents]


# Faults of executors and of launches.


@frozen(kw_only=True)
class ExecutorKilled(NeedsExecutor, Fault):
    """One container is killed."""

    def inject(self, world: World) -> None:
        chosen(world.executors.running, self.pick).kill()


@frozen(kw_only=True)
class MinorityKilled(NeedsThreeExecutors, Fault):
    """The largest minority of the containers is killed, such as two of five."""

    def inject(self, world: World) -> None:
        """Kill the largest possible minority of the executors."""
        running = tuple(world.executors.running)
        for number in range((len(running) - 1) // 2):
            running[(self.pick + number) % len(running)].kill()


@frozen(kw_only=True)
class AllExecutorsKilled(Fault):
    """All containers are killed at once.  `pick` must be a multiple of 4."""

    def available(self, world: World) -> bool:
        # Keep this rare, because the rest of a run tests little once all members are lost.
        return bool(world.executors.running) and self.pick % 4 == 0

    def inject(self, world: World) -> None:
        for executor in tuple(world.executors.running):
            executor.kill()


@frozen(kw_only=True)
class ExecutorPaused(Fault):
    """One executor is frozen.  Its etcd keeps running."""

    def available(self, world: World) -> bool:
        return any(not executor.core.paused for executor in world.executors.running)

    def inject(self, world: World) -> None:
        unpaused = [executor for executor in world.executors.running if not executor.core.paused]
        core = chosen(unpaused, self.pick).core
        core.pause()
        world.undo_after(self.seconds, core.resume)


@frozen(kw_only=True)
class LaunchFails(NeedsAgent, Fault):
    """The next container on one agent fails to start, because its files cannot be fetched."""

    def inject(self, world: World) -> None:
        world.mesos.fail_next_launch(chosen(world.mesos.agents, self.pick))


@frozen(kw_only=True)
class LaunchesFail(NeedsAgent, Fault):
    """On a majority of the agents, the next two containers fail to start, because their files
    cannot be fetched."""

    def inject(self, world: World) -> None:
        """Make the next two launches fail on a majority of the agents."""
        agents = world.mesos.agents
        for number in range(len(agents) // 2 + 1):
            world.mesos.fail_next_launch(agents[(self.pick + number) % len(agents)], 2)
