"""The scheduler stops waiting as soon as the cause is gone.

The oracles check that no acknowledged write is lost.
"""

from typing import Any

import pytest
from attrs import evolve

from etcdmesos.cluster.state.settings import ReseedPolicy
from etcdmesos.cluster.status.why import why
from etcdmesos.protocol import orders
from etcdmesos.simulation.faults.addresses import AddressesChanged
from etcdmesos.simulation.faults.base import cause_failure, on_executor_command
from etcdmesos.simulation.faults.majorities import hosts_with_executors
from etcdmesos.simulation.faults.records import RecordLost
from etcdmesos.simulation.oracles.writes import liveness_problem
from etcdmesos.simulation.schedule import settle
from etcdmesos.simulation.sweep.operations import lose_data
from etcdmesos.simulation.world import World
from tests.simulation.scenarios.address_changes import (
    change_addresses,
    cluster_without_spare_agent,
    the_newest_copies_are_readdressed,
)
from tests.simulation.scenarios.quorum_risks import (
    executors_by_member,
    phase,
    run_until,
    saved_record,
)

SHORT_WAIT = 50.0
"""Seconds: far less than -reseed-timeout."""


def status_text(world: World) -> str:
    assert world.scheduler.model is not None
    return why(world.scheduler.model, world.scheduler.now)


@pytest.mark.parametrize(
    ("size", "count", "new_ids", "options"),
    [
        (1, 1, False, {}),
        (1, 1, True, {"volume_size": 1024.0}),
        (3, 2, False, {"volume_size": 1024.0}),
        (3, 2, True, {"reseed_policy": ReseedPolicy.PROVEN}),
        (3, 3, False, {"backup_interval": 1800.0, "restore_automatic": True}),
        (5, 3, True, {"tls": True}),
    ],
)
def test_scheduler_reseeds_at_once_if_most_members_ip_addresses_change(
    size: int, count: int, new_ids: bool, options: dict[str, Any]
) -> None:
    """`count` of `size` machines reboot with new addresses, and with new agent IDs if `new_ids`.

    The old cluster provably cannot serve again, so the reseed does not wait for its timeout of
    240 s.
    """
    world = cluster_without_spare_agent(size, **options)
    change_addresses(world, count, new_ids=new_ids)
    world.run(SHORT_WAIT)
    assert [reseed.proven_stopped for reseed in saved_record(world).reseeds] == [True], status_text(
        world
    )
    settle(world, 300.0)
    assert phase(world) == "healthy"


def test_a_reseed_uses_the_member_with_the_newest_data_even_if_its_address_changed() -> None:
    """Two of three machines get new addresses, and the third member has missed some writes."""
    world = the_newest_copies_are_readdressed()
    settle(world, 300.0)
    seed = saved_record(world).member(saved_record(world).reseeds[0].member)
    assert seed is not None
    assert seed.host != seed.hostname  # only a machine with a new address differs from its name


def test_cluster_heals_at_once_without_a_reseed_if_one_members_ip_address_changes() -> None:
    world = cluster_without_spare_agent(3)
    change_addresses(world, 1)
    world.run(SHORT_WAIT)
    assert (phase(world), saved_record(world).generation) == ("healthy", 1)


def test_status_still_reports_changed_member_addresses_after_a_failover() -> None:
    """Two of three machines reboot with new addresses, and no automatic reseed is allowed."""
    world = cluster_without_spare_agent(3, auto_reseed=False)
    change_addresses(world, 2)
    world.run(SHORT_WAIT)
    world.restart_schedulers()
    world.run(300.0)
    assert saved_record(world).generation == 1  # no reseed
    assert status_text(world).count("its address changed") == 2
    assert "resources" not in status_text(world)


def test_missing_backups_block_an_automatic_reseed_after_scheduler_state_loss() -> None:
    """The record is lost, and then all addresses change.

    The backups might have newer data, so with -reseed-policy=proven the reseed waits for the
    operator.
    """
    world = cluster_without_spare_agent(
        3, reseed_policy=ReseedPolicy.PROVEN, operator=False, backup_interval=1800.0
    )
    world.storage.bare = True  # the backup target is unmounted, and looks empty
    world.inject(RecordLost(pick=0, seconds=0.0))
    world.run(30.0)
    change_addresses(world, 3)
    world.run(SHORT_WAIT)
    assert "if this cluster had a backup, it is missing" in status_text(world)
    settled, model = world.observer.final_state(), world.scheduler.model
    # The oracles accept this wait only in a world without an operator who follows advice.
    assert not liveness_problem(settled, model)
    assert "data is usable" in liveness_problem(evolve(settled, operator=True), model)
    world.operator.reseed()
    run_until(world, lambda: phase(world) == "healthy")


