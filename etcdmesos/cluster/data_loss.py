"""Reseeds and automatic restores may lose writes.  Each is a finding until an operator has
acknowledged it."""

from __future__ import annotations

from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.state.reseed import Reseeded
from etcdmesos.units import iso


def unacknowledged(record: Record) -> list[Reason]:
    """The possible losses that no operator has acknowledged, oldest first."""
    return [
        Reason(
            Code.DATA_LOSS,
            operation="reseed" if isinstance(one, Reseeded) else "restore",
            at=iso(one.at),
            revision=one.revision,
        )
        for one in record.recoveries
        if one.unacknowledged
    ]
