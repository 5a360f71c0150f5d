"""Decides which cluster is the current one, and at which addresses clients reach its voters.

Clients must not be sent to a former cluster, whose members may still run after a reseed.  No single
source knows enough to prevent that.  The Mesos master knows the tasks, only etcd knows which of
them are voters, and only the scheduler knows which cluster is current.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Self

from attrs import evolve, frozen

from etcdmesos.errors import EtcdMesosError
from etcdmesos.etcd.members import (
    ListedMember,
    MemberList,
    is_loopback_url,
    network_urls,
    remote_client_url,
)


@frozen(kw_only=True)
class Voter:
    """A started voter, as etcd's member list has it."""

    id: str
    """etcd's member ID, as 16 hex digits."""
    name: str
    peer_urls: tuple[str, ...]
    client_urls: tuple[str, ...]
    """A voter has at least one client URL."""


@frozen(kw_only=True)
class Cluster:
    """The started voters of one cluster, as a quorum of them listed them at one moment."""

    cluster_id: str
    """etcd's cluster ID, as 16 hex digits.  A different ID means a different cluster and data."""
    voters: tuple[Voter, ...]
    """The voters, sorted by ID.  A cluster that was found has at least one."""
    has_users: bool = False
    """Whether etcd's authentication is enabled, so that clients must log in."""
    server_name: str = ""
    """The host name in the TLS certificates of all members; "" without TLS, or if it is unknown."""
    as_listed: bool = True
    """Whether these are exactly the addresses that etcd's own member list gives to clients."""

    @classmethod
    def of(cls, listing: MemberList) -> Self:
        """Build a cluster from etcd's member list, with the addresses as they are listed.

        Learners are left out, because they reject most requests.  So are members that have never
        started, which have no name.
        """
        return cls(
            cluster_id=listing.cluster_id,
            voters=tuple(
                Voter(
                    id=entry.id,
                    name=entry.name,
                    peer_urls=entry.peer_urls,
                    client_urls=entry.client_urls,
                )
                for entry in listing.members
                if entry.name and entry.client_urls and not entry.learner
            ),
            # `refusal` is the error with which etcd's authentication denies our requests.
            has_users=bool(listing.refusal),
        )

    def reached_at(self, announced_urls: Mapping[str, str]) -> Self:
        """Return the cluster with loopback client URLs replaced by ones that work elsewhere.

        etcd advertises localhost by default, but on a client's machine another server may listen
        there.  A voter with only loopback URLs gets its entry in `announced_urls`, which the
        scheduler reports by member ID.  Without an entry, the host of its peer URL is used.
        """
        voters = tuple(
            _with_remote_urls(voter, announced_urls.get(voter.id, "")) for voter in self.voters
        )
        still_matches_member_list = voters == self.voters
        return evolve(self, voters=voters, as_listed=still_matches_member_list)

    def without(self, ids: Collection[str]) -> Self:
        """Return the cluster without the voters in `ids`, or unchanged if none would remain."""
        remaining = tuple(voter for voter in self.voters if voter.id not in ids)
        voters = remaining or self.voters
        still_matches_member_list = self.as_listed and voters == self.voters
        return evolve(self, voters=voters, as_listed=still_matches_member_list)

    @property
    def client_urls(self) -> tuple[str, ...]:
        """Return the client URLs of all voters, such as `http://10.0.0.1:31001`."""
        return tuple(url for voter in self.voters for url in voter.client_urls)

    @property
    def endpoints(self) -> tuple[str, ...]:
        """Return the `host:port` of all voters, in the form that etcdctl's --endpoints takes."""
        return tuple(url.partition("://")[2].rstrip("/") for url in self.client_urls)


def _with_remote_urls(voter: Voter, announced_url: str) -> Voter:
    """Return `voter` with client URLs that other machines can use, if any can be found.

    The choices are, in order: its own URLs that are not loopback, the URL that the scheduler
    announced, and its client ports on the host of its peer URL.
    """
    urls = tuple(url for url in voter.client_urls if not is_loopback_url(url))
    peer_urls = network_urls(voter.peer_urls)
    if not urls and announced_url:
        urls = (announced_url,)
    elif not urls and peer_urls:
        local_urls = network_urls(voter.client_urls)
        urls = tuple(remote_client_url(url, peer_urls[0]) for url in local_urls)
    return evolve(voter, client_urls=urls or voter.client_urls)


