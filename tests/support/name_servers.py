"""Stands in for the machine's name servers, which can fall silent."""

from __future__ import annotations

import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest

_TCP = socket.SOCK_STREAM, socket.IPPROTO_TCP, ""


class NameServers:
    """Know the addresses of some names, and all else as the machine does."""

    def __init__(self, **known: list[str]) -> None:
        self._known = known
        self._answer = threading.Event()
        self._answer.set()
        self._looked_up = socket.getaddrinfo

    def fall_silent(self) -> None:
        """Whoever asks from now on waits, until the end of the test."""
        self._answer.clear()

    def speak(self) -> None:
        self._answer.set()

    def move(self, host: str, *addresses: str) -> None:
        self._known[host] = list(addresses)

    def getaddrinfo(self, host: str, port: int, *rest: int, **named: int) -> list[Any]:
        """As `socket` has it."""
        if host not in self._known:
            return self._looked_up(host, port, *rest, **named)
        if named.get("flags", 0) & socket.AI_NUMERICHOST:
            raise socket.gaierror(socket.EAI_NONAME, "not a number")
        self._answer.wait()
        return [
            (socket.AF_INET6 if ":" in address else socket.AF_INET, *_TCP, (address, port))
            for address in self._known[host]
        ]


@contextmanager
def name_servers(monkeypatch: pytest.MonkeyPatch, **known: list[str]) -> Iterator[NameServers]:
    """While this lasts, each of the names has these addresses."""
    servers = NameServers(**known)
    monkeypatch.setattr(socket, "getaddrinfo", servers.getaddrinfo)
    try:
        yield servers
    finally:
        servers.speak()
