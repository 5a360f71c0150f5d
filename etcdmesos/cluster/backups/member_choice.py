"""This module chooses the member from which the next backup is taken.

A backup must have every write that clients may have seen, and must not come from a member that may
be corrupt.
"""

from etcdmesos.cluster.corruption.comparing import may_be_corrupt
from etcdmesos.cluster.queries.alarms import CORRUPT
from etcdmesos.cluster.queries.busy_members import is_loading, is_stalled_as_planned
from etcdmesos.cluster.queries.health import Assessment
from etcdmesos.cluster.queries.members import reachable_members
from etcdmesos.cluster.queries.quorum import voters
from etcdmesos.cluster.queries.revisions import newest_visible_revision, revision_of
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import BY_NEW_AGENT, Member

AVOID_MEMBER_SECONDS = 86400.0
"""Other members are preferred for this many seconds after a member's backup has failed.  Its agent
may be the only one that cannot reach the target, or that lacks disk space."""


def member_to_back_up(model: Model, state: Assessment, now: float) -> Member | None:
    """Return the best member to take a backup from, or None if no member is fit now.

    It must be a healthy voter that has every write that clients may have seen.  Prefer one that
    is not about to restart, then one whose backup has not failed recently, or failed longest ago.
    Then prefer one that is not slow, then a follower, and then the newest revision.
    """
    if not state.serving or model.record.lost_revision:
        return None
    corrupt_ids = {alarm.member_id for alarm in state.alarms if alarm.kind == CORRUPT}
    candidates = [
        member
        for member in model.record.members
        if member.name in state.agreeing
        and not member.is_external  # external members have no executor
        and member.replace_reason != BY_NEW_AGENT  # no command reaches its executor
        and member.id not in corrupt_ids
        and not may_be_corrupt(model, member)
        and not is_stalled_as_planned(model, member)
        and not is_loading(model, member)  # its executor has yet to see it serve
    ]
    # The command travels through the member's agent.  If Mesos reaches none of these agents, try
    # anyway, so that the backup is reported as failed instead of waiting without end.
    reachable = [member for member in candidates if member in reachable_members(model)]
    revision = minimum_revision(model, state)
    up_to_date = [m for m in reachable or candidates if revision_of(model, m) >= revision]

    def preference(member: Member) -> tuple[bool, float, bool, bool, int]:
        avoided_until = max(now, model.backups.avoided_until.get(member.name, now))
        fast = state.performance.keeps_up(member.name)
        stays = not member.restart_reason
        return stays, -avoided_until, fast, member.id != state.leader, revision_of(model, member)

    return max(up_to_date, key=preference, default=None)


def minimum_revision(model: Model, state: Assessment) -> int:
    """Return the revision that a backup must reach: the newest that clients may have seen.

    A corrupt member may have reported a revision that the cluster never had.  So if all intact
    voters serve, and have answered since, the result is capped at the newest revision among them.
    """
    newest_seen = newest_visible_revision(model)
    intact = [member for member in voters(model.record) if not member.corrupt]
    hashes_were_compared = model.comparison.cluster_id == model.record.cluster_id
    # `agreeing` names the voters that serve: they apply writes and agree on the leader.
    if hashes_were_compared and all(
        member.name in state.agreeing
        and model.member_view(member.name).latest_at >= model.revision_saved_at
        for member in intact
    ):
        intact_revisions = (revision_of(model, member) for member in intact)
        return min(newest_seen, max(intact_revisions, default=newest_seen))
    return newest_seen


def estimated_snapshot_size(model: Model, member: Member) -> int:
    """Return the approximate size of the member's snapshot in bytes, or 0 if it is not known."""
    latest = model.member_view(member.name).latest
    return 0 if latest is None else latest.db_size
