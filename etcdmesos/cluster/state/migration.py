"""The state of external members, and of a move into or out of Mesos.

All but `AdoptionView` is saved in the record, with Unix times.
"""

import enum

from attrs import frozen

from etcdmesos.etcd.members import FoundCluster


@frozen(kw_only=True)
class ExternalUrls:
    """An external member has these addresses instead of a task."""

    peer_urls: tuple[str, ...]
    client_url: str = ""
    """The scheduler probes the member at this URL, which is "" until the member has started."""


class MoveStage(enum.Enum):
    """A move passes through these stages, which `statecharts/move.yaml` describes."""

    IN = "in"
    """External members are replaced one by one.  The last stays until the operator confirms."""
    FINISHING = "finishing"
    """The last external member is being replaced."""
    OUT = "out"
    """One member on Mesos leaves for each external member that has caught up."""


@frozen(kw_only=True)
class Invitation:
    """The operator will start this external member as soon as it is in etcd's member list."""

    name: str
    peer_url: str


@frozen(kw_only=True)
class RemovedExternalMember:
    """This external member was removed from the cluster, so the operator may stop it."""

    name: str
    client_url: str
    since: float


@frozen(kw_only=True)
class Move:
    """The cluster is moving into or out of Mesos."""

    stage: MoveStage
    began: float
    invited: Invitation | None = None


@frozen(kw_only=True)
class AdoptionView:
    """The last inspection of the external cluster that -adopt names.  It is not saved."""

    found_cluster: FoundCluster | None = None
    found_at: float = 0.0
    failure: str = ""
    """Why the cluster was not found."""
    failed_learners: int = 0
    """How many learners in a row failed to take the place of an external member."""
