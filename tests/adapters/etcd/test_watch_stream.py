"""The watch against streams that a healthy etcd does not send."""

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


def watch_response(*revisions: int, cluster: int = CLUSTER, **fields: object) -> bytes:
    events = [rpc.Event(kv=rpc.KeyValue(key=b"k", mod_revision=revision)) for revision in revisions]
    header = rpc.ResponseHeader(cluster_id=cluster)
    return framed(rpc.WatchResponse(header=header, events=events, **fields).SerializeToString())


def watch_until_error(serve: Callable[[socket.socket], None]) -> tuple[list[int], EtcdMesosError]:
    """Return the revisions that a watch after revision 4 delivers, and its error."""
    delivered: list[Revision] = []
    with peer(serve) as url, closing(Watch(url, f"{CLUSTER:016x}", 4, delivered.extend)) as watcher:
        assert watcher._ended.wait(LIMIT)
        with pytest.raises(EtcdMesosError) as caught:
            watcher.poll()
    return [revision.number for revision in delivered], caught.value


@pytest.fixture(autouse=True)
def _long_timeouts(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(watch, "_START_SECONDS", LIMIT)


@pytest.mark.parametrize(
    ("fault", "trailers", "misses_revisions", "message"),
    [
        (watch_response(8), None, True, "sent revision 8 instead of 7"),
        (watch_response(6), None, True, "sent revision 6 instead of 7"),
        (watch_response(7, cluster=8), None, False, "another cluster answers"),
        (watch_response(canceled=True, cancel_reason="bored"), None, False, "bored"),
        (framed(b"\xff"), None, False, "not an etcd response"),
        (watch_response(7)[:-1], None, False, "the connection was lost"),
        (b"", {}, False, "the member ended the stream"),
        (b"", {"grpc-status": "14", "grpc-message": "stopping"}, False, "stopping"),
    ],
    ids=["gap", "repeat", "cluster", "cancel", "garbage", "cut", "end", "status"],
)
def test_watch_delivers_all_revisions_before_a_fault(
    fault: bytes, trailers: dict[str, str] | None, misses_revisions: bool, message: str
) -> None:
    """The watch starts after revision 4, and expects the cluster ID 7.

    `watch_response` takes the revision of each event.  The server sends revisions 4 to 6, split
    inside a message, and then `fault`.  Only a wrong revision number counts as lost history.
    """
    good = watch_response(created=True) + watch_response(4, 4, 5) + watch_response(6, 6)
    delivered, error = watch_until_error(
        serving(Answer(data=[good[:20], good[20:] + fault], trailers=trailers))
    )
    assert delivered == [5, 6]
    assert message in str(error)
    assert isinstance(error, RevisionCompacted) == misses_revisions


def test_watch_reports_a_server_that_is_not_grpc() -> None:
    def serve(connection: socket.socket) -> None:
        connection.sendall(b"HTTP/1.1 400 Bad Request\r\n\r\n")
        while connection.recv(65536):
            pass

    delivered, error = watch_until_error(serve)
    assert (delivered, str(error)) == ([], "the response is not gRPC")
