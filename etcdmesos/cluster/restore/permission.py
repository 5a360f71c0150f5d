"""Finds the backup that a restore request names, and checks whether it can be restored.

These functions only read the model.  The gate decides whether the cluster may be restored: only if
no member can be alive, because a live member's data is newer than any backup, or if the operator
requests a rollback (`rollback.py`).
"""

from shlex import join

from attrs import evolve

from etcdmesos.backups.history import Window, describe_windows
from etcdmesos.backups.manifest import Manifest, origin_of
from etcdmesos.backups.plan import Request, plan_restore
from etcdmesos.backups.repository import RepositoryView
from etcdmesos.backups.source import DamagedBackup, NoSuchBackup, Source, redact_source
from etcdmesos.cluster.backups.change_log import restorable_windows
from etcdmesos.cluster.backups.survey import unlisted_logs
from etcdmesos.cluster.queries.copies import backups
from etcdmesos.cluster.queries.launch_blockers import backup_blocker
from etcdmesos.cluster.queries.revisions import highest_revision
from etcdmesos.cluster.reason import Reason, refusal
from etcdmesos.cluster.state.events import BackupDamaged
from etcdmesos.cluster.state.model import Model
from etcdmesos.errors import BadUsage

_OLDER_BACKUP_ADVICE = "; to restore an older one, name it, or run etcd-mesos-ctl restore -older"
"""This advice is appended to the message about a damaged backup."""


def describe_damage(damage: BackupDamaged, *, is_rollback: bool = False) -> str:
    """Return a message that says what is damaged or missing, and what can be restored instead.

    With `is_rollback`, the suggested command restores over a running cluster.
    """
    source = damage.source
    problem = f"{damage.name} {damage.reason}".strip()
    wants_latest = source.is_own_latest
    last_intact_revision = damage.sound_until  # set only if the damage is in the change log
    if not last_intact_revision:
        return problem + (_OLDER_BACKUP_ADVICE if damage.name and wants_latest else "")
    source_args = [] if wants_latest else [str(evolve(source, at=None))]
    flags = [f"-at={last_intact_revision}"]
    if is_rollback:
        flags.append("-over-living")
    if source.without_leased:
        flags.append("-without-leased")
    arguments = join([*source_args, *flags])
    return f"{problem}; to restore that moment, run: etcd-mesos-ctl restore {arguments}"


def parse_backup_source(model: Model, text: str) -> Source:
    """Parse the backup source that the operator gave as `text`.  Raises BadUsage."""
    backups = model.settings.backups
    target = backups.target if backups is not None else ""
    other_s3 = backups is not None and backups.s3_endpoint != model.settings.restore.s3_endpoint
    try:
        return Source.parse(text, target, model.settings.cluster_name, other_s3=other_s3)
    except BadUsage as error:
        raise BadUsage(f"{redact_source(text)} {error}") from None


def required_origin(model: Model, source: Source) -> str:
    """Return the ID hash of the framework that must have taken the backup, or "" for any.

    A lost cluster must use its own backups, because other clusters of the same name may share the
    backup target.  A new cluster may use any.
    """
    cluster_has_existed = model.record.served
    restores_own_backup = cluster_has_existed and source.is_own_latest
    return origin_of(model.record.installation_id) if restores_own_backup else ""


def expected_backup(model: Model, source: Source) -> str:
    """If `source` is `latest`, return the name of the newest backup known to exist, or else "".

    `CheckBackup` fails if the target lacks that backup, so that an incomplete listing cannot make
    an older backup pass for the latest.
    """
    return model.record.newest_backup if source.is_own_latest else ""


