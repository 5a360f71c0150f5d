"""A subscription lives as long as its heartbeats come."""

import pytest

from etcdmesos.cluster.state.commands import Revive, Subscribe
from etcdmesos.cluster.state.events import (
    CommandFailed,
    Disconnected,
    OffersReceived,
    Subscribed,
)
from tests.adapters.mesos.conftest import Posted, SchedulerFactory
from tests.adapters.mesos.scripted_master import (
    Peer,
    ScriptedMaster,
    offer,
)

SUBSCRIBE_NEW = Subscribe(framework_id="")


def test_missed_heartbeats_end_a_half_open_connection(
    master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted
) -> None:
    """The subscription ends after three intervals without an event."""

    def script(peer: Peer) -> None:
        peer.subscribed(heartbeat_seconds=0.1)
        peer.hold()

    master.on_subscribe = script
    scheduler = new_scheduler(master.address)
    scheduler.submit(SUBSCRIBE_NEW)
    posted.next(Subscribed)
    reason = posted.next(Disconnected).reason
    assert reason == f"no heartbeat from {master.address} for 0.3 s"
    scheduler.submit(Revive())
    assert posted.next(CommandFailed).reason == "not subscribed"
    posted.assert_no_more_events()
    assert master.types() == ["SUBSCRIBE"]


def test_an_incomplete_event_does_not_count_as_a_heartbeat(
    master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted
) -> None:
    """A wrong frame length would swallow heartbeats forever, so only complete events count."""

    def script(peer: Peer) -> None:
        peer.subscribed(heartbeat_seconds=0.2)
        peer.chunk(b"99999999\n")  # the length of a record that never ends
        for _ in range(100):
            if Disconnected in map(type, posted.all):
                return
            peer.event({"type": "HEARTBEAT"})
            peer._stopping.wait(0.1)

    master.on_subscribe = script
    new_scheduler(master.address).submit(SUBSCRIBE_NEW)
    posted.next(Subscribed)
    assert "no heartbeat" in posted.next(Disconnected).reason


def test_heartbeats_keep_the_subscription(
    master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted
) -> None:
    """Three intervals without an event, or 1.8 s, would end the subscription.

    Only heartbeats come for 2.4 s, and the offer after them must still arrive.
    """

    def script(peer: Peer) -> None:
        peer.subscribed(heartbeat_seconds=0.6)
        for _ in range(24):
            peer.event({"type": "HEARTBEAT"})
            peer._stopping.wait(0.1)
        peer.event({"type": "OFFERS", "offers": {"offers": [offer(1)]}})
        peer.hold()

    master.on_subscribe = script
    new_scheduler(master.address).submit(SUBSCRIBE_NEW)
    posted.next(Subscribed)
    posted.next(OffersReceived)


@pytest.mark.parametrize("interval", [0, -1, "soon", None, float("inf")])
def test_an_invalid_heartbeat_interval_is_ignored(
    master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted, interval: object
) -> None:
    """The default of 15 s is used instead."""

    def script(peer: Peer) -> None:
        peer.subscribed(interval)  # type: ignore[arg-type]
        peer.hold()

    master.on_subscribe = script
    new_scheduler(master.address).submit(SUBSCRIBE_NEW)
    posted.next(Subscribed)
    posted.assert_no_more_events(0.1)
