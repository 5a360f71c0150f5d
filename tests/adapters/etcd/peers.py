"""Helpers for adapter tests: a minimal client for etcd's JSON gateway, and fake TCP servers."""

import json
import select
import socket
import threading
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any

from etcdmesos.adapters.etcd.http import host_and_port

# This opener ignores proxy settings in the environment.
_direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def post(url: str, path: str, request: dict[str, str]) -> dict[str, Any]:
    """Call etcd's JSON gateway with urllib, and return the response body, even of an error."""
    body = json.dumps(request).encode()
    try:
        response = _direct.open(url + path, body, timeout=60)
    except urllib.error.HTTPError as error:
        response = error
    with response:
        result: dict[str, Any] = json.load(response)
    return result


@contextmanager
def peer(serve: Callable[[socket.socket], None], host: str = "127.0.0.1") -> Iterator[str]:
    """Run a TCP server and yield its URL.  `serve` handles each connection in a new thread."""
    listener = socket.create_server((host, 0))

    def handle(connection: socket.socket) -> None:
        with connection:
            with suppress(OSError):
                serve(connection)

    def accept() -> None:
        while True:
            try:
                connection, _ = listener.accept()
            except OSError:
                return
            threading.Thread(target=handle, args=(connection,), daemon=True).start()

    thread = threading.Thread(target=accept)
    thread.start()
    try:
        yield f"http://{host}:{listener.getsockname()[1]}"
    finally:
        listener.shutdown(socket.SHUT_RDWR)
        listener.close()
        thread.join()


def relaying(
    url: str,
    on_request: Callable[[bytes], None] = lambda _: None,
    on_response: Callable[[bytes], None] = lambda _: None,
) -> Callable[[socket.socket], None]:
    """Return a connection handler for `peer` that relays to `url`.

    The callbacks see each block before it is passed on.  An OSError in them cuts the connection.
    """

    def serve(client: socket.socket) -> None:
        with socket.create_connection(host_and_port(url)) as server:
            while True:
                source = select.select([client, server], [], [])[0][0]
                if not (data := source.recv(65536)):
                    return
                if source is client:
                    on_request(data)
                    server.sendall(data)
                else:
                    on_response(data)
                    client.sendall(data)

    return serve


def answering(answer: bytes) -> Callable[[socket.socket], None]:
    """Return a connection handler for `peer` that responds with the raw bytes `answer`."""

    def serve(connection: socket.socket) -> None:
        connection.recv(65536)
        connection.sendall(answer)
        # Closing with unread data would reset the connection and lose the response.
        connection.shutdown(socket.SHUT_WR)
        while connection.recv(65536):
            pass

    return serve
