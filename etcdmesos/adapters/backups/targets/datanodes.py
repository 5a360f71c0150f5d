"""Steers WebHDFS requests away from DataNodes that have failed.

A NameNode sends a client to the DataNode on the client's own machine.  If that DataNode stops, the
NameNode keeps doing so for over ten minutes, unless the request excludes it.  An exclusion is only
a preference: a failed DataNode is tried again if no other can serve the request.

A redirect has the DataNode's host name, but a NameNode matches exclusions only by IP address.
"""

import contextlib
import socket
import time
from collections.abc import Callable, Iterator
from functools import cache

from etcdmesos.adapters.backups.target import TargetBusy, TargetFailed
from etcdmesos.adapters.backups.targets.calls import Query
from etcdmesos.adapters.http.client import RequestFailed
from etcdmesos.adapters.http.host_names import addresses
from etcdmesos.adapters.http.own_address import address_towards_any
from etcdmesos.errors import EtcdMesosError
from etcdmesos.loggers import get_logger
from etcdmesos.protocol.orders import server_of

log = get_logger(__name__)

EXCLUDE_SECONDS = 630.0
"""By default, a NameNode declares a silent DataNode dead after this time."""
_EXTRA_ATTEMPTS = 4


class DataNodes:
    """The recent failures of one file system's DataNodes.  Any thread may use this."""

    def __init__(self, namenodes: str) -> None:
        self._namenodes = namenodes.split(",")
        self._failed_at: dict[str, float] = {}
        """The time of each host's last failure."""

    def choose(self, ask_namenode: Callable[[Query], str]) -> str:
        """Return a DataNode's URL from `ask_namenode`, avoiding failed DataNodes if possible.

        `ask_namenode` must add its argument to the request's query.
        """
        excluded = self._excluded_hosts()
        attempts_left = _EXTRA_ATTEMPTS
        own_address: set[str] = set()
        while excluded:
            ips = ",".join(sorted(own_address.union(*map(_ipv4_addresses, excluded))))
            try:
                location = ask_namenode({"excludedatanodes": ips} if ips else {})
            except TargetBusy:
                del excluded[0]  # perhaps all replicas are excluded
                continue
            # If the client's machine has no DataNode, Hadoop 2.7 picks a random one for a new file,
            # and ignores the exclusions.
            if _host_of(location) not in excluded or not attempts_left:
                return location
            attempts_left -= 1
            # Or this is the local DataNode, whose name /etc/hosts may map to a loopback address.
            with contextlib.suppress(EtcdMesosError, UnicodeError):
                own_address = _ipv4_addresses(address_towards_any(self._namenodes))
        return ask_namenode({})

    def exclude(self, location: str) -> None:
        """Avoid the DataNode of this URL for a while."""
        self._failed_at[_host_of(location)] = time.monotonic()

    @contextlib.contextmanager
    def excluding_on_failure(self, location: str) -> Iterator[None]:
        """Wrap a request to the DataNode at `location`, and avoid that node if it is at fault.

        If the node is busy or the HTTP request breaks off, raise TargetBusy, because another node
        may succeed.  Other errors pass through.  A success clears the node's earlier failure.
        """
        try:
            yield
        except TargetFailed as error:
            if not (isinstance(error, TargetBusy) or isinstance(error.__cause__, RequestFailed)):
                raise
            if _host_of(location) not in self._excluded_hosts():
                log.info("avoiding a DataNode that failed", extra={"reason": str(error)})
            self.exclude(location)
            raise TargetBusy(str(error)) from error
        self._failed_at.pop(_host_of(location), None)

    def _excluded_hosts(self) -> list[str]:
        """Return the hosts to avoid, starting with the oldest failure."""
        since = time.monotonic() - EXCLUDE_SECONDS
        failures = sorted((at, host) for host, at in self._failed_at.copy().items())
        return [host for at, host in failures if host and at > since]


@cache
def datanodes_of(namenodes: str) -> DataNodes:
    """Return the instance that the whole process shares for these NameNodes.

    Many commands open their own target, and each would otherwise wait for a silent DataNode again.
    """
    return DataNodes(namenodes)


def _ipv4_addresses(host: str) -> set[str]:
    """Resolve `host` if possible.  A NameNode would split an IPv6 address into host and port."""
    try:
        return {info[-1][0] for info in addresses(host, 0) if info[0] == socket.AF_INET}
    except OSError, UnicodeError:
        return set()


def _host_of(location: str) -> str:
    """Return the host of a DataNode's URL."""
    return server_of(location).rsplit(":", 1)[0]
