"""Which copies of the data exist, according to executors, etcd and the backup target.

The record only says what was intended.  It may be older than the cluster, which `newer_than_record`
finds out.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping

from attrs import frozen

from etcdmesos.backups.changes import Extent
from etcdmesos.backups.drill import Drill
from etcdmesos.backups.history import Coverage, coverage, reach
from etcdmesos.backups.installation import Installation
from etcdmesos.backups.manifest import Catalogue, Manifest, origin_of
from etcdmesos.cluster.queries.members import last_report
from etcdmesos.cluster.queries.memo import memoised
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Leftover, Member
from etcdmesos.protocol.orders import CopyReport


@frozen(kw_only=True)
class Copy:
    """A data directory of the present cluster."""

    holder: str
    """The member's name, or the task's ID if it is no member any more."""
    revision: int
    """The newest that it is known to have; it may have newer ones."""
    path: str
    """Its sandbox on the agent; "" if that is not known."""


def copy_report(model: Model, member: Member) -> CopyReport | None:
    """What the executor of `member` last said about its data."""
    return model.copies.get(member.tasks[-1].id) if member.tasks else None


def revision_in(model: Model, member: Member, cluster_id: str) -> int:
    """The newest revision that `member` has shown of that cluster; 0 if none."""
    shown = (model.view(member.name).latest, copy_report(model, member))
    return max((one.revision for one in shown if one and one.cluster_id == cluster_id), default=0)


def of_member(model: Model, member: Member) -> Copy:
    """The member's own data."""
    record, report = model.record, last_report(model, member)
    revision = revision_in(model, member, record.cluster_id)
    own = record.reseed is not None and record.reseed.point is None
    if own and report and report.snapshot and report.cluster_id == record.cluster_id:
        revision = max(revision, report.snapshot.committed)
    return Copy(holder=member.name, revision=revision, path=member.sandbox)


def of_strays(model: Model) -> Iterator[Copy]:
    """The copies that running tasks hold which are no members any more."""
    for task_id in model.strays():
        report = model.copies.get(task_id)
        if (
            report is not None
            and report.cluster_id
            and report.cluster_id == model.record.cluster_id
        ):
            yield Copy(holder=task_id, revision=report.revision, path=report.sandbox)


_UNREAD = Catalogue(read_at=0.0)


def installation(model: Model) -> Installation:
    """This framework's backups that are known to be complete."""
    return _installation(model.backups.catalogue or _UNREAD, model.record.framework_id)


@memoised
def _installation(catalogue: Catalogue, framework_id: str) -> Installation:
    return Installation(catalogue, origin_of(framework_id))


def backups(model: Model) -> tuple[Manifest, ...]:
    """This framework's backups, newest first, without those of former members."""
    return installation(model).backups


def current_backups(model: Model) -> tuple[Manifest, ...]:
    """Those of the present cluster."""
    return installation(model).of_cluster(model.record.cluster_id)


def base_backups(model: Model) -> Iterator[Manifest]:
    """Those of the present cluster that were taken with a quorum.  The change log follows them."""
    return (backup for backup in current_backups(model) if not backup.survivor)


def backup_of(model: Model, leftover: Leftover) -> str:
    """The backup with that former member's data; "" if it has none, or the target has lost it."""
    lost = model.backups.catalogue and leftover.backup not in installation(model).by_name
    return "" if lost else leftover.backup


def drills(model: Model) -> Mapping[str, Drill]:
    """By backup, the results of restore drills."""
    return (model.backups.catalogue or _UNREAD).drills


def newest_backup(model: Model, damaged: Collection[str] = ()) -> Manifest | None:
    """The backup of the present cluster with the highest revision that is not known to be damaged;
    None if there is none."""
    failed = installation(model).failed
    sound = (m for m in current_backups(model) if m.name not in failed and m.name not in damaged)
    return next(sound, None)


def log_holders(model: Model) -> set[str]:
    """The backups whose folders may have the newest segments of the change log.  That of the
    backup before the newest has them until the follower has copied them."""
    base = model.follower.base
    return {backup.name for backup in current_backups(model)[:2]} if base is None else {base.name}


def older_logs(model: Model) -> Mapping[str, Coverage]:
    """By cluster ID: the backups, and the log in the folders that get no more segments."""
    return _older_logs(installation(model), model.follower.older)


@memoised
def _older_logs(ours: Installation, logs: Mapping[str, tuple[Extent, ...]]) -> dict[str, Coverage]:
    return coverage(ours.backups, logs, ours.failed)


def open_log(model: Model, cluster_id: str) -> tuple[Extent, ...]:
    """The rest of that cluster's log: the runs in the folder that the follower has open."""
    base = model.follower.base
    ours = base and base.cluster_id == cluster_id and base.name in installation(model).by_name
    return model.follower.runs if ours else ()


def stored_log(model: Model) -> list[Extent]:
    """What is known of the present cluster's change log at the backup target.  The newest folders
    are listed first, so only older parts may be unknown."""
    older = older_logs(model).get(model.record.cluster_id)
    return [*(older.runs if older else ()), *open_log(model, model.record.cluster_id)]


def log_end(model: Model) -> int:
    """The present cluster's newest revision that is known to be in the change log, stored or not;
    0 if there is none."""
    follower = model.follower
    tail = follower.tail if follower.cluster_id == model.record.cluster_id else None
    return max([tail.last if tail else 0, *(run.last for run in stored_log(model))])


def newest_kept_revision(model: Model) -> int:
    """The newest revision that is not known to be gone: in a member's data, or in a backup with its
    stored change log."""
    members = (*model.record.members, *model.record.lost_members)
    backup = newest_backup(model)
    kept = [of_member(model, member).revision for member in members if not member.data_gone]
    return max([*kept, reach(stored_log(model), backup.revision) if backup else 0])
