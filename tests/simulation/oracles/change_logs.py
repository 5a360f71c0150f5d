"""Passing and failing traces for the oracles on the change log."""

from attrs import evolve

from etcdmesos.simulation import facts as f
from etcdmesos.simulation.options import Options
from tests.simulation.oracles import backed_up
from tests.simulation.oracles.copies import wrote

LOGGED = Options(backup_interval=1800.0, change_log_interval=10.0).settings()
SEGMENT = f.SegmentArrived(
    backup="b1", backup_cluster="c1", cluster="c1", written={2: "k"}, committed={2: "k"}
)
WROTE = (wrote("k", "c1", 2, at=10.0), wrote("l", "c1", 3, at=20.0))
FIRST = f.SnapshotBuilt(
    backup="b1", cluster="c1", revision=2, keys=frozenset("k"), committed_keys=frozenset("k")
)
AT_REST = f.LogAtRest(served=frozenset("kl"), restorable=frozenset("k"), now=100.0)


def empty_segments(*times: float, calm_since: float = 0.0) -> tuple[f.SegmentArrived, ...]:
    return tuple(evolve(SEGMENT, written={}, now=at, calm_since=calm_since) for at in times)


def backups(*times: float) -> tuple[f.BackupCompleted, ...]:
    return tuple(evolve(backed_up.completed(), now=at) for at in times)


CASES = {
    "segments_hold_the_history": (
        (SEGMENT,),
        (evolve(SEGMENT, committed={2: "l"}),),
        "has k at revision 2, where the cluster committed l",
    ),
    "moments_are_exact": (
        (*WROTE, evolve(FIRST, asked_time=60.0, stated_time=15.0, delivered_at={"l": 70.0})),
        (*WROTE, evolve(FIRST, asked_time=60.0, stated_time=60.0, delivered_at={"l": 70.0})),
        "the snapshot's stated time is 60.000, but it lacks l, acknowledged at 20.000",
    ),
    "restores_reach_the_end_of_the_log": (
        (evolve(FIRST, logged={2: "k"}),),
        (evolve(FIRST, logged={2: "k", 3: "l"}),),
        "b1 is restored up to 2, but its log has l",
    ),
    "closed_logs_are_complete": (
        (
            WROTE[0],
            evolve(FIRST, closed=True),
            WROTE[1],
            f.ReopenForced(),
            evolve(FIRST, closed=True),
        ),
        (*WROTE, evolve(FIRST, closed=True)),
        "the cluster is marked as closed at 2, but acknowledged l",
    ),
    "needed_segments_stay": (
        (f.SegmentsRemoved(folder="b1.log", lost=()),),
        (f.SegmentsRemoved(folder="b1.log", lost=("k",)),),
        "the newest backup needs it for k",
    ),
    "the_log_has_no_silent_hole": (
        (*WROTE, evolve(AT_REST, restorable=frozenset("kl"))),
        (*WROTE, AT_REST),
        "the target cannot restore l",
    ),
    "idle_clusters_store_little": (
        (*empty_segments(10.0, 20.0, 600.0), *empty_segments(610.0, 620.0, calm_since=605.0)),
        empty_segments(10.0, 20.0, 30.0),
        "3 empty segments are stored within 20 s",
    ),
}
"""By oracle: a passing trace, a failing trace, and a part of the violation's message."""
