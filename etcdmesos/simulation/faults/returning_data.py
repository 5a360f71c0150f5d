"""Faults in which data returns after the scheduler has declared it lost."""

from functools import partial

from attrs import frozen

from etcdmesos.simulation.faults.base import Fault
from etcdmesos.simulation.faults.majorities import hosts_with_executors, long_outage_seconds
lazy from etcdmesos.simulation.world import World

BOOT_SECONDS = 5.0


@frozen(kw_only=True)
class DisksMountedLate(Fault):
    """The machines of all members, or of all but one, reboot without their data disks.  After a
    long outage, the disks are mounted `seconds` apart, sometimes with a restart of the agent."""

    group = "disasters"

    def available(self, world: World) -> bool:
        return bool(hosts_with_executors(world))

    def inject(self, world: World) -> None:
        """Reboot members' machines without their data disks, and mount those much later."""
        outage_seconds = long_outage_seconds(world, self.pick, self.seconds)
        for number, host in enumerate(all_or_all_but_one(world, self.pick)):
            boot_without_disk(world, host)
            restart_agent = self.pick // 2 % 2 == 0
            world.undo_after(
                outage_seconds + number * self.seconds,
                partial(mount_data_disk, world, host, restart_agent),
            )


@frozen(kw_only=True)
class DeclaredDeadReturn(Fault):
    """The machines of all members, or of all but one, lose power.  Once Mesos has noticed, the
    operator declares those members dead.  Then the machines return, `seconds` apart."""

    group = "disasters"

    def available(self, world: World) -> bool:
        return bool(hosts_with_executors(world))

    def inject(self, world: World) -> None:
        """Power members off, have the operator declare them dead, then power them on again."""
        # Mesos marks an agent unreachable after five missed pings.  The rest is a margin.
        detection_seconds = 6 * world.options.ping_timeout + 15.0
        for number, host in enumerate(all_or_all_but_one(world, self.pick), 1):
            world.mesos.power_off(host)
            downtime = detection_seconds + BOOT_SECONDS + number * self.seconds
            world.undo_after(downtime, partial(world.mesos.power_on, host))
        world.clock.call_after(detection_seconds, world.operator.declare_dead)


def all_or_all_but_one(world: World, pick: int) -> list[str]:
    """Return the machines of all members.  An odd `pick` spares one, unless it is the only one."""
    return hosts_with_executors(world)[pick % 2 :] or hosts_with_executors(world)


def boot_without_disk(world: World, host: str) -> None:
    """Reboot a machine, and hide its data."""
    world.mesos.power_off(host)
    world.hosts[host].disk.unmount()
    world.undo_after(BOOT_SECONDS, partial(world.mesos.power_on, host))


def mount_data_disk(world: World, host: str, restart_agent: bool = False) -> None:
    """Make the hidden data of a machine visible again."""
    world.observer.copies.on_late_mount(world.hosts[host].disk.mount())
    if restart_agent:
        world.mesos.restart_agent(host)
