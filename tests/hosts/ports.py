"""Turns the manual's table of ports into the rules of the bed's firewalls."""

import re

from attrs import frozen

from tests.hosts import manual
from tests.hosts.layout import STORE_PORT, Role

TABLE = "guide/security.md#ports"
CHOSEN_PORTS = {Role.STORE: str(STORE_PORT), Role.PROXY: "9379"}
"""The bed's choice where the table says "The port in …", by the role that listens."""


@frozen
class Rule:
    """Allows TCP connections from one role to a port, or a range of ports, of another."""

    source: Role
    target: Role
    ports: str


INFRASTRUCTURE = (
    Rule(Role.ZOOKEEPER, Role.ZOOKEEPER, "2888"),
    Rule(Role.ZOOKEEPER, Role.ZOOKEEPER, "3888"),
    Rule(Role.MASTER, Role.ZOOKEEPER, "2181"),
    Rule(Role.AGENT, Role.ZOOKEEPER, "2181"),
    Rule(Role.MASTER, Role.MASTER, "5050"),
    Rule(Role.AGENT, Role.MASTER, "5050"),
    Rule(Role.MASTER, Role.AGENT, "5051"),
    *(
        Rule(Role.SCHEDULER, role, "22")
        for role in (Role.SCHEDULER, Role.AGENT, Role.PROXY, Role.OPERATOR, Role.PROMETHEUS)
    ),
)
"""What ZooKeeper and Mesos need among themselves, and ssh for the manual's commands."""


def documented_rules() -> list[Rule]:
    """Return the rules that the manual asks for.  Raises ValueError for an unclear row.

    A source with a condition in brackets gets no rule, because the production page's cluster meets
    none of the conditions.
    """
    rules = []
    for row in manual.table(TABLE):
        target = Role(row["to"])
        ports = _ports(row["port"], target)
        for source in row["from"].split(", "):
            name, _, condition = source.partition(" (")
            rule = Rule(Role(name), target, ports)
            if not condition:
                rules.append(rule)
    return rules


def _ports(cell: str, target: Role) -> str:
    if numbers := re.match(r"\d+(-\d+)?(?=$|, | \()", cell):
        return numbers[0]
    if cell.startswith("The port in ") and target in CHOSEN_PORTS:
        return CHOSEN_PORTS[target]
    raise ValueError(f"{TABLE}: cannot read the port {cell!r}")
