"""Parses a master's `/state-summary` or `/slaves` for its frameworks and some machines' agents.

Neither lists tasks, so both are far smaller than `/state`.  Other agents are dropped one by one.
"""

from collections.abc import Collection
from typing import Any

from attrs import evolve, frozen

from etcdmesos.mesos.json_text import JsonStreamParser, Path
from etcdmesos.mesos.master_state import ListedFramework, has_hidden_disk, is_connected
from etcdmesos.mesos.resources import Json, Resource


@frozen(kw_only=True)
class ListedAgent:
    """An agent that the master lists."""

    id: str
    hostname: str
    ip: str
    """Empty for an agent that has not registered since a master failover."""
    port: int = 0
    connected: bool
    draining: bool = False
    framework_ids: tuple[str, ...] = ()
    """The frameworks that have or had tasks here, even if ACLs hide them.  Only in the summary."""
    reserved: tuple[Resource, ...] = ()
    """The reservations and persistent volumes.  Only in `/slaves`."""
    own_reserved: tuple[Resource, ...] | None = None
    """The same by the agent's own account, or None if that is unknown."""
    reregistered_at: float = 0.0
    """The master's Unix time at which the agent last registered again, or 0 if it never has."""
    has_hidden_disk: bool = False
    is_whole: bool = True
    """Whether `reserved` has all reserved CPUs and disk.  ACLs can hide a role."""

    def with_own_account(self, own: ListedAgent) -> ListedAgent:
        """Add the reservations that the agent reports, unless ACLs may make the lists differ."""
        is_comparable = own.id == self.id and own.is_whole and self.is_whole
        return evolve(self, own_reserved=own.reserved) if is_comparable else self


@frozen(kw_only=True)
class MasterSummary:
    """A master lists these frameworks, and these agents on the requested machines."""

    frameworks: tuple[ListedFramework, ...]
    """Without their tasks.  `/slaves` has none."""
    agents: tuple[ListedAgent, ...]


class SummaryParser:
    """Parses the body of `/state-summary` or `/slaves`.  Call `feed`, and then `result`.

    Both raise KeyError, TypeError, ValueError or RecursionError if the body is invalid.
    """

    def __init__(self, machines: Collection[str] = ()) -> None:
        """Keep only the agents on `machines`, or all if there are none."""
        self._machines = machines
        self._json = JsonStreamParser(opened=self._on_opened, piece=self._on_piece, depths={})
        self._saw_agents = False
        self._frameworks: list[ListedFramework] = []
        self._agents: list[ListedAgent] = []

    def feed(self, data: bytes) -> None:
        """Parse the next bytes of the body."""
        self._json.feed(data)

    def result(self) -> MasterSummary:
        """Return the frameworks and the machines' agents.  Call this after the last `feed`."""
        self._json.finish()
        if not self._saw_agents:
            raise KeyError("slaves")
        return MasterSummary(frameworks=tuple(self._frameworks), agents=tuple(self._agents))

    def _on_opened(self, path: Path, is_object: bool) -> None:
        """Note whether the JSON container that the parser enters is the "slaves" array."""
        self._saw_agents = self._saw_agents or (path == ("slaves",) and not is_object)

    def _on_piece(self, path: Path, value: Any) -> None:
        """Store `value` if it is a framework, or an agent on one of the machines."""
        match path:
            case ("frameworks", _):
                self._frameworks.append(_parse_framework(value))
            case ("slaves" | "recovered_slaves" as key, _):
                host = (value["hostname"], _ip_address(value))
                if not self._machines or any(names_host(m, *host) for m in self._machines):
                    self._agents.append(parse_agent(value, is_registered=key == "slaves"))


class AgentStateParser:
    """Parses an agent's own `/state`, without its tasks.  It is used like SummaryParser."""

    def __init__(self) -> None:
        depths = dict.fromkeys(("resources", "unreserved_resources", "reserved_resources_full"), 1)
        self._json = JsonStreamParser(opened=lambda *_: None, piece=self._on_piece, depths=depths)
        self._fields: dict[str, Any] = {}
        self.feed = self._json.feed

    def result(self) -> ListedAgent:
        self._json.finish()
        return parse_agent(self._fields, is_registered=True)

    def _on_piece(self, path: Path, value: Any) -> None:
        if len(path) == 1:
            self._fields[str(path[0])] = value


def names_host(machine: str, hostname: str, ip: str) -> bool:
    """Return whether `machine` is this host name, in any case, or this IP address."""
    return machine.lower() in (hostname.lower(), ip)


def _parse_framework(framework: Json) -> ListedFramework:
    return ListedFramework(
        id=framework["id"],
        name=str(framework["name"]),
        active=bool(framework.get("active")),
        connected=bool(framework.get("connected", framework.get("active"))),
        webui_url=str(framework.get("webui_url", "")),
        tasks=(),
    )


def parse_agent(agent: Json, *, is_registered: bool) -> ListedAgent:
    """Parse an element of "slaves", or of "recovered_slaves" if it is not registered."""
    by_role = agent.get("reserved_resources_full", {}).values()
    reserved = tuple(Resource.from_json(data) for resources in by_role for data in resources)
    total, free = agent.get("resources", {}), agent.get("unreserved_resources", {})
    unlisted = (
        total.get(name, 0) - free.get(name, 0) - sum(r.amount for r in reserved if r.name == name)
        for name in ("cpus", "disk")
    )
    return ListedAgent(
        id=agent["id"],
        hostname=agent["hostname"],
        ip=_ip_address(agent),
        port=int(agent.get("port", 0)),
        connected=is_registered and is_connected(agent),
        draining=agent.get("drain_info", {}).get("state") == "DRAINING",
        framework_ids=tuple(agent.get("framework_ids", ())),
        reserved=reserved,
        is_whole=not any(round(amount, 3) for amount in unlisted),
        reregistered_at=float(agent.get("reregistered_time", 0.0)),
        has_hidden_disk=has_hidden_disk(agent),
    )


def _ip_address(agent: Json) -> str:
    """Return the address in the agent's `pid`, which looks like slave(1)@10.0.0.1:5051."""
    return str(agent.get("pid", "")).rpartition("@")[2].rpartition(":")[0]
