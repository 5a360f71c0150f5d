"""The requests of a lookup.  They go through `Sources`, so that the simulation can answer them."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Any, Protocol

from etcdmesos.errors import Unavailable
from etcdmesos.etcd.members import MemberList
from etcdmesos.mesos.master_state import ListedFramework
from etcdmesos.mesos.tasks import TaskState

Frameworks = Sequence[ListedFramework]


class StillReading(Unavailable):
    """The master has not answered yet.  The read continues, and a later lookup gets its result."""


class SchedulerBusy(Unavailable):
    """The scheduler has refused a request, because it gets too many."""


class SchedulerSilent(Unavailable):
    """The scheduler's machine has not answered the connection, so it may be off."""


class Sources(Protocol):
    """Each request raises Unavailable if it fails."""

    def scheduler_stats(self, url: str) -> Any:
        """Return the parsed body of GET /stats."""

    def frameworks(self, name: str) -> Frameworks:
        """Search for the frameworks of this name.  The master lists all its agents for that."""

    def frameworks_with_id(self, name: str, framework_id: str) -> Frameworks:
        """Return the framework with this name and ID, if there is one.  That is a small read."""

    def agent_count(self) -> int:
        """Return how many agents the last search has listed, or 0 before the first one."""

    def member_list(self, url: str) -> MemberList:
        """Return the member list, as confirmed by a quorum."""

    def master_address(self) -> str:
        """Return the leading master's address, for messages."""


def read_frameworks(
    sources: Sources,
    name: str,
    known_ids: Iterable[str],
    *,
    cluster_serves: bool,
    claim_search: Callable[[], bool],
) -> Frameworks:
    """Read the known frameworks, and search by name only if they may have a successor.

    `claim_search` returns whether a search may begin now.  Raises Unavailable.
    """
    by_id = {
        framework.id: framework
        for framework_id in sorted(known_ids)
        for framework in sources.frameworks_with_id(name, framework_id)
    }
    known = tuple(by_id.values())
    has_scheduler = any(framework.active for framework in known)
    has_members = any(task.state is TaskState.RUNNING for each in known for task in each.tasks)
    is_in_use = has_members and (has_scheduler or cluster_serves)
    return known if is_in_use or not claim_search() else sources.frameworks(name)
