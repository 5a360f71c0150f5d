"""The requests of a lookup.  They go through `Sources`, so that the simulation can answer them."""

from collections.abc import Sequence
from typing import Any, Protocol

from etcdmesos.errors import Unavailable
from etcdmesos.etcd.members import MemberList
from etcdmesos.mesos.master_state import ListedFramework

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
