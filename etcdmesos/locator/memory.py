"""What a proxy remembers across restarts, and the signs that it is out of date.

The cluster may have been replaced while the proxy was not running, and its former members may still
serve.  A sign of a successor is therefore enough to forget it, and no proof is needed.
"""

from collections.abc import Mapping

from attrs import frozen

from etcdmesos.etcd.members import MemberList
from etcdmesos.locator.announcement import Announcement
from etcdmesos.locator.hints import Generation, MasterView


@frozen(kw_only=True)
class Memory:
    """The identity of a cluster, and the addresses that lead to it without the master."""

    cluster_id: str
    generation: Generation
    admin_urls: tuple[str, ...]
    """The schedulers' URLs that the master last listed."""
    client_urls: tuple[str, ...]
    client_url_by_id: Mapping[str, str]
    corrupt_member_ids: frozenset[str]

    def as_announcement(self) -> Announcement:
        """Return the part of the memory that a scheduler would announce."""
        return Announcement(
            cluster_id=self.cluster_id,
            generation=self.generation,
            client_urls=self.client_urls,
            client_url_by_id=self.client_url_by_id,
            corrupt_member_ids=self.corrupt_member_ids,
        )


def master_shows_successor(memory: Memory, view: MasterView) -> bool:
    """Return whether the master lists another installation, or a task of a later generation.

    An empty list shows nothing, because a new master lists no frameworks at first.
    """
    own = memory.generation
    if view.framework_ids and own.framework_id not in view.framework_ids:
        return True
    return any(
        task.generation.framework_id != own.framework_id or own.precedes(task.generation)
        for task in view.tasks
    )


def scheduler_shows_successor(memory: Memory, view: MasterView, announcement: Announcement) -> bool:
    """Return whether another installation has a cluster, and the master does not list ours."""
    own_id = memory.generation.framework_id
    is_other_installation = announcement.generation.framework_id not in ("", own_id)
    has_cluster = announcement.knows_cluster and bool(announcement.cluster_id)
    return is_other_installation and has_cluster and own_id not in view.framework_ids


def members_show_successor(
    memory: Memory, view: MasterView, lists_by_url: Mapping[str, MemberList]
) -> bool:
    """Return whether a member responds for another cluster that is not known to be a former one.

    A seed keeps its task and address, so the generation of a remembered member proves nothing.
    """
    former_urls = {
        task.client_url for task in view.tasks if task.generation.precedes(memory.generation)
    }.difference(memory.client_urls)
    return any(
        listing.cluster_id != memory.cluster_id and url not in former_urls
        for url, listing in lists_by_url.items()
    )
