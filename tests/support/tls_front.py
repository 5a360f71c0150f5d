"""Speaks TLS before a server that does not, as a proxy beside it would."""

from __future__ import annotations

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
    new_authority,
    new_key,
    private_pem,
    public_pem,
)
from etcdmesos.certificates.contents import DAY, scheduler_contents

HOST = "127.0.0.1"


@frozen
class TlsFront:
    """Where it listens, and whose certificate it has."""

    port: int
    ca_file: str
    cert_file: str
    """For the front and for its clients."""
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
                for one, other in ((client, server), (server, client)):
                    if one in ready:
                        # As much as a TLS record holds: nothing is left where select can't see it.
                        data = one.recv(65536)
                        if not data:
                            return
                        other.sendall(data)


@contextmanager
def tls_front(
    address: str,
    folder: Path,
    *,
    anybody: bool = False,
    places: Sequence[str] = (HOST, "localhost"),
) -> Iterator[TlsFront]:
    """Before the server at `address` (host:port); it answers only who has its certificate, or
    `anybody`.  The certificate is for `places`."""
    names = [str(folder / f"front-{name}") for name in ("ca.crt", "ca.key", "own.crt", "own.key")]
    now = time.time()
    made, key = new_authority(now - DAY, now + DAY), new_key()
    Path(names[0]).write_bytes(made.certificate)
    Path(names[1]).write_bytes(made.key)
    contents = scheduler_contents(hosts=places, now=now, lifetime=DAY)
    Path(names[2]).write_bytes(Authority.read(*names[:2]).sign(public_pem(key), contents))
    Path(names[3]).write_bytes(private_pem(key))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(names[2], names[3])
    context.load_verify_locations(names[0])
    context.verify_mode = ssl.CERT_NONE if anybody else ssl.CERT_REQUIRED
    host, _, port = address.rpartition(":")
    with _Server((HOST, 0), _Handler) as server:
        server.context, server.target = context, (host, int(port))
        thread = threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True)
        thread.start()
        try:
            yield TlsFront(server.server_address[1], names[0], names[2], names[3])
        finally:
            server.shutdown()
            thread.join()
