"""Verifies the scheduler's detected address once a Mesos master is known."""

import contextlib
from collections.abc import Callable
from ipaddress import ip_address

from etcdmesos.adapters.http.own_address import address_towards
from etcdmesos.adapters.mesos.master_detection import MasterDetector, ZooKeeperMaster
from etcdmesos.config.addresses import Addresses
from etcdmesos.errors import EtcdMesosError


class AddressCheck:
    """Stops a scheduler that has detected the wrong address.

    While no master is up, as after a power cut, the address comes from the route to ZooKeeper.  On
    a machine with several networks, agents may need another one.  The next start chooses correctly.
    """

    def __init__(
        self, addresses: Addresses, detector: MasterDetector, stop: Callable[[], None]
    ) -> None:
        """If the address was detected, not configured, check it once ZooKeeper names a master."""
        self.error = ""
        """Why the scheduler was stopped, if it was."""
        self._advertised, self._stop = addresses.advertised, stop
        self._checked = False
        if addresses.detected and isinstance(detector, ZooKeeperMaster):
            detector.on_change(self._check)
            if master := detector.leader_address():
                self._check(master)

    def _check(self, master: str) -> None:
        """Stop the scheduler if it reaches `master` from another address than it advertises.

        Only the first master counts, because a later one may run on this machine.
        """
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
