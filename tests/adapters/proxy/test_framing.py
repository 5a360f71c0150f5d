"""The ends of messages and frames are found, however the network splits the bytes."""

from itertools import accumulate

import pytest
from hyperframe import frame
from hypothesis import given
from hypothesis import strategies as st

from etcdmesos.adapters.proxy.framing import GOAWAY, Http1Messages, Http2Frames
from tests.adapters.proxy.messages import SETTINGS, draw_split

GET = b"GET /version HTTP/1.1\r\nConnection: Keep-Alive\r\n\r\n"
MESSAGES = [
    GET,
    b"POST /v3/kv/put HTTP/1.1\r\ncontent-length: %d\r\n\r\n%s" % (len(GET), GET),
    b"HTTP/1.1 204 No Content\r\n\r\n",
    (
        b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"
        b"a\r\n123\r\n0\r\n\r\n\r\n0\r\nGrpc-Trailer-Content-Type: application/grpc\r\n\r\n"
    ),
]
INDIVISIBLE = [
    frame.DataFrame(1).serialize(),
    frame.DataFrame(1, b"x" * 30).serialize(),
    frame.HeadersFrame(1, b"ab", flags=["END_HEADERS"]).serialize(),
    frame.HeadersFrame(1, b"a").serialize()
    + frame.ContinuationFrame(1, b"b", flags=["END_HEADERS"]).serialize(),
]


@given(st.lists(st.sampled_from(MESSAGES)), st.data())
def test_http1_messages_are_counted(messages, data):
    """The messages are fed in random pieces.  `ends` has the offset at which each message ends."""
    stream, ends = b"".join(messages), [0, *accumulate(map(len, messages))]
    counter = Http1Messages()
    pieces = draw_split(data, stream)
    for piece, end in zip(pieces, accumulate(map(len, pieces)), strict=True):
        counter.feed(piece)
        assert counter.between_messages == (end in ends)
    assert counter.completed == len(messages)


def test_a_100_continue_is_not_counted_as_a_completed_response():
    """`MESSAGES[-1]` is a complete chunked response, and the only one that counts."""
    counter = Http1Messages()
    counter.feed(b"HTTP/1.1 100 Continue\r\n\r\n" + MESSAGES[-1])
    assert (counter.completed, counter.between_messages) == (1, True)


@pytest.mark.parametrize(
    "head",
    [
        b"\x16\x03\x01",
        b"PRI * HTTP/2.0",
        b"GET / HTTP/1.0",
        b"HEAD / HTTP/1.1",
        b"GET / HTTP/1.1\r\nConnection: close",
        b"GET /v3/watch HTTP/1.1\r\nConnection: Upgrade",
        b"POST / HTTP/1.1\r\nContent-Length: -40",
        b"POST / HTTP/1.1\r\nContent-Length: many",
        b"POST / HTTP/1.1\r\nContent-Length: " + b"9" * 30,
        b"HTTP/1.1 200 OK",
    ],
)
def test_a_connection_with_unparsable_http_is_never_moved_to_another_member(head):
    """After each `head`, the proxy cannot tell where a message ends or whether another may follow.

    A connection is moved only while `between_messages` is true, which a valid GET must not restore.
    """
    counter = Http1Messages()
    counter.feed(head + b"\r\n\r\n" + GET)
    assert not counter.between_messages


@given(st.lists(st.sampled_from(INDIVISIBLE)), st.data())
def test_one_goaway_is_inserted_at_the_first_legal_position(units, data):
    """Each unit is a frame, or a HEADERS frame with its CONTINUATION, which nothing may split.

    The GOAWAY is requested at a random offset, and must appear at the next end of a unit.
    """
    stream = SETTINGS + b"".join(units)
    requested_offset = data.draw(st.integers(0, len(stream)))
    frames = Http2Frames(lambda *_: None)
    sent = b"".join(map(frames.forward, draw_split(data, stream[:requested_offset])))
    frames.to_insert.append(GOAWAY)
    sent += b"".join(map(frames.forward, draw_split(data, stream[requested_offset:])))
    insert_offset = next(
        end for end in accumulate(map(len, [SETTINGS, *units])) if end >= requested_offset
    )
    goaway = frame.GoAwayFrame(last_stream_id=2**31 - 1).serialize()
    assert sent == stream[:insert_offset] + goaway + stream[insert_offset:]
