"""The bed's network: a bridge for each site, and a switch with delay between the bridges.

Hosts have routes only to each other.  Their neighbour tables are fixed, so a host that is off is
silent, as it is behind a router.  A failed ARP request would tell its peers within 3 s.
"""

import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path

from tests.hosts.layout import HOSTS, SITES, Host, Role
from tests.hosts.shell import run

ROUND_TRIP_MS = 60
"""The usual time of a round trip between two sites."""
_BRIDGES = (*(f"site-{site}" for site in SITES), "management")
_CUTS = (
    "add table bridge cuts; add chain bridge cuts forward { type filter hook forward priority 0; }"
)


class Network:
    def __init__(self) -> None:
        taps = [f"tap-{site}" for site in SITES]
        self._switch = subprocess.Popen(
            [sys.executable, Path(__file__).with_name("switch.py"), *taps],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            start_new_session=True,
        )
        self.set_round_trip(ROUND_TRIP_MS)
        _ip(
            *(f"link add {bridge} up type bridge" for bridge in _BRIDGES),
            *(f"link set tap-{site} master site-{site} txqueuelen 10000 up" for site in SITES),
        )
        run("nft", _CUTS)

    def set_round_trip(self, milliseconds: float) -> None:
        """Set the time of a round trip between any two sites."""
        print(milliseconds / 2000, file=self._switch.stdin, flush=True)
        assert self._switch.stdout.readline(), "the switch has exited"

    def cut(self, senders: Iterable[Host], receivers: Iterable[Host]) -> None:
        """Drop all packets from `senders` to `receivers`.  The other direction stays open."""
        match = f"ip saddr {_address_set(senders)} ip daddr {_address_set(receivers)}"
        run("nft", f"add rule bridge cuts forward {match} drop")

    def heal(self) -> None:
        """Undo all cuts."""
        run("nft", "flush chain bridge cuts forward")

    def plug(self, host: Host) -> None:
        """Create the host's network namespace, and connect it."""
        outside = [f"netns add {host.name}"]
        inside = ["link set lo up"]
        # Some hosts get the management network first, so that their first address is a wrong one.
        if _has_two_interfaces(host):
            outside.append(f"link add {host.name}-0 type veth peer name eth0 netns {host.name}")
            outside.append(f"link set {host.name}-0 master management up")
            inside += [f"address add {host.management_address}/16 dev eth0", "link set eth0 up"]
        peer = f"peer name eth1 address {host.mac} netns {host.name}"
        outside.append(f"link add {host.name}-1 type veth {peer}")
        outside.append(f"link set {host.name}-1 master site-{host.zone} up")
        inside += [f"address add {host.address}/16 dev eth1", "link set eth1 up"]
        inside += [f"neighbour add {other.address} lladdr {other.mac} dev eth1" for other in HOSTS]
        _ip(*outside)
        _ip(*inside, options=("-netns", host.name))

    def unplug(self, hosts: Iterable[Host]) -> None:
        """Disconnect the hosts at the same moment."""
        _ip(*(f"link set {host.name}-1 nomaster" for host in hosts))

    def remove(self, host: Host) -> None:
        """Delete the host's links and its network namespace."""
        numbers = (0, 1) if _has_two_interfaces(host) else (1,)
        _ip(*(f"link delete {host.name}-{n}" for n in numbers), f"netns delete {host.name}")

    def close(self) -> None:
        self._switch.communicate()
        _ip(*(f"link delete {bridge}" for bridge in _BRIDGES))
        run("nft", "delete table bridge cuts")


def _has_two_interfaces(host: Host) -> bool:
    return host.role in (Role.AGENT, Role.SCHEDULER)


def _address_set(hosts: Iterable[Host]) -> str:
    return "{ " + ", ".join(host.address for host in hosts) + " }"


def _ip(*commands: str, options: tuple[str, ...] = ()) -> None:
    run("ip", *options, "-batch", "-", stdin="\n".join(commands))
