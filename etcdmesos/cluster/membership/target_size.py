"""TODO."""

from __future__ import annotations

from attrs import evolve

from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.state.settings import Settings


def with_size_given(record: Record, settings: Settings) -> Record:
    """`record` with this scheduler's -cluster-size, if that value is given for the first time."""
    given = record.sizes_given or (record.target_size,)
    if settings.cluster_size_given and settings.cluster_size not in given:
        size = settings.cluster_size
        return evolve(record, target_size=size, sizes_given=(*given, size))
    return evolve(record, sizes_given=given)
