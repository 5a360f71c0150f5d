"""Faults of the scheduler's process, and of ZooKeeper, where its record is."""

from __future__ import annotations

from typing import TYPE_CHECKING

from attrs import frozen

from etcdmesos.cluster.state.commands import (
    Acknowledge,
    AddLearner,
    Launch,
    ProbeMember,
    ProbeProgress,
    PromoteLearner,
    RemoveMember,
)
from etcdmesos.simulation.faults.base import Fault
from etcdmesos.simulation.mesos.master import MASTER as MASTER_ADDRESS
from etcdmesos.simulation.zookeeper.service import ADDRESS as ZOOKEEPER_ADDRESS
from etcdmesos.statemachine.step import Command

if TYPE_CHECKING:
    from etcdmesos.simulation.scheduler_host import SchedulerHost
    from etcdmesos.simulation.world import World


MASTER, _ = MASTER_ADDRESS
ZOOKEEPER, _ = ZOOKEEPER_ADDRESS


@frozen(kw_only=True)
class SchedulerKilled(Fault):
    """SIGKILL; its supervisor starts another one."""

    def available(self, world: World) -> bool:
        return world.scheduler.running

    def inject(self, world: World) -> None:
        world.scheduler.kill()


@frozen(kw_only=True)
class SchedulerCrashes(Fault):
    """The scheduler crashes before the n-th command from now, not counting probes: after a save, or
    between two commands."""

    def available(self, world: World) -> bool:
        return world.scheduler.running

    def inject(self, world: World) -> None:
        left = self.pick % 7

        def due(command: Command) -> bool:
            nonlocal left
            if isinstance(command, ProbeMember | ProbeProgress):
                return False
            left -= 1
            return left < 0

        world.scheduler.crash_before(due)


@frozen(kw_only=True)
class SchedulerCrashesAtLaunch(Fault):
    """The scheduler crashes just before or while it launches the initial members."""

    def available(self, world: World) -> bool:
        return world.scheduler.running

    def inject(self, world: World) -> None:
        left = self.pick % (world.initial_settings.cluster_size + 1)

        def due(command: Command) -> bool:
            nonlocal left
            if not isinstance(command, Launch):
                return left <= 0 and self.pick % 2 == 1 and isinstance(command, Acknowledge)
            left -= 1
            return left < 0

        world.scheduler.crash_before(due)


@frozen(kw_only=True)
class SchedulerCrashesAtChange(Fault):
    """The scheduler crashes just before or after the n-th membership change from now."""

    def available(self, world: World) -> bool:
        return world.scheduler.running

    def inject(self, world: World) -> None:
        left, after = self.pick // 2 % 3, self.pick % 2 == 1

        def due(command: Command) -> bool:
            nonlocal left
            if left < 0:
                return True
            if isinstance(command, AddLearner | PromoteLearner | RemoveMember):
                left -= 1
                return left < 0 and not after
            return False

        world.scheduler.crash_before(due)


