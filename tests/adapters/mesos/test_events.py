"""Events in the master's stream are translated, and no input crashes the process."""

import base64
import json
import logging
import socket
import time
from typing import Any

import pytest

from etcdmesos.cluster.state.commands import Acknowledge, Revive, Subscribe
from etcdmesos.cluster.state.events import (
    AgentLost,
    CommandDone,
    CommandFailed,
    Disconnected,
    ExecutorLost,
    ExecutorSaid,
    FrameworkRefused,
    InverseOfferRescinded,
    InverseOffersReceived,
    OfferRescinded,
    OffersReceived,
    OperationUpdated,
    Subscribed,
    TaskUpdated,
)
from etcdmesos.mesos import json_text
from etcdmesos.mesos.offers import Unavailability
from etcdmesos.mesos.operations import OperationStatus
from etcdmesos.mesos.tasks import TaskState
from tests.adapters.mesos.conftest import Posted, SchedulerFactory
from tests.adapters.mesos.scripted_master import (
    FRAMEWORK_ID,
    Peer,
    ScriptedMaster,
    offer,
    subscribe_and_hold,
    subscribed_event,
)

SUBSCRIBE_NEW = Subscribe(framework_id="")

STATUS = {
    "task_id": {"value": "t-1"},
    "state": "TASK_RUNNING",
    "agent_id": {"value": "agent-1"},
    "uuid": "8z2sT0y1QyqPp1m6V1c3Zg==",
}
FINAL_OFFER = {"type": "OFFERS", "offers": {"offers": [offer(99)]}}


def subscribe_to(
    master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted, *events: object
) -> None:
    """Subscribe at a master that sends `events` after SUBSCRIBED."""

    def script(peer: Peer) -> None:
        peer.subscribed()
        for event in events:
            peer.event(event)
        peer.hold()

    master.on_subscribe = script
    new_scheduler(master.address).submit(SUBSCRIBE_NEW)
    posted.next(Subscribed)


def test_each_mesos_event_except_heartbeats_is_passed_to_the_scheduler_once(
    master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted
) -> None:
    """`subscribe_to` makes the master send these events.  `posted.next` returns them in order."""
    agent, executor = {"value": "agent-1"}, {"value": "etcd-1"}
    message = {
        "agent_id": agent,
        "executor_id": executor,
        "data": base64.b64encode(b"\x00hi").decode(),
    }
    subscribe_to(
        master,
        new_scheduler,
        posted,
        {"type": "HEARTBEAT"},
        {"type": "OFFERS", "offers": {"offers": [offer(1), offer(2)]}},
        {"type": "RESCIND", "rescind": {"offer_id": {"value": "o-1"}}},
        {"type": "UPDATE", "update": {"status": STATUS}},
        {"type": "MESSAGE", "message": message},
        {"type": "FAILURE", "failure": {"agent_id": agent}},
        {"type": "FAILURE", "failure": {"agent_id": agent, "executor_id": executor, "status": 9}},
        {"type": "FAILURE", "failure": {"agent_id": agent, "executor_id": executor}},
    )
    assert [o.id for o in posted.next(OffersReceived).offers] == ["o-1", "o-2"]
    assert posted.next(OfferRescinded).offer_id == "o-1"
    status = posted.next(TaskUpdated).status
    assert (status.task_id, status.state, status.uuid) == (
        "t-1",
        TaskState.RUNNING,
        STATUS["uuid"],
    )
    executor_message = posted.next(ExecutorSaid)
    assert (executor_message.agent_id, executor_message.executor_id, executor_message.data) == (
        "agent-1",
        "etcd-1",
        b"\x00hi",
    )
    assert posted.next(AgentLost).agent_id == "agent-1"
    executor_lost = ExecutorLost(agent_id="agent-1", executor_id="etcd-1", wait_status=9)
    assert posted.next(ExecutorLost) == executor_lost
    assert posted.next(ExecutorLost).wait_status == -1  # the last FAILURE has no status
    posted.assert_no_more_events()


