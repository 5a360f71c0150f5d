"""Full disks and slow replays of etcd's log.  No disk is lost, so no data may be lost."""

from typing import ClassVar

from attrs import frozen

from etcdmesos.simulation.engine.hosts import Host
from etcdmesos.simulation.faults.base import Fault, chosen
from etcdmesos.simulation.simulated.etcd import EtcdProcess
lazy from etcdmesos.simulation.world import World

DISK_WATCH_INTERVAL = 60.0
"""Seconds between two checks of its disk by an agent.  If the disk is more than 90 % full, the
agent deletes the sandboxes of all finished tasks."""
LONG_FAULT_SECONDS = 600.0
"""Seconds that a long fault lasts at least: longer than every timeout of the scheduler."""
CRASH_GAP_SECONDS = 5.0
"""Seconds from the first crash to the others.  Clients write meanwhile."""


@frozen(kw_only=True)
class DiskFillsUp(Fault):
    """One member's disk is full.  Its etcd exits at the next write and cannot start.  Its agent
    deletes the sandboxes of finished tasks once a minute."""

    group: ClassVar[str] = "disks"

    def available(self, world: World) -> bool:
        return bool(_hosts_with_space(world))

    def inject(self, world: World) -> None:
        fill_disk(world, chosen(_hosts_with_space(world), self.pick), self.seconds)


@frozen(kw_only=True)
class AllDisksFillUp(DiskFillsUp):
    """The disks of all members are full, as in `DiskFillsUp`."""

    def inject(self, world: World) -> None:
        for host in _hosts_with_space(world):
            fill_disk(world, host, self.seconds)


@frozen(kw_only=True)
class AllDisksStayFull(DiskFillsUp):
    """The disks of all members are full for 10 minutes plus `seconds`."""

    def inject(self, world: World) -> None:
        for host in _hosts_with_space(world):
            fill_disk(world, host, LONG_FAULT_SECONDS + self.seconds)


def _hosts_with_space(world: World) -> list[Host]:
    """Return the machines that run an executor and have free space."""
    hosts = dict.fromkeys(executor.container.host for executor in world.executors.running)
    return [host for host in hosts if not world.etcd.out_of_space(host)]


def fill_disk(world: World, host: Host, seconds: float) -> None:
    """Fill an agent's disk for `seconds`.  etcd exits at its next write, and cannot start."""
    freed = False

    def collect_sandboxes() -> None:
        """Imitate the agent's periodic deletion of finished sandboxes while the disk is full."""
        if freed:
            return
        if world.mesos.disks[host.name].daemon is not None:
            world.executors.delete_finished_sandboxes(host)
        world.clock.call_after(DISK_WATCH_INTERVAL, collect_sandboxes)

    def free() -> None:
        nonlocal freed
        freed = True
        host.disk.full = False
        world.etcd.full_disks.discard(host.name)

    host.disk.full = True
    world.etcd.full_disks.add(host.name)
    world.clock.call_after(world.random.uniform(0.0, DISK_WATCH_INTERVAL), collect_sandboxes)
    world.undo_after(seconds, free)


@frozen(kw_only=True)
class LogReplaysSlowly(Fault):
    """One etcd crashes, and needs `seconds` to replay its log.  Meanwhile its peer port returns an
    old member list."""

    group: ClassVar[str] = "disks"

    def available(self, world: World) -> bool:
        return bool(_serving_etcds(world))

    def inject(self, world: World) -> None:
        _crash_with_slow_replay(world, chosen(_serving_etcds(world), self.pick), self.seconds)


@frozen(kw_only=True)
class EtcdsCrashInTurn(LogReplaysSlowly):
    """The etcd of the oldest executor crashes, and needs 5 s plus `seconds` to replay its log.  All
    other etcd processes crash 5 s after it."""

    def inject(self, world: World) -> None:
        """Crash one etcd, then crash the others while it is still replaying its log."""
        first, *others = _serving_etcds(world)
        _crash_with_slow_replay(world, first, CRASH_GAP_SECONDS + self.seconds)

        def crash_others() -> None:
            for process in () if world.healed else others:
                process.kill()

        world.clock.call_after(CRASH_GAP_SECONDS, crash_others)


def _serving_etcds(world: World) -> list[EtcdProcess]:
    """Return the etcd processes that serve clients, in the order of their executors' starts."""
    return [
        executor.etcd
        for executor in world.executors.running
        if executor.etcd is not None and executor.etcd.ready
    ]


def _crash_with_slow_replay(world: World, process: EtcdProcess, seconds: float) -> None:
    """Kill `process`, and make its next start replay the log for `seconds`."""
    host = process.host.name
    world.etcd.slow_replays[host] = seconds
    world.undo_after(seconds, lambda: world.etcd.slow_replays.pop(host, None))
    process.kill()
