"""When a proxy can do without etcd's member list.

Listing the members takes a TLS handshake and several requests.  Thousands of proxies would stall a
member with that, and they would all do it just when another member has failed.
"""

from __future__ import annotations

from attrs import evolve

from etcdmesos.locator.announcement import Announcement
from etcdmesos.locator.choice import Cluster, Voter


def with_announced_changes(
    cluster: Cluster, before: Announcement, after: Announcement
) -> Cluster | None:
    """Return `cluster` with the voters that the scheduler has added and removed since `before`.

    A voter that the scheduler has never announced stays.  Return None if etcd must be asked,
    because the scheduler announces a voter's new URL before the voter has it.
    """
    old, new = _usable_voters(before), _usable_voters(after)
    listed = {voter.id: voter for voter in cluster.voters}
    for key in listed.keys() & new.keys():
        if not set(new[key].client_urls).issubset(listed[key].client_urls):
            return None
    voters = {key: voter for key, voter in (new | listed).items() if key in new or key not in old}
    return evolve(cluster, voters=tuple(voters[key] for key in sorted(voters))) if voters else None


def _usable_voters(announcement: Announcement) -> dict[str, Voter]:
    corrupt = announcement.corrupt_member_ids
    return {voter.id: voter for voter in announcement.voters if voter.id not in corrupt}
