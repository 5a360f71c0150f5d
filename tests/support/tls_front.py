"""A proxy that terminates TLS in front of a plain TCP server."""

import select
import socket
import socketserver
import ssl
import sys
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from attrs import frozen

from etcdmesos.adapters.certificates.authority import (
    Authority,
    new_key,
    private_pem,
    public_pem,
)
from etcdmesos.certificates.contents import DAY, scheduler_contents
from tests.support.authorities import Ca

HOST = "127.0.0.1"


@frozen
class TlsFront:
    """The port and the certificate files of a running TLS proxy."""

    port: int
    ca_file: str
    cert_file: str
    """The certificate that both the proxy and its clients use."""
    key_file: str

    @property
    def address(self) -> str:
        return f"{HOST}:{self.port}"


class _Server(socketserver.ThreadingTCPServer):
    daemon_threads = True
    context: ssl.SSLContext
    target: tuple[str, int]

    def handle_error(self, request: Any, client_address: Any) -> None:
        if not isinstance(sys.exception(), OSError):
            super().handle_error(request, client_address)


class _Handler(socketserver.BaseRequestHandler):
    server: _Server

    def handle(self) -> None:
        with (
            self.server.context.wrap_socket(self.request, server_side=True) as client,
            socket.create_connection(self.server.target) as server,
        ):
            while True:
                ready = select.select([client, server], [], [])[0]
                for source, destination in ((client, server), (server, client)):
                    if source in ready:
                        # Read a whole TLS record, because select cannot see data that ssl has
                        # buffered.
                        data = source.recv(65536)
                        if not data:
                            return
                        destination.sendall(data)


@contextmanager
def tls_front(
    address: str,
    folder: Path,
    *,
    client_cert_optional: bool = False,
    places: Sequence[str] = (HOST, "localhost"),
) -> Iterator[TlsFront]:
    """Run a TLS proxy for the server at `address` (host:port).

    Its certificate is valid for the hosts in `places`.  It requires a client certificate, unless
    `client_cert_optional` is set.
    """
    paths = [str(folder / f"front-{name}") for name in ("ca.crt", "ca.key", "own.crt", "own.key")]
    now = time.time()
    # Like one from a plain `openssl req -x509`, this CA does not state its key usage.
    ca, key = Ca("front"), new_key()
    Path(paths[0]).write_bytes(ca.certificate(now + DAY))
    Path(paths[1]).write_bytes(private_pem(ca.key))
    contents = scheduler_contents(hosts=places, now=now, lifetime=DAY)
    Path(paths[2]).write_bytes(Authority.read(*paths[:2]).sign(public_pem(key), contents))
    Path(paths[3]).write_bytes(private_pem(key))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(paths[2], paths[3])
    context.load_verify_locations(paths[0])
    context.verify_mode = ssl.CERT_NONE if client_cert_optional else ssl.CERT_REQUIRED
    host, _, port = address.rpartition(":")
    with _Server((HOST, 0), _Handler) as server:
        server.context, server.target = context, (host, int(port))
        thread = threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True)
        thread.start()
        try:
            yield TlsFront(server.server_address[1], paths[0], paths[2], paths[3])
        finally:
            server.shutdown()
            thread.join()