def known_backup(model: Model, source: Source, *, is_rollback: bool = False) -> Manifest | None:
    """Return the backup that `source` names, according to the last listing of the backup target.

    The result is None if the backup is stored elsewhere.  It is also None for `latest` if several
    frameworks of this name qualify: only their change logs show which has the newest data.
    `is_rollback` means a restore over a running cluster.  Raises NoSuchBackup and DamagedBackup.
    """
    if source.path or source.folder:
        return None
    catalogue = model.backups.catalogue
    if catalogue is None:
        raise NoSuchBackup("the list of backups has not been read yet")
    request = Request(
        source=evolve(source, at=None),
        origin=required_origin(model, source),
        owner=model.record.framework_name,
        with_log=False,
        into_running_cluster=is_rollback,
    )
    repository = RepositoryView(catalogue)
    # A timeline is one cluster's series of backups.  An origin is the hash of a framework's ID.
    origins = {
        timeline.origin
        for timeline in repository.timelines
        if timeline.may_belong_to(request.owner)
    }
    wants_latest = not source.name
    if len(origins) > 1 and wants_latest and not request.origin:
        return None
    return plan_restore(repository, request).base  # the backup that the restore starts from


def source_blocker(model: Model, source: Source) -> Reason | None:
    """Return why members cannot restore the backup that `source` names.

    The result is None if they can, or if the backup is not known yet.
    """
    try:
        backup = known_backup(model, source)
    except NoSuchBackup, DamagedBackup:
        return None
    # For a point in time, the snapshot is yet to be built from the backup and the change log.
    if backup is None or source.at is not None:
        return None
    return backup_blocker(model, backup.name, backup.size, backup.etcd_version)


def moment_blocker(model: Model, source: Source, now: float) -> Reason | None:
    """Return why the point in time that `source` asks for cannot be restored.

    The result is None if it can be restored, or if that is unknown until the backups are read.
    """
    moment = source.at
    windows = restorable_windows(model)
    # The windows (restorable time ranges) settle this only for the cluster's own `latest`, and only
    # once all of its change logs have been listed.
    if moment is None or not source.is_own_latest or not windows or unlisted_logs(model):
        return None
    if _continues_earlier_framework(model):
        return None  # earlier frameworks have logs too, which the log reader does not list
    if moment.revision:
        possible = _revision_may_exist(model, moment.revision)
    elif moment.time:
        earliest = min(window.since for window in windows)
        possible = earliest <= moment.time <= _latest_restorable_time(model, windows[-1], now)
    else:
        possible = True  # the moment is the end of the change log
    if possible:
        return None
    return refusal(f"{moment} cannot be restored: {describe_windows(windows)}")


def _continues_earlier_framework(model: Model) -> bool:
    """Return whether the listed backups show that the data descends from another framework's."""
    catalogue = model.backups.catalogue
    origin = origin_of(model.record.installation_id)
    if not catalogue:
        return False
    return any(line.origin != origin for line in RepositoryView(catalogue).lineage(origin))


def _revision_may_exist(model: Model, revision: int) -> bool:
    """Return whether the cluster, its change log or a backup may have reached `revision`."""
    log_reader = model.follower
    cluster_responds = log_reader.cluster.member is not None
    if cluster_responds:
        return True  # it may have newer revisions than the log reader has seen
    in_memory = log_reader.tail
    known_revisions = [
        highest_revision(model),
        in_memory.last if in_memory else 0,
        *(run.last for runs in log_reader.logs.values() for run in runs),
        *(backup.revision for backup in backups(model)),
    ]
    return revision <= max(known_revisions)


def _latest_restorable_time(model: Model, last_window: Window, now: float) -> float:
    """Return the latest Unix time that the backups and the change log may cover.

    This is only an upper bound for refusing impossible requests early, so it ignores gaps.
    """
    log_reader = model.follower
    in_memory = log_reader.tail
    ends = [
        last_window.until,  # the newest period that is known to be restorable
        in_memory.until if in_memory else 0.0,  # the changes that this scheduler has buffered
        *(run.until for runs in log_reader.logs.values() for run in runs),  # the stored changes
    ]
    end = max(ends)
    cluster_responds = log_reader.cluster.member is not None
    if cluster_responds:
        # A live cluster may have writes up to the present, which the operator names by a clock that
        # may be ahead of ours.
        return max(end, model.unix_time(now)) + _CLOCK_SKEW_SECONDS
    return end


_CLOCK_SKEW_SECONDS = 5.0
"""The operator's clock may be this far ahead.  The restore adapter judges such a moment."""
