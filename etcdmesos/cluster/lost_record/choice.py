"""These queries choose the member list from the copies, if no quorum can confirm one.

The choice discards nothing: the copies of other clusters stay as leftovers.  A list that is a
little stale is harmless too, because each etcd votes by the list in its own log.
"""

from __future__ import annotations

from collections.abc import Mapping

from etcdmesos.backups.source import LATEST
from etcdmesos.cluster.queries.copies import installation
from etcdmesos.cluster.queries.known_backups import newest_with_quorum
from etcdmesos.cluster.queries.protections import in_force, reseed_timeout
from etcdmesos.cluster.queries.stale_record import member_name
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.safety.acts import Wait
from etcdmesos.cluster.state.model import Model
from etcdmesos.etcd.members import MemberList
from etcdmesos.protocol.orders import CopyReport


def reports(model: Model) -> dict[str, CopyReport]:
    """Return the executors' reports of readable copies, by member name."""
    return {
        copy.name: report
        for copy in model.record.leftovers
        if (report := model.copies.get(copy.task.id)) is not None and report.cluster_id
    }


def stored_list(model: Model, now: float) -> MemberList | Wait:
    """Return the member list of the newest copy, or why it cannot be used yet."""
    settings, newest, missing = model.settings, newest_copy(reports(model)), missing_copies(model)
    if newest is None:
        copies = model.record.leftovers
        if all(copy.member.data_gone or copy.failure for copy in copies):
            return Wait(Reason(Code.NO_TASKS_TO_REBUILD_FROM, cluster=settings.cluster_name))
        source = LATEST if newest_with_quorum(model) else ""
        return Wait(Reason(Code.READING_COPIES, members=missing, source=source))
    if backup := _backup_of_later_cluster(model, newest):
        return Wait(Reason(Code.COPIES_OUTDATED, backup=backup))
    if in_force(model).target and model.backups.catalogue is None:
        missing += ("the backup target",)
    if missing and in_force(model).proven_reseed:
        return Wait(Reason(Code.UNREAD_COPIES_NEED_CONSENT, members=missing))
    progress = model.operator_task
    until = max(progress.read_at, model.mesos.since) + reseed_timeout(model)
    if missing and now < until:
        return Wait(Reason(Code.READING_COPIES, members=missing, left=until - now), until)
    return MemberList(cluster_id=newest.cluster_id, members=newest.members)


def missing_copies(model: Model) -> tuple[str, ...]:
    """Return the members whose data is unread, and may be newer than the newest copy.

    A majority of the listed members is not enough, because any other may have become a seed.
    """
    read = reports(model)
    newest = newest_copy(read)
    listed = _listed(newest) if newest is not None else set()
    highest = max(map(_number, listed), default=0)
    later = {copy.name for copy in model.record.leftovers if copy.member.number > highest}
    return tuple(sorted((listed | later) - read.keys(), key=_number))


def newest_copy(read: Mapping[str, CopyReport]) -> CopyReport | None:
    """Return the newest copy of the latest cluster, or None if no copy has a member list.

    Revisions cannot order clusters, because some restore tools do not raise them.  But member
    numbers only grow, and a seed is later than the cluster that it was a member of.
    """

    def cluster_order(report: CopyReport) -> tuple[int, int]:
        earlier = _predecessors(read, report.cluster_id)
        lineage = (
            each for each in read.values() if each.cluster_id in {report.cluster_id, *earlier}
        )
        return max(map(_highest_number, lineage)), len(earlier)

    def copy_order(report: CopyReport) -> tuple[int, ...]:
        voters = sum(not entry.learner for entry in report.members)
        return report.revision, _highest_number(report), -len(report.members), voters

    with_list = (report for report in read.values() if report.members)
    return max(with_list, key=lambda each: (cluster_order(each), copy_order(each)), default=None)


def _predecessors(read: Mapping[str, CopyReport], cluster_id: str) -> set[str]:
    """Return the other clusters whose newest copy lists a member with this cluster's data."""
    holders = {name for name, report in read.items() if report.cluster_id == cluster_id}
    by_age = sorted(read.values(), key=lambda each: (each.revision, _highest_number(each)))
    lists = {report.cluster_id: _listed(report) for report in by_age if report.members}
    return {other for other, listed in lists.items() if listed & holders} - {cluster_id}


def _backup_of_later_cluster(model: Model, copy: CopyReport) -> str:
    """Return a backup which proves that another cluster has replaced that of `copy`, or ""."""
    backups = installation(model)
    newest = next((backup for backup in backups.backups if not backup.survivor), None)
    not_later = {copy.cluster_id, *_predecessors(reports(model), copy.cluster_id)}
    if newest is None or newest.cluster_id in not_later:
        return ""
    holder = model.record.leftover_of(copy.task_id)
    if holder is not None and newest.generation <= holder.generation:
        return ""  # the member was launched after that cluster began
    later = backups.of_cluster(copy.cluster_id) or newest.revision > copy.revision
    return newest.name if later else ""


def _listed(report: CopyReport) -> set[str]:
    """Return the names of this framework's members in the copy's list."""
    return {entry.name for entry in report.members if member_name(entry.name) == entry.name} - {""}


def _highest_number(report: CopyReport) -> int:
    return max(map(_number, _listed(report)), default=0)


def _number(name: str) -> int:
    return int(name.removeprefix("etcd-"))