def test_oversized_messages_are_truncated_and_oversized_data_is_dropped(
    master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted
) -> None:
    """Messages are cut to 2000 characters.  Data is dropped, as it is useless when truncated."""
    long_text = base64.b64encode(bytes(1_000_000)).decode()
    agent, executor = {"value": "agent-1"}, {"value": "etcd-1"}
    message = {"agent_id": agent, "executor_id": executor, "data": long_text}
    subscribe_to(
        master,
        new_scheduler,
        posted,
        {"type": "MESSAGE", "message": message},
        {
            "type": "UPDATE",
            "update": {"status": {**STATUS, "message": long_text, "data": long_text}},
        },
        {"type": "ERROR", "error": {"message": long_text}},
    )
    # The executor's MESSAGE is dropped, so the update is the first event.
    status = posted.next(TaskUpdated).status
    assert (len(status.message), status.data) == (2000, "")
    assert len(posted.next(FrameworkRefused).message) == 2000


def test_an_operations_status_is_posted(
    master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted
) -> None:
    ids = {"operation_id": {"value": "reserve-t-1"}, "agent_id": {"value": "agent-1"}}
    status = {**ids, "state": "OPERATION_FINISHED", "uuid": {"value": STATUS["uuid"]}}
    event = {"type": "UPDATE_OPERATION_STATUS", "update_operation_status": {"status": status}}
    subscribe_to(master, new_scheduler, posted, event)
    assert posted.next(OperationUpdated).status == OperationStatus(
        id="reserve-t-1", state="OPERATION_FINISHED", agent_id="agent-1", uuid=STATUS["uuid"]
    )


@pytest.mark.parametrize(
    "event",
    [
        {},
        [],
        7,
        None,
        "HEARTBEAT",
        {"type": None},
        {"type": "NEW_IN_MESOS_2", "new_in_mesos_2": {}},
        {"type": "CLOSE", "close": {}},
        {"type": "EVENT", "event": {"type": "EVENT"}},
        {"type": "OFFERS"},
        {"type": "OFFERS", "offers": None},
        {"type": "OFFERS", "offers": {"offers": 7}},
        {"type": "RESCIND", "rescind": {}},
        {"type": "UPDATE", "update": {"status": {}}},
        {"type": "UPDATE", "update": {"status": {**STATUS, "state": "TASK_DREAMING"}}},
        {"type": "MESSAGE", "message": {"agent_id": {}, "executor_id": {}, "data": "aGk="}},
        {
            "type": "MESSAGE",
            "message": {
                "agent_id": {"value": "a"},
                "executor_id": {"value": "e"},
                "data": "no base64!",
            },
        },
        {"type": "FAILURE", "failure": {}},
        {"type": "FAILURE", "failure": 7},
        {"type": "UPDATE_OPERATION_STATUS", "update_operation_status": {"status": {}}},
        subscribed_event(),
    ],
)
def test_a_malformed_event_is_logged_and_skipped(
    master: ScriptedMaster,
    new_scheduler: SchedulerFactory,
    posted: Posted,
    caplog: pytest.LogCaptureFixture,
    event: object,
) -> None:
    """The valid `FINAL_OFFER` (o-99) follows the bad event, and must be the next to be posted.

    The last case is a second SUBSCRIBED.
    """
    subscribe_to(master, new_scheduler, posted, event, FINAL_OFFER)
    assert posted.next(OffersReceived).offers[0].id == "o-99"
    skipped = [record for record in caplog.records if record.message.startswith("skipped")]
    assert skipped, caplog.records


def test_a_recordio_frame_that_is_not_json_is_skipped(
    master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted
) -> None:
    """The frame's length is valid, so the stream continues."""

    def script(peer: Peer) -> None:
        peer.subscribed()
        for record in (b"{", b"", b"\xff\xff", b"[" * 200_000):
            peer.chunk(json_text.encode_record(record))
        peer.event(FINAL_OFFER)
        peer.hold()

    master.on_subscribe = script
    new_scheduler(master.address).submit(SUBSCRIBE_NEW)
    posted.next(Subscribed)
    posted.next(OffersReceived)


