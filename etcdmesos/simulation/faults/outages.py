"""Outages that last for minutes, and power cuts after which machines return one by one."""

from functools import partial

from attrs import frozen

from etcdmesos.protocol import orders
from etcdmesos.simulation.faults.base import (
    Fault,
    NeedsSchedulerAndThreeExecutors,
    chosen,
    on_executor_command,
)
from etcdmesos.simulation.faults.majorities import (
    hosts_with_executors,
    kill_majority,
    long_outage_seconds,
)
from etcdmesos.simulation.faults.masters import MasterAway
from etcdmesos.simulation.faults.recoveries import kill_all_containers
from etcdmesos.simulation.faults.schedulers import StoreAway
lazy from etcdmesos.simulation.world import World

OUTAGE_SECONDS = 200.0
"""This is longer than the scheduler waits for a seed member to serve."""
COMMAND_DELIVERY_SECONDS = 0.1
MISSED_WRITES = 3
"""How many writes, roughly, a member misses before the next machine fails."""
MAX_BACKUP_SECONDS = 15.0


@frozen(kw_only=True)
class LongOutage(Fault):
    """The Mesos master is down for 200 s plus `seconds`.  With an odd `pick`, ZooKeeper is down
    instead."""

    group = "outages"

    def available(self, world: World) -> bool:
        return world.mesos.master.running and world.zookeeper.available

    def inject(self, world: World) -> None:
        _start_outage(world, self.pick, self.seconds)


@frozen(kw_only=True)
class OutageWhileSeeding(NeedsSchedulerAndThreeExecutors, Fault):
    """A majority is killed, or sometimes all containers if there are backups.  Just after the
    command that starts the seed member, the Mesos master or ZooKeeper is down for 200 s plus
    `seconds`."""

    group = "outages"

    def inject(self, world: World) -> None:
        """Force a reseed or restore, and stop Mesos or ZooKeeper as the new cluster starts."""
        # With backups, one time in three force a restore.  Skip the lowest bit of the random
        # `pick`, with which `_start_outage` chooses between Mesos and ZooKeeper.
        if world.storage is not None and self.pick // 2 % 3 == 0:
            kill_all_containers(world, within=0.0)
        else:
            kill_majority(world, self.pick, spread_seconds=0.0)
        begin = partial(_start_outage, world, self.pick, self.seconds)
        on_executor_command(
            world, orders.Seed, lambda _: world.clock.call_after(COMMAND_DELIVERY_SECONDS, begin)
        )


def _start_outage(world: World, pick: int, seconds: float) -> None:
    """Take down the Mesos master (even `pick`) or ZooKeeper (odd `pick`) for minutes."""
    fault_class = StoreAway if pick % 2 else MasterAway
    fault = fault_class(pick=pick // 2, seconds=OUTAGE_SECONDS + seconds)
    if not world.healed and fault.available(world):
        fault.inject(world)


@frozen(kw_only=True)
class StaggeredPowerCut(Fault):
    """The members' machines lose power one by one while clients write.  The machine with the oldest
    data returns first.  The others follow one by one, the last after a long outage."""

    group = "outages"

    def available(self, world: World) -> bool:
        return len(hosts_with_executors(world)) > 1

    def inject(self, world: World) -> None:
        """Power the members off one by one, and bring the one with the oldest data back first."""
        first, *others = _hosts_in_failure_order(world, self.pick)
        gap = MISSED_WRITES * world.options.write_pause
        outage_seconds = long_outage_seconds(world, self.pick, self.seconds)
        first_returns_after = gap * len(others) + self.seconds
        _schedule_power_cut(world, first, 0.0, first_returns_after)
        for number, host in enumerate(others, 1):
            _schedule_power_cut(
                world,
                host,
                gap * number,
                first_returns_after + outage_seconds * number / len(others),
            )


@frozen(kw_only=True)
class SurvivorOlderThanBackup(Fault):
    """One member's machine is off while clients write and a backup is taken.  Then the others lose
    power, and it returns.  They stay off for long enough that `-reseed-timeout` passes."""

    group = "outages"

    def available(self, world: World) -> bool:
        return world.storage is not None and len(hosts_with_executors(world)) > 2

    def inject(self, world: World) -> None:
        """Stage power cuts so that the only survivor has older data than the newest backup."""
        first, *others = _hosts_in_failure_order(world, self.pick)
        # `first` is off during some writes and a backup, and returns just after the others fail.
        lag_seconds = MISSED_WRITES * world.options.write_pause
        others_fail_after = lag_seconds + MAX_BACKUP_SECONDS
        # Without the pause, the scheduler would replace the member that is behind.
        world.operator.pause(round(others_fail_after) + 1)
        world.clock.call_after(lag_seconds, world.operator.back_up)
        _schedule_power_cut(world, first, 0.0, others_fail_after + 1.0)
        reseed_seconds = (
            5 * world.options.ping_timeout + world.initial_settings.reseed_timeout + 60.0
        )
        for host in others:
            _schedule_power_cut(
                world, host, others_fail_after, others_fail_after + reseed_seconds + self.seconds
            )


def _hosts_in_failure_order(world: World, pick: int) -> list[str]:
    """Return the members' machines, starting with the one that the random `pick` selects."""
    first = chosen(hosts_with_executors(world), pick)
    return [first, *(host for host in hosts_with_executors(world) if host != first)]


def _schedule_power_cut(world: World, host: str, off_after: float, on_after: float) -> None:
    """Power `host` off and on again.  Both delays are in seconds from now."""

    def cut() -> None:
        if not world.healed:
            world.mesos.power_off(host)

    world.clock.call_after(off_after, cut)
    world.undo_after(on_after, partial(world.mesos.power_on, host))
