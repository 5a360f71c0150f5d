"""Chooses the address that the scheduler listens on, and the one that it advertises."""

from ipaddress import ip_address

from attrs import frozen

from etcdmesos.adapters.http.listen_socket import listen_ip_address
from etcdmesos.adapters.http.own_address import address_towards, address_towards_any
from etcdmesos.adapters.mesos.master_detection import MasterDetector, ZooKeeperMaster
from etcdmesos.adapters.zookeeper.client import ZooKeeperUrl
from etcdmesos.config.scheduler import SchedulerConfig
from etcdmesos.loggers import get_logger

log = get_logger("etcdmesos.scheduler")

MASTER_WAIT_SECONDS = 5.0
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
    advertised, resolved = listen, listen_ip_address(listen)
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


def _own_address(config: SchedulerConfig, detector: MasterDetector) -> str:
    """Return the local address that routes to the Mesos master or, without one, to ZooKeeper."""
    if not isinstance(detector, ZooKeeperMaster):
        return address_towards(str(detector.leader_address()))
    if master := detector.wait(MASTER_WAIT_SECONDS):
        return address_towards(master)
    return address_towards_any(ZooKeeperUrl.parse(config.master).hosts)