def test_a_reseed_waits_for_a_member_whose_host_is_rebooting() -> None:
    """Two of three addresses change, which requires a reseed.

    The third machine is off and may have the newest data, so the reseed waits for it.
    """
    world = cluster_without_spare_agent(3)
    late = hosts_with_executors(world)[0]
    change_addresses(world, 2)
    world.mesos.power_off(late)
    world.run(2 * SHORT_WAIT)
    assert saved_record(world).attempted_generation == 1  # no reseed has begun
    world.mesos.power_on(late)
    world.run(SHORT_WAIT)
    assert saved_record(world).reseed_count == 1, status_text(world)


def test_the_data_of_former_members_is_inspected_after_their_addresses_change() -> None:
    """Two of three machines are off for 100 s, so a reseed replaces their members.

    They return with new addresses and agent IDs, and the scheduler must read the revision of their
    data.
    """
    world = cluster_without_spare_agent(3, reseed_policy="timeout", reseed_timeout=20.0)
    world.inject(AddressesChanged(pick=3, seconds=100.0))  # 3 spares one machine, and gives new IDs
    run_until(world, lambda: len(saved_record(world).leftovers) == 2)
    run_until(world, lambda: all(leftover.revision for leftover in saved_record(world).leftovers))
    settle(world, 300.0)


@pytest.mark.parametrize("lost_after", [0.0, 12.0])
def test_cluster_recovers_if_all_addresses_change_and_scheduler_state_is_lost(
    lost_after: float,
) -> None:
    """The record is lost while the machines are off, or when tasks already hold their data."""
    world = cluster_without_spare_agent(3, volume_size=1024.0)
    change_addresses(world, 3)
    world.run(lost_after)
    world.inject(RecordLost(pick=0, seconds=0.0))
    world.run(SHORT_WAIT)
    settle(world, 400.0)
    assert (phase(world), saved_record(world).reseed_count) == ("healthy", 1)


@pytest.mark.parametrize("victim", ["scheduler", "executor", "disk"])
@pytest.mark.parametrize("command", [orders.MeasureCopy, orders.Seed])
def test_a_reseed_caused_by_an_ip_address_change_finishes_despite_an_interruption(
    command: type[orders.Order], victim: str
) -> None:
    """The only member gets a new address, so it is reseeded.

    Just after `command` is sent to its executor, the scheduler or the executor is killed, or the
    disk is full for 10 s.
    """
    world = cluster_without_spare_agent(1)
    on_executor_command(
        world,
        command,
        lambda sent: world.clock.call_after(0.01, cause_failure, world, victim, sent.task_id, 10.0),
    )
    change_addresses(world, 1)
    world.run(SHORT_WAIT)
    settle(world, 900.0)
    assert (phase(world), saved_record(world).reseed_count) == ("healthy", 1)


def test_an_earlier_restart_of_the_surviving_member_does_not_delay_a_reseed() -> None:
    """etcd-3 restarts, and soon afterwards the other two members lose their data.

    They are known to be dead, so the reseed must happen well before its timeout of 240 s.
    """
    world = cluster_without_spare_agent(3)
    executors_by_member(world)["etcd-3"].kill()
    world.run(20.0)
    assert phase(world) == "healthy"
    lose_data(world, 2)
    world.run(SHORT_WAIT)
    assert [reseed.member for reseed in saved_record(world).reseeds] == ["etcd-3"], status_text(
        world
    )


def test_status_says_a_restarted_member_waits_for_quorum_not_for_resources() -> None:
    world = cluster_without_spare_agent(3)
    first, *_ = machines = hosts_with_executors(world)
    for machine in machines:
        world.mesos.power_off(machine)
    world.mesos.power_on(first)
    run_until(world, lambda: "waiting for a quorum" in status_text(world))
    assert "resources" not in status_text(world)
