"""Members that Mesos or the record has lost track of keep their data while it may be needed."""

import pytest

from etcdmesos.simulation.faults.dead_ends import (
    GC_DELAY_SECONDS,
    AgentsGetNewIds,
    DrainedAgentsReboot,
)
from etcdmesos.simulation.faults.records import RecordLost, RecordRolledBack
from etcdmesos.simulation.schedule import healthy
from etcdmesos.simulation.simulated.etcd.world import EtcdClient
from etcdmesos.simulation.world import World
from tests.simulation.scenarios.dead_ends import (
    VOLUMES,
    assert_ends_healthy,
    cluster_with_writes,
    served_keys,
    wait_until,
)
from tests.simulation.scenarios.lost_records import request_rebuild
from tests.simulation.scenarios.quorum_risks import saved_record
from tests.simulation.scenarios.slow_members import leader

PICK_ETCD_2_AND_3 = 3
"""With this `pick`, AgentsGetNewIds affects the agents of all members but the first."""


def reseed_without_a_majority_whose_agents_have_new_ids(world: World) -> None:
    """Cut two members off, which go on taking writes, and wait for the reseed from the third."""
    cut_off = [executor.container.host.name for executor in world.executors.running[1:]]
    url = next(m.client_url for m in saved_record(world).members if m.hostname in cut_off)
    others = tuple(name for name in world.network.endpoints if name not in cut_off)
    world.network.partition(tuple(cut_off), others)
    assert world.inject(AgentsGetNewIds(pick=PICK_ETCD_2_AND_3, seconds=200.0))
    wait_until(world, lambda: saved_record(world).reseeds and healthy(world))
    key = world.workload.next_key()
    client = EtcdClient(world.network, cut_off[0], 2.0)
    client.put(url, key, lambda answer: world.observer.on_write_acknowledged(key, answer))
    wait_until(world, lambda: key in world.ledger.acknowledged, 5.0)


def lose_record_while_no_etcd_answers(world: World) -> None:
    """Kill the members and freeze the former ones, whose data the rebuild then fails to read.

    One member's machine is off, so the rebuild waits until those attempts are over.
    """
    world.mesos.power_off(saved_record(world).members[-1].hostname)
    assert world.inject(RecordLost(pick=0, seconds=0.0))
    for executor in list(world.executors.running):
        if executor.container.agent_id == world.mesos.agent_id(executor.container.host.name):
            executor.kill()
        else:
            executor.etcd.pause()
    world.network.heal_all()
    world.run(5.0)
    wait_until(world, lambda: saved_record(world).served)


@pytest.mark.parametrize("rebuild", ["none", "beside a quorum", "from the disks"])
def test_a_replaced_majority_that_no_command_reaches_is_stopped_and_its_writes_are_kept(
    rebuild: str,
) -> None:
    """Mesos deletes the sandboxes of an agent's former ID, even while etcd serves from them."""
    world, _ = cluster_with_writes(agents=5, reseed_policy="timeout")
    save = len(world.records.history) - 1
    reseed_without_a_majority_whose_agents_have_new_ids(world)
    if rebuild == "beside a quorum":
        assert world.inject(RecordRolledBack(pick=save, seconds=0.0))
    if rebuild == "from the disks":
        lose_record_while_no_etcd_answers(world)
    world.heal()
    world.run(GC_DELAY_SECONDS + 201.0)
    assert_ends_healthy(world, set())
    assert len({etcd.cluster_id for etcd in world.etcd.processes}) == 1
    kept = {key for keys in world.observer.copies.readable_key_sets() for key in keys}
    assert kept >= world.ledger.acknowledged.keys()
    assert [bool(leftover.revision) for leftover in saved_record(world).leftovers] == [True, True]


def test_a_rebuild_does_not_stop_serving_members_whose_agents_have_new_ids() -> None:
    """Its tasks only read the data, which may be that of the current cluster."""
    world, writes = cluster_with_writes()
    etcds = list(world.etcd.processes)
    assert world.inject(AgentsGetNewIds(pick=0, seconds=0.0))
    assert world.inject(RecordLost(pick=0, seconds=0.0))
    world.run(5.0)
    wait_until(world, lambda: any(kept.launches for kept in saved_record(world).leftovers))
    world.run(30.0)
    assert list(world.etcd.processes) == etcds
    assert writes <= served_keys(world)


def lose_the_majority_before_a_learner_gets_the_log(world: World) -> None:
    """Drain and reboot the agents of all members but the first, which must not be the leader."""
    spared = world.executors.running[0].etcd
    if spared is leader(world):
        world.operator.move_leader()
        wait_until(world, lambda: not spared.raft.leadership and healthy(world))
    assert world.inject(DrainedAgentsReboot(pick=1, seconds=1.0))
    world.run(0.1)  # the learner is in etcd's list by now, but has not started
    leader(world).pause()


def test_a_learner_that_a_rebuilt_record_lacks_keeps_its_volume_while_etcd_lists_it() -> None:
    """The only readable member list is from before the learner was added."""
    world, writes = cluster_with_writes(
        agents=4, auto_reseed=False, reseed_policy="timeout", **VOLUMES
    )
    lose_the_majority_before_a_learner_gets_the_log(world)
    world.run(20.0)
    for executor in list(world.executors.running):
        executor.kill()
    world.run(10.0)
    assert world.inject(RecordLost(pick=0, seconds=0.0))
    request_rebuild(world)
    world.run(5.0)
    wait_until(world, lambda: saved_record(world).served)
    assert [leftover.name for leftover in saved_record(world).leftovers] == ["etcd-4"]
    world.run(10.0)
    assert_ends_healthy(world, writes)


@pytest.mark.parametrize("disks", [{}, VOLUMES], ids=["sandboxes", "volumes"])
def test_a_rebuild_does_not_take_members_for_dead_whose_agents_have_new_ids(disks):
    """The tasks that should read their data fail, because the members still use it."""
    world, writes = cluster_with_writes(**disks)
    assert world.inject(AgentsGetNewIds(pick=PICK_ETCD_2_AND_3, seconds=0.2))
    assert world.inject(RecordLost(pick=0, seconds=0.0))
    world.run(5.0)
    wait_until(world, lambda: saved_record(world).served)
    world.run(5.0)
    assert world.scheduler.model.availability.writable
    assert_ends_healthy(world, writes)
