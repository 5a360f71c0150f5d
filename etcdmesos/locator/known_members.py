"""Asks the members for etcd's member list, unless a proxy can do without it.

Listing the members takes a TLS handshake and several requests.  Thousands of proxies would stall a
member with that, and they would all do it just when another member has failed.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence

from attrs import define, evolve

from etcdmesos.errors import Unavailable
from etcdmesos.etcd.members import MemberList
from etcdmesos.locator.announcement import Announcement
from etcdmesos.locator.choice import Cluster, NotFound, Voter, choose_cluster, merge_partial_lists
from etcdmesos.locator.lookup_sources import Sources
from etcdmesos.locator.master_schedule import MasterSchedule


@define
class KnownMembers:
    """What a finder has learned from the members."""

    _sources: Sources
    _clock: Callable[[], float]
    _master_schedule: MasterSchedule
    last_found: Cluster | None = None
    followed: Announcement | None = None
    """The announcement that `last_found` is based on, if any."""
    responding_ids: frozenset[str] = frozenset()
    """The IDs of the clusters that responded to the last lookup."""
    responding_since: float = 0.0
    _last_url: str = ""

    def cluster(self, current_id: str) -> Cluster | None:
        """Return the last cluster found, if it is the current one and has responded."""
        found = self.last_found
        is_current = found is not None and found.cluster_id == current_id
        return found if is_current and current_id in self.responding_ids else None

    def follow(self, announcement: Announcement, members_serve: bool | None) -> Cluster:
        """Return the announced cluster, and ask the members only if needed.  Raises NotFound.

        `members_serve` is the result of the caller's own checks, or None if it makes none.
        """
        cluster_id = announcement.cluster_id
        known = self.cluster(cluster_id)
        followed = None if members_serve is None else self.followed
        cluster = None
        if known and followed and not announcement.confirmed:
            if not members_serve:
                raise NotFound(f"no member serves: {announcement.status_message}")
            return known
        if known and followed and members_serve:
            cluster = _with_announced_changes(known, followed, announcement)
        if cluster is None:
            lists, failures = self.ask(announcement.client_urls, cluster_id)
            cluster = self.choose(lists, failures, cluster_id)
        self.followed = announcement
        return cluster

    def ask(
        self, urls: Iterable[str], current_id: str, *, asks_all: bool = False
    ) -> tuple[Mapping[str, MemberList], Mapping[str, str]]:
        """Ask each member for the member list, and return the lists and the errors by URL.

        Stop at the first complete list of the current cluster, unless `asks_all`.
        """
        lists: dict[str, MemberList] = {}
        failures: dict[str, str] = {}
        # Begin with the member that responded last, because each dead one costs a timeout.
        for url in sorted(dict.fromkeys(urls), key=lambda url: url != self._last_url):
            try:
                lists[url] = self._sources.member_list(url)
            except Unavailable as error:
                failures[url] = f"{url}: {error}"
                continue
            if lists[url].cluster_id == current_id and not asks_all:
                self._last_url = url
                if lists[url].whole:
                    break
        cluster_ids = frozenset(listing.cluster_id for listing in lists.values())
        if cluster_ids != self.responding_ids:
            self.responding_ids = cluster_ids
            self.responding_since = self._clock()
            if current_id not in cluster_ids:  # it may have been replaced
                self._master_schedule.read_soon(self._clock())
        return lists, failures

    def choose(
        self, by_url: Mapping[str, MemberList], failures: Mapping[str, str], current_id: str
    ) -> Cluster:
        """Return the current cluster from the members' responses.  Raises NotFound."""
        lists: Sequence[MemberList] = tuple(by_url.values())
        if not all(listing.whole for listing in lists):
            # Some members have listed only themselves, so combine the lists of each cluster.
            lists = merge_partial_lists(lists, self.last_found, failures)
        errors = tuple(failures.values())
        last_found_id = self.last_found.cluster_id if self.last_found else ""
        return choose_cluster(lists, errors, current_id=current_id, last_found_id=last_found_id)


def _with_announced_changes(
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
