"""Simple failures, each of which is timed to expose one planted bug.

Each takes the step functions under test (`cores`), and returns its world before the faults heal.
"""

from itertools import combinations

from etcdmesos.cluster.queries.members import reachable_members
from etcdmesos.simulation.faults.base import cut_links
from etcdmesos.simulation.faults.schedulers import SchedulerKilled, SchedulerReplaced, StoreAway
from etcdmesos.simulation.options import Cores, Options
from etcdmesos.simulation.world import World
from tests.simulation.scenarios.quorum_risks import (
    executors_by_member,
    healthy_cluster,
    phase,
    run_until,
    saved_record,
)


def a_member_dies_while_zookeeper_is_away(cores: Cores | None = None) -> World:
    """The scheduler's session outlasts the outage."""
    world = World(Options(seed=1, session_timeout=20.0), cores)
    world.start()
    run_until(world, lambda: phase(world) == "healthy")
    world.inject(StoreAway(pick=0, seconds=8.0))
    world.run(1.0)
    executors_by_member(world)["etcd-1"].kill()
    world.run(20.0)
    return world


def a_replaced_scheduler_wakes_up(cores: Cores | None = None) -> World:
    world = healthy_cluster(cores, agents=4, cluster_size=3)
    world.inject(SchedulerReplaced(pick=0, seconds=5.0))
    world.run(30.0)
    return world


def a_third_dies_before_two_are_replaced(cores: Cores | None = None) -> World:
    """Two of five members have been removed from etcd's list when a third member dies."""
    world = healthy_cluster(cores, agents=5)
    for name in ("etcd-1", "etcd-2"):
        host = executors_by_member(world)[name].container.host.name
        world.mesos.power_off(host)
        world.mesos.mark_agent_gone(host)
    run_until(world, lambda: len(saved_record(world).members) == 3)
    executors_by_member(world)["etcd-3"].kill()
    world.run(30.0)
    return world


def the_volume_of_a_removed_member_returns(cores: Cores | None = None) -> World:
    """The removed member's agent is the only one with room for the next member."""
    world = healthy_cluster(cores, agents=3, cluster_size=3, volume_size=1024.0)
    world.mesos.power_off(executors_by_member(world)["etcd-1"].container.host.name)
    run_until(world, lambda: saved_record(world).member("etcd-1") is None)
    return world


def a_learner_dies(cores: Cores | None = None) -> World:
    world = healthy_cluster(cores, agents=4, cluster_size=3)
    for agent in world.mesos.agents:
        world.mesos.fail_next_launch(agent)
    world.operator.replace(0)
    world.run(30.0)
    return world


def the_master_rejects_a_launch(cores: Cores | None = None) -> World:
    world = healthy_cluster(cores, agents=4, cluster_size=3)
    world.mesos.registry.launches_to_refuse = 1
    world.operator.replace(0)
    world.run(30.0)
    return world


def the_master_fails_over_while_a_reseed_waits(cores: Cores | None = None) -> World:
    world = healthy_cluster(
        cores,
        agents=4,
        cluster_size=3,
        reseed_policy="timeout",
        reseed_timeout=40.0,
        ping_timeout=1.0,
    )
    for name in ("etcd-1", "etcd-2"):
        world.mesos.power_off(executors_by_member(world)[name].container.host.name)
    world.run(30.0)
    world.mesos.fail_over(down=1.0)
    world.run(80.0)
    return world


def the_majority_is_briefly_cut_off_twice(cores: Cores | None = None) -> World:
    """Mesos cannot reach two members, and quorum is lost twice for less than the reseed timeout."""
    world = healthy_cluster(
        cores,
        agents=4,
        cluster_size=3,
        reseed_policy="timeout",
        reseed_timeout=40.0,
        ping_timeout=1.0,
    )
    hosts = [executors_by_member(world)[name].container.host.name for name in ("etcd-1", "etcd-2")]
    survivor = executors_by_member(world)["etcd-3"].container.host.name
    cut_links(world, [(host, "master") for host in hosts])
    for _ in range(2):
        heal = cut_links(world, combinations((*hosts, survivor), 2))
        world.run(30.0)
        heal()
        world.run(15.0)
    return world


def a_member_with_constraints_is_replaced(cores: Cores | None = None) -> World:
    """Only every other agent meets the constraint."""
    world = healthy_cluster(cores, agents=8, cluster_size=3, zones=1, constraints="half:LIKE:a")
    for _ in range(2):
        world.operator.replace(pick=0)
        world.run(40.0)
    return world


def a_backup_is_requested_beside_a_learner(cores: Cores | None = None) -> World:
    """The learner needs a while to fetch the large database."""
    world = healthy_cluster(
        cores, agents=5, cluster_size=3, backup_interval=1800.0, database_bytes=5 * 10**8
    )
    world.run(120.0)
    world.operator.resize(5)
    run_until(world, lambda: len(world.etcd.processes) == 4)
    world.operator.back_up()
    world.run(20.0)
    return world


def a_successor_waits_for_a_silent_agent(cores: Cores | None = None) -> World:
    """The new master does not know one member's task, and another member is known to be gone."""
    world = healthy_cluster(cores, agents=7)
    first, second = (executors_by_member(world)[f"etcd-{n}"].container.host.name for n in (1, 2))
    world.mesos.power_off(second)
    world.mesos.fail_over()
    world.run(15.0)
    world.inject(SchedulerKilled(pick=0, seconds=5.0))
    world.mesos.power_off(first)
    world.mesos.mark_agent_gone(first)
    world.run(60.0)
    return world


def all_machines_return_in_turn(cores: Cores | None = None) -> World:
    """They are cut off for longer than the reseed timeout, and return a shorter time apart."""
    world = healthy_cluster(
        cores,
        agents=3,
        cluster_size=3,
        reseed_policy="timeout",
        reseed_timeout=40.0,
        ping_timeout=1.0,
    )
    hosts = list(world.mesos.agents)
    heal_peers = cut_links(world, combinations(hosts, 2))
    heals = [cut_links(world, [(host, "master")]) for host in hosts]
    world.run(100.0)
    heals[0]()
    run_until(world, lambda: bool(reachable_members(world.scheduler.model)))
    world.run(10.0)
    for heal in (heal_peers, *heals[1:]):
        heal()
    return world


ALL = (
    a_member_dies_while_zookeeper_is_away,
    a_replaced_scheduler_wakes_up,
    a_third_dies_before_two_are_replaced,
    the_volume_of_a_removed_member_returns,
    a_learner_dies,
    the_master_rejects_a_launch,
    the_master_fails_over_while_a_reseed_waits,
    the_majority_is_briefly_cut_off_twice,
    a_member_with_constraints_is_replaced,
    a_backup_is_requested_beside_a_learner,
    a_successor_waits_for_a_silent_agent,
    all_machines_return_in_turn,
)
