"""In a gray failure, a member answers but is slow or applies nothing.

Two faults here only look like gray failures: the scheduler must not act on them.
"""

import math

from attrs import frozen

from etcdmesos.simulation.engine.hosts import Host
from etcdmesos.simulation.faults.base import Fault, chosen
lazy from etcdmesos.simulation.world import World

EXTRA_SECONDS = (10.0, 45.0, 90.0, 150.0, 420.0)
"""A fault here lasts longer by one of these, because the scheduler waits minutes to replace."""
PLANNED_WORK_AFTER_SECONDS = 25.0
ONE_DISK_DELAYS = (0.3, 1.5)
ALL_DISKS_DELAYS = (1.5, 5.0, 20.0)
DISTANCE_SECONDS = 0.15
"""A message to or from a distant member takes this much longer."""


@frozen(kw_only=True)
class DiskHangs(Fault):
    """No fsync finishes on one member's machine.  Its etcd still answers and names the leader, but
    applies nothing."""

    group = "gray"

    def available(self, world: World) -> bool:
        return bool(_serving_hosts(world))

    def inject(self, world: World) -> None:
        """Block every fsync on one serving member's machine for a while."""
        delay_disks(world, [chosen(_serving_hosts(world), self.pick)], math.inf, _duration(self))


@frozen(kw_only=True)
class DiskHangsBeforePlannedWork(DiskHangs):
    """One member's disk hangs.  After 25 s, the operator requests a member's restart or a
    defragmentation."""

    def inject(self, world: World) -> None:
        """Hang a disk, then request a member's restart (odd `pick`) or a defragmentation."""

        def request() -> None:
            if world.healed:
                return
            if self.pick % 2:
                world.operator.restart(self.pick // 2)
            else:
                world.operator.defragment()

        super().inject(world)
        world.clock.call_after(PLANNED_WORK_AFTER_SECONDS, request)


@frozen(kw_only=True)
class DiskStaysSlow(DiskHangs):
    """Every fsync on one member's machine takes 0.3 s or 1.5 s."""

    def inject(self, world: World) -> None:
        """Slow down one member's disk.  The random `pick` selects the member and the delay."""
        delay = chosen(ONE_DISK_DELAYS, self.pick)
        delay_disks(world, [chosen(_serving_hosts(world), self.pick // 2)], delay, _duration(self))


@frozen(kw_only=True)
class AllDisksSlow(DiskHangs):
    """Every fsync on the machines of all members takes 1.5 s, 5 s or 20 s."""

    def inject(self, world: World) -> None:
        """Slow down the disks of all serving members by the same randomly chosen delay."""
        delay_disks(
            world, _serving_hosts(world), chosen(ALL_DISKS_DELAYS, self.pick), _duration(self)
        )


@frozen(kw_only=True)
class MemberStarved(DiskHangs):
    """One member is short of CPU time: its etcd runs for only 50 of every 500 ms."""

    def inject(self, world: World) -> None:
        """Leave one member's machine short of CPU time for a while."""
        starve_of_cpu(world, chosen(_serving_hosts(world), self.pick), _duration(self))


@frozen(kw_only=True)
class SchedulerStarved(DiskHangs):
    """The scheduler is short of CPU time, and reads the answers to its probes up to 450 ms late."""

    def inject(self, world: World) -> None:
        """Leave the scheduler's machine short of CPU time for a while."""
        starve_of_cpu(world, world.scheduler.host, _duration(self))


@frozen(kw_only=True)
class MemberDistant(DiskHangs):
    """Every message to or from one member's machine takes 150 ms longer."""

    def inject(self, world: World) -> None:
        """Add network latency between one member's machine and all others for a while."""
        host = chosen(_serving_hosts(world), self.pick)

        def set_distance(seconds: float) -> None:
            for endpoint in world.network.endpoints:
                if endpoint != host.name:
                    world.network.set_extra_latency(host.name, endpoint, seconds)

        set_distance(DISTANCE_SECONDS)
        world.undo_after(_duration(self), lambda: set_distance(0.0))


def delay_disks(world: World, hosts: list[Host], delay: float, seconds: float) -> None:
    """Add `delay` to every fsync on these machines for the next `seconds`."""

    def set_delay(value: float) -> None:
        for host in hosts:
            host.disk.delay = value
        world.etcd.update_timers()

    set_delay(delay)
    world.undo_after(seconds, lambda: set_delay(0.0))


def starve_of_cpu(world: World, host: Host, seconds: float) -> None:
    """Leave the machine a tenth of its CPU time for the next `seconds`."""
    host.starved = True
    world.undo_after(seconds, lambda: setattr(host, "starved", False))


def _serving_hosts(world: World) -> list[Host]:
    """Return the machines on which etcd answers clients."""
    return list(dict.fromkeys(process.host for process in world.etcd.processes if process.ready))


def _duration(fault: Fault) -> float:
    """Return the fault's `seconds` plus a random extra that may outlast the scheduler's waits."""
    # Skip the low bits of the random `pick`, which the faults use for other choices.
    return fault.seconds + chosen(EXTRA_SECONDS, fault.pick // 16)
