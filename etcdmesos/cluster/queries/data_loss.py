"""Reseeds, automatic restores and some rebuilds may lose writes.

Each possible loss is reported as a finding until an operator acknowledges it.
"""

from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.state.reseed import CompletedReseed
from etcdmesos.units import iso


def unacknowledged_losses(record: Record) -> list[Reason]:
    """Return the possible data losses that no operator has acknowledged, oldest first."""
    at, earlier = record.doubtful_rebuild_at, "reseed or restore"
    rebuild = Reason(Code.DATA_LOSS, operation="rebuild", at=iso(at), earlier=earlier, revision=0)
    return ([rebuild] if at else []) + [
        Reason(
            Code.DATA_LOSS,
            operation="reseed" if isinstance(recovery, CompletedReseed) else "restore",
            at=iso(recovery.at),
            revision=recovery.revision,
        )
        for recovery in record.recoveries
        if recovery.unacknowledged
    ]
