"""What the record contains about members outside, and about the cluster's way in or out.

Values only.  Times are Unix times.
"""

from __future__ import annotations

import enum

from attrs import frozen


@frozen(kw_only=True)
class Outside:
    """Where a member serves that is no task of ours."""

    peer_urls: tuple[str, ...]
    client_url: str = ""
    """Where this scheduler asks it; "" until it has started."""


class MoveStage(enum.Enum):
    """The stages of a move; `statecharts/move.yaml` says what leads from one to the next."""

    IN = "in"
    """Outsiders are replaced one by one; the last one stays until the operator says so."""
    FINISHING = "finishing"
    """The last one is replaced, too."""
    OUT = "out"
    """Members here leave, one for each outsider that has caught up."""


@frozen(kw_only=True)
class Invitation:
    """The operator will start this member outside, as soon as it is on etcd's list."""

    name: str
    peer_url: str


@frozen(kw_only=True)
class LeftOutside:
    """An outsider that is no member any more, so that it may be stopped."""

    name: str
    client_url: str
    since: float


@frozen(kw_only=True)
class Move:
    """The cluster is on its way in or out."""

    stage: MoveStage
    began: float
    invited: Invitation | None = None
