"""The bed's machines, with their roles, zones and addresses.

The names are those of the manual's examples, so that its commands run unchanged.
"""

from enum import Enum

from attrs import frozen

ZONES = ("a", "b", "c")
OFFICE = "office"
"""The site of the machines that are in no zone.  It is as far away as another zone."""
SITES = (*ZONES, OFFICE)

MASTER_URL = "zk://zk1:2181,zk2:2181,zk3:2181/mesos"
STORE_PORT = 8080


class Role(Enum):
    """What a machine is for.  The values are the words of the manual's table of ports."""

    ZOOKEEPER = "ZooKeeper"
    MASTER = "Masters"
    AGENT = "Agents"
    SCHEDULER = "Schedulers"
    PROXY = "Proxies"
    STORE = "Backup target"
    OPERATOR = "Operators"
    PROMETHEUS = "Prometheus"
    # The bed has no machine with this role.
    APPLICATION = "Applications"


@frozen
class Host:
    name: str
    role: Role
    zone: str
    number: int
    """The last byte of its addresses."""

    @property
    def address(self) -> str:
        return f"10.77.{SITES.index(self.zone)}.{self.number}"

    @property
    def management_address(self) -> str:
        """Its address on a second network, on which the firewalls allow nothing."""
        return f"192.168.{SITES.index(self.zone)}.{self.number}"

    @property
    def mac(self) -> str:
        """Its hardware address.  The fifth byte tells the switch in which site it is."""
        return f"02:00:00:00:{SITES.index(self.zone):02x}:{self.number:02x}"


HOSTS = (
    Host("zk1", Role.ZOOKEEPER, "a", 5),
    Host("mesos1", Role.MASTER, "a", 10),
    Host("agent1", Role.AGENT, "a", 21),
    Host("agent2", Role.AGENT, "a", 22),
    Host("node1", Role.SCHEDULER, "a", 30),
    Host("app2", Role.PROXY, "a", 40),
    Host("zk2", Role.ZOOKEEPER, "b", 5),
    Host("mesos2", Role.MASTER, "b", 10),
    Host("agent3", Role.AGENT, "b", 21),
    Host("agent4", Role.AGENT, "b", 22),
    Host("node2", Role.SCHEDULER, "b", 30),
    Host("zk3", Role.ZOOKEEPER, "c", 5),
    Host("mesos3", Role.MASTER, "c", 10),
    Host("agent5", Role.AGENT, "c", 21),
    Host("agent6", Role.AGENT, "c", 22),
    Host("app1", Role.PROXY, "c", 40),
    Host("store", Role.STORE, OFFICE, 50),
    Host("laptop", Role.OPERATOR, OFFICE, 60),
    Host("prometheus", Role.PROMETHEUS, OFFICE, 70),
)


def hosts_with(role: Role) -> list[Host]:
    return [host for host in HOSTS if host.role is role]
