"""The real proxy stays with its own cluster.  The oracles judge every write of these scenarios."""

import pytest

from etcdmesos.simulation.faults.proxy import ProxyRestarted
from etcdmesos.simulation.schedule import settle
from etcdmesos.simulation.sweep.operations import lose_data
from tests.simulation.scenarios.proxy_discovery import (
    a_proxy_starts_without_a_record,
    cluster_behind_a_proxy,
    cluster_of_next_write,
    schedulers_swap_addresses,
    the_cluster_is_replaced_behind_a_firewall,
)
from tests.simulation.scenarios.quorum_risks import phase, run_until, saved_record

RESTART = ProxyRestarted(pick=0, seconds=0.0)


@pytest.mark.parametrize("admin_urls", [False, True])
def test_the_proxy_stays_with_its_cluster_when_schedulers_swap_addresses(
    admin_urls: bool,
) -> None:
    """The scheduler moves to another port, and the scheduler of a `staging` cluster with the same
    name takes its address.  No write may reach that cluster, even after the proxy restarts."""
    world = schedulers_swap_addresses(proxy_has_admin_urls=admin_urls)
    assert cluster_of_next_write(world) == saved_record(world).cluster_id
    world.inject(RESTART)
    assert cluster_of_next_write(world) == saved_record(world).cluster_id
    assert not world.proxy.staging.member.raft.state.keys


def test_a_new_proxy_serves_clients_while_the_schedulers_saved_state_is_lost() -> None:
    """The record is deleted, and the proxy restarts.

    A write must get through before the record is rebuilt, and reach the cluster that the rebuilt
    record names.
    """
    world = a_proxy_starts_without_a_record()
    cluster = cluster_of_next_write(world)
    assert phase(world) != "healthy"
    settle(world)
    assert saved_record(world).cluster_id == cluster


def test_proxy_stays_with_the_reseeded_cluster_when_scheduler_state_is_reverted() -> None:
    world = cluster_behind_a_proxy()
    before_the_reseed = world.records.history[-1]
    lose_data(world, 2)
    run_until(world, lambda: bool(saved_record(world).reseeds) and phase(world) == "healthy")
    cluster = cluster_of_next_write(world)
    world.records.restore(before_the_reseed)
    world.run(10.0)
    assert cluster_of_next_write(world) == cluster
    world.inject(RESTART)
    assert cluster_of_next_write(world) == cluster != saved_record(world).cluster_id


@pytest.mark.parametrize("restore", [False, True], ids=["reseed", "restore"])
def test_proxy_finds_the_replacement_cluster_even_if_the_scheduler_is_unreachable(
    restore: bool,
) -> None:
    """A firewall blocks the proxy from the scheduler, while a reseed or restore replaces the
    cluster."""
    world = the_cluster_is_replaced_behind_a_firewall(restore=restore)
    assert cluster_of_next_write(world) == saved_record(world).cluster_id
    assert world.proxy.model.scheduler_failure  # the scheduler is still unreachable
    assert bool(saved_record(world).restores) is restore


def test_a_client_that_keeps_its_connection_is_moved_off_a_frozen_member() -> None:
    world = cluster_behind_a_proxy()
    frozen = world.proxy.connected_member()
    frozen.pause()
    cluster_of_next_write(world)  # fails unless a write gets through the proxy
    assert frozen.running  # the proxy did not need the member to be killed
