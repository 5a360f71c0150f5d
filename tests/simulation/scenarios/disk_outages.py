"""Scenarios in which every etcd is down for a while, although no disk is lost.

Each takes the step functions under test (`cores`), and returns its world before the faults heal.
"""

from etcdmesos.simulation.faults.disks import AllDisksFillUp, EtcdsCrashInTurn
from etcdmesos.simulation.options import Cores
from etcdmesos.simulation.world import World
from tests.simulation.scenarios.quorum_risks import (
    executors_by_member,
    healthy_cluster,
    phase,
    run_until,
    saved_record,
)


def etcds_crash_in_turn(cores: Cores | None = None, seconds: float = 20.0) -> World:
    """Two members were replaced.  They crash while the third replays its log, and does not list
    them yet."""
    world = healthy_cluster(cores, agents=5, cluster_size=3)
    for lost, new in (("etcd-1", "etcd-4"), ("etcd-2", "etcd-5")):
        executors_by_member(world)[lost].kill()
        run_until(world, lambda new=new: saved_record(world).member(new) is not None)
        run_until(world, lambda: phase(world) == "healthy")
    world.inject(EtcdsCrashInTurn(seconds=seconds))
    world.run(seconds + 30.0)
    return world


def all_disks_are_full(cores: Cores | None = None, seconds: float = 120.0) -> World:
    """The agents keep the sandboxes of finished tasks until their disks fill up."""
    world = healthy_cluster(cores, agents=3, cluster_size=3, keeps_sandboxes=True)
    run_until(world, lambda: world.workload.acknowledged >= 5)
    world.inject(AllDisksFillUp(seconds=seconds))
    world.run(seconds)
    return world
