"""Reseeds and automatic restores may lose writes.  Each is a finding until an operator has
acknowledged it."""

from __future__ import annotations

from attrs import evolve

from etcdmesos.cluster.observe.operator import accepted, not_now, refused
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import Context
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


def take_acknowledge(context: Context) -> Context:
    """Record that an operator knows about the writes that may be missing."""
    record = context.model.record
    if blocker := not_now(context):
        return refused(context, blocker)
    if not (losses := unacknowledged(record)):
        return accepted(context, "there is no data loss to acknowledge")
    context = context.update_record(
        reseeds=tuple(evolve(one, unacknowledged=False) for one in record.reseeds),
        restores=tuple(evolve(one, unacknowledged=False) for one in record.restores),
    )
    which = " and ".join(f"the {one.about['operation']} at {one.about['at']}" for one in losses)
    return accepted(context, f"acknowledged that {which} may have lost writes")
