"""The model stores these values about the placement of members on agents."""

from __future__ import annotations

import enum
from collections.abc import Mapping

from attrs import frozen

from etcdmesos.cluster.state.settings import Settings
from etcdmesos.mesos.resources import Resource
from etcdmesos.statemachine.asking import doubling


@frozen(kw_only=True)
class Place:
    """Room for one member on one agent, cut out of that agent's offers."""

    offer_ids: tuple[str, ...]
    agent_id: str
    hostname: str
    address: str
    region: str = ""
    zone: str = ""
    attributes: Mapping[str, str] = {}
    peer_port: int
    client_port: int
    metrics_port: int = 0
    """0 for none."""
    resources: tuple[Resource, ...]
    executor_resources: tuple[Resource, ...]
    volume: Resource | None = None
    """The member's volume, or the disk on which to create it; None if the data is in the
    sandbox."""


NO_VOLUME = "its volume is missing"


# How long failures are held against agents, and how long the next member waits after several.
#
# Kept only in memory: another scheduler starts without this knowledge.


class Failure(enum.Enum):
    """What failed on an agent."""

    ADDITION = "addition"
    """etcd did not add a member there, which so never had a task: the agent is not at fault."""
    LAUNCH = "launch"
    """A member was launched there, and never served."""
    MEMBER = "member"
    """A member that had served ended."""


@frozen(kw_only=True)
class AgentFailures:
    """An agent on which something failed."""

    failures: int
    """How many launches and members failed in a row, each soon after the last."""
    until: float
    last: Failure
    ports: frozenset[int] = frozenset()
    """The ports of the members that failed.  Another program may use them, so others are better."""

    @property
    def avoided(self) -> bool:
        """Whether nothing seems to work there, so that any other agent is better.

        That a member served and then ended says little about its agent: the next one may run there
        again, so that it is in the right zone.
        """
        return self.last is Failure.LAUNCH or self.failures > 1


# How long to wait before the next member is added, after several have failed in a row.


@frozen(kw_only=True)
class Attempts:
    """Failed attempts to add a member, on any agent."""

    failures: int = 0
    """Failures in a row: each came soon after the wait for the previous one was over."""
    until: float = 0.0
    """No member is added before this time."""

    def failing(self, settings: Settings, now: float) -> Attempts:
        """The attempts after another failure at `now`.

        One failure says little, so the next attempt follows at once; after that, the pauses grow.
        """
        failures = self.failures + 1 if now < self.until + settings.retry_most else 1
        wait = doubling(settings.retry_first, settings.retry_most, failures - 1)
        return Attempts(failures=failures, until=now + wait)
