"""Faults in which the record is lost or rolled back, or a scheduler restarts without a flag."""

from attrs import evolve, frozen

from etcdmesos.simulation.facts import Stored
from etcdmesos.simulation.faults.base import Fault, chosen
from etcdmesos.simulation.faults.machines import PowerCut
lazy from etcdmesos.simulation.world import World


@frozen(kw_only=True)
class RecordLost(Fault):
    """The scheduler's record is deleted from ZooKeeper.  The operator runs `rebuild`
    when the status asks for it."""

    group = "records"

    def available(self, world: World) -> bool:
        return has_served(world)

    def inject(self, world: World) -> None:
        """Delete the scheduler's record from ZooKeeper, and have the operator rebuild it."""
        world.records.restore(None)
        world.operator.rebuild_when_asked()


@frozen(kw_only=True)
class RecordRolledBack(Fault):
    """ZooKeeper is restored from its own backup, which has an earlier record.  The operator runs
    `rebuild` when the status asks for it."""

    group = "records"

    def available(self, world: World) -> bool:
        return has_served(world) and bool(world.records.history)

    def inject(self, world: World) -> None:
        """Put an earlier record back into ZooKeeper, and have the operator rebuild it."""
        world.records.restore(chosen(world.records.history, self.pick))
        world.operator.rebuild_when_asked()


@frozen(kw_only=True)
class RecordLostInPowerCut(Fault):
    """`PowerCut` and `RecordLost` happen at the same time."""

    group = "disasters"

    def available(self, world: World) -> bool:
        """Return whether both a loss of the scheduler's record and a power cut are possible."""
        return has_served(world) and PowerCut(pick=0, seconds=0.0).available(world)

    def inject(self, world: World) -> None:
        PowerCut(pick=self.pick, seconds=self.seconds).inject(world)
        RecordLost(pick=self.pick, seconds=self.seconds).inject(world)


def has_served(world: World) -> bool:
    """Return whether the cluster has ever served clients, and was not adopted."""
    record = world.ledger.saved_record
    return record is not None and record.served and world.outsiders is None


@frozen(kw_only=True)
class FlagForgotten(Fault):
    """Once a record is saved, the schedulers restart without their `-adopt` or `-restore-from`.
    They get the flag back after 30 s plus `seconds`."""

    group = "flags"
    opens = True

    def available(self, world: World) -> bool:
        """Return whether the scheduler runs with -adopt or -restore-from."""
        return bool(world.settings.adopt) or world.settings.restore.source is not None

    def inject(self, world: World) -> None:
        """Restart the schedulers without -adopt and -restore-from for a while."""
        if world.ledger.saved_record is None:
            # Try again after one to three saves of the record.
            world.when(Stored, 1 + self.pick % 3, lambda: self.inject(world))
            return
        if not self.available(world):
            return
        adopt = world.settings.adopt
        restore = world.settings.restore
        world.restart_schedulers(adopt=(), restore=evolve(restore, source=None))
        seconds = 30.0 + self.seconds
        world.undo_after(seconds, lambda: world.restart_schedulers(adopt=adopt, restore=restore))
