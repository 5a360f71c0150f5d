"""Which oracles go on judging after a fault has lost the record, or rolled it back.

The others compare a record with the ones before it, or with what was launched, so they would blame
the scheduler for the fault.
"""

from __future__ import annotations

from etcdmesos.simulation.invariants import Invariant
from etcdmesos.simulation.judging import Oracle
from etcdmesos.simulation.oracles import (
    corruption,
    data,
    members,
    reconfiguration,
    reseeding,
    tasks,
)

__all__ = ["needs_no_record"]

INVARIANTS = (
    Invariant.WRITES,
    Invariant.NEWEST_COPY,
    Invariant.CHANGE_LOG,
    Invariant.FAILED_OVER,
    Invariant.HEALTHY,
    Invariant.LIVENESS,
    Invariant.WHY,
    Invariant.HEADLINE,
    Invariant.OFFERS,
    Invariant.EXECUTOR,
)
"""All oracles of these."""
OTHERS = (
    corruption.only_the_damaged_are_marked,
    corruption.damaged_members_leave,
    corruption.alarms_outlast_the_damage,
    data.volumes_of_members_stay,
    members.no_bootstrap_beside_backups,
    members.removed_members_stay_away,
    reconfiguration.members_join_as_learners,
    reconfiguration.one_change_is_under_way,
    reconfiguration.changes_follow_a_reading,
    reconfiguration.changes_are_on_record,
    reconfiguration.removals_leave_a_quorum,
    reseeding.only_copies_are_forced,
    reseeding.the_held_stay_down,
    tasks.one_task_per_volume,
    tasks.no_stray_survives,
)


def needs_no_record(oracle: Oracle) -> bool:
    """Whether its verdict holds whatever happened to earlier records."""
    return oracle.invariant in INVARIANTS or oracle.judge in OTHERS