def test_offers_and_updates_with_invalid_utf8_still_reach_the_scheduler(
    master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted
) -> None:
    """The events are sent in Latin-1, and each invalid byte becomes U+FFFD.

    An offer counts as empty if its resources could not be sent back unchanged.
    """
    city = {"name": "city", "type": "TEXT", "text": {"value": "M\xfcnchen"}}
    reserved = {"name": "cpus", "type": "SCALAR", "scalar": {"value": 1.0}, "role": "\xfc"}
    events = [
        {
            "type": "OFFERS",
            "offers": {"offers": [offer(1, attributes=[city]), offer(2, resources=[reserved])]},
        },
        {"type": "UPDATE", "update": {"status": {**STATUS, "message": "kein Zugriff f\xfcr uns"}}},
    ]

    def script(peer: Peer) -> None:
        peer.subscribed()
        for event in events:
            peer.chunk(
                json_text.encode_record(json.dumps(event, ensure_ascii=False).encode("latin-1"))
            )
        peer.hold()

    master.on_subscribe = script
    new_scheduler(master.address).submit(SUBSCRIBE_NEW)
    posted.next(Subscribed)
    first, second = posted.next(OffersReceived).offers
    assert first.attributes == {"city": "M\ufffdnchen"}
    assert (bool(first.resources), second.resources) == (True, ())
    status = posted.next(TaskUpdated).status
    assert (status.uuid, status.message) == (STATUS["uuid"], "kein Zugriff f\ufffdr uns")


def test_one_bad_offer_does_not_spoil_the_others(
    master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted
) -> None:
    """The bad offer is skipped.

    An OFFERS event with only bad offers is not posted.  `offer(n)` has the ID o-n, and
    `FINAL_OFFER` is o-99.
    """
    bad: list[Any] = [{}, 7, offer(5, resources=[{}]), offer(6, attributes=[{"type": "SCALAR"}])]
    subscribe_to(
        master,
        new_scheduler,
        posted,
        {"type": "OFFERS", "offers": {"offers": [bad[0], offer(1), *bad[1:], offer(2)]}},
        {"type": "OFFERS", "offers": {"offers": bad}},
        FINAL_OFFER,
    )
    assert [o.id for o in posted.next(OffersReceived).offers] == ["o-1", "o-2"]
    assert [o.id for o in posted.next(OffersReceived).offers] == ["o-99"]


def test_the_adapter_acknowledges_a_status_update_only_on_an_acknowledge_command(
    master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted
) -> None:
    """pymesos would acknowledge at once, but the controller must save the update first."""

    def script(peer: Peer) -> None:
        peer.subscribed()
        peer.event({"type": "UPDATE", "update": {"status": STATUS}})
        peer.hold()

    master.on_subscribe = script
    scheduler = new_scheduler(master.address)
    scheduler.submit(SUBSCRIBE_NEW)
    posted.next(Subscribed)
    status = posted.next(TaskUpdated).status
    scheduler.submit(Revive())  # calls are sent in order, so an acknowledgement would be first
    posted.next(CommandDone)
    assert master.types() == ["SUBSCRIBE", "REVIVE"]
    scheduler.submit(Acknowledge(status=status))
    posted.next(CommandDone)
    assert master.wait_for("ACKNOWLEDGE").message["acknowledge"] == {
        key: STATUS[key] for key in ("agent_id", "task_id", "uuid")
    }


def test_inverse_offers_and_their_rescinding_are_passed_to_the_scheduler(
    master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted
) -> None:
    window = {"start": {"nanoseconds": 5 * 10**9}, "duration": {"nanoseconds": 10**9}}
    offer = {"id": {"value": "io-1"}, "agent_id": {"value": "S1"}, "unavailability": window}
    subscribe_to(
        master,
        new_scheduler,
        posted,
        {"type": "INVERSE_OFFERS", "inverse_offers": {"inverse_offers": [offer]}},
        {
            "type": "RESCIND_INVERSE_OFFER",
            "rescind_inverse_offer": {"inverse_offer_id": {"value": "io-1"}},
        },
        FINAL_OFFER,
    )
    (inverse_offer,) = posted.next(InverseOffersReceived).offers
    assert (inverse_offer.id, inverse_offer.agent_id, inverse_offer.window) == (
        "io-1",
        "S1",
        Unavailability(start=5, end=6),
    )
    assert posted.next(InverseOfferRescinded).offer_id == "io-1"


