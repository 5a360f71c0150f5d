"""Judges the end of a run in which the record was replaced, by what clients were told.

The rule: a cluster serves, and each acknowledged write is served by it, or is kept and reported.
It does not matter which cluster acknowledged the write, or whether the scheduler admits a loss.

If Mesos shows nothing of the cluster, no scheduler can name the disk.  A write on an intact disk
then counts as reported if the status warned of such disks before the operator restored a backup.

The one exception is what the reseed or restore itself gave up: writes that the replaced cluster
acknowledged before the record was replaced, and that the new cluster did not have then.  Those are
missing with an intact record, too.  What the old data acknowledges afterwards is not excused.
"""

from collections.abc import Iterator

from attrs import frozen

from etcdmesos.cluster.reason import Code
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Leftover
from etcdmesos.cluster.status import report
from etcdmesos.cluster.status.leftovers import lost_write_warnings
from etcdmesos.cluster.status.why import reasons, why
from etcdmesos.simulation.facts import WriteAcknowledged
from etcdmesos.simulation.invariants import Invariant, Violation
from etcdmesos.simulation.oracles.data import format_keys
from etcdmesos.simulation.simulated.etcd.data_directory import DataDirectory
from etcdmesos.simulation.simulated.etcd.members import hex_id
from etcdmesos.simulation.world import World

CLUSTER_SERVES = "a_cluster_serves"
WRITES_ARE_KEPT = "writes_are_served_or_reported"
JUDGE_ORACLES = (CLUSTER_SERVES, WRITES_ARE_KEPT)
"""The names under which the judge reports its violations."""


@frozen
class _Directory:
    """An intact data directory on some machine."""

    host: str
    path: str
    keys: frozenset[str]
    max_revision: int
    """No measurement of this directory can find a higher revision."""


class RecordJudge:
    """Applies the module's rule to one world."""

    def __init__(self, world: World, new_cluster_id: str) -> None:
        """Note what the recovery has given up.  Call this just before the record is replaced."""
        self._world = world
        self._new_cluster_id = new_cluster_id
        self._replaced_at = world.clock.now
        inherited = _keys_of_cluster(world, new_cluster_id)
        old_writes = [w for w in world.ledger.acknowledged.values() if w.cluster != new_cluster_id]
        self._old_cluster_ids = {write.cluster for write in old_writes}
        self._given_up = {write.key for write in old_writes if write.key not in inherited}
        self._was_warned_of_disks = False

    def read_status(self) -> None:
        """Note whether a scheduler that finds no trace of the cluster warns of newer data."""
        model = self._world.scheduler.model
        if model is not None and model.phase in ("bootstrapping", "recovering"):
            codes = {reason.code for reason in reasons(model, self._world.scheduler.now)}
            self._was_warned_of_disks |= Code.DISKS_MAY_BE_NEWER in codes

    def count_writes_to_old_data(self) -> int:
        """Return how many writes the replaced cluster has acknowledged since the record changed."""
        return sum(
            write.cluster in self._old_cluster_ids and write.at > self._replaced_at
            for write in self._world.ledger.acknowledged.values()
        )

    def check(self) -> None:
        """Raise Violation unless a cluster serves, and no write is lost silently or for good."""
        world = self._world
        model = world.scheduler.model
        status = f"{model.phase}: {why(model, world.scheduler.now)}" if model else "no scheduler"
        served = served_keys(world)
        if model is None or served is None:
            raise Violation(Invariant.ADVICE, CLUSTER_SERVES, f"none serves; status {status}")
        directories = list(_intact_directories(world))
        restored_despite_warning = self._was_warned_of_disks and model.record.restores
        lost = [
            write
            for key, write in world.ledger.acknowledged.items()
            if key not in served
            and key not in self._given_up
            and not _is_kept_and_reported(world, model, write, directories)
            and not (restored_despite_warning and any(key in d.keys for d in directories))
        ]
        if lost:
            kept = ", ".join(leftover.name for leftover in model.record.leftovers) or "none"
            detail = f"{self._describe_loss(lost, directories)}; leftovers: {kept}; status {status}"
            raise Violation(Invariant.NEWEST_COPY, WRITES_ARE_KEPT, detail)

    def _describe_loss(self, lost: list[WriteAcknowledged], directories: list[_Directory]) -> str:
        keys = [write.key for write in lost]
        from_new = sum(write.cluster == self._new_cluster_id for write in lost)
        holders = [directory for directory in directories if directory.keys.intersection(keys)]
        destroyed = set(keys).difference(*(directory.keys for directory in holders))
        text = (
            f"{len(keys)} acknowledged writes ({format_keys(keys)}), {from_new} of them by the new "
            f"cluster, are neither served nor reported; {len(destroyed)} are on no disk"
        )
        places = ", ".join(f"{d.host}:{'/'.join(d.path.split('/')[-2:])}" for d in holders)
        return f"{text}, and the others in {places}" if holders else text


def served_keys(world: World) -> frozenset[str] | None:
    """Return the keys of the cluster that `/members` sends clients to, or None if none serves."""
    model = world.scheduler.model
    if model is None:
        return None
    urls = {m["clientURL"] for m in report.members(model, world.scheduler.now) if m["serving"]}
    for process in world.etcd.processes:
        is_leader = process.ready and process.raft.leadership is not None
        if is_leader and process.options.client_url in urls:
            return _keys_of_cluster(world, hex_id(process.cluster_id))
    return None


def _keys_of_cluster(world: World, cluster_id: str) -> frozenset[str]:
    """Return the keys that the running members of a cluster have applied."""
    members = (p for p in world.etcd.processes if p.ready and hex_id(p.cluster_id) == cluster_id)
    return frozenset(key for member in members for key in member.raft.state.keys)


def _intact_directories(world: World) -> Iterator[_Directory]:
    for host in world.hosts.all():
        for path in host.disk.paths:
            data = host.disk.read(path)
            if isinstance(data, DataDirectory) and not data.empty and not data.damaged:
                uncommitted_entries = data.log.last_index - data.hard_state.commit
                max_revision = data.state().revision + uncommitted_entries
                yield _Directory(host.name, path, data.logged_keys(), max_revision)


def _is_kept_and_reported(
    world: World, model: Model, write: WriteAcknowledged, directories: list[_Directory]
) -> bool:
    """Return whether the status warns of a former member's data that really has `write`."""
    warned_of = {name for name, _reason in lost_write_warnings(model)}
    return any(
        write.key in _reported_backup_keys(world, leftover)
        or any(write.key in d.keys and _was_measured_in(leftover, d) for d in directories)
        for leftover in model.record.leftovers
        if leftover.name in warned_of and leftover.revision >= write.revision
    )


def _was_measured_in(leftover: Leftover, directory: _Directory) -> bool:
    """Return whether the status describes `directory`, and not other data on the same machine."""
    # A directory is named <member>, or <member>-<generation> if a reseed has set it aside.
    folder = directory.path.rpartition("/")[2]
    is_same_member = leftover.name in (folder, folder.rpartition("-")[0])
    is_same_host = directory.host == leftover.member.hostname
    return is_same_host and is_same_member and leftover.revision <= directory.max_revision


def _reported_backup_keys(world: World, leftover: Leftover) -> frozenset[str]:
    """Return the keys in the backup that the status names for a former member's data."""
    return world.observer.log.keys_saved_with(leftover.backup) if leftover.backup else frozenset()
