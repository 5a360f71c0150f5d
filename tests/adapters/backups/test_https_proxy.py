"""Targets behind HTTPS_PROXY, for the scheduler and for executors.

`localhost.pem` is a certificate with its key.  Only tests trust it, so it is not a secret.
"""

import base64
import contextlib
import select
import socket
import socketserver
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest
from attrs import evolve

from etcdmesos.adapters.backups.target import TargetFailed
from etcdmesos.adapters.backups.targets.calls import CONNECTIONS
from etcdmesos.adapters.backups.upload import send
from tests.adapters.backups.peers import TOKEN, UPLOAD_TOKEN, FileServer, Handler, file_server
from tests.adapters.backups.places import LIMITS, access, snapshot_like, target_of

CERTIFICATE = Path(__file__).parent / "localhost.pem"
HOST = "store.test"
"""A host that only the proxy knows."""
CREDENTIALS = "me:p@ss"


class Tunnel(socketserver.StreamRequestHandler):
    """Handles CONNECT: checks the password, then relays bytes to and from the backend."""

    server: Proxy

    def handle(self) -> None:
        head = [line.decode().strip() for line in iter(self.rfile.readline, b"\r\n")]
        self.server.destinations.append(head[0].split()[1])
        authorization = (
            f"Proxy-Authorization: Basic {base64.b64encode(CREDENTIALS.encode()).decode()}"
        )
        if authorization not in head:
            self.wfile.write(b"HTTP/1.1 407 Proxy Authentication Required\r\n\r\n")
            return
        with socket.create_connection(self.server.backend) as backend:
            self.wfile.write(b"HTTP/1.1 200 Connection established\r\n\r\n")
            pairs = {self.connection: backend, backend: self.connection}
            with contextlib.suppress(ConnectionError):
                while True:
                    for ready in select.select(list(pairs), [], [])[0]:
                        data = ready.recv(65536)
                        if not data:
                            return
                        pairs[ready].sendall(data)


class Proxy(socketserver.ThreadingTCPServer):
    """A proxy that connects every host name to the address `backend`."""

    def __init__(self, backend: tuple[str, int]) -> None:
        super().__init__(("127.0.0.1", 0), Tunnel)
        self.backend = backend
        self.destinations: list[str] = []


@pytest.fixture
def server(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[FileServer]:
    monkeypatch.setenv("SSL_CERT_FILE", str(CERTIFICATE))
    with file_server(tmp_path / "server", certificate=CERTIFICATE) as server:
        yield server


@pytest.fixture
def proxy(server: FileServer, monkeypatch: pytest.MonkeyPatch) -> Iterator[Proxy]:
    proxy = Proxy(("127.0.0.1", server.server_address[1]))
    thread = threading.Thread(target=proxy.serve_forever, kwargs={"poll_interval": 0.05})
    thread.start()
    for name in ("https_proxy", "no_proxy", "NO_PROXY"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("HTTPS_PROXY", f"http://me:p%40ss@127.0.0.1:{proxy.server_address[1]}")
    yield proxy
    CONNECTIONS.close()
    proxy.shutdown()
    thread.join()
    proxy.server_close()


def test_scheduler_and_executors_use_the_proxy(proxy: Proxy) -> None:
    """The fixture sets HTTPS_PROXY, and only that proxy can reach HOST.

    `send` is the executor's upload, and the target's own requests are the scheduler's.
    """
    target = target_of(access(f"https://{HOST}/etcd", TOKEN, UPLOAD_TOKEN))
    snapshot = snapshot_like(300_000)
    upload = target.prepare_upload("x.db", size=len(snapshot), seconds=60.0)
    send(iter([snapshot]), len(snapshot), upload, LIMITS)
    with target.read("x.db", seconds=60.0) as blocks:
        assert b"".join(blocks) == snapshot
    assert set(proxy.destinations) == {f"{HOST}:443"}


def test_virtual_addressing_names_the_bucket_in_the_host(proxy: Proxy, server: FileServer) -> None:
    """The bucket "store" at the endpoint "test" gives HOST, store.test.  The cluster is "demo"."""

    class Bucket(Handler):
        def authorize(self, *tokens: str) -> bool:
            return True

        def handle_get(self) -> None:
            server.requests.append(f"GET {self.path}")
            self.respond(200, b"<ListBucketResult/>")

    server.RequestHandlerClass = Bucket
    place = access("s3://store/etcd", "key:secret", endpoint="https://test")
    target = target_of(evolve(place, s3_addressing="virtual"))
    send(iter([b"x"]), 1, target.prepare_upload("x.db", size=1, seconds=60.0), LIMITS)
    assert set(proxy.destinations) == {f"{HOST}:443"}
    assert [line.partition("?")[0] for line in server.requests] == ["GET /", "PUT /etcd/demo/x.db"]


def test_no_proxy_hosts_and_plain_http_urls_bypass_the_proxy(
    proxy: Proxy, server: FileServer, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("NO_PROXY", "example.org,127.0.0.1")
    port = server.server_address[1]
    target_of(access(f"https://127.0.0.1:{port}/etcd", TOKEN)).write("x.json", b"{}")
    monkeypatch.delenv("NO_PROXY")
    with file_server(tmp_path / "plain") as plain:
        target_of(access(f"{plain.url}/etcd", TOKEN)).write("x.json", b"{}")
    assert proxy.destinations == []


@pytest.mark.usefixtures("quick_retries", "proxy")
def test_the_error_for_a_private_ca_names_the_variable(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("SSL_CERT_FILE")
    with pytest.raises(TargetFailed, match=r"is not trusted.*set SSL_CERT_FILE"):
        target_of(access("s3://store/etcd", "key:secret", endpoint=f"https://{HOST}")).files()


@pytest.mark.usefixtures("quick_retries")
def test_a_proxy_refusal_is_reported_without_the_password(
    proxy: Proxy, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("HTTPS_PROXY", f"http://me:planted@127.0.0.1:{proxy.server_address[1]}")
    with pytest.raises(TargetFailed, match="HTTPS_PROXY refused the connection: 407") as caught:
        target_of(access(f"https://{HOST}/etcd", TOKEN)).files()
    assert "planted" not in str(caught.value)
