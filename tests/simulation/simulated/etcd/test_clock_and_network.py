"""Tests of the simulation's clock, network and disks."""

from random import Random
from typing import Any

import pytest

from etcdmesos.simulation.engine.clock import Clock
from etcdmesos.simulation.engine.hosts import Hosts
from etcdmesos.simulation.engine.network import CallFailure, Exchange, Network
from etcdmesos.simulation.invariants import ImpossibleWorld, Runaway


class Echo:
    """Answers every request with itself."""

    def __init__(self) -> None:
        self.received: list[Any] = []

    def receive(self, request: Any, exchange: Exchange) -> None:
        self.received.append(request)
        exchange.reply(request)


@pytest.fixture
def network() -> Network:
    network = Network(Clock(), Random(1))
    for endpoint in ("a", "b", "c"):
        network.add_endpoint(endpoint)
    return network


def test_callbacks_run_in_the_order_of_their_due_times() -> None:
    """Callbacks with the same time run in the order of scheduling, and cancelled ones never run."""
    clock = Clock()
    seen: list[str] = []
    clock.call_at(2.0, seen.append, "c")
    clock.call_at(1.0, seen.append, "a")
    clock.call_at(2.0, seen.append, "d")
    clock.call_at(1.0, seen.append, "b")
    never = clock.call_at(1.5, seen.append, "never")
    never.cancel()
    clock.run_until(5.0)
    assert seen == ["a", "b", "c", "d"]
    assert clock.now == 5.0
    clock.call_at(1.0, seen.append, "late")  # a time in the past means now
    assert clock.next_time() == 5.0
    assert [clock.step(), clock.step()] == [True, False]  # one callback was left


def test_clock_raises_an_error_on_an_endless_loop_of_callbacks() -> None:
    clock = Clock()

    def reschedule() -> None:
        clock.call_after(0.0, reschedule)

    reschedule()
    with pytest.raises(Runaway):
        clock.run_until(1.0, calls_max=1000)


def test_cutting_a_link_drops_new_messages_and_those_in_transit(network: Network) -> None:
    """A one-way cut spares the other direction.

    By default, healing delivers no dropped message.
    """
    seen: list[str] = []
    network.deliver("a", "b", seen.append, "before")
    network.clock.run_until(1.0)
    network.deliver("a", "b", seen.append, "in transit")
    network.cut("a", "b", one_way=True)
    network.deliver("a", "b", seen.append, "cut")
    network.deliver("b", "a", seen.append, "the other way")
    network.deliver("a", "c", seen.append, "elsewhere")
    network.clock.run_until(2.0)
    network.heal_all()
    network.clock.run_until(3.0)
    assert sorted(seen) == ["before", "elsewhere", "the other way"]


def test_messages_are_delivered_late_if_a_cut_link_is_repaired_soon_enough(
    network: Network,
) -> None:
    """This models TCP, which retransmits for 15 s.

    The first cut lasts 5 s, and the second 54 s.
    """
    network.retransmit_probability = 1.0
    seen: list[str] = []
    network.cut("a", "b")
    network.deliver("a", "b", seen.append, "late")
    network.clock.run_until(5.0)
    network.heal("a", "b")
    network.clock.run_until(6.0)
    assert seen == ["late"]
    network.cut("a", "b")
    network.deliver("a", "b", seen.append, "too late")
    network.clock.run_until(60.0)
    network.heal("a", "b")
    network.clock.run_until(61.0)
    assert seen == ["late"]


def test_a_partition_separates_groups_and_isolation_cuts_off_one_endpoint(network: Network) -> None:
    network.partition(("a",), ("b", "c"))
    assert network.connected("b", "c")
    assert not network.is_open("a", "b")
    assert not network.is_open("c", "a")
    network.heal_all()
    network.isolate("c")
    assert network.connected("a", "b")
    assert not network.connected("a", "c")
    with pytest.raises(ImpossibleWorld):
        network.add_endpoint("a")  # the fixture has already added "a"


def test_each_call_ends_once_with_a_response_or_a_failure(network: Network) -> None:
    """Each call has a timeout of 1 s.  The first succeeds, and the other three fail."""
    echo = Echo()
    answers: list[Any] = []
    assert network.listen("b", 1, echo)
    assert not network.listen("b", 1, Echo())

    def call(port: int = 1) -> None:
        network.call("a", ("b", port), "hello", 1.0, answers.append)

    call()
    network.clock.run_until(2.0)
    call(2)  # nothing listens on port 2
    network.clock.run_until(4.0)
    network.cut("b", "a", one_way=True)  # no connection can be opened
    call()
    network.clock.run_until(6.0)
    network.heal_all()
    network.set_extra_latency("a", "b", 0.5)
    call()
    network.clock.run_until(6.7)
    network.cut("a", "b")  # the request has arrived, but the reply has not
    network.clock.run_until(8.0)
    assert answers == [
        "hello",
        CallFailure.REFUSED,
        CallFailure.NO_CONNECTION,
        CallFailure.NO_ANSWER,
    ]
    assert echo.received == ["hello", "hello"]


def test_files_can_be_renamed_copied_and_deleted_and_survive_a_power_cut() -> None:
    clock = Clock()
    network = Network(clock, Random(1))
    hosts = Hosts(clock, network, Random(1))
    host = hosts.add("a")

    class Page:
        def copy(self) -> Page:
            return Page()

    page = Page()
    host.disk.write("/x", page)
    host.disk.rename("/x", "/y")
    host.disk.copy("/y", "/z")
    host.power_off()
    host.power_on()
    assert host.disk.paths == ("/y", "/z")
    assert host.disk.read("/y") is page
    assert host.disk.read("/z") is not page
    with pytest.raises(ImpossibleWorld):
        host.disk.write("/z", page)  # the path exists
    host.disk.delete("/z")
    assert host.disk.read("/z") is None
    host.disk.stalled_until = 3.0
    assert host.disk.fsync_seconds() > 3.0
    host.disk.stalled_until = 0.0
    assert host.disk.impaired  # that fsync still waits
