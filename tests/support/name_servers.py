"""A fake DNS resolver, whose lookups a test can make hang."""

import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest

_TCP = socket.SOCK_STREAM, socket.IPPROTO_TCP, ""


class NameServers:
    """Resolves the names in `known`, and passes all others to the real resolver."""

    def __init__(self, **known: list[str]) -> None:
        self._known = known
        self._responding = threading.Event()
        self._responding.set()
        self._real_getaddrinfo = socket.getaddrinfo

    def hang_lookups(self) -> None:
        """Make lookups of the known names hang, until `resume_lookups` or the end of the test."""
        self._responding.clear()

    def resume_lookups(self) -> None:
        """Answer lookups again, including those that hang."""
        self._responding.set()

    def move(self, host: str, *addresses: str) -> None:
        self._known[host] = list(addresses)

    def getaddrinfo(self, host: str, port: int, *rest: int, **options: int) -> list[Any]:
        """Resolve `host`, as a replacement for `socket.getaddrinfo`."""
        if host not in self._known:
            return self._real_getaddrinfo(host, port, *rest, **options)
        if options.get("flags", 0) & socket.AI_NUMERICHOST:
            raise socket.gaierror(socket.EAI_NONAME, "not a number")
        self._responding.wait()
        return [
            (socket.AF_INET6 if ":" in address else socket.AF_INET, *_TCP, (address, port))
            for address in self._known[host]
        ]


@contextmanager
def name_servers(monkeypatch: pytest.MonkeyPatch, **known: list[str]) -> Iterator[NameServers]:
    """Make each name in `known` resolve to its addresses.  Release hanging lookups on exit."""
    servers = NameServers(**known)
    monkeypatch.setattr(socket, "getaddrinfo", servers.getaddrinfo)
    try:
        yield servers
    finally:
        servers.resume_lookups()
