"""Outages that last for minutes, and power cuts after which machines return one by one."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from attrs import frozen

from etcdmesos.protocol import orders
from etcdmesos.simulation.faults.base import Fault, at_order, chosen
from etcdmesos.simulation.faults.majorities import hosts, kill_a_majority, long_enough
from etcdmesos.simulation.faults.masters import MasterAway
from etcdmesos.simulation.faults.recoveries import kill_everybody
from etcdmesos.simulation.faults.schedulers import StoreAway

if TYPE_CHECKING:
    from etcdmesos.simulation.world import World

MINUTES = 200.0
"""Seconds: longer than the scheduler waits for a seed to serve."""
ORDER_ARRIVES = 0.1
"""Seconds."""
WRITES = 3
"""How many writes, roughly, a member misses before the next machine fails."""
BACKUP_TAKES = 15.0
"""Seconds, at most."""


@frozen(kw_only=True)
class LongOutage(Fault):
    """The Mesos master is down for 200 s plus `seconds`.  With an odd `pick`, ZooKeeper is down
    instead."""

    group = "outages"

    def available(self, world: World) -> bool:
        return world.mesos.master.running and world.zookeeper.available

    def inject(self, world: World) -> None:
        _outage(world, self.pick, self.seconds)


@frozen(kw_only=True)
class OutageWhileSeeding(Fault):
    """A majority is killed, or sometimes all containers if there are backups.  Just after the
    command that starts the seed member, the Mesos master or ZooKeeper is down for 200 s plus
    `seconds`."""

    group = "outages"

    def available(self, world: World) -> bool:
        return world.scheduler.running and len(world.executors.running) > 2

    def inject(self, world: World) -> None:
        if world.storage is not None and self.pick // 2 % 3 == 0:
            kill_everybody(world, 0.0)
        else:
            kill_a_majority(world, self.pick, 0.0)
        begin = partial(_outage, world, self.pick, self.seconds)
        at_order(world, orders.Seed, lambda _: world.clock.call_after(ORDER_ARRIVES, begin))


def _outage(world: World, pick: int, seconds: float) -> None:
    fault = (MasterAway, StoreAway)[pick % 2](pick=pick // 2, seconds=MINUTES + seconds)
    if not world.healed and fault.available(world):
        fault.inject(world)


@frozen(kw_only=True)
class StaggeredPowerCut(Fault):
    """The members' machines lose power one by one while clients write.  The machine with the oldest
    data returns first.  The others follow one by one, the last after a long outage."""

    group = "outages"

    def available(self, world: World) -> bool:
        return len(hosts(world)) > 1

    def inject(self, world: World) -> None:
        first, *others = _in_turn(world, self.pick)
        gap = WRITES * world.options.write_pause
        later = long_enough(world, self.pick, self.seconds)
        dark = gap * len(others) + self.seconds
        _power_cut(world, first, 0.0, dark)
        for number, host in enumerate(others, 1):
            _power_cut(world, host, gap * number, dark + later * number / len(others))


@frozen(kw_only=True)
class SurvivorOlderThanBackup(Fault):
    """One member's machine is off while clients write and a backup is taken.  Then the others lose
    power, and it returns.  They stay off for long enough that `-reseed-timeout` passes."""

    group = "outages"

    def available(self, world: World) -> bool:
        return world.storage is not None and len(hosts(world)) > 2

    def inject(self, world: World) -> None:
        first, *others = _in_turn(world, self.pick)
        behind = WRITES * world.options.write_pause
        dark = behind + BACKUP_TAKES
        # Without the pause, the scheduler would replace the member that is behind.
        world.operator.pause(round(dark) + 1)
        world.clock.call_after(behind, world.operator.back_up)
        _power_cut(world, first, 0.0, dark + 1.0)
        reseeded = 5 * world.options.ping_timeout + world.initial_settings.reseed_timeout + 60.0
        for host in others:
            _power_cut(world, host, dark, dark + reseeded + self.seconds)


def _in_turn(world: World, pick: int) -> list[str]:
    first = chosen(hosts(world), pick)
    return [first, *(host for host in hosts(world) if host != first)]


def _power_cut(world: World, host: str, off: float, on: float) -> None:
    """Power `host` off after `off` seconds, and on again `on` seconds from now."""

    def cut() -> None:
        if not world.healed:
            world.mesos.power_off(host)

    world.clock.call_after(off, cut)
    world.undo_after(on, partial(world.mesos.power_on, host))
