"""TODO."""

from __future__ import annotations

from etcdmesos.cluster.corruption.comparing import suspected
from etcdmesos.cluster.queries.alarms import CORRUPT
from etcdmesos.cluster.queries.busy_members import defragmenting, is_loading
from etcdmesos.cluster.queries.health import Assessment
from etcdmesos.cluster.queries.quorum import voters
from etcdmesos.cluster.queries.revisions import published, revision_of
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member

AVOIDED = 86400.0
"""Seconds for which others are preferred to a member that could not send a backup: its agent may
be the only one that lacks a way to the target, or room."""


def chosen(model: Model, state: Assessment, now: float) -> Member | None:
    """A healthy voter that has everything that clients may have seen; None if there is none now.

    Preferred is one that has not failed of late, or longest ago; then a follower, as the leader has
    more to do; then the one with the newest revision.
    """
    if not state.serving:
        return None
    corrupt = {alarm.member_id for alarm in state.alarms if alarm.kind == CORRUPT}
    fresh = [
        member
        for member in model.record.members
        if member.name in state.agreeing
        and member.outside is None  # external members have no executor
        and member.id not in corrupt
        and not suspected(model, member)
        and not defragmenting(model, member)
        and not is_loading(model, member)  # its executor has yet to see it serve
        and revision_of(model, member) >= minimum_revision(model, state)
    ]

    def merits(member: Member) -> tuple[float, bool, int]:
        avoided_until = max(now, model.backups.avoided.get(member.name, now))
        return -avoided_until, member.id != state.leader, revision_of(model, member)

    return max(fresh, key=merits, default=None)


def minimum_revision(model: Model, state: Assessment) -> int:
    """The revision that a backup must have.  A corrupt member may have reported one that the
    cluster never had; that shows when all other voters serve and are below it."""
    floor = published(model)
    intact = [member for member in voters(model.record) if not member.corrupt]
    compared = model.comparison.cluster_id == model.record.cluster_id
    if compared and all(member.name in state.agreeing for member in intact):
        return min(floor, max((revision_of(model, member) for member in intact), default=floor))
    return floor


def size_of(model: Model, member: Member) -> int:
    """The approximate size of its snapshot, in bytes."""
    latest = model.view(member.name).latest
    return 0 if latest is None else latest.db_size
