"""What a scheduler's /stats reports about its cluster."""

import math
import operator
from collections.abc import Mapping
from typing import Any

from attrs import field, frozen

from etcdmesos.cluster.state.phases import SEEDING_PHASES
from etcdmesos.locator.choice import Voter
from etcdmesos.locator.hints import Generation


@frozen(kw_only=True)
class Advice:
    """The IDs of the members that new clients should avoid, according to the scheduler."""

    not_serving: frozenset[str] = frozenset()
    leaving: frozenset[str] = frozenset()
    draining: frozenset[str] = frozenset()
    """These members are slow or about to stop answering, so their clients should move too."""
    leaderless: frozenset[str] = frozenset()
    leader: str = ""
    """Heavy clients should avoid this member."""
    transfer_at: float = -math.inf
    """When the scheduler will transfer the leadership, on the finder's clock."""


@frozen(kw_only=True)
class Announcement:
    """What the active scheduler reports about its cluster."""

    cluster_id: str
    """The ID is "" while there is no cluster that clients may use."""
    framework_name: str = ""
    generation: Generation = field(factory=Generation)
    knows_cluster: bool = True
    """It is False if the scheduler's record is unread, empty or outdated."""
    confirmed: bool = False
    """Whether the scheduler has compared its record with Mesos, and sees the cluster serve."""
    client_urls: tuple[str, ...] = ()
    """The client URLs of all members."""
    client_url_by_id: Mapping[str, str] = {}
    """The client URLs by etcd's member ID, for the members whose ID is known."""
    corrupt_member_ids: frozenset[str] = frozenset()
    """The ids of members that clients must not use."""
    voters: tuple[Voter, ...] = ()
    """The voters, for a proxy that cannot ask the members itself."""
    advice: Advice = Advice()
    reseeding: bool = False
    """Whether a reseed or restore is in progress.  The members are then being stopped, or one of
    them runs as a seed that may still be abandoned."""
    status_message: str = ""
    """The scheduler's description of what it is waiting for."""


def parse_announcement(stats: Any, cluster_name: str, asked_at: float = 0.0) -> Announcement | None:
    """Parse the body of a scheduler's /stats, or return None if that scheduler is a standby.

    /stats gives the members, the cluster ID and the scheduler's role as of the same moment.  A
    standby is ignored, because it knows the stored record at best.  Raises ValueError if the body
    is from another cluster's scheduler, or not from a scheduler.  `asked_at` is the time at which
    the request was sent.
    """
    try:
        if stats["cluster_name"] != cluster_name:
            raise ValueError(f"is the scheduler of cluster {stats['cluster_name']!r:.100}")
        members_by_id = {
            str(member["id"]): member for member in stats["members"] if member.get("id")
        }
        # During an alarm, a cluster is not healthy, but has a leader and serves reads.
        serves = bool(stats.get("healthy") or stats.get("leader"))
        announcement = Announcement(
            cluster_id=str(stats["cluster_id"]),
            framework_name=str(stats["framework_name"]),
            generation=Generation(str(stats["framework_id"]), operator.index(stats["generation"])),
            knows_cluster=bool(stats["knows_cluster"]),
            # In the phase "recovering", the scheduler has yet to compare its record with Mesos.
            confirmed=serves and stats["phase"] != "recovering",
            # An external member has no client URL until it has started.
            client_urls=tuple(str(m["clientURL"]) for m in stats["members"] if m["clientURL"]),
            client_url_by_id={
                str(member["id"]): str(member["clientURL"])
                for member in stats["members"]
                if member.get("id") and member["clientURL"]
            },
            corrupt_member_ids=frozenset(
                str(member["id"]) for member in stats["members"] if member.get("corrupt")
            ),
            voters=_parse_voters(members_by_id),
            advice=_parse_advice(members_by_id, stats, asked_at),
            reseeding=stats["phase"] in SEEDING_PHASES,
            status_message=str(stats["why"]),
        )
        return announcement if stats["role"] == "leader" else None
    except (KeyError, TypeError, AttributeError) as error:
        raise ValueError(f"is not an etcd-mesos scheduler: {error!r:.100}") from error


def _parse_voters(members: Mapping[str, Any]) -> tuple[Voter, ...]:
    """Return the voters that have a client URL, from the members of /stats by ID."""
    return tuple(
        Voter(
            id=member_id,
            name=str(member["name"]),
            peer_urls=(str(member["peerURL"]),),
            client_urls=(str(member["clientURL"]),),
        )
        for member_id, member in sorted(members.items())
        if member.get("role") == "voter" and member["clientURL"]
    )


def _parse_advice(members: Mapping[str, Any], stats: Any, asked_at: float) -> Advice:
    """Return which members clients should avoid, from /stats and its members by ID."""
    findings = stats.get("findings", ())
    transfer_in = stats.get("leader_transfer_in_seconds")
    leaderless = {finding["member"] for finding in findings if finding["name"] == "no_leader"}
    return Advice(
        not_serving=frozenset(
            member_id for member_id, member in members.items() if member.get("serving") is False
        ),
        leaving=frozenset(
            member_id
            for member_id, member in members.items()
            if member.get("leaving") or member.get("step") == "removing"
        ),
        draining=frozenset(
            member_id for member_id, member in members.items() if member.get("draining")
        ),
        leaderless=frozenset(
            member_id for member_id, member in members.items() if member.get("name") in leaderless
        ),
        leader=next((key for key, member in members.items() if member.get("leader")), ""),
        transfer_at=-math.inf if transfer_in is None else asked_at + transfer_in,
    )
