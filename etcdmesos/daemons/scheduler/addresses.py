"""Chooses the address that the scheduler listens on, and the one that it advertises."""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Callable
from ipaddress import ip_address

from attrs import frozen

from etcdmesos.adapters.http.own_address import address_towards, address_towards_any
from etcdmesos.adapters.http.server import numeric
from etcdmesos.adapters.mesos.framework import MasterDetector, ZooKeeperMaster
from etcdmesos.adapters.zookeeper.client import ZooKeeperUrl
from etcdmesos.config.scheduler import SchedulerConfig
from etcdmesos.errors import EtcdMesosError

log = logging.getLogger("etcdmesos.scheduler")

FIRST_MASTER = 5.0
"""Seconds to wait at the start for ZooKeeper to name the leading master."""


@frozen(kw_only=True)
class Addresses:
    """The scheduler's addresses, without ports."""

    listen: str
    advertised: str
    detected: bool = False
    """Whether `advertised` comes from the routing table instead of the config."""


def choose_addresses(config: SchedulerConfig, detector: MasterDetector) -> Addresses:
    """Use the configured addresses, and detect the others.  Raises BadUsage and Unavailable."""
    configured = config.address.strip("[]")
    listen = configured or _own_address(config, detector)
    if config.advertise_address:
        return Addresses(listen=listen, advertised=config.advertise_address.strip("[]"))
    advertised, resolved = listen, numeric(listen)
    if resolved and ip_address(resolved).is_unspecified:
        advertised = resolved = _own_address(config, detector)
    for warning in loopback_warnings(configured, advertised, resolved):
        log.warning(warning)
    return Addresses(listen=listen, advertised=advertised, detected=advertised != configured)


def loopback_warnings(configured: str, address: str, resolved: str) -> list[str]:
    """Warn if `address` is a loopback address, unless -address (`configured`) asks for one.

    `resolved` is its IP address on this machine, or "" if the name is unknown.
    """
    # Debian's /etc/hosts has the machine's own name at 127.0.1.1.
    intended = configured in (resolved, "localhost")
    if not resolved or intended or not ip_address(resolved).is_loopback:
        return []
    where = address if address == resolved else f"{address}, which is {resolved} on this machine"
    line = (
        f"agents on other machines cannot fetch from {where}, so no member can start there: set "
        "-address to this machine's address"
    )
    return [line]


class AddressCheck:
    """Stops a scheduler that has detected the wrong address.

    While no master is up, as after a power cut, the address comes from the route to ZooKeeper.  On
    a machine with several networks, agents may need another one.  The next start chooses correctly.
    """

    def __init__(
        self, addresses: Addresses, detector: MasterDetector, stop: Callable[[], None]
    ) -> None:
        self.error = ""
        """Why the scheduler was stopped, if it was."""
        self._advertised, self._stop = addresses.advertised, stop
        self._checked = False
        if addresses.detected and isinstance(detector, ZooKeeperMaster):
            detector.on_change(self._check)
            if master := detector.leading():
                self._check(master)

    def _check(self, master: str) -> None:
        """Only the first master counts, because a later one may run on this machine."""
        if self._checked:
            return
        self._checked = True
        with contextlib.suppress(EtcdMesosError):
            address = address_towards(master)
            if address != self._advertised and not ip_address(address).is_loopback:
                self.error = (
                    f"agents reach this machine at {address}, not at {self._advertised}: restart "
                    "the scheduler"
                )
                self._stop()


def _own_address(config: SchedulerConfig, detector: MasterDetector) -> str:
    """The address from which this machine reaches the master or, if there is none, ZooKeeper."""
    if not isinstance(detector, ZooKeeperMaster):
        return address_towards(str(detector.leading()))
    if master := detector.wait(FIRST_MASTER):
        return address_towards(master)
    return address_towards_any(ZooKeeperUrl.parse(config.master).hosts)