@frozen(kw_only=True)
class SchedulerCrashesAtSave(Fault):
    """The scheduler crashes just before or during the n-th save from now."""

    def available(self, world: World) -> bool:
        return world.scheduler.running

    def inject(self, world: World) -> None:
        seconds = None if self.pick % 3 == 0 else self.pick // 12 % 8 / 1000
        world.scheduler.crash_at_save(1 + self.pick // 3 % 4, seconds)


@frozen(kw_only=True)
class SchedulerStopped(Fault):
    """SIGTERM; its supervisor starts another one."""

    def available(self, world: World) -> bool:
        return world.scheduler.running and not world.scheduler.paused

    def inject(self, world: World) -> None:
        world.scheduler.stop()


@frozen(kw_only=True)
class SchedulerPaused(Fault):
    """SIGSTOP and, later, SIGCONT.  The process sees time jump, and gets all queued events at
    once."""

    def available(self, world: World) -> bool:
        return world.scheduler.running and not world.scheduler.paused

    def inject(self, world: World) -> None:
        scheduler = world.scheduler
        scheduler.pause()
        world.undo_after(self.seconds, scheduler.resume)


@frozen(kw_only=True)
class SchedulerStoodStill(Fault):
    """The scheduler is frozen for minutes, and resumes long after a standby has taken over."""

    def available(self, world: World) -> bool:
        return world.scheduler.running and not world.scheduler.paused

    def inject(self, world: World) -> None:
        scheduler = world.scheduler
        scheduler.pause()
        world.undo_after(60.0 + self.seconds, scheduler.resume)


@frozen(kw_only=True)
class SchedulerReplaced(Fault):
    """The scheduler is frozen, and resumes after a scheduler on another machine has taken over."""

    def available(self, world: World) -> bool:
        return world.scheduler.running and all(one.host.up for one in world.schedulers)

    def inject(self, world: World) -> None:
        old = world.scheduler
        (new,) = (one for one in world.schedulers if one is not old)
        old.pause()
        if world.settings.elected:
            world.zookeeper.expire_sessions_of(old.process)
        else:
            # Nobody starts the old one again: two would take over from each other for ever.
            old.supervised, new.supervised = False, True
        new.start()
        world.undo_after(self.seconds, old.resume)


@frozen(kw_only=True)
class SessionExpires(Fault):
    """ZooKeeper expires the session earlier than the scheduler expects, because their clocks
    differ."""

    def available(self, world: World) -> bool:
        return world.scheduler.running

    def inject(self, world: World) -> None:
        world.zookeeper.expire_sessions_of(world.scheduler.process)


@frozen(kw_only=True)
class SchedulerCutFromZooKeeper(Fault):
    """The scheduler can reach everything except ZooKeeper."""

    def available(self, world: World) -> bool:
        return world.scheduler.running

    def inject(self, world: World) -> None:
        _cut(world, ZOOKEEPER, self.pick % 4 == 0, self.seconds)


@frozen(kw_only=True)
class SchedulerCutFromMaster(Fault):
    """The scheduler can reach everything except the Mesos master."""

    def available(self, world: World) -> bool:
        return world.scheduler.running

    def inject(self, world: World) -> None:
        _cut(world, MASTER, self.pick % 4 == 0, self.seconds)


@frozen(kw_only=True)
class StandbyKilled(Fault):
    """SIGKILL of a standby.  Its supervisor restarts it."""

    def available(self, world: World) -> bool:
        return any(one.running for one in world.schedulers if one is not world.scheduler)

    def inject(self, world: World) -> None:
        for one in world.schedulers:
            if one is not world.scheduler:
                one.kill()


@frozen(kw_only=True)
class TakeoverContested(Fault):
    """The scheduler crashes.  Its successor freezes while it claims its epoch, and that write is
    lost.  It resumes after a third scheduler has taken over."""

    def available(self, world: World) -> bool:
        return world.scheduler.running and all(one.host.up for one in world.schedulers)

    def inject(self, world: World) -> None:
        first, second = world.schedulers

        def contest(claims: SchedulerHost, other: SchedulerHost) -> None:
            for one in world.schedulers:
                one.at_claim(None)
            if world.healed:
                return
            world.clock.call_after(0.0, self._contest, world, claims, other)

        first.at_claim(lambda: contest(first, second))
        second.at_claim(lambda: contest(second, first))
        world.scheduler.kill()

    def _contest(self, world: World, claims: SchedulerHost, other: SchedulerHost) -> None:
        claims.pause()
        world.zookeeper.expire_sessions_of(claims.process)
        if not world.settings.elected:
            claims.supervised, other.supervised = False, True
        other.start()
        world.undo_after(2.0 + self.seconds, claims.resume)


def _cut(world: World, party: str, one_way: bool, seconds: float) -> None:
    network, host = world.network, world.scheduler.host.name
    network.cut(host, party, one_way=one_way)
    world.undo_after(seconds, lambda: network.heal(host, party, one_way=one_way))


# Faults of ZooKeeper.


@frozen(kw_only=True)
class StoreAway(Fault):
    """No ZooKeeper server responds for a while.  The sessions survive."""

    def available(self, world: World) -> bool:
        return world.zookeeper.available

    def inject(self, world: World) -> None:
        world.zookeeper.go_away()
        world.undo_after(self.seconds, world.zookeeper.come_back)


@frozen(kw_only=True)
class SavesUnknown(Fault):
    """Connections break at many writes; some of those writes are carried out, some are not."""

    def available(self, world: World) -> bool:
        return world.zookeeper.fate is None

    def inject(self, world: World) -> None:
        random = world.random

        def fate() -> tuple[bool, bool]:
            return random.random() < 0.5, random.random() < 0.5

        def undo() -> None:
            world.zookeeper.fate = None

        world.zookeeper.fate = fate
        world.undo_after(self.seconds, undo)


@frozen(kw_only=True)
class StoreSlow(Fault):
    """Every request takes seconds."""

    def available(self, world: World) -> bool:
        return world.zookeeper.stall == 0.0

    def inject(self, world: World) -> None:
        world.zookeeper.stall = 0.5 + self.pick % 8

        def undo() -> None:
            world.zookeeper.stall = 0.0

        world.undo_after(self.seconds, undo)
