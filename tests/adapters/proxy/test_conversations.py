"""Only unanswered writes are failed, however a client encodes and the network splits them."""

import math
import random

import hpack
import pytest
from hyperframe import frame
from hypothesis import given
from hypothesis import strategies as st

from etcdmesos.adapters.etcd.client import etcd3
from etcdmesos.adapters.proxy.conversations import (
    INSPECTED_BYTES,
    TIMEOUT_RESPONSE,
    Http1Conversation,
    Http2Conversation,
)
from etcdmesos.adapters.proxy.framing import GOAWAY
from etcdmesos.proxy.routing import Period
from tests.adapters.proxy.messages import (
    HTTP_OK,
    PREFACE,
    PUT_METHOD,
    SETTINGS,
    draw_split,
    grpc_message,
    grpc_request,
    json_request,
    reset_frames,
    timeout_responses,
)

rpc = etcd3.etcdrpc
READ = rpc.RequestOp(request_range=rpc.RangeRequest(key=b"\x12\x02\x12\0" * 50))
WRITE = rpc.RequestOp(request_put=rpc.PutRequest(key=b"key", value=bytes(20_000)))
DELETE = rpc.RequestOp(request_delete_range=rpc.DeleteRangeRequest(key=b"key"))
COMPARE = rpc.Compare(key=b"key")


def transaction(**fields):
    return "/etcdserverpb.KV/Txn", grpc_message(rpc.TxnRequest(**fields).SerializeToString())


WRITES = [
    (PUT_METHOD, grpc_message()),
    ("/etcdserverpb.Lease/LeaseGrant", grpc_message()),
    transaction(compare=[COMPARE], success=[WRITE], failure=[READ]),
    transaction(success=[READ], failure=[DELETE]),
]
NON_WRITES = [
    ("/etcdserverpb.KV/Range", grpc_message()),
    ("/etcdserverpb.KV/Compact", grpc_message()),
    ("/etcdserverpb.Maintenance/Snapshot", grpc_message()),
    ("/etcdserverpb.Lease/LeaseKeepAlive", grpc_message()),
    ("/etcdserverpb.Watch/Watch", grpc_message()),
    ("/v3lockpb.Lock/Lock", grpc_message()),
    ("/v3lockpb.Lock/Unlock", grpc_message()),
    ("/v3electionpb.Election/Campaign", grpc_message()),
    transaction(compare=[COMPARE], success=[READ, rpc.RequestOp(), READ]),
    ("/etcdserverpb.KV/Txn", b"\1" + transaction(success=[DELETE])[1][1:]),  # compressed
]
METADATA = st.one_of(
    st.just([("token", "x" * 300), ("x-original-path", PUT_METHOD)]),
    st.integers(0, 90).map(lambda count: [("n", str(n)) for n in range(count)]),
)


def open_conversation():
    conversation = Http2Conversation()
    conversation.from_client(PREFACE, 0)
    conversation.from_member(SETTINGS)
    return conversation


def fail_writes(conversation, since=0, before=math.inf):
    """Fail the writes, and return what the client and the member are sent."""
    conversation.fail_writes(Period(start=since, end=before))
    return conversation.from_member(b""), conversation.from_client(b"", 0)


def draw_request_frames(data, encoder, stream_id, path, body):
    """Draw one of the ways in which a client may send a request."""
    encoder.header_table_size = data.draw(st.sampled_from([4096, 4096, 4096, 200, 0]))
    headers = [(":method", "POST"), (":path", path, data.draw(st.booleans())), *data.draw(METADATA)]
    block = encoder.encode(headers, huffman=data.draw(st.booleans()))
    first, *rest = draw_split(data, block)
    flags = data.draw(st.sets(st.sampled_from(["PADDED", "PRIORITY"])))
    padding = 3 * ("PADDED" in flags)
    frames = [frame.HeadersFrame(stream_id, first, flags=flags, pad_length=padding)]
    frames += [frame.ContinuationFrame(stream_id, part) for part in rest]
    frames[-1].flags.add("END_HEADERS")
    frames.append(frame.PingFrame(flags=["ACK"]))
    for part in draw_split(data, body):
        frames.append(
            frame.DataFrame(stream_id, part, flags=flags & {"PADDED"}, pad_length=padding)
        )
    frames[-1].flags.add("END_STREAM")
    return b"".join(request_frame.serialize() for request_frame in frames)


