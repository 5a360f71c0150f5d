"""This module applies -cluster-size to the record's target size.

The operator's last request must win.  Schedulers are restarted with the same -cluster-size long
after the operator has resized the cluster with a command.  So each value of the flag takes effect
only once.
"""

from __future__ import annotations

from attrs import evolve

from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.state.settings import Settings


def with_cluster_size_flag(record: Record, settings: Settings) -> Record:
    """Return `record` with -cluster-size as its target size, if that value is new.

    Each value takes effect only once.  Otherwise a scheduler that restarts with its old flag would
    undo a resize that the operator has requested since.
    """
    applied_sizes = record.sizes_given or (record.target_size,)
    if settings.cluster_size_given and settings.cluster_size not in applied_sizes:
        size = settings.cluster_size
        return evolve(record, target_size=size, sizes_given=(*applied_sizes, size))
    return evolve(record, sizes_given=applied_sizes)
