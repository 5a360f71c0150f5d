"""Masters that contend for leadership in ZooKeeper, for `-zk=zk://h:2181/mesos -masters=2`.

As in Mesos, each master has its own session and an ephemeral znode json.info_<sequence> with its
MasterInfo.  The lowest sequence number leads.  Only the leader has state, and the standbys redirect
to it.  Masters of another process could not lead these agents, so a path that they use is refused.
"""

import asyncio
import contextlib
import json
import socket
import struct
import uuid
from collections.abc import Callable

from kazoo.client import KazooClient, KazooState
from kazoo.exceptions import NoNodeError
from starlette.requests import Request
from starlette.responses import Response

from etcdmesos.local_mesos.model.records import VERSION
from etcdmesos.local_mesos.options import servers_and_path
from etcdmesos.local_mesos.server import Endpoints, Listener, text_response

HOST = "127.0.0.1"
"""The address of all masters."""
_CONNECT_TIMEOUT_SECONDS = 10.0
_ZNODE_PREFIX = "json.info_"
_STALE_ZNODE_TIMEOUT_SECONDS = 15.0
"""Masters that were killed stay registered until their session expires: kazoo's default is 10 s."""
_POLL_SECONDS = 0.25
_PROBE_TIMEOUT_SECONDS = 1.0
_MAX_RECONNECT_DELAY_SECONDS = 1.0
"""The longest pause between two attempts to reach ZooKeeper.  kazoo's default is a minute."""


class _MasterCandidate:
    """One master: its port, its session, and its listener while it does not lead."""

    def __init__(self, url: str, leader: Callable[[], str], version: str) -> None:
        """`url` is the election's zk:// URL.  `leader` returns the leading master's host:port."""
        self._servers, self._path = servers_and_path(url)
        self._leader = leader
        self._version = version
        self._client: KazooClient | None = None
        self._expired = False
        self._listener: Listener | None = None
        self.port = 0

    async def stand_by(self) -> None:
        """Listen, on the previous port if there was one, and redirect requests to the leader."""
        endpoints = Endpoints("/master")
        endpoints.intercept = self._redirect
        self._listener = Listener(HOST, self.port, endpoints)
        await self._listener.open()
        self.port = self._listener.port

    async def stop_listening(self) -> None:
        """Stop the standby's listener, which frees the port for a leading master."""
        if self._listener is not None:
            await self._listener.kill()
            self._listener = None

    async def connect(self) -> None:
        """Open a session.  Raises OSError when ZooKeeper does not answer."""
        await asyncio.to_thread(self._connect)

    async def wait_until_path_is_free(self) -> None:
        """Wait for the znodes of killed masters to expire.  Raises OSError if any is live."""
        deadline = asyncio.get_running_loop().time() + _STALE_ZNODE_TIMEOUT_SECONDS
        while others := await asyncio.to_thread(self._registered_masters):
            timed_out = asyncio.get_running_loop().time() >= deadline
            if timed_out or await asyncio.to_thread(any, map(_is_listening, others.values())):
                raise OSError(
                    f"Mesos masters are registered in ZooKeeper at {self._path} already "
                    f"({', '.join(sorted(others))}): use a different path"
                )
            await asyncio.sleep(_POLL_SECONDS)

    async def join_election(self) -> None:
        """Create this master's znode, and create it again whenever the session has expired.

        A real master exits when its session expires, and its supervisor restarts it.
        """
        await asyncio.to_thread(self._create_znode)
        assert self._client is not None
        self._client.add_listener(self._session_changed)

    async def leave_election(self) -> None:
        """Close the session, which deletes the znode."""
        client, self._client = self._client, None
        if client is not None:
            await asyncio.to_thread(_close_client, client)

    def _session_changed(self, state: str) -> None:
        """Recreate the znode after an expiry.  This runs on kazoo's thread, and must not block."""
        client = self._client
        if state == KazooState.LOST:
            self._expired = True
        elif state == KazooState.CONNECTED and self._expired and client is not None:
            self._expired = False
            client.handler.spawn(client.retry, self._create_znode)

    def _redirect(self, _path: str, request: Request) -> Response:
        return text_response(307, "", {"location": f"//{self._leader()}{request.url.path}"})

    def _connect(self) -> None:
        retry = {"max_tries": -1, "max_delay": _MAX_RECONNECT_DELAY_SECONDS}
        client = KazooClient(hosts=self._servers, connection_retry=retry)
        try:
            client.start(timeout=_CONNECT_TIMEOUT_SECONDS)
        except client.handler.timeout_exception:
            raise OSError(f"no ZooKeeper answers at {self._servers}") from None
        self._client = client
        client.ensure_path(self._path)

    def _registered_masters(self) -> dict[str, bytes]:
        """Return the MasterInfo of each registered master, by znode name."""
        client = self._client
        infos = {}
        assert client is not None
        for name in client.get_children(self._path):
            if name.startswith(_ZNODE_PREFIX):
                with contextlib.suppress(NoNodeError):
                    infos[name] = client.get(f"{self._path}/{name}")[0]
        return infos

    def _create_znode(self) -> None:
        assert self._client is not None
        self._client.create(
            f"{self._path}/{_ZNODE_PREFIX}",
            self._master_info(),
            ephemeral=True,
            sequence=True,
            makepath=True,
        )

    def _master_info(self) -> bytes:
        address = {"hostname": "localhost", "ip": HOST, "port": self.port}
        info = {
            "address": address,
            "hostname": "localhost",
            "id": str(uuid.uuid4()),
            # Mesos reads the address's four bytes as a little-endian integer.
            "ip": struct.unpack("<I", socket.inet_aton(HOST))[0],
            "pid": f"master@{HOST}:{self.port}",
            "port": self.port,
            "version": self._version,
        }
        return json.dumps(info).encode()


