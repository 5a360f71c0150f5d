"""These queries choose the member list from the copies, if no quorum can confirm one.

The choice discards nothing: the copies of other clusters stay as leftovers.  A list that is a
little stale is harmless too, because each etcd votes by the list in its own log.
"""

from __future__ import annotations

from collections.abc import Mapping

from etcdmesos.backups.source import LATEST
from etcdmesos.cluster.queries.copies import backup_index
from etcdmesos.cluster.queries.known_backups import newest_quorum_backup
from etcdmesos.cluster.queries.protections import effective_protections, reseed_timeout
from etcdmesos.cluster.queries.stale_record import member_name
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.safety.acts import Wait
from etcdmesos.cluster.state.model import Model
from etcdmesos.etcd.members import MemberList
from etcdmesos.protocol.orders import CopyReport


def copy_reports(model: Model) -> dict[str, CopyReport]:
    """Return the executors' reports on readable etcd data directories, by member name."""
    return {
        copy.name: report
        for copy in model.record.leftovers
        if (report := model.copies.get(copy.task.id)) is not None and report.cluster_id
    }


def member_list_from_copies(model: Model, now: float) -> MemberList | Wait:
    """Return the member list in the newest data directory (copy), or why it cannot be used yet.

    An unread copy may be newer still.  So rebuilding the lost record waits for it until the reseed
    timeout is over or, if the reseed policy demands proof, until the operator consents.
    """
    newest = newest_copy(copy_reports(model))
    missing = members_with_unread_data(model)
    if newest is None:
        return Wait(_no_member_list_reason(model, missing))
    if backup := _backup_of_later_cluster(model, newest):
        return Wait(Reason(Code.COPIES_OUTDATED, backup=backup))
    recovery_settings = effective_protections(model)
    if recovery_settings.target and model.backups.catalogue is None:
        # The list of backups has not been read, and may show a later cluster.
        missing += ("the backup target",)
    if missing and recovery_settings.proven_reseed:
        return Wait(Reason(Code.UNREAD_COPIES_NEED_CONSENT, members=missing))
    rebuild = model.operator_task
    deadline = max(rebuild.members_read_at, model.mesos.subscribed_at) + reseed_timeout(model)
    if missing and now < deadline:
        return Wait(Reason(Code.READING_COPIES, members=missing, left=deadline - now), deadline)
    return MemberList(cluster_id=newest.cluster_id, members=newest.members)


def _no_member_list_reason(model: Model, unread: tuple[str, ...]) -> Reason:
    """Return why no data directory has given a member list: none is readable, or none read yet."""
    if all(copy.member.data_gone or copy.failure for copy in model.record.leftovers):
        return Reason(Code.NO_TASKS_TO_REBUILD_FROM, cluster=model.settings.cluster_name)
    # Suggest -restore-from=latest only if there is a backup to restore.
    source = LATEST if newest_quorum_backup(model) else ""
    return Reason(Code.READING_COPIES, members=unread, source=source)


def members_with_unread_data(model: Model) -> tuple[str, ...]:
    """Return the members whose data directory must still be read to rebuild the lost record.

    Each may be newer than any read so far.  Reading a majority of the listed members is not enough:
    a reseed may have started a later cluster from any one of the others.
    """
    reports = copy_reports(model)
    newest = newest_copy(reports)
    listed = _listed_names(newest) if newest is not None else set()
    highest_listed = max(map(_member_number, listed), default=0)
    added_later = {
        copy.name for copy in model.record.leftovers if copy.member.number > highest_listed
    }
    return tuple(sorted((listed | added_later) - reports.keys(), key=_member_number))


def newest_copy(reports: Mapping[str, CopyReport]) -> CopyReport | None:
    """Return the report on the newest data directory of the latest cluster, or None.

    Revisions cannot order clusters, because some restore tools do not raise them.  But member
    numbers only grow, so the latest cluster has the highest one.  A reseeded cluster starts with
    one old member, whose number may be low.  So it inherits the highest number of its predecessors,
    and wins a tie with them.  Reports without a member list are never chosen.
    """

    def cluster_order(report: CopyReport) -> tuple[int, int]:
        predecessors = _predecessors(reports, report.cluster_id)
        lineage = (
            other
            for other in reports.values()
            if other.cluster_id in {report.cluster_id, *predecessors}
        )
        return max(map(_highest_member_number, lineage)), len(predecessors)

    def copy_order(report: CopyReport) -> tuple[int, ...]:
        # Membership changes do not raise the revision.  At equal revisions, prefer the list after
        # an addition (a higher number), a removal (fewer members), or a promotion (more voters).
        voters = sum(not entry.learner for entry in report.members)
        return report.revision, _highest_member_number(report), -len(report.members), voters

    with_list = (report for report in reports.values() if report.members)
    return max(
        with_list, key=lambda report: (cluster_order(report), copy_order(report)), default=None
    )


def _predecessors(reports: Mapping[str, CopyReport], cluster_id: str) -> set[str]:
    """Return the IDs of the clusters from which the cluster `cluster_id` was reseeded.

    For example, if cluster A lists etcd-2, but etcd-2 now has cluster B's data, A preceded B.
    """
    members_with_its_data = {
        name for name, report in reports.items() if report.cluster_id == cluster_id
    }
    oldest_first = sorted(
        reports.values(), key=lambda report: (report.revision, _highest_member_number(report))
    )
    # Later entries overwrite earlier ones, so each cluster gets the list of its newest copy.
    members_by_cluster = {
        report.cluster_id: _listed_names(report) for report in oldest_first if report.members
    }
    return {
        other_id
        for other_id, listed in members_by_cluster.items()
        if other_id != cluster_id and listed & members_with_its_data
    }


def _backup_of_later_cluster(model: Model, copy: CopyReport) -> str:
    """Return the name of a backup that proves the data directory `copy` outdated, or "".

    Such a backup is of a later cluster than the one that wrote this data.
    """
    backups = backup_index(model)
    # Consider only backups that were taken with a quorum, and not from a lone survivor.
    newest = next((backup for backup in backups.backups if not backup.survivor), None)
    same_or_earlier = {copy.cluster_id, *_predecessors(copy_reports(model), copy.cluster_id)}
    if newest is None or newest.cluster_id in same_or_earlier:
        return ""
    leftover = model.record.leftover_of_task(copy.task_id)
    if leftover is not None and newest.generation <= leftover.generation:
        return ""  # the member was launched after that cluster began
    # The newest backup is of another cluster.  That cluster came later if the copy's cluster has
    # only older backups, or if the backup's revision is above the copy's.
    has_older_backups = bool(backups.backups_of_cluster(copy.cluster_id))
    return newest.name if has_older_backups or newest.revision > copy.revision else ""


def _listed_names(report: CopyReport) -> set[str]:
    """Return the names of this framework's members in the member list of a data directory."""
    # A member that never started has no name, and `member_name` recognizes only etcd-<n>.
    names = (entry.name for entry in report.members if entry.name)
    return {name for name in names if member_name(name) == name}


def _highest_member_number(report: CopyReport) -> int:
    """Return the highest N of any "etcd-N" in a data directory's member list, or 0."""
    return max(map(_member_number, _listed_names(report)), default=0)


def _member_number(name: str) -> int:
    return int(name.removeprefix("etcd-"))
