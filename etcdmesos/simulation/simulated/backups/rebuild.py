"""Builds a point-in-time snapshot: the simulated counterpart of `adapters.backups.rebuild`."""

from attrs import evolve

from etcdmesos.adapters.backups.rebuild import Rebuilt
from etcdmesos.adapters.backups.repository import BackupRepository
from etcdmesos.backups.changes import Segment
from etcdmesos.backups.manifest import SNAPSHOT_SUFFIX
from etcdmesos.backups.moment import Moment
from etcdmesos.backups.plan import Plan, not_covered_error
from etcdmesos.cluster.state.commands import CheckBackup
from etcdmesos.cluster.state.events import BackupChecked, BackupDamaged
from etcdmesos.simulation.simulated.backups.segments import keys_by_revision
from etcdmesos.simulation.simulated.backups.storage import Storage
from etcdmesos.simulation.simulated.etcd.data_directory import Snapshot
lazy from etcdmesos.simulation.world import World


def check_and_rebuild(
    world: World, command: CheckBackup, repository: BackupRepository, recent: Segment | None = None
) -> tuple[BackupChecked | BackupDamaged, Snapshot | None]:
    """Run the real backup check, and return its result and the snapshot that it built, if any.

    `recent` is the part of the change log in the scheduler's memory.  Raises TargetFailed.
    """
    assert world.storage is not None
    builder = _Builder(world.storage, repository)
    answer = world.cores.checked(command, repository, build=builder, recent=recent)
    world.observer.log.on_backup_checked(command, answer, builder.result)
    return answer, builder.result


class _Builder:
    """A simulated snapshot builder.  etcd's users stay as they are in the backup."""

    def __init__(self, storage: Storage, repository: BackupRepository) -> None:
        self._storage = storage
        self._repository = repository
        self.result: Snapshot | None = None

    def __call__(self, plan: Plan, seconds: float) -> Rebuilt | None:
        """Rewind or advance the base backup to the plan's revision, and store that in `result`.

        Raises Damaged, LogBroken, NoSuchBackup and TargetFailed.
        """
        if not plan.revision:
            return None  # the backup is streamed from its target
        base = plan.base
        storage = self._storage
        self._repository.check(base, seconds=seconds)
        self.result = snapshot = storage.snapshot(storage.content(base.name + SNAPSHOT_SUFFIX))
        # Only an `exact` plan rewinds a snapshot that is newer than the plan's revision.
        revision = plan.revision if plan.exact else max(plan.revision, snapshot.revision)
        if revision == snapshot.revision:
            return Rebuilt(revision=revision, size=base.size, sha256=base.sha256)
        if revision < snapshot.state.compacted:
            raise not_covered_error(Moment(revision=plan.revision), [plan.log])
        written = keys_by_revision(plan.log.revisions(snapshot.revision, revision))
        self.result = rebuilt = evolve(
            snapshot, state=snapshot.state.at_revision(revision, written)
        )
        storage.rebuilt_hashes.add(rebuilt.sha256)
        return Rebuilt(
            revision=revision, size=len(rebuilt.content), sha256=rebuilt.sha256, changed=True
        )
