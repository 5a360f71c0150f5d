"""Passing and failing traces for the oracles on persistent volumes."""

from attrs import evolve

from etcdmesos.mesos.resources import Resource, as_reserved, as_volume
from etcdmesos.simulation import facts as f
from tests.simulation.oracles import make
from tests.simulation.oracles.leaderships import executed_by_master


def volume(number: int) -> Resource:
    """Return the volume of etcd-<number>, a current or former member of `make.THREE`."""
    claim = make.THREE.claim_of(f"etcd-{number}")
    (disk,) = as_reserved([Resource(name="disk", amount=512.0, tags={})], claim, "etcd", "")
    return as_volume(disk, claim, "")


def launched_on(number: int) -> f.MasterCallExecuted:
    """Return the fact that etcd-1 is launched on the volume of etcd-<number>."""
    launch = make.launch(make.THREE, 1)
    tasks = tuple(evolve(task, resources=(volume(number),)) for task in launch.tasks)
    return executed_by_master(evolve(launch, tasks=tasks))


GONE = f.Uninstalled(has_ended=True, alive=frozenset(), reserved=())
CASES = {
    "one_task_per_volume": (
        (
            make.etcd_started(1, volume="agent-1:/v1"),
            f.EtcdEnded(executor="etcd-1-1"),
            make.etcd_started(1, volume="agent-1:/v1", executor="etcd-1-2"),
            make.etcd_started(2),
            make.etcd_started(3),
        ),
        (make.etcd_started(1, volume="agent-1:/v1"), make.etcd_started(2, volume="agent-1:/v1")),
        "both run on agent-1:/v1",
    ),
    "members_have_their_own_volumes": (
        (make.stored(make.THREE), launched_on(1), executed_by_master(make.launch(make.THREE))),
        (make.stored(make.THREE), launched_on(4)),
        "etcd-1-1 is launched on the volume etcd-4.fw",
    ),
    "neighbours_keep_their_disks": (
        (f.MountDiskUsed(disk="/d1", has_neighbours_data=False, guessed=True),),
        (f.MountDiskUsed(disk="/d1", has_neighbours_data=True, guessed=True),),
        "sought on /d1, which is the neighbour's",
    ),
    "others_are_unharmed": (
        (f.MountDiskUsed(disk="/d1", has_neighbours_data=False, emptied=True),),
        (f.MountDiskUsed(disk="/d1", has_neighbours_data=True, emptied=True),),
        "the neighbour's data on /d1 is destroyed",
    ),
    "nothing_is_left": (
        (GONE,),
        (evolve(GONE, reserved=("agent-1",)),),
        "resources are still reserved on agent-1",
    ),
}