class NotFound(EtcdMesosError):
    """The cluster cannot be located at the moment.  The message says why, in one line."""

    def __init__(self, why: str, *, outdated: bool = False, connection_errors: str = "") -> None:
        super().__init__(why)
        self.outdated = outdated
        """Whether the last cluster that was found must not be used, at least for now."""
        self.connection_errors = connection_errors
        """The errors of the members or schedulers that caused this, but never the master's."""


def merge_partial_lists(
    lists: Sequence[MemberList], previous: Cluster | None, silent_urls: Collection[str]
) -> Sequence[MemberList]:
    """Merge partial member lists, in which each voter lists only itself, into one per cluster.

    `silent_urls` are the client URLs that did not respond.  Their voters are copied from the
    `previous` result, just as an unresponsive member stays in etcd's own list.
    """
    by_cluster_id: dict[str, MemberList] = {}
    for listing in lists:
        merged = by_cluster_id.get(listing.cluster_id)
        by_cluster_id[listing.cluster_id] = (
            listing if merged is None else _add_members(merged, listing.members)
        )
    if previous is not None and previous.cluster_id in by_cluster_id:
        silent_members = _voters_at(previous, silent_urls)
        by_cluster_id[previous.cluster_id] = _add_members(
            by_cluster_id[previous.cluster_id], silent_members
        )
    return tuple(by_cluster_id.values())


def _voters_at(cluster: Cluster, urls: Collection[str]) -> Iterable[ListedMember]:
    """Yield a member list entry for each voter that has one of these client `urls`."""
    for voter in cluster.voters:
        if set(voter.client_urls) & set(urls):
            yield ListedMember(
                id=voter.id,
                name=voter.name,
                peer_urls=voter.peer_urls,
                client_urls=voter.client_urls,
                learner=False,
            )


def _add_members(listing: MemberList, others: Iterable[ListedMember]) -> MemberList:
    """Return `listing` with the members in `others` added, sorted by ID.  Existing entries win."""
    members = {member.id: member for member in (*others, *listing.members)}
    return evolve(listing, members=tuple(members[member_id] for member_id in sorted(members)))


def choose_cluster(
    lists: Sequence[MemberList], failures: Sequence[str], *, current_id: str, last_found_id: str
) -> Cluster:
    """Return the current cluster from the members' confirmed `lists`.  Raises NotFound.

    `current_id` is the cluster ID that the scheduler last announced, or else the first ID that was
    found.  If it is "", exactly one cluster must respond.  After a reseed the old members may still
    run somewhere, and only the scheduler can tell which cluster is current.

    `last_found_id` is the ID that the last successful lookup returned, or "".  `failures` has one
    line for each member that returned no list, with the reason.
    """
    cluster_ids = sorted({listing.cluster_id for listing in lists})
    if not current_id and len(cluster_ids) > 1:
        raise NotFound(
            f"members of {len(cluster_ids)} clusters answer ({', '.join(cluster_ids)}), and no "
            "scheduler says which one is current: set -admin-urls to the scheduler's address"
        )
    only_responding_id = cluster_ids[0] if cluster_ids else ""
    wanted_id = current_id or only_responding_id
    for listing in lists:
        if listing.cluster_id == wanted_id:
            cluster = Cluster.of(listing)
            if cluster.voters:
                return cluster
    outdated = bool(last_found_id) and _seems_replaced(last_found_id, current_id, cluster_ids)
    raise _not_found(failures, cluster_ids, wanted_id, outdated=outdated)


def _seems_replaced(cluster_id: str, current_id: str, responding_ids: Collection[str]) -> bool:
    """Return whether there is a sign that another cluster has replaced `cluster_id`.

    After a mere outage, clients may keep using a cluster.  They must stop if it was replaced, or
    they could write to its former members.  `current_id` is "" if the current cluster is unknown.
    """
    another_is_current = current_id not in ("", cluster_id)
    only_others_respond = bool(responding_ids) and cluster_id not in responding_ids
    return another_is_current or only_others_respond


def _not_found(
    failures: Sequence[str], cluster_ids: Sequence[str], wanted_id: str, *, outdated: bool
) -> NotFound:
    """Return why the members have sent no usable list of the cluster `wanted_id`."""
    if cluster_ids and wanted_id not in cluster_ids:
        return NotFound(
            f"no member of cluster {wanted_id} answers; a member of cluster {cluster_ids[0]} does, "
            "but the scheduler has not announced that cluster",
            outdated=outdated,
        )
    errors = "; ".join(sorted(set(failures)))
    why = f"cannot read from any member: {errors}" if errors else "it has no running member yet"
    return NotFound(why, outdated=outdated, connection_errors=errors)
