"""Faults of the scheduler's process, and of ZooKeeper, where its record is."""

from attrs import frozen

from etcdmesos.cluster.state import commands as c
from etcdmesos.simulation.faults.base import Fault, NeedsScheduler, cut_links
from etcdmesos.simulation.simulated.mesos.master import MASTER as MASTER_ADDRESS
from etcdmesos.simulation.simulated.scheduler.host import SchedulerHost
from etcdmesos.simulation.simulated.zookeeper.service import ADDRESS as ZOOKEEPER_ADDRESS
from etcdmesos.statemachine.step import Command
lazy from etcdmesos.simulation.world import World

MASTER, _ = MASTER_ADDRESS
ZOOKEEPER, _ = ZOOKEEPER_ADDRESS


class _NeedsUnpausedScheduler:
    """The fault is possible while the scheduler runs, and is not frozen."""

    def available(self, world: World) -> bool:
        return world.scheduler.running and not world.scheduler.paused


@frozen(kw_only=True)
class SchedulerKilled(NeedsScheduler, Fault):
    """The scheduler is killed.  Its supervisor restarts it."""

    def inject(self, world: World) -> None:
        world.scheduler.kill()


@frozen(kw_only=True)
class SchedulerCrashes(NeedsScheduler, Fault):
    """The scheduler crashes just before one of its next seven commands, not counting probes."""

    def inject(self, world: World) -> None:
        """Crash the scheduler before a random one of its next seven commands, ignoring probes."""
        # `pick` is a random number, so this lets 0 to 6 commands pass.
        commands_left = self.pick % 7

        def should_crash(command: Command) -> bool:
            nonlocal commands_left
            if isinstance(command, c.ProbeMember | c.ProbeProgress):
                return False
            commands_left -= 1
            return commands_left < 0

        world.scheduler.crash_before(should_crash)


@frozen(kw_only=True)
class SchedulerCrashesAtLaunch(NeedsScheduler, Fault):
    """The scheduler crashes just before or after one of its next launches."""

    def inject(self, world: World) -> None:
        """Crash the scheduler just before or after a random one of its next launches."""
        # The random `pick` makes both choices.
        launches_allowed = self.pick % (world.initial_settings.cluster_size + 1)
        crash_at_acknowledgement = self.pick % 2 == 1
        launches = 0

        def should_crash(command: Command) -> bool:
            nonlocal launches
            if isinstance(command, c.Launch):
                launches += 1
                return launches > launches_allowed
            all_launched = launches >= launches_allowed
            return all_launched and crash_at_acknowledgement and isinstance(command, c.Acknowledge)

        world.scheduler.crash_before(should_crash)


@frozen(kw_only=True)
class SchedulerCrashesAtChange(NeedsScheduler, Fault):
    """The scheduler crashes just before or after one of its next three membership changes."""

    def inject(self, world: World) -> None:
        """Crash the scheduler just before or after one of its next three membership changes."""
        # The random `pick` decides how many changes pass first (0 to 2), and before or after.
        changes_left = self.pick // 2 % 3
        crash_after = self.pick % 2 == 1

        def should_crash(command: Command) -> bool:
            nonlocal changes_left
            if changes_left < 0:
                return True  # this is the first command after the chosen change
            if isinstance(command, c.AddLearner | c.PromoteLearner | c.RemoveMember):
                changes_left -= 1
                return changes_left < 0 and not crash_after
            return False

        world.scheduler.crash_before(should_crash)


@frozen(kw_only=True)
class SchedulerCrashesAtSave(NeedsScheduler, Fault):
    """The scheduler crashes just before or during one of its next four saves of the record."""

    def inject(self, world: World) -> None:
        """Crash the scheduler just before or during a random one of its next four saves."""
        # One time in three, crash before the save (None).  Otherwise crash 0 to 7 ms into it.
        seconds_into_save = None if self.pick % 3 == 0 else self.pick // 12 % 8 / 1000
        save_number = 1 + self.pick // 3 % 4
        world.scheduler.crash_at_save(save_number, seconds_into_save)


@frozen(kw_only=True)
class SchedulerStopped(_NeedsUnpausedScheduler, Fault):
    """The scheduler gets SIGTERM, and exits.  Its supervisor restarts it."""

    def inject(self, world: World) -> None:
        world.scheduler.stop()


@frozen(kw_only=True)
class SchedulerPaused(_NeedsUnpausedScheduler, Fault):
    """The scheduler is frozen.  When it resumes, it sees time jump, and gets all queued events at
    once."""

    def inject(self, world: World) -> None:
        scheduler = world.scheduler
        scheduler.pause()
        world.undo_after(self.seconds, scheduler.resume)


@frozen(kw_only=True)
class SchedulerStoodStill(_NeedsUnpausedScheduler, Fault):
    """The scheduler is frozen for a minute plus `seconds`, so a standby can take over."""

    def inject(self, world: World) -> None:
        """Freeze the scheduler for over a minute, so that a standby can take over."""
        SchedulerPaused(seconds=60.0 + self.seconds).inject(world)


