"""Finds schedulers by the addresses that they register in ZooKeeper.

The addresses are next to the cluster's record, so a user who can change them can also overwrite the
record.  They are therefore trusted with the token, like addresses that the caller supplies.
"""

import json
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from kazoo.client import KazooClient
from kazoo.exceptions import KazooException, NoNodeError

from etcdmesos.adapters.certificates.identity import identity_from_files
from etcdmesos.adapters.http.client import Limits, RequestFailed, open_connection, reason_of
from etcdmesos.adapters.zookeeper.client import (
    AnswerLost,
    NotConnected,
    ZooKeeperSession,
    ZooKeeperTls,
    ZooKeeperUrl,
    describe_zk_error,
)
from etcdmesos.client.connection import normalize_addresses
from etcdmesos.client.errors import NoAnswer
from etcdmesos.errors import BadUsage

CONNECT_SECONDS = 15.0
"""If the machine of ZooKeeper's leader is off, the others usually need 10 s to replace it."""
TLS_PROBE_SECONDS = 2.0
ELECTION_ZNODE = "election"
MASTER_ZNODE_PREFIX = "json.info_"
LOGIN_ADVICE = "use zk://USER:PASSWORD@…, preferably in ETCD_MESOS_ADMIN"


class ZooKeeperSchedulers:
    """The schedulers at a URL: the value of -zk-framework-persist, or one cluster below it."""

    def __init__(
        self,
        url: str,
        files: tuple[str, str, str] | None = None,
        session: ZooKeeperSession | None = None,
    ) -> None:
        """`files` are the CA, the certificate and the key for TLS.  Raises BadUsage.

        Without a `session`, one is opened on first use.
        """
        self._url, self._url_text = ZooKeeperUrl.parse(url), url
        self._tls_files = files
        self._session = session

    def __call__(self) -> list[str]:
        """Return the admin addresses, the leader's first.  Raises NoAnswer and BadUsage."""
        try:
            return self._read_addresses()
        except NotConnected as error:
            raise NoAnswer(f"{self._url}: {error}{self._tls_failure()}") from None
        except (AnswerLost, KazooException) as error:
            raise NoAnswer(f"{self._url}: {describe_zk_error(error, LOGIN_ADVICE)}") from None

    def clusters(self) -> dict[str, str]:
        """Return each cluster's URL by its framework's name.  Raises NoAnswer and BadUsage."""
        path = self._url.path
        try:
            names = self._children(path)
            # A cluster's znode has a child for its schedulers' leader election.
            if ELECTION_ZNODE in names:
                return {path.rpartition("/")[2]: self._url_text}
            below = [
                name for name in sorted(names) if ELECTION_ZNODE in self._children(f"{path}/{name}")
            ]
        except (NotConnected, AnswerLost, KazooException) as error:
            raise NoAnswer(f"{self._url}: {describe_zk_error(error, LOGIN_ADVICE)}") from None
        return {name: f"{self._url_text.rstrip('/')}/{name}" for name in below}

    def __str__(self) -> str:
        return str(self._url)

    def close(self) -> None:
        if self._session is not None:
            self._session.close()

    def _tls_failure(self) -> str:
        """Try a TLS connection to the first server.  Return ": REASON" if it fails, or else "".

        The text is for appending to an error message, as kazoo does not report a rejected
        certificate.
        """
        if self._tls_files is None:
            return ""
        url, limits = f"https://{self._url.hosts[0]}", Limits(total=TLS_PROBE_SECONDS)
        try:
            with open_connection(
                url, limits=limits, tls_identity=identity_from_files(*self._tls_files)
            ) as connection:
                # A client certificate is checked after the handshake; if it is accepted, the server
                # waits for us.
                connection.settimeout(TLS_PROBE_SECONDS)
                connection.recv(1)
        except TimeoutError:
            return ""
        except OSError as error:
            return f": {reason_of(error)}"
        except RequestFailed as error:
            return f": {error}"
        return ""

    def _read_addresses(self) -> list[str]:
        """Return the admin addresses in the schedulers' election znodes, the leader's first."""
        folder = f"{self._cluster_znode()}/{ELECTION_ZNODE}"
        nodes = sorted(self._children(folder), key=lambda name: name.rpartition("-")[2])
        registered = [address for node in nodes if (address := self._address(f"{folder}/{node}"))]
        if not registered:
            raise NoAnswer(f"no scheduler is running: none is registered at {self._url}")
        return registered

    def _cluster_znode(self) -> str:
        """Return the znode of the only cluster at or below the URL, or else the URL's own path.

        Raises BadUsage if the URL has several clusters, or Mesos masters.
        """
        path = self._url.path
        names = self._children(path)
        if any(name.startswith(MASTER_ZNODE_PREFIX) for name in names):
            raise BadUsage(
                f"-admin={self._url}: Mesos masters are registered there, not schedulers; use the "
                "value of -zk-framework-persist"
            )
        if ELECTION_ZNODE in names:
            return path
        clusters = [
            name for name in sorted(names) if ELECTION_ZNODE in self._children(f"{path}/{name}")
        ]
        if len(clusters) > 1:
            several = ", ".join(clusters)
            raise BadUsage(
                f"-admin={self._url}: there are several clusters; add the /NAME of one: {several}"
            )
        return f"{path}/{clusters[0]}" if clusters else path

    def _children(self, path: str) -> list[str]:
        """Return the children of `path`, or an empty list if it does not exist."""
        try:
            names: list[str] = self._read(lambda client: client.get_children_async(path))
        except NoNodeError:
            return []
        return names

    def _address(self, node: str) -> str:
        """Return the address of the scheduler registered at `node`, or "" if there is none."""
        try:
            data, _ = self._read(lambda client: client.get_async(node))
            return normalize_addresses(json.loads(data)["admin"])
        except NoNodeError, ValueError, TypeError, KeyError, AttributeError, RecursionError:
            return ""

    def _read(self, request: Callable[[KazooClient], Any]) -> Any:
        """Send a read, and repeat it once if its server fails.  Raises as `send_request` does."""
        if self._session is None:
            tls = ZooKeeperTls(*self._tls_files) if self._tls_files is not None else None
            self._session = ZooKeeperSession(self._url, tls=tls)
        with suppress(AnswerLost):
            return self._session.send_request(request, wait_seconds=CONNECT_SECONDS)
        return self._session.send_request(request, wait_seconds=CONNECT_SECONDS)