@given(st.lists(st.sampled_from(WRITES + NON_WRITES), max_size=8), st.data())
def test_grpc_writes_are_distinguished_from_other_requests(requests, data):
    """Each request is a method and a body, which is framed and split at random.

    `fail_writes` returns the bytes for the client and for the member: etcd's timeout error and a
    CANCEL for each write, and nothing for reads, watches, locks and the like.
    """
    encoder, conversation = hpack.Encoder(), Http2Conversation()
    streams = {2 * number + 1: request for number, request in enumerate(requests)}
    sent = b"".join(
        draw_request_frames(data, encoder, stream_id, *request)
        for stream_id, request in streams.items()
    )
    for part in draw_split(data, PREFACE + sent):
        assert conversation.from_client(part, 0) == part
    conversation.from_member(SETTINGS)
    writes = [stream_id for stream_id, request in streams.items() if request in WRITES]
    assert fail_writes(conversation) == (
        timeout_responses(*writes),
        reset_frames("CANCEL", *writes),
    )
    assert fail_writes(conversation) == (b"", b"")  # each write is failed only once


@pytest.mark.parametrize("seed", range(5))
def test_methods_are_recognized_by_their_index_while_other_headers_come_and_go(seed):
    """HPACK sends a repeated path as an index into a table, which the other headers shift.

    After each request, the client must get etcd's timeout error only if the request was a put.
    """
    rng, encoder, conversation = random.Random(seed), hpack.Encoder(), open_conversation()
    for stream_id in range(1, 600, 2):
        path = rng.choice([PUT_METHOD, "/v3lockpb.Lock/Lock", "/etcdserverpb.KV/Range"])
        others = [("n", str(rng.randrange(300))) for _ in range(rng.randrange(5))]
        conversation.from_client(
            grpc_request(stream_id, headers=encoder.encode([(":path", path), *others])), 0
        )
        assert fail_writes(conversation)[0] == timeout_responses(stream_id) * (path == PUT_METHOD)


def test_a_grpc_write_is_spared_if_it_is_answered_cancelled_incomplete_older_or_newer():
    """`grpc_request(n)` is a put on stream n, and `from_client` takes the time as well.

    Stream 1 is answered, 3 is cancelled, 5 is incomplete, 9 is too new and 11 too old.  Only 7 is
    failed, because a window update is no answer.
    """
    conversation = open_conversation()
    conversation.from_client(
        grpc_request(1) + grpc_request(3) + reset_frames("CANCEL", 3) + grpc_request(5, ends=False),
        1,
    )
    conversation.from_client(grpc_request(7), 1)
    conversation.from_client(grpc_request(9), 3)
    conversation.from_client(grpc_request(11), 0)
    conversation.from_member(frame.HeadersFrame(1, flags=["END_HEADERS"]).serialize())
    conversation.from_member(frame.WindowUpdateFrame(7, 100).serialize())
    assert fail_writes(conversation, since=1, before=2)[0] == timeout_responses(7)


def test_headers_that_are_too_long_to_read_do_not_turn_a_later_lock_into_a_write():
    """The proxy skips the headers of stream 3, which add the lock's path to the HPACK table.

    Stream 5 names that path by the index that the put had before.  Only the put may be failed.
    """
    encoder, conversation = hpack.Encoder(), open_conversation()
    lock = (":path", "/v3lockpb.Lock/Lock")
    requests = {
        1: [(":path", PUT_METHOD)],
        3: [lock, ("a", "x" * INSPECTED_BYTES, True)],
        5: [lock],
    }
    for stream_id, headers in requests.items():
        conversation.from_client(
            grpc_request(stream_id, headers=encoder.encode(headers, huffman=False)), 0
        )
    assert fail_writes(conversation)[0] == timeout_responses(1)


