"""Finds the leading Mesos master: at a fixed address, or with `-master=zk://h1:2181,h2:2181/mesos`.

    /mesos/json.info_<sequence>     ephemeral, one per master; its data is its MasterInfo as JSON

The master with the lowest sequence leads, as in Mesos' own detector.  The data is JSON since Mesos
0.24.  While ZooKeeper is unreachable, the last known leader is used.  If that master no longer
leads, it redirects the request.
"""

import re
import threading
from collections.abc import Callable
from typing import Protocol

from attrs import evolve
from kazoo.exceptions import KazooException, NoNodeError

from etcdmesos.adapters.mesos.http import MasterAddress
from etcdmesos.adapters.zookeeper.client import (
    AnswerLost,
    NotConnected,
    ZooKeeperSession,
    describe_zk_error,
)
from etcdmesos.adapters.zookeeper.lookout import WatcherThread
from etcdmesos.errors import BadUsage
from etcdmesos.loggers import get_logger
from etcdmesos.mesos import json_text


class MasterDetector(Protocol):
    """Knows which master leads."""

    def leader_address(self) -> str | None:
        """Return the leading master's address, or None if it is unknown.  Does not block."""
        ...

    def no_leader_reason(self) -> str:
        """Return a one-line reason why no leading master is known."""
        ...

    def close(self) -> None:
        """Stop looking for the master."""
        ...


class FixedMaster:
    """A MasterDetector with a fixed address.  A non-leading master redirects to the leader."""

    def __init__(self, address: str, *, secure: bool = False) -> None:
        """Parse `address`, and use HTTPS if it has https:// or `secure` is set.

        Raises BadUsage.
        """
        parsed = MasterAddress.parse(address)
        self._address = evolve(parsed, secure=secure or parsed.secure)

    def leader_address(self) -> str | None:
        return str(self._address)

    def no_leader_reason(self) -> str:
        """Return the reason for an unknown master.  Only the MasterDetector protocol needs it."""
        return "no leading Mesos master is known"

    def close(self) -> None:
        """Do nothing, because this detector has no thread or connection."""


logger = get_logger(__name__)


_CLOSE_SECONDS = 2.0


_MASTER_ZNODE = re.compile(r"json\.info_(\d{10})")


class ZooKeeperMaster:
    """A MasterDetector that watches the masters' election in ZooKeeper."""

    def __init__(self, session: ZooKeeperSession, path: str, *, secure: bool = False) -> None:
        """Prepare to watch `path`, the masters' znode, such as /mesos.

        `secure` selects HTTPS, because the masters do not publish their scheme in ZooKeeper.
        """
        self._secure = secure
        self._session = session
        self._path = path
        self._leader_address: str | None = None
        self._no_leader_reason = f"ZooKeeper at {session.servers} has not answered yet"
        self._listeners: list[Callable[[str], None]] = []
        self._found_or_closed = threading.Event()
        self._watcher = WatcherThread("mesos-master-detector", session, self._refresh)

    def leader_address(self) -> str | None:
        """Return the leading master's address, or None if it is unknown.  Does not block."""
        return self._leader_address

    def no_leader_reason(self) -> str:
        """Return a one-line reason why no leading master is known."""
        return self._no_leader_reason

    def wait(self, seconds: float) -> str | None:
        """Wait up to `seconds` for the first leader to be found, then return `leader_address()`."""
        self._found_or_closed.wait(seconds)
        return self._leader_address

    def on_change(self, listener: Callable[[str], None]) -> None:
        """Call `listener` with the address of each new leader.  It must not block."""
        self._listeners.append(listener)

    def start(self) -> None:
        """Start watching ZooKeeper."""
        self._watcher.start()

    def close(self) -> None:
        """Stop watching ZooKeeper.  Takes at most 2 s."""
        self._found_or_closed.set()
        self._watcher.close(_CLOSE_SECONDS)

    def _refresh(self) -> float:
        """Read the current leader, and return the seconds until the next refresh."""
        try:
            self._set_leader(self._read_leader())
        except (AnswerLost, NotConnected, KazooException) as error:
            self._no_leader_reason = describe_zk_error(error)
        # Watches report changes at once.  The periodic refresh covers anything that they miss.
        return self._session.timeout_seconds

    def _read_leader(self) -> str | None:
        """Return the leader's address from ZooKeeper, or store the reason and return None.

        Raises AnswerLost, NotConnected or a KazooException.
        """
        where = f"at {self._path} in ZooKeeper"
        watch = self._watcher.wake
        try:
            names: list[str] = self._session.send_request(
                lambda client: client.get_children_async(self._path, watch=watch)
            )
        except NoNodeError:
            # Watch for the znode to be created.
            self._session.send_request(lambda client: client.exists_async(self._path, watch=watch))
            self._no_leader_reason = (
                f"there is nothing {where}: no Mesos master is registered there"
            )
            return None
        masters = sorted(name for name in names if _MASTER_ZNODE.fullmatch(name))
        if not masters:
            self._no_leader_reason = f"no leading Mesos master: none is registered {where}"
            return None
        # The master with the lowest sequence number leads.
        znode = f"{self._path}/{masters[0]}"
        try:
            data, _ = self._session.send_request(lambda client: client.get_async(znode))
        except NoNodeError:
            # The znode was deleted after the listing.  Keep the old result and read again.
            self._watcher.wake()
            return self._leader_address
        try:
            return parse_master_info(data, secure=self._secure)
        except BadUsage, AttributeError, KeyError, RecursionError, TypeError, ValueError:
            self._no_leader_reason = (
                f"the entry of the leading Mesos master, {znode}, cannot be read"
            )
            return None

    def _set_leader(self, leading: str | None) -> None:
        if leading == self._leader_address:
            return
        logger.info("the leading Mesos master changed", extra={"master": leading or "none"})
        self._leader_address = leading
        if leading is not None:
            self._found_or_closed.set()
            for listener in self._listeners:
                listener(leading)


def parse_master_info(data: bytes, *, secure: bool = False) -> str:
    """Return host:port from a JSON MasterInfo, or https://host:port if `secure`.

    Raises BadUsage for an invalid address, and ValueError, KeyError or similar for malformed JSON.
    """
    address = json_text.loads(data)["address"]
    # Prefer the IP address, which the master bound or was configured to advertise.  With HTTPS,
    # prefer the hostname, because certificates are issued for names.
    preferred, fallback = ("hostname", "ip") if secure else ("ip", "hostname")
    host = address.get(preferred) or address[fallback]
    parsed = MasterAddress.parse(f"{host}:{address['port']}")
    return str(evolve(parsed, secure=secure))
