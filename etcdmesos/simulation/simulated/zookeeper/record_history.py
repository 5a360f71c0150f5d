"""The history of the record's znode, so that a fault can restore an old ZooKeeper backup."""

from attrs import frozen

from etcdmesos.backups.manifest import origin_of
from etcdmesos.simulation.simulated.zookeeper.service import Znode
lazy from etcdmesos.simulation.world import World


@frozen
class SavedRecord:
    """The record's znode as it was at one time."""

    at: float
    znode: Znode


class RecordHistory:
    """Every version of the record that was written in one simulation."""

    def __init__(self, world: World) -> None:
        self._world = world
        self.history: list[SavedRecord] = []
        """The saved versions, oldest first."""
        self.served_origin = ""
        """The last cluster that has served, unless it was uninstalled or forgotten."""

    def on_znode_written(self, process: int, path: str, data: bytes | None) -> None:
        """Remember a scheduler's write to the record's znode, and report it to the observer."""
        world = self._world
        if path != world.record_path:
            return
        if data is not None:
            self.history.append(SavedRecord(world.clock.now, world.zookeeper.tree.znodes[path]))
        world.observer.on_record_saved(process, data)
        record = world.ledger.saved_record
        if record is None or record.uninstalling:
            self.served_origin = ""
        elif record.served:
            self.served_origin = origin_of(record.installation_id)

    def restore(self, saved: SavedRecord | None) -> None:
        """Start ZooKeeper with an earlier record, or none.  All sessions and schedulers end."""
        self._world.restart_schedulers()
        self._world.zookeeper.expire_all_sessions()
        self.replace(saved)

    def replace(self, saved: SavedRecord | None) -> None:
        """Replace the record with an earlier one, or delete it, while no scheduler runs."""
        world = self._world
        znodes = world.zookeeper.tree.znodes
        znodes.pop(world.record_path, None)
        if saved is None:
            world.observer.on_record_replaced(None, 0.0)
        else:
            znodes[world.record_path] = saved.znode
            world.observer.on_record_replaced(saved.znode.data, saved.at)
