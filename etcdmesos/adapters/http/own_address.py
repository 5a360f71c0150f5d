"""Finds this machine's address in the routing table, and classifies errors about addresses."""

import errno
import re
import socket
from collections.abc import Iterable
from ipaddress import ip_address

from etcdmesos.errors import BadUsage, EtcdMesosError, Unavailable

_NETWORK_NOT_UP = (errno.EADDRNOTAVAIL, errno.EHOSTUNREACH, errno.ENETDOWN, errno.ENETUNREACH)
_HOST_NAME = re.compile(r"(?![\d.]+$)[\w-]+(\.[\w-]+)*\.?")


def error_class(error: Exception, host: str) -> type[EtcdMesosError]:
    """Return Unavailable if `host` may become usable later, or else BadUsage.

    At boot, a daemon may start before its address, a route or a DNS record exists.  That looks like
    a typo, but after BadUsage no supervisor would start the daemon again.
    """
    if isinstance(error, socket.gaierror):
        return Unavailable if _HOST_NAME.fullmatch(host) else BadUsage
    return Unavailable if getattr(error, "errno", None) in _NETWORK_NOT_UP else BadUsage


def address_towards_any(hosts: Iterable[str]) -> str:
    """Return the address from which this machine reaches one of `hosts`.

    A loopback address is the last choice, because other machines cannot reach it.
    """
    addresses = []
    failure = None
    for host in hosts:
        try:
            addresses.append(address_towards(host))
        except EtcdMesosError as error:
            failure = failure or error
    if failure is not None and not addresses:
        raise failure
    return next((ip for ip in addresses if not ip_address(ip).is_loopback), addresses[0])


def address_towards(master: str) -> str:
    """Return the address from which this machine reaches `master` (host:port).  Sends nothing."""
    host, _, port = master.removeprefix("https://").rpartition(":")
    family = socket.AF_INET6 if host.startswith("[") else socket.AF_INET
    try:
        with socket.socket(family, socket.SOCK_DGRAM) as probe:
            probe.connect((host.strip("[]"), int(port)))
            return str(probe.getsockname()[0])
    except OSError as error:
        raise error_class(error, host)(f"-master={master}: {error.strerror or error}") from None
