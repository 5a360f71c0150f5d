"""Oracles on gray failures.  `gray_watch.py` says which members really are stuck or slow."""

from collections.abc import Iterator

from etcdmesos.simulation.facts import RepairBegun, ServingReported, SlownessBlamed, StopPlanned
from etcdmesos.simulation.invariants import Invariant
from etcdmesos.simulation.oracles.books import Ledger, oracle
from etcdmesos.simulation.oracles.knowledge import STUCK_SECONDS

PROBES_TO_NOTICE = 5
"""The scheduler gets this many probe intervals to notice a change."""
PROBES_TO_CLEAR = 15
"""The scheduler gets this many to see that a member is fast again.  One response proves little."""
RECOVERY_SECONDS = 20.0
"""The scheduler may still act on a fault that ended this long ago."""


@oracle(Invariant.STUCK, ServingReported)
def a_stuck_member_does_not_serve(ledger: Ledger, fact: ServingReported) -> Iterator[str]:
    """Check that a member that has applied none of the committed writes for 5 s and five probe
    intervals is not reported as serving."""
    if fact.stuck_for > _plus_detection_time(ledger, STUCK_SECONDS):
        yield f"{fact.member} counts as serving, but has applied nothing for {fact.stuck_for:.0f} s"


@oracle(Invariant.STUCK, StopPlanned)
def no_planned_stop_beside_a_stuck_member(ledger: Ledger, fact: StopPlanned) -> Iterator[str]:
    """Check that no voter is restarted or defragmented while another voter has long applied
    nothing."""
    for name, seconds in fact.others_stuck_for.items():
        if seconds > _plus_detection_time(ledger, STUCK_SECONDS):
            yield f"{fact.member} is stopped, but {name} has applied nothing for {seconds:.0f} s"


@oracle(Invariant.SLOW, SlownessBlamed)
def only_slow_members_are_blamed(ledger: Ledger, fact: SlownessBlamed) -> Iterator[str]:
    """Check that a member is replaced, or loses the leadership, for slowness only if a fault has
    just slowed down its own disk or process."""
    if fact.fast_for > RECOVERY_SECONDS + PROBES_TO_CLEAR * ledger.settings.probe_interval:
        yield f"{fact.member} is treated as slow, but has been fast for {fact.fast_for:.0f} s"


@oracle(Invariant.SLOW, RepairBegun)
def slow_disks_cause_no_repair(ledger: Ledger, fact: RepairBegun) -> Iterator[str]:
    """Check that no voter is replaced, and no reseed begins, if the only fault is that all disks
    are slow."""
    if fact.slow_disks and fact.intact_for > _plus_detection_time(ledger, RECOVERY_SECONDS):
        yield f"{fact.repair} begins, but the only fault is that all disks are slow"


def _plus_detection_time(ledger: Ledger, seconds: float) -> float:
    """Return `seconds` plus the time that the scheduler's probes may need to notice a change."""
    return seconds + PROBES_TO_NOTICE * ledger.settings.probe_interval
