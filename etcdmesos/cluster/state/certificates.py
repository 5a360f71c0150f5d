"""The scheduler's in-memory state of the members' TLS certificates."""

from __future__ import annotations

import math

from attrs import frozen

from etcdmesos.protocol.orders import CertificateReport


@frozen(kw_only=True)
class CertificateView:
    """What one executor has reported about its certificates."""

    epoch: int
    """The view is invalid in a later epoch, as another scheduler may have renewed the
    certificates."""
    report: CertificateReport | None = None
    clock_offset: float = 0.0
    """The agent's clock was this many seconds ahead when the report arrived."""
    asked_at: float = -math.inf
    """When the executor was last asked for a report."""
    times_asked: int = 0