@pytest.mark.parametrize("received_bytes", [4, 12, 17])
def test_no_goaway_follows_the_members_own(received_bytes):
    """`drain` would add the proxy's GOAWAY, whose higher stream ID is illegal after the member's.

    Before the drain, 4, 12 or all 17 bytes of the member's GOAWAY have arrived.
    """
    conversation, member_goaway = (
        open_conversation(),
        frame.GoAwayFrame(last_stream_id=3).serialize(),
    )
    conversation.from_member(member_goaway[:received_bytes])
    conversation.drain()
    assert GOAWAY not in conversation.from_member(member_goaway[received_bytes:] + SETTINGS)


JSON_WRITES = [
    json_request("kv/put"),
    json_request("kv/put").replace(b"\r\n", b"\r\nConnection: close\r\n", 1),
    json_request("kv/txn", b'{"success": [{"request_put": {}}]}'),
    json_request("kv/txn", b'{"failure":[{"requestDeleteRange":{}}]}'),
]
JSON_NON_WRITES = [
    *map(json_request, ["kv/range", "watch", "lock/lock", "election/campaign", "lease/keepalive"]),
    json_request("kv/txn", b'{"success": [{"request_range": {}, "request_put": null}]}'),
    json_request("kv/put") + json_request("lock/lock"),
    b"",
]


@given(st.sampled_from(JSON_WRITES + JSON_NON_WRITES), st.data())
def test_json_writes_are_distinguished_from_other_requests(message, data):
    """After one answered put, `message` is sent at the time 2, in random pieces.

    `fail_writes` returns the bytes for the client and for the member.  Only a write in the given
    period gets etcd's timeout error.
    """
    conversation = Http1Conversation()
    conversation.from_client(json_request("kv/put"), 0)
    conversation.from_member(HTTP_OK)
    for part in draw_split(data, message):
        conversation.from_client(part, 2)
    assert fail_writes(conversation, before=1) == fail_writes(conversation, since=3) == (b"", b"")
    assert fail_writes(conversation) == (TIMEOUT_RESPONSE * (message in JSON_WRITES), b"")


@pytest.mark.parametrize(
    ("paths", "may_be_writing"),
    [
        ([], False),
        (["watch"], False),
        (["kv/range"], False),
        (["kv/txn"], True),
        (["lock/lock"], True),
        (["kv/range", "kv/put"], True),
    ],
)
def test_a_json_connection_may_be_writing_unless_it_is_known_to_read(paths, may_be_writing):
    """The client has sent a request for each of `paths`, and none is answered yet.

    Only a single range or watch is known to read.  A transaction, a lock or a pipelined request may
    write.
    """
    conversation = Http1Conversation()
    conversation.from_client(b"".join(map(json_request, paths)), 0)
    assert conversation.may_be_writing is may_be_writing


FRAMED_GARBAGE = st.builds(
    lambda kind, flags, key, payload: (
        len(payload).to_bytes(3) + bytes([kind, flags]) + key.to_bytes(4) + payload
    ),
    st.sampled_from([0, 1, 1, 3, 7, 9, 200]),
    st.integers(0, 255),
    st.integers(0, 5),
    st.binary() | st.just(b"\xff" * 40),
)


@pytest.mark.parametrize("create", [Http1Conversation, open_conversation])
@given(
    st.lists(FRAMED_GARBAGE), st.lists(st.binary() | st.sampled_from([HTTP_OK, b"\r\n"])), st.data()
)
def test_garbage_passes_unchanged(create, frames, rest, data):
    """`frames` are HTTP/2 frames with random contents, and `rest` is mostly random bytes.

    Both directions must forward them as they are, and find no write to fail.
    """
    conversation = create()
    for part in draw_split(data, b"".join(frames + rest)):
        assert conversation.from_client(part, 0) == conversation.from_member(part) == part
    assert fail_writes(conversation) == (b"", b"")
