"""Finds the leading Mesos master: at a fixed address, or with `-master=zk://h1:2181,h2:2181/mesos`.

    /mesos/json.info_<sequence>     ephemeral, one per master; its data is its MasterInfo as JSON

The master with the lowest sequence leads, as in Mesos' own detector.  The data is JSON since Mesos
0.24.  While ZooKeeper does not answer, the last known leader is used: if it no longer leads, it
says so itself.
"""

from __future__ import annotations

import re
import threading
from collections.abc import Callable
from typing import Protocol

from attrs import evolve
from kazoo.exceptions import KazooException, NoNodeError

from etcdmesos.adapters.mesos.http import MasterAddress
from etcdmesos.adapters.zookeeper.client import AnswerLost, NotConnected, ZooKeeperSession, words
from etcdmesos.adapters.zookeeper.lookout import Lookout
from etcdmesos.errors import BadUsage
from etcdmesos.loggers import get_logger
from etcdmesos.mesos import json_text


class MasterDetector(Protocol):
    """Knows which master leads."""

    def leading(self) -> str | None:
        """`host:port` of the leading master, None while none is known.  Answers at once."""
        ...

    def why_none(self) -> str:
        """Why `leading` knows none, in one line."""
        ...

    def close(self) -> None:
        """Stop looking for the master."""
        ...


class FixedMaster:
    """One address for ever; a master there that does not lead redirects to the one that does."""

    def __init__(self, address: str, *, secure: bool = False) -> None:
        """`address` is `host:port`, or `host` with port 5050; `secure` or https:// one that speaks
        HTTPS.  Raises BadUsage."""
        found = MasterAddress.parse(address)
        self._address = evolve(found, secure=secure or found.secure)

    def leading(self) -> str | None:
        return str(self._address)

    def why_none(self) -> str:
        return "no leading Mesos master is known"

    def close(self) -> None:
        """There is nothing to stop."""


logger = get_logger(__name__)


_CLOSE_SECONDS = 2.0


_MASTER = re.compile(r"json\.info_(\d{10})")


class ZooKeeperMaster:
    """A MasterDetector that looks from `start` to `close`."""

    def __init__(self, session: ZooKeeperSession, path: str, *, secure: bool = False) -> None:
        """`path` is the masters' znode, such as /mesos.  They do not say there whether they speak
        HTTPS."""
        self._secure = secure
        self._session = session
        self._path = path
        self._leading: str | None = None
        self._why_none = f"ZooKeeper at {session.servers} has not answered yet"
        self._listeners: list[Callable[[str], None]] = []
        self._found = threading.Event()
        self._lookout = Lookout("mesos-master-detector", session, self._look)

    def leading(self) -> str | None:
        """`host:port` of the leading master, None while none is known.  Answers at once."""
        return self._leading

    def why_none(self) -> str:
        """Why `leading` knows none, in one line."""
        return self._why_none

    def wait(self, seconds: float) -> str | None:
        """As `leading`, but waits up to `seconds` for the first one."""
        self._found.wait(seconds)
        return self._leading

    def on_change(self, listener: Callable[[str], None]) -> None:
        """Tell `listener` of every other master that leads; it must not block."""
        self._listeners.append(listener)

    def start(self) -> None:
        """Begin to look."""
        self._lookout.start()

    def close(self) -> None:
        """Look no more.  Takes 2 s at the very most."""
        self._lookout.close(_CLOSE_SECONDS)

    def _look(self) -> float:
        try:
            self._learn(self._ask())
        except (AnswerLost, NotConnected, KazooException) as error:
            self._why_none = words(error)
        # Watches tell of changes; this is for what they cannot tell.
        return self._session.timeout_seconds

    def _ask(self) -> str | None:
        """Who leads; None, with the reason noted, when nobody does.  Raises as `ask` does."""
        where = f"at {self._path} in ZooKeeper"
        watch = self._lookout.wake
        try:
            names: list[str] = self._session.ask(
                lambda client: client.get_children_async(self._path, watch=watch)
            )
        except NoNodeError:
            # It may come: this watch tells of it.
            self._session.ask(lambda client: client.exists_async(self._path, watch=watch))
            self._why_none = f"there is nothing {where}: no Mesos master is registered there"
            return None
        masters = sorted(name for name in names if _MASTER.fullmatch(name))
        if not masters:
            self._why_none = f"no leading Mesos master: none is registered {where}"
            return None
        znode = f"{self._path}/{masters[0]}"
        try:
            data, _ = self._session.ask(lambda client: client.get_async(znode))
        except NoNodeError:
            # Gone since; the watch has told of it, too.
            self._lookout.wake()
            return self._leading
        try:
            return address_in(data, secure=self._secure)
        except (BadUsage, AttributeError, KeyError, RecursionError, TypeError, ValueError):
            self._why_none = f"the entry of the leading Mesos master, {znode}, cannot be read"
            return None

    def _learn(self, leading: str | None) -> None:
        if leading == self._leading:
            return
        logger.info("the leading Mesos master changed", extra={"master": leading or "none"})
        self._leading = leading
        if leading is not None:
            self._found.set()
            for listener in self._listeners:
                listener(leading)


def address_in(data: bytes, *, secure: bool = False) -> str:
    """host:port of a MasterInfo in JSON, https://host:port of a `secure` one.  Raises what bad JSON
    leads to, or BadUsage."""
    address = json_text.loads(data)["address"]
    # The address rather than the name: it is what the master bound or was told to advertise.  But
    # certificates are for names.
    first, second = ("hostname", "ip") if secure else ("ip", "hostname")
    host = address.get(first) or address[second]
    found = MasterAddress.parse(f"{host}:{address['port']}")
    return str(evolve(found, secure=secure))
