"""Live snapshots over gRPC, from real etcd and from servers that break off or send bad data."""

import base64
import hashlib
import json
import socket
import subprocess
import tracemalloc
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

import pytest

from etcdmesos.adapters.etcd.snapshot import LiveSnapshot, SnapshotFailed
from etcdmesos.adapters.etcd_files.snapshot_hash import HASH_BYTES
from tests.adapters.etcd.grpc_peer import Answer, framed, serving
from tests.adapters.etcd.peers import answering, peer, post
from tests.support.free_ports import free_port
from tests.support.real_etcd import VERSIONS, binary, etcd_cluster
from tests.support.waiting import until

DATABASE = bytes(range(256)) * 1024
DIGEST = hashlib.sha256(DATABASE).digest()


def varint(number: int) -> bytes:
    rest, low = number >> 7, number & 0x7F
    return bytes([low | 0x80]) + varint(rest) if rest else bytes([low])


def snapshot_message(blob: bytes, remaining: int = 0) -> bytes:
    """Return a framed SnapshotResponse with a header, the remaining size and the blob."""
    remaining_field = b"\x10" + varint(remaining) if remaining else b""
    return framed(b"\x0a\x02\x08\x01" + remaining_field + b"\x1a" + varint(len(blob)) + blob)


def snapshot_messages(blobs: Iterable[bytes], digest: bytes = DIGEST) -> list[bytes]:
    """Return the messages that etcd would send for a database in these pieces."""
    pieces = list(blobs)
    remaining = [sum(map(len, pieces[n + 1 :])) for n in range(len(pieces))]
    return [*map(snapshot_message, pieces, remaining, strict=False), snapshot_message(digest)]


def split_database(size: int) -> list[bytes]:
    return [DATABASE[start : start + size] for start in range(0, len(DATABASE), size)]


def read_snapshot(url: str, *, idle_seconds: float = 60.0, seconds: float = 60.0) -> bytes:
    with LiveSnapshot(url, idle_seconds=idle_seconds, seconds=seconds) as snapshot:
        data = b"".join(snapshot)
        assert len(data) == snapshot.size
    return data


def snapshot_error(serve: Callable[[socket.socket], None], **limits: float) -> str:
    with peer(serve) as url, pytest.raises(SnapshotFailed) as caught:
        read_snapshot(url, **limits)
    assert "\n" not in str(caught.value)
    return str(caught.value)


# Real etcd


@pytest.mark.real
@pytest.mark.parametrize("version", VERSIONS)
def test_a_member_without_quorum_gives_a_complete_snapshot(version: str, tmp_path: Path) -> None:
    with etcd_cluster(version, 3, tmp_path / "etcd") as cluster:
        survivor = cluster.members[0]
        value = base64.b64encode(bytes(100_000)).decode()
        for n in range(5):
            key = base64.b64encode(b"key-%d" % n).decode()
            post(survivor.client_url, "/v3/kv/put", {"key": key, "value": value})
        for other in cluster.members[1:]:
            other.kill()
        until(lambda: not survivor.status().leader, "the survivor knows no leader")
        file = tmp_path / "snapshot.db"
        file.write_bytes(read_snapshot(survivor.client_url))
        tool = binary(version, "etcdctl" if version.startswith("3.4") else "etcdutl")
        process = subprocess.run(
            [str(tool), "snapshot", "status", str(file), "-w", "json"],
            capture_output=True,
            check=True,
            env={"ETCDCTL_API": "3"},
        )
        assert json.loads(process.stdout)["revision"] == 6  # a new etcd's 1, plus five puts


# Fake servers


@pytest.mark.parametrize("size", [1000, 32 * 1024, len(DATABASE)])
def test_the_snapshot_does_not_depend_on_the_message_size(size: int) -> None:
    with peer(serving(Answer(data=snapshot_messages(split_database(size))))) as url:
        assert read_snapshot(url) == DATABASE + DIGEST


def test_streaming_a_large_snapshot_uses_bounded_memory() -> None:
    """Streaming 64 MiB takes less than 8 MiB."""
    piece = bytes(32 * 1024)
    count = 2048
    digest = hashlib.sha256(piece * count).digest()

    def pieces() -> Iterator[bytes]:
        for n in range(count):
            yield snapshot_message(piece, (count - n - 1) * len(piece))
        yield snapshot_message(digest)

    with peer(serving(Answer(data=pieces()))) as url:
        tracemalloc.start()
        try:
            with LiveSnapshot(url, idle_seconds=60.0, seconds=60.0) as snapshot:
                received = sum(map(len, snapshot))
            _, peak = tracemalloc.get_traced_memory()
        finally:
            tracemalloc.stop()
    assert received == snapshot.size == count * len(piece) + HASH_BYTES
    # The peer's own buffers are counted, too.
    assert peak < 8 << 20


