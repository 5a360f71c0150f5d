"""These queries find the copies of the data: data directories, backups and the change log.

They rely on the executors, etcd and the backup target, because the record only says what was
intended.
"""

from collections.abc import Collection, Iterator, Mapping

from attrs import frozen

from etcdmesos.backups.changes import Extent
from etcdmesos.backups.drill import Drill
from etcdmesos.backups.history import Coverage, coverage_by_cluster, last_reachable_revision
from etcdmesos.backups.installation import Installation
from etcdmesos.backups.manifest import Catalogue, Manifest, origin_of
from etcdmesos.cluster.queries.members import last_report
from etcdmesos.cluster.queries.memo import memoised
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Leftover, Member
from etcdmesos.protocol.orders import CopyReport


@frozen(kw_only=True)
class DataCopy:
    """A copy is one data directory of the current cluster."""

    holder: str
    """The holder is the member's name, or the task's ID if the task is no longer a member."""
    revision: int
    """The copy has at least this revision."""
    path: str
    """The copy is in this sandbox on its agent.  The path is "" if it is unknown."""


def copy_report(model: Model, member: Member) -> CopyReport | None:
    """Return the last report of the member's executor about its data, or None."""
    return model.last_task_view(member).copy_report


def reported_revision(model: Model, member: Member, cluster_id: str) -> int:
    """Return the newest revision of the cluster `cluster_id` that `member` has reported, or 0."""
    reports = (model.member_view(member.name).latest, copy_report(model, member))
    return max(
        (report.revision for report in reports if report and report.cluster_id == cluster_id),
        default=0,
    )


def copy_of_member(model: Model, member: Member) -> DataCopy:
    """Return the revision and the location of the member's data directory."""
    record = model.record
    report = last_report(model, member)
    revision = reported_revision(model, member, record.cluster_id)
    # If a reseed restores a backup, the reported snapshot may be that backup.
    uses_own_data = record.reseed is not None and record.reseed.restore_point is None
    if uses_own_data and report and report.snapshot and report.cluster_id == record.cluster_id:
        revision = max(revision, report.snapshot.committed_revision)
    return DataCopy(holder=member.name, revision=revision, path=member.sandbox)


def copies_of_strays(model: Model) -> Iterator[DataCopy]:
    """Yield the revision and path of this cluster's data in each task that belongs to no member."""
    for task_id in model.stray_tasks():
        report = model.task_view(task_id).copy_report
        if (
            report is not None
            and report.cluster_id
            and report.cluster_id == model.record.cluster_id
        ):
            yield DataCopy(holder=task_id, revision=report.revision, path=report.sandbox)


_EMPTY_CATALOGUE = Catalogue(read_at=0.0)


def backup_index(model: Model) -> Installation:
    """Return an index of the complete backups that were taken under this Mesos framework ID."""
    return _build_backup_index(
        model.backups.catalogue or _EMPTY_CATALOGUE, model.record.installation_id
    )


@memoised
def _build_backup_index(catalogue: Catalogue, framework_id: str) -> Installation:
    """Index the backups of the framework `framework_id` in `catalogue`."""
    return Installation(catalogue, origin_of(framework_id))


def backups(model: Model) -> tuple[Manifest, ...]:
    """Return this framework's backups, newest first, except the snapshots of former members."""
    return backup_index(model).backups


def current_backups(model: Model) -> tuple[Manifest, ...]:
    """Return the backups of the current cluster, newest first."""
    return backup_index(model).backups_of_cluster(model.record.cluster_id)


def backups_with_quorum(model: Model) -> Iterator[Manifest]:
    """Return the current cluster's backups that were taken with a quorum.

    The change log continues from these backups.
    """
    # `survivor` marks a backup that was taken from a member without a quorum.
    return (backup for backup in current_backups(model) if not backup.survivor)


def leftover_backup_name(model: Model, leftover: Leftover) -> str:
    """Return the name of the backup with a former member's data, or "" if there is none.

    The name in the record is trusted until the backups have been listed.
    """
    lost_at_target = model.backups.catalogue and leftover.backup not in backup_index(model).by_name
    return "" if lost_at_target else leftover.backup


def drills(model: Model) -> Mapping[str, Drill]:
    """Return the results of the drills (test restores), by backup name."""
    return (model.backups.catalogue or _EMPTY_CATALOGUE).drills


def newest_backup(model: Model, damaged: Collection[str] = ()) -> Manifest | None:
    """Return the current cluster's backup with the highest revision, or None.

    Backups that failed a check or are named in `damaged` are skipped.
    """
    failed = backup_index(model).failed_drill_names
    intact = (
        backup
        for backup in current_backups(model)
        if backup.name not in failed and backup.name not in damaged
    )
    return next(intact, None)


def backups_holding_newest_log(model: Model) -> set[str]:
    """Return the backups whose folders may have the newest segments of the change log.

    Normally the log is being written to one backup's folder.  Otherwise the two newest backups
    count, because the older one keeps the segments until they are copied to the newer one.
    """
    backup_with_open_log = model.follower.base
    if backup_with_open_log is None:
        return {backup.name for backup in current_backups(model)[:2]}
    return {backup_with_open_log.name}


def older_log_coverage(model: Model) -> Mapping[str, Coverage]:
    """Return, by cluster ID, which revisions the backups and their older change logs cover.

    The change log folder that is still being written is left out; see `open_log_ranges`.
    """
    return _log_coverage(backup_index(model), model.follower.older)


@memoised
def _log_coverage(
    index: Installation, logs: Mapping[str, tuple[Extent, ...]]
) -> dict[str, Coverage]:
    """Return, by cluster ID, the revisions that the backups in `index` and their `logs` cover."""
    return coverage_by_cluster(index.backups, logs, index.failed_drill_names)


def open_log_ranges(model: Model, cluster_id: str) -> tuple[Extent, ...]:
    """Return the revision ranges in the change log folder that is still open for writing.

    The folder belongs to a backup.  It counts only if that backup is of `cluster_id`, and still
    exists at the backup target.
    """
    log_writer = model.follower
    backup = log_writer.base  # the backup whose folder the writer has open
    if backup and backup.cluster_id == cluster_id and backup.name in backup_index(model).by_name:
        return log_writer.runs  # each run is an unbroken range of revisions in that folder
    return ()


def stored_log_ranges(model: Model) -> list[Extent]:
    """Return the current cluster's revision ranges that are known to be in the stored change log.

    The log has one folder per backup.  Old folders that have not been listed yet are left out.
    """
    older = older_log_coverage(model).get(model.record.cluster_id)
    in_older_folders = older.runs if older else ()
    in_folder_being_written = open_log_ranges(model, model.record.cluster_id)
    return [*in_older_folders, *in_folder_being_written]


def newest_logged_revision(model: Model) -> int:
    """Return the current cluster's newest revision in the change log, stored or in memory, or 0."""
    log_reader = model.follower
    tail = log_reader.tail if log_reader.cluster_id == model.record.cluster_id else None
    newest_in_memory = tail.last if tail else 0
    return max([newest_in_memory, *(run.last for run in stored_log_ranges(model))])


def newest_kept_revision(model: Model) -> int:
    """Return the newest revision that members, or a backup plus its change log, may still have."""
    members = (*model.record.members, *model.record.lost_members)
    backup = newest_backup(model)
    on_members = [copy_of_member(model, m).revision for m in members if not m.data_gone]
    at_target = last_reachable_revision(stored_log_ranges(model), backup.revision) if backup else 0
    return max([*on_members, at_target])
