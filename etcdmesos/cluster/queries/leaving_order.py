"""TODO."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from etcdmesos.cluster.queries.health import Assessment
from etcdmesos.cluster.state.record import Member


def in_leaving_order(members: Sequence[Member], state: Assessment) -> list[Member]:
    """`members`, starting with the one that would be removed first."""
    zones = Counter((m.region, m.zone) for m in members)

    def order(member: Member) -> tuple[int, bool, int, int]:
        crowded = zones[member.region, member.zone]
        # A move has time, and on the way out those that have just come leave with it, too.
        urgency = 0 if member.leaves_alone else 1 if member.leaving else 2
        return urgency, member.id == state.leader, -crowded, -member.number

    return sorted(members, key=order)
