"""The scheduler repairs members that are stuck or slow, and leaves all others alone."""

import math

import pytest

from etcdmesos.cluster.status.report import current_findings
from etcdmesos.cluster.status.verdict import verdict
from etcdmesos.simulation.faults import Fault
from etcdmesos.simulation.faults.gray import (
    MemberDistant,
    SchedulerStarved,
    delay_disks,
    starve_of_cpu,
)
from etcdmesos.simulation.schedule import settle
from etcdmesos.simulation.world import World
from tests.simulation.scenarios.slow_members import (
    UNTIL_HEALED,
    a_followers_disk_hangs,
    all_disks_are_slow,
    followers,
    leader,
    member_names,
    stable_cluster,
)


def status_verdict(world: World) -> dict[str, str]:
    return verdict(world.scheduler.model, world.scheduler.now)


def members_with_findings(world: World) -> set[str]:
    findings = current_findings(world.scheduler.model, world.scheduler.now)
    return {finding.member for finding in findings if finding.member}


@pytest.mark.parametrize("leads", [False, True], ids=["follower", "leader"])
def test_a_member_whose_disk_hangs_is_reported_and_replaced(leads: bool) -> None:
    world = stable_cluster()
    stuck = leader(world) if leads else followers(world)[0]
    delay_disks(world, [stuck.host], math.inf, UNTIL_HEALED)
    world.run(15.0)
    assert status_verdict(world)["state"] == "at_risk"
    assert members_with_findings(world) == {stuck.options.name}
    world.run(105.0)
    assert stuck.options.name not in member_names(world)
    assert status_verdict(world)["state"] == "healthy"


def test_no_other_member_is_restarted_while_a_disk_hangs() -> None:
    """One follower's disk hangs, and the operator requests a restart of the other follower.

    That restart would stop all writes, so it must wait.
    """
    world = a_followers_disk_hangs()
    # A task ID that ends in "-1" is a member's first task.
    assert [executor.core.model.task.id[-2:] for executor in world.executors.running] == ["-1"] * 3
    assert status_verdict(world)["writable"]


@pytest.mark.parametrize("cause", ["cpu", "disk"])
def test_a_slow_leader_loses_the_leadership_and_is_later_replaced(cause: str) -> None:
    world = stable_cluster()
    slow = leader(world)
    if cause == "cpu":
        starve_of_cpu(world, slow.host, UNTIL_HEALED)
    else:
        delay_disks(world, [slow.host], 0.3, UNTIL_HEALED)  # each fsync takes 0.3 s longer
    world.run(45.0)
    successor = leader(world)
    assert successor is not slow
    assert members_with_findings(world) == {slow.options.name}
    world.run(330.0)
    assert slow.options.name not in member_names(world)
    assert leader(world) is successor
    assert status_verdict(world)["state"] == "healthy"


def test_the_proxy_moves_its_client_off_a_cpu_starved_follower() -> None:
    world = stable_cluster(proxy=True)
    slow = world.proxy.connected_member()
    if slow is leader(world):
        world.operator.move_leader()
        world.run(10.0)
    assert slow is world.proxy.connected_member() is not leader(world)
    starve_of_cpu(world, slow.host, UNTIL_HEALED)
    world.run(45.0)
    assert world.proxy.connected_member() not in (slow, None)


@pytest.mark.parametrize("delay", [1.5, 5.0, 20.0])
def test_slow_disks_on_all_members_are_reported_and_not_repaired(delay: float) -> None:
    """Every fsync of every member takes `delay` seconds longer, so a replacement would not help."""
    world = all_disks_are_slow(delay=delay)
    processes = list(world.etcd.processes)
    for _ in range(50):
        world.run(7.0)
        assert "slow" in status_verdict(world)["text"]
        # The state is checked only for the shortest delay.
        assert delay > 1.5 or status_verdict(world)["state"] == "at_risk"
    settle(world)
    assert world.etcd.processes == processes  # no etcd was restarted
    assert member_names(world) == ["etcd-1", "etcd-2", "etcd-3"]


@pytest.mark.parametrize("kind", [MemberDistant, SchedulerStarved])
def test_status_stays_healthy_with_a_high_latency_etcd_leader_or_a_slow_scheduler(
    kind: type[Fault],
) -> None:
    """The leader's messages take 150 ms longer, or the scheduler reads its probes up to 450 ms
    late.  Neither is a slow member, so the leader must stay."""
    world = stable_cluster()
    first = leader(world)
    assert world.inject(kind(pick=world.etcd.processes.index(first), seconds=UNTIL_HEALED))
    for _ in range(20):
        world.run(5.0)
        assert status_verdict(world)["state"] == "healthy"
        assert leader(world) is first