def test_unreadable_inverse_offers_are_declined_at_once(
    master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted
) -> None:
    """These inverse offers have only an ID.  If unanswered, they would stay open."""
    inverse = {"inverse_offers": [{"id": {"value": "io-1"}}, {"id": {"value": "io-2"}}]}
    subscribe_to(
        master,
        new_scheduler,
        posted,
        {"type": "INVERSE_OFFERS", "inverse_offers": inverse},
        FINAL_OFFER,
    )
    posted.next(OffersReceived)
    declined = master.wait_for("DECLINE_INVERSE_OFFERS").message["decline_inverse_offers"]
    assert declined["inverse_offer_ids"] == [{"value": "io-1"}, {"value": "io-2"}]
    posted.assert_no_more_events()


def test_a_mesos_error_event_is_reported_and_ends_the_subscription(
    master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted
) -> None:
    subscribe_to(
        master,
        new_scheduler,
        posted,
        {"type": "ERROR", "error": {"message": "Framework failed over"}},
        FINAL_OFFER,
    )
    assert posted.next(FrameworkRefused).message == "Framework failed over"
    assert posted.next(Disconnected).reason == "the master sent ERROR: Framework failed over"
    posted.assert_no_more_events()


@pytest.mark.parametrize(
    ("last_bytes", "message"),
    [
        (b"", "closed the connection"),  # between two chunks
        (b"5\r\n100\n{\r\n", "closed the connection"),  # inside a record
        (b"ff\r\n100\n{", "closed the connection"),  # inside a chunk
        (b"0\r\n\r\n", "ended the event stream"),  # the last chunk
        (b"zz\r\n", "not an HTTP response"),  # an invalid chunk size
    ],
)
def test_a_closed_event_stream_is_reported_as_one_disconnect_and_later_calls_fail(
    master: ScriptedMaster,
    new_scheduler: SchedulerFactory,
    posted: Posted,
    last_bytes: bytes,
    message: str,
) -> None:
    """The master sends `last_bytes` of the chunked HTTP body, and then closes the connection."""

    def script(peer: Peer) -> None:
        peer.subscribed()
        peer.event(FINAL_OFFER)
        peer.send(last_bytes)

    master.on_subscribe = script
    scheduler = new_scheduler(master.address)
    scheduler.submit(SUBSCRIBE_NEW)
    posted.next(Subscribed)
    posted.next(OffersReceived)
    assert message in posted.next(Disconnected).reason
    scheduler.submit(Revive())
    posted.next(CommandFailed)
    posted.assert_no_more_events()
    assert master.types() == ["SUBSCRIBE"]


def test_a_connection_reset_by_the_master_is_reported_as_a_disconnect(
    master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted
) -> None:

    def script(peer: Peer) -> None:
        peer.subscribed()
        while not posted.all:
            time.sleep(0.01)
        linger_zero = b"\x01\x00\x00\x00\x00\x00\x00\x00"  # closing then sends a TCP reset
        peer._connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, linger_zero)

    master.on_subscribe = script
    new_scheduler(master.address).submit(SUBSCRIBE_NEW)
    posted.next(Subscribed)
    assert "reset by peer" in posted.next(Disconnected).reason


def test_the_scheduler_can_subscribe_again_after_a_malformed_response_from_the_master(
    master: ScriptedMaster,
    new_scheduler: SchedulerFactory,
    posted: Posted,
    caplog: pytest.LogCaptureFixture,
) -> None:
    """The master's garbage is not logged as an error of the scheduler."""
    caplog.set_level(logging.DEBUG)
    scheduler = new_scheduler(master.address)
    master.on_subscribe = lambda peer: peer.send(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: x\r\n\r\n")
    scheduler.submit(SUBSCRIBE_NEW)
    posted.next(Disconnected)
    master.on_subscribe = subscribe_and_hold
    scheduler.submit(Subscribe(framework_id=FRAMEWORK_ID))
    posted.next(Subscribed)
    assert not [record for record in caplog.records if record.levelno >= logging.ERROR]
