"""Says which faults are disasters.  All others are ordinary, in any number and combination."""

from collections.abc import Iterable

from etcdmesos.simulation.accidents import Fault

_MAJORITY_LOST = """
    MajorityKilled MajorityLosesPower MajorityCutOff MajorityLostInPlace MajorityWithoutEtcd
    TimeOutInterrupted SurvivorStandsStill SurvivorsDiskFull SurvivorsDataDamaged HitAtOrder
    OldQuorumReturns OrderOvertaken OutageWhileSeeding ReseededMemberDies DeclaredDeadReturn
    AdminPortBlocked AllExecutorsKilled AllPowerLost EverybodyEnds EverybodyKilled PowerCut
    StaggeredPowerCut SurvivorOlderThanBackup HitDuringRestore TargetFailsRestore OperatorSetsBack
    OperatorGoesBack FrameworkRemoved DrainedAgentsReboot PortsTakenAfterPowerCut"""
_RECORD_LOST = "RecordLost RecordRolledBack ProxyRestartedWithoutRecord"
_AGENTS_CHANGED = "AddressesChanged AgentsGetNewIds VolumesForgotten"
_DISKS_LOST = "DatabasesDamaged DataMovedAside DisksMountedLate"
_MAJORITY_AND_RECORD_LOST = "RecordLostInPowerCut RecordLostWithoutTarget RecordLostWithAgentGone"

DISASTERS = {
    **dict.fromkeys(f"{_MAJORITY_LOST} {_RECORD_LOST} {_AGENTS_CHANGED} {_DISKS_LOST}".split(), 1),
    **dict.fromkeys(_MAJORITY_AND_RECORD_LOST.split(), 2),
}
"""The number of disasters that each of these faults counts as."""


def count_disasters(faults: Iterable[Fault]) -> int:
    """Count the disasters.  A wrong value stays until it is found, so each further one counts."""
    names = [fault.name for fault in faults]
    return sum(DISASTERS.get(name, 0) for name in names) + max(0, names.count("DataDiffers") - 1)
