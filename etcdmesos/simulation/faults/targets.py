"""A backup target that answers, but does not show its backups."""

from attrs import frozen

from etcdmesos.simulation.faults.base import Fault
from etcdmesos.simulation.faults.outages import OUTAGE_SECONDS
lazy from etcdmesos.simulation.world import World


@frozen(kw_only=True)
class BareMountPoint(Fault):
    """The backup target is not mounted for 200 s plus `seconds`, so it lists nothing and rejects
    writes.  With an odd `pick`, the schedulers restart too, as after a reboot."""

    group = "disasters"

    def available(self, world: World) -> bool:
        """Return whether the backup storage is mounted, and the cluster has served clients."""
        if world.options.backups_lost:
            return False  # the scheduler might never see this fault end
        record = world.ledger.saved_record
        storage = world.storage
        return storage is not None and not storage.bare and record is not None and record.served

    def inject(self, world: World) -> None:
        """Unmount the backup storage for minutes, and half the time restart the schedulers."""
        storage = world.storage
        assert storage is not None
        storage.bare = True
        world.undo_after(OUTAGE_SECONDS + self.seconds, lambda: setattr(storage, "bare", False))
        if self.pick % 2:
            world.restart_schedulers()
