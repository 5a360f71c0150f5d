"""Creates network partitions with a second network namespace that has its own loopback.

Processes on both sides keep running, but cannot reach the other side.  Tests are skipped if the
user may not create network namespaces (root may).
"""

import ctypes
import functools
import socket
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

_LOOPBACK_UP = """
import fcntl, socket, struct
with socket.socket() as any_socket:
    fcntl.ioctl(any_socket, 0x8914, struct.pack("16sh", b"lo", 0x41))
print("up", flush=True)
input()
"""
"""A script that brings `lo` up (SIOCSIFFLAGS, IFF_UP | IFF_RUNNING) and waits for end of input."""


@contextmanager
def other_network() -> Iterator[tuple[str, ...]]:
    """Create a network namespace, and yield the command prefix that runs a program in it."""
    holder = subprocess.Popen(
        ["unshare", "--net", sys.executable, "-c", _LOOPBACK_UP],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )
    with holder:
        assert holder.stdout is not None
        if holder.stdout.readline() != "up\n":
            assert holder.stderr is not None
            pytest.skip(f"cannot create a network namespace: {holder.stderr.read().strip()}")
        # unshare execs the script, so the holder's PID identifies the namespace.
        yield ("nsenter", f"--net=/proc/{holder.pid}/ns/net")
        assert holder.stdin is not None
        holder.stdin.close()


def move_to_network(sandbox: Path, prefix: tuple[str, ...]) -> None:
    """Make the sandbox's etcd run in the network namespace of `prefix` from its next start."""
    etcd = sandbox / "etcd"
    etcd.rename(sandbox / "etcd.moved")
    etcd.write_text(f'#!/bin/sh\nexec {" ".join(prefix)} ./etcd.moved "$@"\n')
    etcd.chmod(0o755)


class PortForwarder:
    """Forwards TCP connections for chosen addresses between the two network namespaces."""

    def __init__(self, prefix: tuple[str, ...]) -> None:
        """Use the namespace of `prefix`, which `other_network` yields."""
        self._namespace_path = prefix[1].removeprefix("--net=")
        self._sockets: dict[str, list[socket.socket]] = {}

    def forward_inward(self, address: str) -> None:
        """Let processes in the other namespace connect to `address` in the test's namespace."""
        host, port = address.split(":")
        listener = self._socket_in_namespace(lambda: socket.create_server((host, int(port))))
        self._serve(address, listener, lambda: socket.create_connection((host, int(port))))

    def forward_outward(self, address: str) -> None:
        """Let processes in the test's namespace connect to `address` in the other namespace."""
        host, port = address.split(":")
        connect = functools.partial(socket.create_connection, (host, int(port)))
        listener = socket.create_server((host, int(port)))
        self._serve(address, listener, lambda: self._socket_in_namespace(connect))

    def stop_forwarding(self, address: str) -> None:
        """Stop forwarding `address`, and close its open connections."""
        for sock in self._sockets.pop(address):
            with suppress(OSError):
                sock.shutdown(socket.SHUT_RDWR)
            sock.close()

    def stop_all(self) -> None:
        for address in list(self._sockets):
            self.stop_forwarding(address)

    def _socket_in_namespace(self, make: Callable[[], socket.socket]) -> socket.socket:
        """Call `make` in the other namespace.  Use a temporary thread, which setns moves there."""
        sockets: list[socket.socket] = []

        def enter() -> None:
            with Path(self._namespace_path).open() as namespace:
                if ctypes.CDLL(None).setns(namespace.fileno(), _CLONE_NEWNET) == 0:
                    with suppress(OSError):
                        sockets.append(make())

        thread = threading.Thread(target=enter)
        thread.start()
        thread.join()
        if not sockets:
            raise ConnectionError("no socket in the other network")
        return sockets[0]

    def _serve(
        self, address: str, listener: socket.socket, connect: Callable[[], socket.socket]
    ) -> None:
        self._sockets[address] = [listener]

        def accept() -> None:
            with suppress(OSError, KeyError):
                while True:
                    client, _ = listener.accept()
                    try:
                        upstream = connect()
                    except OSError:
                        client.close()
                        continue
                    self._sockets[address] += [client, upstream]
                    for source, target in ((client, upstream), (upstream, client)):
                        _start_thread(functools.partial(_relay, source, target))

        _start_thread(accept)


_CLONE_NEWNET = 0x40000000


def _start_thread(run: Callable[[], None]) -> None:
    threading.Thread(target=run, daemon=True).start()


def _relay(source: socket.socket, target: socket.socket) -> None:
    with suppress(OSError):
        while block := source.recv(65536):
            target.sendall(block)
    for sock in (source, target):
        with suppress(OSError):
            sock.shutdown(socket.SHUT_RDWR)
