"""This query ranks members by which should leave the cluster first."""

from collections import Counter
from collections.abc import Sequence

from etcdmesos.cluster.queries.health import Assessment
from etcdmesos.cluster.state.record import BY_NEW_AGENT, Member


def in_leaving_order(members: Sequence[Member], health: Assessment) -> list[Member]:
    """Return `members` sorted so that the one to remove first comes first.

    Members that are marked to leave come first.  Ties go to followers, then to members in the
    fullest zone, then to the newest member.
    """
    zone_sizes = Counter((m.region, m.zone) for m in members)
    host_sizes = Counter(member.host for member in members)

    def sort_key(member: Member) -> tuple[int, int, bool, int, int]:
        zone_size = zone_sizes[member.region, member.zone]
        # A member that leaves only because the whole cluster moves into or out of Mesos can wait.
        # A move out marks even the members that have just joined.
        if member.leaves_individually:
            rank = 0
        elif member.replace_reason:
            rank = 1
        else:
            rank = 2
        is_leader = member.id == health.leader
        # The member of a former agent may share its machine with its replacement.
        sharing = host_sizes[member.host] - 1 if member.replace_reason == BY_NEW_AGENT else 0
        return rank, -sharing, is_leader, -zone_size, -member.number

    return sorted(members, key=sort_key)
