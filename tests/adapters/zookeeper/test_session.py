"""Tests of the ZooKeeper session: recovery from client and server failures, and TLS."""

import shutil
import socket
import struct
import threading
import time
from collections.abc import Iterator

import pytest
from attrs import evolve

from etcdmesos.adapters.certificates.identity import identity_from_files
from etcdmesos.adapters.zookeeper.client import (
    AnswerLost,
    NotConnected,
    ZooKeeperSession,
    ZooKeeperTls,
    ZooKeeperUrl,
    _Handler,
)
from tests.support import real_zookeeper
from tests.support.name_servers import name_servers
from tests.support.tls_front import HOST, tls_front
from tests.support.waiting import LIMIT, until

pytestmark = pytest.mark.real


class OutOfOrderServer:
    """A server that accepts every session, and sends an out-of-order reply to its first request."""

    def __init__(self) -> None:
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.port = self._listener.getsockname()[1]
        self.session_count = 0
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def _run(self) -> None:
        while True:
            try:
                client, _ = self._listener.accept()
            except OSError:
                return
            with client:
                client.recv(1024)
                # ConnectResponse: protocol 0, time-out 4000 ms, session 17, its password.
                answer = struct.pack(">iiqi16s", 0, 4000, 17, 16, b"x" * 16)
                client.sendall(struct.pack(">i", len(answer)) + answer)
                self.session_count += 1
                client.recv(1024)
                # A reply to a request that was never sent (ReplyHeader: xid, zxid, error).
                header = struct.pack(">iqi", 4711, 1, 0)
                client.sendall(struct.pack(">i", len(header)) + header)

    def close(self) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()
        self._thread.join()


@pytest.fixture
def bad_server() -> Iterator[OutOfOrderServer]:
    server = OutOfOrderServer()
    yield server
    server.close()


@pytest.mark.filterwarnings("ignore::pytest.PytestUnhandledThreadExceptionWarning")
def test_the_next_request_restarts_a_crashed_kazoo_thread(bad_server: OutOfOrderServer) -> None:
    """An out-of-order reply crashes kazoo's thread, and counts as a lost answer."""
    url = ZooKeeperUrl.parse(f"zk://127.0.0.1:{bad_server.port}/path")
    session = ZooKeeperSession(url, timeout_seconds=4.0)
    try:
        until(lambda: session.connected)
        with pytest.raises(AnswerLost, match="cannot be read"):
            session.send_request(lambda client: client.exists_async("/"))
        until(
            lambda: request_fails(session) and bad_server.session_count > 1,
            "the client has connected again",
        )
    finally:
        session.close()


def request_fails(session: ZooKeeperSession, seconds: float = 0.2) -> bool:
    try:
        session.send_request(lambda client: client.exists_async("/"), seconds=seconds)
    except AnswerLost, NotConnected:
        return True
    return False


def test_a_silent_server_is_abandoned_before_the_session_times_out() -> None:
    """A server that was just started may take a connection and forget about it."""
    timeout = 6.0
    with socket.create_server(("127.0.0.1", 0)) as silent_server:
        url = ZooKeeperUrl.parse(f"zk://127.0.0.1:{silent_server.getsockname()[1]}/path")
        session = ZooKeeperSession(url, timeout_seconds=timeout)
        try:
            client, _ = silent_server.accept()
            began = time.monotonic()
            with client:
                while client.recv(1024):
                    pass
            assert time.monotonic() - began < 0.8 * timeout
        finally:
            session.close()


def test_the_session_survives_a_reconnect_during_a_dns_outage(monkeypatch) -> None:
    """Otherwise a restart of one server would cost the session, and a scheduler its leadership."""
    with (
        name_servers(monkeypatch, zk1=["127.0.0.1"]) as servers,
        real_zookeeper.line(real_zookeeper.shared_servers(1)) as line,
    ):
        url = ZooKeeperUrl.parse(f"zk://zk1:{line.ports[0]}/path")
        session = ZooKeeperSession(url, timeout_seconds=10.0)
        try:
            until(lambda: session.connected)
            before = session.session_id
            servers.hang_lookups()
            line.cut()
            until(lambda: not session.connected)
            line.mend()
            until(lambda: session.connected)
            assert session.session_id == before
        finally:
            session.close()


def test_the_client_reconnects_to_a_zookeeper_server_whose_data_was_wiped(tmp_path) -> None:
    """A server refuses a client that has seen a later zxid, so the client must reset its own."""
    with real_zookeeper.zookeeper(1, tmp_path) as servers:
        [server] = servers.servers
        session = ZooKeeperSession(ZooKeeperUrl.parse(servers.url("/path")), timeout_seconds=4.0)
        try:
            until(lambda: not request_fails(session, 60.0))
            before = session.session_id
            # Block the client until the server serves.  A starting server would refuse it too.
            restarted = threading.Event()
            session.listen(lambda _state: restarted.wait(LIMIT))
            server.kill()
            shutil.rmtree(server.folder / "data" / "version-2")
            servers.start()
            restarted.set()
            until(
                lambda: session.connected and session.session_id != before,
                "the client has a new session",
            )
            assert "has seen zxid" in server.log()
        finally:
            session.close()


def test_a_tls_session_connects_only_with_a_client_certificate(tmp_path) -> None:
    server = real_zookeeper.shared_servers(1).servers[0]
    with tls_front(server.address, tmp_path) as front:
        url = ZooKeeperUrl.parse(f"zk://{front.address}/path")
        tls = ZooKeeperTls(
            ca_file=front.ca_file, cert_file=front.cert_file, key_file=front.key_file
        )
        session = ZooKeeperSession(url, timeout_seconds=10.0, tls=tls)
        without_certificate = ZooKeeperSession(
            url, timeout_seconds=10.0, tls=evolve(tls, cert_file="")
        )
        try:
            until(lambda: session.connected)
            results = [session._client.exists_async("/") for _ in range(500)]
            assert all(result.get(timeout=session.request_timeout) for result in results)
            assert not without_certificate.connected
        finally:
            session.close()
            without_certificate.close()


def test_select_sees_data_that_the_tls_layer_has_buffered(tmp_path) -> None:
    """After `recv(1)`, the other two bytes are in the TLS layer and no longer in the socket.

    The handler that kazoo is given must still report the connection as readable.
    """
    with socket.create_server(("127.0.0.1", 0)) as listener:
        address = f"127.0.0.1:{listener.getsockname()[1]}"
        with tls_front(address, tmp_path) as front:
            handler = _Handler(identity_from_files(front.ca_file, front.cert_file, front.key_file))
            with handler.create_connection((HOST, front.port), HOST, LIMIT) as connection:
                server, _ = listener.accept()
                with server:
                    server.sendall(b"two")
                    assert connection.recv(1) == b"t"
                    assert handler.select([connection], [], [], 1.0)[0] == [connection]
