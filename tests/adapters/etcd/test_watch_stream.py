"""The watch against streams that a healthy etcd does not send."""

from __future__ import annotations

import socket
from collections.abc import Callable
from contextlib import closing
from typing import Any

import pytest

from etcdmesos.adapters.etcd import etcdrpc, watch
from etcdmesos.adapters.etcd.watch import Watch
from etcdmesos.backups.changes import Revision, RevisionCompacted
from etcdmesos.errors import EtcdMesosError
from tests.adapters.etcd.grpc_peer import Answer, framed, serving
from tests.adapters.etcd.peers import peer
from tests.support.waiting import LIMIT

rpc: Any = etcdrpc
CLUSTER = 7


def answer(*revisions: int, cluster: int = CLUSTER, **fields: object) -> bytes:
    events = [rpc.Event(kv=rpc.KeyValue(key=b"k", mod_revision=one)) for one in revisions]
    header = rpc.ResponseHeader(cluster_id=cluster)
    return framed(rpc.WatchResponse(header=header, events=events, **fields).SerializeToString())


def outcome(serve: Callable[[socket.socket], None]) -> tuple[list[int], EtcdMesosError]:
    """Return the revisions that a watch after revision 4 delivers, and its error."""
    taken: list[Revision] = []
    with peer(serve) as url, closing(Watch(url, f"{CLUSTER:016x}", 4, taken.extend)) as following:
        assert following._ended.wait(LIMIT)
        with pytest.raises(EtcdMesosError) as caught:
            following.poll()
    return [one.number for one in taken], caught.value


@pytest.fixture(autouse=True)
def _patient(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(watch, "_START_SECONDS", LIMIT)


@pytest.mark.parametrize(
    ("rest", "trailers", "missed", "said"),
    [
        (answer(8), None, True, "sent revision 8 instead of 7"),
        (answer(6), None, True, "sent revision 6 instead of 7"),
        (answer(7, cluster=8), None, False, "another cluster answers"),
        (answer(canceled=True, cancel_reason="bored"), None, False, "bored"),
        (framed(b"\xff"), None, False, "not an etcd response"),
        (answer(7)[:-1], None, False, "the connection was lost"),
        (b"", {}, False, "the member ended the stream"),
        (b"", {"grpc-status": "14", "grpc-message": "stopping"}, False, "stopping"),
    ],
    ids=["gap", "repeat", "cluster", "cancel", "garbage", "cut", "end", "status"],
)
def test_watch_delivers_all_revisions_before_a_fault(
    rest: bytes, trailers: dict[str, str] | None, missed: bool, said: str
) -> None:
    good = answer(created=True) + answer(4, 4, 5) + answer(6, 6)
    taken, error = outcome(serving(Answer(data=[good[:20], good[20:] + rest], trailers=trailers)))
    assert taken == [5, 6]
    assert said in str(error)
    assert isinstance(error, RevisionCompacted) == missed


def test_watch_reports_a_server_that_is_not_grpc() -> None:
    def serve(connection: socket.socket) -> None:
        connection.sendall(b"HTTP/1.1 400 Bad Request\r\n\r\n")
        while connection.recv(65536):
            pass

    taken, error = outcome(serve)
    assert (taken, str(error)) == ([], "the response is not gRPC")