@frozen(kw_only=True)
class SchedulerReplaced(Fault):
    """The scheduler is frozen, and a scheduler on another machine takes over at once.  The old
    scheduler resumes after `seconds`."""

    def available(self, world: World) -> bool:
        return world.scheduler.running and all(scheduler.host.up for scheduler in world.schedulers)

    def inject(self, world: World) -> None:
        """Freeze the active scheduler for `seconds`, and let the other one take over at once."""
        old = world.scheduler
        (new,) = (scheduler for scheduler in world.schedulers if scheduler is not old)
        old.pause()
        if world.settings.elected:
            world.zookeeper.expire_sessions_of(old.process)
        else:
            # Do not restart the old scheduler, or the two would keep taking over from each other.
            old.supervised = False
            new.supervised = True
        new.start()
        world.undo_after(self.seconds, old.resume)


@frozen(kw_only=True)
class SessionExpires(NeedsScheduler, Fault):
    """ZooKeeper expires the scheduler's session early, as when their clocks differ."""

    def inject(self, world: World) -> None:
        world.zookeeper.expire_sessions_of(world.scheduler.process)


@frozen(kw_only=True)
class SchedulerCutFromZooKeeper(NeedsScheduler, Fault):
    """The scheduler can reach everything except ZooKeeper."""

    def inject(self, world: World) -> None:
        """Cut the scheduler off from ZooKeeper; one time in four, in one direction only."""
        _cut_scheduler_from(world, ZOOKEEPER, one_way=self.pick % 4 == 0, seconds=self.seconds)


@frozen(kw_only=True)
class SchedulerCutFromMaster(NeedsScheduler, Fault):
    """The scheduler can reach everything except the Mesos master."""

    def inject(self, world: World) -> None:
        """Cut the scheduler off from the master; one time in four, in one direction only."""
        _cut_scheduler_from(world, MASTER, one_way=self.pick % 4 == 0, seconds=self.seconds)


@frozen(kw_only=True)
class StandbyKilled(Fault):
    """The standby scheduler is killed.  Its supervisor restarts it."""

    def available(self, world: World) -> bool:
        return any(
            scheduler.running for scheduler in world.schedulers if scheduler is not world.scheduler
        )

    def inject(self, world: World) -> None:
        for scheduler in world.schedulers:
            if scheduler is not world.scheduler:
                scheduler.kill()


@frozen(kw_only=True)
class TakeoverContested(Fault):
    """The scheduler is killed.  Its successor is frozen for 2 s plus `seconds` during the save with
    which it takes over, and loses its session.  Meanwhile a third scheduler can take over."""

    def available(self, world: World) -> bool:
        return world.scheduler.running and all(scheduler.host.up for scheduler in world.schedulers)

    def inject(self, world: World) -> None:
        """Kill the scheduler, and freeze its successor during the save that claims the record."""
        first, second = world.schedulers

        def contest(successor: SchedulerHost, other: SchedulerHost) -> None:
            """Freeze the first scheduler that claims the record, unless the faults have ended."""
            for scheduler in world.schedulers:
                scheduler.before_next_epoch_claim(None)  # remove the hook
            if world.healed:
                return
            world.clock.call_after(0.0, self._freeze_successor, world, successor, other)

        first.before_next_epoch_claim(lambda: contest(first, second))
        second.before_next_epoch_claim(lambda: contest(second, first))
        world.scheduler.kill()

    def _freeze_successor(
        self, world: World, successor: SchedulerHost, other: SchedulerHost
    ) -> None:
        """Freeze `successor` and expire its session, so that `other` can take over instead."""
        successor.pause()
        world.zookeeper.expire_sessions_of(successor.process)
        if not world.settings.elected:
            # Without an election, restart only `other`, or the two would keep taking over in turn.
            successor.supervised = False
            other.supervised = True
        other.start()
        world.undo_after(2.0 + self.seconds, successor.resume)


def _cut_scheduler_from(world: World, endpoint: str, one_way: bool, seconds: float) -> None:
    link = world.scheduler.host.name, endpoint
    world.undo_after(seconds, cut_links(world, [link], one_way=one_way))


# Faults of ZooKeeper.


@frozen(kw_only=True)
class StoreAway(Fault):
    """No ZooKeeper server responds.  The sessions survive."""

    def available(self, world: World) -> bool:
        return world.zookeeper.available

    def inject(self, world: World) -> None:
        world.zookeeper.stop_servers()
        world.undo_after(self.seconds, world.zookeeper.start_servers)


@frozen(kw_only=True)
class SavesUnknown(Fault):
    """Connections to ZooKeeper often break during a write.  The scheduler cannot tell whether the
    write was applied."""

    def available(self, world: World) -> bool:
        """Return whether no other fault is disturbing ZooKeeper's writes."""
        return world.zookeeper.write_fault is None

    def inject(self, world: World) -> None:
        """For `seconds`, lose ZooKeeper writes and their responses at random."""
        random = world.random

        def fate() -> tuple[bool, bool]:
            """Draw whether a write is applied, and whether it is answered."""
            return random.random() < 0.5, random.random() < 0.5

        def undo() -> None:
            world.zookeeper.write_fault = None

        world.zookeeper.write_fault = fate
        world.undo_after(self.seconds, undo)


@frozen(kw_only=True)
class StoreSlow(Fault):
    """ZooKeeper delays every request by 0.5 to 7.5 s."""

    def available(self, world: World) -> bool:
        """Return whether ZooKeeper is not already slowed down."""
        return world.zookeeper.stall_seconds == 0.0

    def inject(self, world: World) -> None:
        """Delay every ZooKeeper request by 0.5 to 7.5 s, for `seconds`."""
        world.zookeeper.stall_seconds = 0.5 + self.pick % 8

        def undo() -> None:
            world.zookeeper.stall_seconds = 0.0

        world.undo_after(self.seconds, undo)