def test_a_wrong_hash_fails_before_the_last_bytes_are_yielded() -> None:
    """The server sends 32 zero bytes in place of the database's SHA-256.

    The consumer must never have a snapshot that looks complete.
    """
    with peer(serving(Answer(data=snapshot_messages(split_database(32 * 1024), bytes(32))))) as url:
        received: list[bytes] = []
        with LiveSnapshot(url, idle_seconds=60.0, seconds=60.0) as snapshot:
            with pytest.raises(SnapshotFailed, match="does not match its integrity hash"):
                received.extend(snapshot)
        assert sum(map(len, received)) < snapshot.size


@pytest.mark.parametrize("kept_bytes", [0, 10, 30_000, 200_000, -40])
def test_a_truncated_stream_fails(kept_bytes: int) -> None:
    """The server sends only `stream[:kept_bytes]`.

    `snapshot_error` returns the failure's text.  Without trailers the connection is lost; with the
    default trailers, etcd reports success.
    """
    stream = b"".join(snapshot_messages(split_database(32 * 1024)))
    assert "was lost" in snapshot_error(serving(Answer(data=[stream[:kept_bytes]], trailers=None)))
    assert snapshot_error(serving(Answer(data=[stream[:kept_bytes]])))


def test_a_missing_message_is_detected() -> None:
    """The first message announces the total size, but only the hash follows it."""
    pieces = split_database(32 * 1024)
    sent = [snapshot_message(pieces[0], len(DATABASE) - len(pieces[0])), snapshot_message(DIGEST)]
    # The total is the database's 256 KiB, plus 32 bytes of hash.
    assert "bytes of 262176" in snapshot_error(serving(Answer(data=sent)))


def test_etcds_error_message_is_passed_on() -> None:
    """The error may come before or in the middle of the stream.

    The server's message has an encoded newline (%0A), which becomes a space.
    """
    trailers = {"grpc-status": "14", "grpc-message": "etcdserver: stopped%0Aor so"}
    for data in ([snapshot_message(b"x", 9)], []):  # one byte, with 9 more to come
        error = snapshot_error(serving(Answer(data=data, trailers=trailers)))
        assert error == "no snapshot from etcd: refused: etcdserver: stopped or so"
    refused = Answer(headers={":status": "404"}, data=[b"Not Found"], trailers={})
    assert "404" in snapshot_error(serving(refused))


@pytest.mark.parametrize(
    "data", [b"<html>", framed(b"\x1a\x7fx"), framed(b"\x19"), framed(b"\xff\xff"), b"\1\0\0\0\0"]
)
def test_a_response_that_is_not_from_etcd_fails(data: bytes) -> None:
    """`data` is no gRPC frame, a frame with malformed protobuf, or a compressed frame.

    The second server responds in HTTP/1.1 instead of HTTP/2.
    """
    assert "not an etcd response" in snapshot_error(serving(Answer(data=[data])))
    assert "lost in the middle of the stream" in snapshot_error(
        answering(b"HTTP/1.1 400 Bad Request\r\n\r\n")
    )


def test_an_endless_or_stalled_stream_times_out() -> None:
    """`seconds` limits the whole snapshot, and `idle_seconds` each pause.

    The second argument of `snapshot_message` announces how many bytes remain.
    """

    def stream_forever(connection: socket.socket) -> None:
        serving(Answer(data=iter(lambda: snapshot_message(bytes(1024), 1 << 40), b"")))(connection)

    assert "not complete within 0.2 s" in snapshot_error(stream_forever, seconds=0.2)

    def stall(connection: socket.socket) -> None:
        serving(Answer(data=[snapshot_message(b"x", 9)], trailers=None, stays_open=True))(
            connection
        )

    error = snapshot_error(stall, idle_seconds=0.2)
    assert error == "no snapshot from etcd: nothing was received for 0.2 s"


def test_a_closed_port_fails_with_connection_refused() -> None:
    with pytest.raises(SnapshotFailed, match="connection refused"):
        read_snapshot(f"http://127.0.0.1:{free_port()}")
