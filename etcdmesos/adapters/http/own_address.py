"""Finds this machine's address in the routing table."""

from __future__ import annotations

import errno
import socket
from collections.abc import Iterable
from ipaddress import ip_address

from etcdmesos.errors import BadUsage, EtcdMesosError, Unavailable

TEMPORARY_ERRORS = (socket.EAI_AGAIN, errno.ENETDOWN, errno.ENETUNREACH)
"""Errors of a machine whose network is not up yet; an unknown host is a permanent error."""


def address_towards_any(hosts: Iterable[str]) -> str:
    """The address from which this machine reaches one of `hosts`, preferably a remote one: other
    machines cannot reach us at a loopback address."""
    addresses, failure = [], None
    for host in hosts:
        try:
            addresses.append(address_towards(host))
        except EtcdMesosError as error:
            failure = failure or error
    if failure is not None and not addresses:
        raise failure
    return next((ip for ip in addresses if not ip_address(ip).is_loopback), addresses[0])


def address_towards(master: str) -> str:
    """The address from which this machine reaches `master` (host:port); nothing is sent."""
    host, _, port = master.removeprefix("https://").rpartition(":")
    family = socket.AF_INET6 if host.startswith("[") else socket.AF_INET
    try:
        with socket.socket(family, socket.SOCK_DGRAM) as probe:
            probe.connect((host.strip("[]"), int(port)))
            return str(probe.getsockname()[0])
    except OSError as error:
        kind = Unavailable if error.errno in TEMPORARY_ERRORS else BadUsage
        raise kind(f"-master={master}: {error.strerror or error}") from None
