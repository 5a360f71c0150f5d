"""Passing and failing traces for the oracles on gray failures."""

from attrs import evolve

from etcdmesos.simulation import facts as f

RESEED = f.RepairBegun(repair="a reseed", slow_disks=True, intact_for=31.0)
REMOVAL = f.Disrupted(action="the scheduler removes etcd-1", after_fault=False, after_request=False)
CASES = {
    "no_disruption_without_a_fault": (
        (evolve(REMOVAL, after_fault=True), evolve(REMOVAL, after_request=True)),
        (REMOVAL,),
        "the scheduler removes etcd-1, but there was no fault and no request",
    ),
    "a_stuck_member_does_not_serve": (
        (f.ServingReported(member="etcd-1", stuck_for=15.0),),
        (f.ServingReported(member="etcd-1", stuck_for=16.0),),
        "etcd-1 counts as serving, but has applied nothing for 16 s",
    ),
    "no_planned_stop_beside_a_stuck_member": (
        (f.StopPlanned(member="etcd-2", others_stuck_for={"etcd-1": 15.0}),),
        (f.StopPlanned(member="etcd-2", others_stuck_for={"etcd-1": 16.0}),),
        "etcd-2 is stopped, but etcd-1 has applied nothing for 16 s",
    ),
    "only_slow_members_are_blamed": (
        (f.SlownessBlamed(member="etcd-1", fast_for=50.0),),
        (f.SlownessBlamed(member="etcd-1", fast_for=51.0),),
        "etcd-1 is treated as slow, but has been fast for 51 s",
    ),
    "slow_disks_cause_no_repair": (
        (evolve(RESEED, slow_disks=False), evolve(RESEED, intact_for=30.0)),
        (RESEED,),
        "a reseed begins, but the only fault is that all disks are slow",
    ),
}