def _is_listening(info: bytes) -> bool:
    """Return whether the master with this MasterInfo accepts connections."""
    try:
        address = json.loads(info)["address"]
        with socket.create_connection((address["ip"], address["port"]), _PROBE_TIMEOUT_SECONDS):
            return True
    except OSError, ValueError, TypeError, KeyError:
        return False


def _close_client(client: KazooClient) -> None:
    client.stop()
    client.close()


class MasterElection:
    """All masters of one embedded Mesos, the leading one first."""

    def __init__(
        self,
        url: str,
        count: int,
        leader: Callable[[], str],
        version: str = VERSION["version"],
    ) -> None:
        """Create `count` masters to elect at `url`.  `leader` returns the leader's host:port."""
        self._queue = [_MasterCandidate(url, leader, version) for _ in range(count)]

    async def start(self, leading_port: int) -> None:
        """Register all masters, starting with the leader, which listens on `leading_port`.

        Raises OSError when ZooKeeper does not answer, or other masters contend at this path.
        """
        self._queue[0].port = leading_port
        for standby in self._queue[1:]:
            await standby.stand_by()
        for contender in self._queue:
            await contender.connect()
        await self._queue[0].wait_until_path_is_free()
        for contender in self._queue:
            await contender.join_election()

    async def elect_next_master(self) -> int:
        """Remove the leading master's znode.  Free the next master's port, and return that port."""
        await self._queue[0].leave_election()
        self._queue.append(self._queue.pop(0))
        await self._queue[0].stop_listening()
        return self._queue[0].port

    async def rejoin(self) -> None:
        """Put the former leader back into the Mesos masters' election, last in line."""
        last = self._queue[-1]
        if last is not self._queue[0]:
            await last.stand_by()
        await last.connect()
        await last.join_election()

    async def stop(self) -> None:
        """Close every master's standby listener and ZooKeeper session."""
        for contender in self._queue:
            await contender.stop_listening()
            await contender.leave_election()
