"""The event stream may come in any pieces, and large events cost linear work."""

import contextlib
import json
import select
import socket
import tracemalloc
from collections.abc import Callable
from typing import Any

import pytest

from etcdmesos.adapters.mesos.http import MasterAddress
from etcdmesos.adapters.mesos.stream import EventStream, StreamEnded
from etcdmesos.cluster.state.commands import Subscribe
from etcdmesos.cluster.state.events import (
    Event,
    OffersReceived,
)
from etcdmesos.mesos import json_text
from tests.adapters.mesos.conftest import Posted, SchedulerFactory
from tests.adapters.mesos.scripted_master import (
    STREAM_ID,
    Peer,
    ScriptedMaster,
    offer,
    subscribed_event,
)
from tests.support.waiting import LIMIT

SUBSCRIBE_NEW = Subscribe(framework_id="")


class _Collector:
    """Reads an EventStream for a test."""

    stream_id: str | None = None

    def __init__(self) -> None:
        self.events: list[object] = []

    def gen_request(self) -> bytes:
        return b"POST / HTTP/1.1\r\n\r\n"

    def process_event(self, event: object) -> None:
        self.events.append(event)

    def on_close(self) -> None:
        pass


def _read_in_pieces(
    *pieces: bytes, read: Callable[[EventStream], None] = EventStream.read
) -> list[object]:
    """Return the events that an EventStream decodes when it reads `pieces` one at a time."""
    collector = _Collector()
    with contextlib.ExitStack() as stack:
        listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        address = MasterAddress("127.0.0.1", listener.getsockname()[1])
        stream = stack.enter_context(contextlib.closing(EventStream(address, collector)))
        peer = stack.enter_context(listener.accept()[0])
        peer.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        for piece in filter(None, pieces):
            peer.sendall(piece)
            assert select.select([stream.fileno()], [], [], LIMIT)[0]
            read(stream)
        peer.close()
        assert select.select([stream.fileno()], [], [], LIMIT)[0]
        with pytest.raises(StreamEnded):
            stream.read()
    return collector.events


def _stream_response(*events: object) -> bytes:
    head = f"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\nMesos-Stream-Id: {STREAM_ID}\r\n\r\n"
    records = b"".join(json_text.encode_record(json.dumps(event).encode()) for event in events)
    middle = len(records) // 2  # puts a chunk boundary inside a record
    chunks = [b"%x\r\n%b\r\n" % (len(p), p) for p in (records[:middle], records[middle:])]
    return head.encode() + b"".join(chunks)


def test_the_same_events_are_decoded_wherever_the_byte_stream_is_split() -> None:
    """The stream is split in two at every byte, and also into single bytes."""
    events = [subscribed_event(), {"type": "HEARTBEAT"}, {"type": "HEARTBEAT"}]
    response = _stream_response(*events)
    for offset in range(len(response)):
        assert _read_in_pieces(response[:offset], response[offset:]) == events, offset
    assert (
        _read_in_pieces(*(response[offset : offset + 1] for offset in range(len(response))))
        == events
    )


def _offers_event(megabytes: int) -> dict[str, Any]:
    offers = [offer(n, attributes=[]) for n in range(megabytes * 1024 * 1024 // 330)]
    return {"type": "OFFERS", "offers": {"offers": offers}}


def test_an_offers_event_of_several_megabytes_is_delivered(
    master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted
) -> None:
    """A large cluster sends all its offers in one event."""
    event = _offers_event(8)
    record = json_text.encode_record(json.dumps(event).encode())
    assert len(record) > 7 * 1024 * 1024

    def script(peer: Peer) -> None:
        peer.subscribed()
        peer.chunk(record)
        peer.hold()

    master.on_subscribe = script
    new_scheduler(master.address).submit(SUBSCRIBE_NEW)
    _assert_offers_arrive(posted, len(event["offers"]["offers"]))


def _assert_offers_arrive(posted: Posted, count: int) -> None:
    event: Event = posted.next(Event, 60)
    while not isinstance(event, OffersReceived):
        event = posted.next(Event, 60)
    assert len(event.offers) == count


def _bytes_allocated_to_read(event_bytes: int) -> int:
    """Read one event in small pieces, and add up the most that each read has allocated at once."""
    allocated = []

    def read(stream: EventStream) -> None:
        # Only new blocks are traced, so a buffer that is copied or resized counts in full.
        tracemalloc.start()
        try:
            stream.read()
            allocated.append(tracemalloc.get_traced_memory()[1])
        finally:
            tracemalloc.stop()

    event = {"type": "HEARTBEAT", "padding": "x" * event_bytes}
    response = _stream_response(event)
    size = 4096  # what pymesos reads at once
    pieces = (response[offset : offset + size] for offset in range(0, len(response), size))
    assert _read_in_pieces(*pieces, read=read) == [event]
    return sum(allocated)


def test_reading_a_large_event_in_small_pieces_takes_linear_work() -> None:
    """Four times the bytes cost four times the copies.  A quadratic decoder makes that sixteen."""
    megabyte = 1024 * 1024
    assert _bytes_allocated_to_read(4 * megabyte) < 6 * _bytes_allocated_to_read(megabyte)
