"""Whether a cluster may be made from a backup now, and why not.  Pure; asks for nothing.

Only if no member can be alive, as the data of any living one is newer than a backup; or if the
operator wants that all the same (`rollback.py`).
"""

from __future__ import annotations

from shlex import join

from attrs import evolve

from etcdmesos.backups.history import described
from etcdmesos.backups.manifest import Manifest, origin_of
from etcdmesos.backups.plan import Request, plan_restore
from etcdmesos.backups.repository import RepositoryView
from etcdmesos.backups.source import NoSuchBackup, Source, Unsound, shown
from etcdmesos.cluster.backups.change_log import restorable
from etcdmesos.cluster.backups.survey import unlisted_logs
from etcdmesos.cluster.queries.copies import backups
from etcdmesos.cluster.queries.launch_blockers import backup_blocker
from etcdmesos.cluster.queries.revisions import highest_revision
from etcdmesos.cluster.reason import Reason, refusal
from etcdmesos.cluster.state.events import BackupDamaged
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.target_notes import notes_of
from etcdmesos.errors import BadUsage

OLDER = "; to restore an older one, name it, or run etcd-mesos-ctl restore -older"
"""The advice where the newest backup is damaged."""


def failure_of(damage: BackupDamaged, *, living: bool = False) -> str:
    """What is damaged or missing, and what the operator can restore instead."""
    source, said = damage.source, f"{damage.name} {damage.reason}".strip()
    if not damage.sound_until:
        return said + (OLDER if damage.name and source.own else "")
    what = [] if source.own else [str(evolve(source, at=None))]
    flags = [f"-at={damage.sound_until}", *(["-over-living"] if living else [])]
    flags += ["-without-leased"] if source.without_leased else []
    return f"{said}; to restore that moment, run: etcd-mesos-ctl restore {join([*what, *flags])}"


def source_of(model: Model, text: str) -> Source:
    """The source that the operator named.  Raises BadUsage."""
    backups = model.settings.backups
    target = backups.target if backups is not None else ""
    other_s3 = backups is not None and backups.s3_endpoint != model.settings.restore.s3_endpoint
    try:
        return Source.parse(text, target, model.settings.cluster_name, other_s3=other_s3)
    except BadUsage as error:
        raise BadUsage(f"{shown(text)} {error}") from None


def origin_wanted(model: Model, source: Source) -> str:
    """The framework that the newest backup must be from: after a loss, the lost one itself, as
    other clusters of the same name may share the target; for a new cluster, ""."""
    own = model.record.served and source.own
    return origin_of(model.record.framework_id) if own else ""


def expected_backup(model: Model, source: Source) -> str:
    """Return the backup that the target must list before `source` is looked up there, or ""."""
    return notes_of(model.record).newest_backup if source.own else ""


def known_backup(model: Model, source: Source, *, living: bool = False) -> Manifest | None:
    """The backup named by `source`, from the last reading of the target; None for one elsewhere,
    or if the change logs of several installations must be compared.

    Raises NoSuchBackup and Unsound.
    """
    if source.path or source.folder:
        return None
    catalogue = model.backups.catalogue
    if catalogue is None:
        raise NoSuchBackup("the list of backups has not been read yet")
    request = Request(
        source=evolve(source, at=None),
        origin=origin_wanted(model, source),
        owner=model.record.framework_name,
        with_log=False,
        living=living,
    )
    repository = RepositoryView(catalogue)
    origins = {line.origin for line in repository.timelines if line.may_belong_to(request.owner)}
    if len(origins) > 1 and not (source.name or request.origin):
        return None
    return plan_restore(repository, request).base


def source_blocker(model: Model, source: Source) -> Reason | None:
    """Return why members cannot restore the backup that `source` names.

    The result is None if they can, or if the backup is not known yet.
    """
    try:
        backup = known_backup(model, source)
    except (NoSuchBackup, Unsound):
        return None
    if backup is None or source.at is not None:
        return None
    return backup_blocker(model, backup.name, backup.size, backup.etcd_version)


def moment_blocker(model: Model, source: Source, now: float) -> Reason | None:
    """Return why the moment of `source` cannot be restored.

    The result is None if it can be, or if only the backup target can tell.
    """
    at, follower, found = source.at, model.follower, restorable(model)
    if at is None or not source.own or not found or unlisted_logs(model):
        return None
    catalogue, origin = model.backups.catalogue, origin_of(model.record.framework_id)
    if catalogue and any(
        line.origin != origin for line in RepositoryView(catalogue).lineage(origin)
    ):
        return None  # the follower does not list the logs of earlier installations
    # A cluster that answers has moved on since the follower last looked.
    tail, live = follower.tail, follower.situation.member is not None
    runs = [run for runs in follower.logs.values() for run in runs]
    if at.revision:
        known = [highest_revision(model), tail.last if tail else 0, *(run.last for run in runs)]
        possible = live or at.revision <= max([*known, *(one.revision for one in backups(model))])
    else:
        # If a segment is missing between two runs, the restore port names it.
        ends = [found[-1].until, tail.until if tail else 0.0, *(run.until for run in runs)]
        end = max(*ends, model.unix_time(now)) + CLOCK_SKEW if live else max(ends)
        possible = not at.time or min(one.since for one in found) <= at.time <= end
    return None if possible else refusal(f"{at} cannot be restored: {described(found)}")


CLOCK_SKEW = 5.0
"""Seconds by which the operator's clock may be ahead.  The restore port decides on those."""


# The address at which the member fetches the snapshot.
#
# Anybody who knows it can read all of etcd's data.  So it is created only when it is needed, and
# made invalid right afterwards.
