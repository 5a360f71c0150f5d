"""Reseeds and automatic restores may lose writes.

Each possible loss is reported as a finding until an operator acknowledges it.
"""

from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.state.reseed import CompletedReseed
from etcdmesos.units import iso


def unacknowledged_losses(record: Record) -> list[Reason]:
    """Return the possible data losses that no operator has acknowledged, oldest first."""
    return [
        Reason(
            Code.DATA_LOSS,
            operation="reseed" if isinstance(recovery, CompletedReseed) else "restore",
            at=iso(recovery.at),
            revision=recovery.revision,
        )
        for recovery in record.recoveries
        if recovery.unacknowledged
    ]
