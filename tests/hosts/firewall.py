"""A machine's firewall, which drops and records what the manual's table does not allow."""

import json

from tests.hosts.layout import HOSTS, Host, hosts_with
from tests.hosts.ports import INFRASTRUCTURE, documented_rules
from tests.hosts.shell import run

# After a reboot, a machine gets packets of connections that it has forgotten.  They say nothing
# about the table, so only TCP packets that open a connection are recorded.
_TABLE = """
table inet firewall {
  set dropped { type ipv4_addr . inet_proto . inet_service; flags dynamic; }
  chain allowed { }
  chain input {
    type filter hook input priority 0; policy drop;
    iif lo accept
    ct state established,related accept
    jump allowed
    tcp flags & (syn | ack) != syn drop
    meta l4proto { tcp, udp } add @dropped { ip saddr . meta l4proto . th dport }
  }
}
"""


def install(host: Host) -> None:
    """Load the firewall into the host's network namespace."""
    lines = [_TABLE]
    for rule in (*INFRASTRUCTURE, *documented_rules()):
        if rule.target is host.role:
            lines += [
                f"add rule inet firewall allowed ip saddr {source.address}"
                f" tcp dport {rule.ports} accept"
                for source in hosts_with(rule.source)
            ]
    _nft(host, "-f", "-", stdin="\n".join(lines))


def take_dropped(host: Host) -> list[str]:
    """Return the connections that the firewall has dropped, and forget them."""
    listing = json.loads(_nft(host, "--json", "list set inet firewall dropped"))
    elements = [element["concat"] for element in listing["nftables"][-1]["set"].get("elem", [])]
    if elements:
        _nft(host, "flush set inet firewall dropped")
    names = {other.address: other.name for other in HOSTS}
    return [
        f"{names.get(source, source)} -> {host.name}:{port}/{protocol}"
        for source, protocol, port in elements
    ]


def _nft(host: Host, *arguments: str, stdin: str = "") -> str:
    return run("nsenter", f"--net=/run/netns/{host.name}", "nft", *arguments, stdin=stdin)
