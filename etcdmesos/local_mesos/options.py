"""The options of a local Mesos, and the flags that equivalent Mesos daemons would have.

Invalid options are rejected with a one-line error before anything starts.
"""

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass, fields
from typing import Any

from etcdmesos.local_mesos.model import offers, resources
from etcdmesos.local_mesos.model.process import AgentSettings, Json, MasterSettings
from etcdmesos.local_mesos.model.resources import Resources, format_duration

AGENTS_MAX = 200
MASTERS_MAX = 5
PORTS_PER_AGENT = 100


@dataclass(frozen=True, kw_only=True)
class Options:
    """The size, addresses and timeouts of a local Mesos.  Times are in seconds.

    Port 0 selects a free port.  `control_port` defaults to `master_port` + 1, or to a free port if
    `master_port` is 0.  Agent n offers the n-th block of 100 ports from `first_port`.

    `attributes` have mesos-agent's format, with `%n` for the agent's number.  `domains` are
    `region/zone`.  Both are assigned to agents round-robin, and the master is in the first domain.
    If `zk` is set, in mesos-master's format, `masters` contend there and the first one leads.
    """

    master_port: int = 5050
    control_port: int | None = None
    zk: str = ""
    masters: int = 1
    agents: int = 5
    agent_port: int = 5051
    cpus: float = 4
    mem: float = 4096
    disk: float = 8192
    first_port: int = 31000
    attributes: Sequence[str] = ("rack:r1;node:n%n", "rack:r0;node:n%n")
    domains: Sequence[str] = ()
    heartbeat_interval: float = 15.0
    allocation_interval: float = 1.0
    ping_timeout: float = 15.0
    ping_timeouts_max: int = 5
    reregister_timeout: float = 600.0
    executor_registration_timeout: float = 60.0
    executor_reregistration_timeout: float = 2.0
    executor_shutdown_grace_period: float = 5.0
    recovery_timeout: float = 900.0
    update_retry: float = 10.0
    registration_backoff: float = 0.5
    seed: int | None = None

    def __post_init__(self) -> None:
        """Raise ValueError for an invalid option."""
        for name in ("master_port", "control_port", "agent_port"):
            port = getattr(self, name)
            if port is not None and not 0 <= port <= 65535:
                raise ValueError(f"{name} must be between 0 and 65535, not {port}")
        if not 0 <= self.agents <= AGENTS_MAX:
            raise ValueError(f"agents must be between 0 and {AGENTS_MAX}, not {self.agents}")
        if self.control_port and self.control_port == self.master_port:
            raise ValueError(f"control_port and master_port are both {self.master_port}")
        if not 1 <= self.masters <= MASTERS_MAX:
            raise ValueError(f"masters must be between 1 and {MASTERS_MAX}, not {self.masters}")
        if self.zk:
            servers_and_path(self.zk)  # only to validate the URL
        elif self.masters > 1:
            raise ValueError(
                f"{self.masters} masters need zk=zk://host:port/mesos to elect a leader"
            )
        last_port = self.first_port + self.agents * PORTS_PER_AGENT - 1
        if self.first_port < 1 or last_port > 65535:
            raise ValueError(f"agents would offer ports {self.first_port} to {last_port}")
        positive = [field.name for field in fields(self) if field.type is float]
        for name in [*positive, "ping_timeouts_max"]:
            value = getattr(self, name)
            if not value > 0:
                raise ValueError(f"{name} must be more than 0, not {value}")
        # Building each AgentInfo validates the attributes and domains.
        for number in range(1, self.agents + 1):
            self.agent_info(number)

    def effective_control_port(self) -> int:
        """Return the port for the control API.  0 means any free port."""
        if self.control_port is not None:
            return self.control_port
        return self.master_port + 1 if self.master_port else 0

    def master_settings(self) -> MasterSettings:
        """Return the options that apply to the master."""
        return MasterSettings(
            heartbeat_interval=self.heartbeat_interval,
            allocation_interval=self.allocation_interval,
            ping_timeout=self.ping_timeout,
            ping_timeouts_max=self.ping_timeouts_max,
            reregister_timeout=self.reregister_timeout,
            region=offers.region({"domain": self.domain(1) or {}}),
        )

    def agent_settings(self) -> AgentSettings:
        """Return the options that apply to every agent."""
        return AgentSettings(
            registration_timeout=self.executor_registration_timeout,
            reregistration_timeout=self.executor_reregistration_timeout,
            shutdown_grace=self.executor_shutdown_grace_period,
            recovery_timeout=self.recovery_timeout,
            update_retry=self.update_retry,
            registration_backoff=self.registration_backoff,
        )

    def agent_info(self, number: int) -> Json:
        """Return the AgentInfo of agent `number`.  Agent 1 has the address 127.0.0.11."""
        info: Json = {
            "hostname": f"127.0.0.{10 + number}",
            "port": self.agent_port,
            "resources": resources.render(self.agent_resources(number)),
        }
        if self.attributes:
            text = self.attributes[(number - 1) % len(self.attributes)]
            info["attributes"] = render_attributes(
                parse_attributes(text.replace("%n", str(number)))
            )
        domain = self.domain(number)
        return {**info, "domain": domain} if domain else info

    def agent_resources(self, number: int) -> Resources:
        """Return the resources of agent `number`: scalars in thousandths, and its own ports."""
        first = self.first_port + (number - 1) * PORTS_PER_AGENT
        amounts = {"cpus": self.cpus, "mem": self.mem, "disk": self.disk}
        scalars = {name: round(amount * 1000) for name, amount in amounts.items()}
        return Resources(scalars, {"ports": ((first, first + PORTS_PER_AGENT - 1),)})

    def domain(self, number: int) -> Json | None:
        """Return the DomainInfo of the agent with this number.  The master shares agent 1's."""
        if not self.domains:
            return None
        return domain_info(self.domains[(number - 1) % len(self.domains)])


_COMMON_FLAGS = {
    "authenticate_http_readonly": "false",
    "authenticate_http_readwrite": "false",
    "help": "false",
    "hostname_lookup": "true",
    "initialize_driver_logging": "true",
    "logbufsecs": "0",
    "logging_level": "INFO",
    "memory_profiling": "false",
    "quiet": "false",
    "version": "false",
    "zk_session_timeout": "10secs",
}


def master_flags(
    *,
    port: int,
    host: str,
    cluster: str,
    work_dir: str,
    allocation: float,
    ping: float,
    pings: int,
    reregister: float,
) -> dict[str, str]:
    """Return the flags of an equivalent mesos-master."""
    return dict(
        sorted(
            {
                **_COMMON_FLAGS,
                "agent_ping_timeout": format_duration(ping),
                "agent_reregister_timeout": format_duration(reregister),
                "allocation_interval": format_duration(allocation),
                "allocator": "hierarchical",
                "authenticate_agents": "false",
                "authenticate_frameworks": "false",
                "authenticate_http_frameworks": "false",
                "authenticators": "crammd5",
                "authorizers": "local",
                "cluster": cluster,
                "framework_sorter": "drf",
                "hostname": host,
                "http_authenticators": "basic",
                "ip": host,
                "max_agent_ping_timeouts": str(pings),
                "max_completed_frameworks": "50",
                "max_completed_tasks_per_framework": "1000",
                "min_allocatable_resources": "cpus:0.01|mem:32",
                "port": str(port),
                "registry": "in_memory",
                "role_sorter": "drf",
                "root_submissions": "true",
                "work_dir": work_dir,
            }.items()
        )
    )


def agent_flags(
    *,
    port: int,
    host: str,
    master: str,
    work_dir: str,
    resources: str,
    attributes: str,
    domain: str,
    durations: dict[str, float],
) -> dict[str, str]:
    """Return the flags of an equivalent mesos-agent."""
    return dict(
        sorted(
            {
                **_COMMON_FLAGS,
                "attributes": attributes,
                "authenticatee": "crammd5",
                "authorizer": "local",
                "containerizers": "mesos",
                "default_role": "*",
                **({"domain": domain} if domain else {}),
                "fetcher_cache_dir": f"{work_dir}/fetch",
                "hostname": host,
                "http_command_executor": "false",
                "ip": host,
                "isolation": "posix/cpu,posix/mem",
                "launcher": "posix",
                "master": master,
                "port": str(port),
                "recover": "reconnect",
                "resources": resources,
                "strict": "true",
                "switch_user": "false",
                "work_dir": work_dir,
                **{name: format_duration(seconds) for name, seconds in durations.items()},
            }.items()
        )
    )


def servers_and_path(url: str) -> tuple[str, str]:
    """Split `zk://h1:2181,h2:2181/mesos` into its servers and its path.  Raises ValueError."""
    servers, slash, path = url.removeprefix("zk://").partition("/")
    if not url.startswith("zk://") or not servers or "@" in url or not (slash and path.strip("/")):
        raise ValueError("zk must be zk://host:port,host:port/path, without credentials")
    return servers, "/" + path.strip("/")


_RANGES = re.compile(r"\[(\d+-\d+(?:,\s*\d+-\d+)*)\]")
_SET = re.compile(r"\{(.*)\}")


def parse_attributes(text: str) -> dict[str, str]:
    """Parse `name:value;name:value`, as in mesos-agent's --attributes.  Raises ValueError."""
    attributes = {}
    for part in filter(None, (part.strip() for part in text.split(";"))):
        name, colon, value = part.partition(":")
        if not (name.strip() and colon and value.strip()):
            raise ValueError(f"attribute '{part}' must be name:value")
        attributes[name.strip()] = value.strip()
    return attributes


def render_attributes(attributes: dict[str, str]) -> list[Json]:
    """Return the attributes as in an AgentInfo.  As in Mesos, each value determines its type."""
    return [{"name": name, **_typed_value(value)} for name, value in attributes.items()]


def _typed_value(value: str) -> Json:
    """Infer a Mesos attribute's type from its text, and return the type and value fields."""
    if match := _RANGES.fullmatch(value):
        pairs = [pair.strip().split("-") for pair in match[1].split(",")]
        ranges = [{"begin": int(begin), "end": int(end)} for begin, end in pairs]
        return {"type": "RANGES", "ranges": {"range": ranges}}
    if match := _SET.fullmatch(value):
        return {"type": "SET", "set": {"item": [item.strip() for item in match[1].split(",")]}}
    if re.fullmatch(r"[+-]?\d+(\.\d*)?", value):
        return {"type": "SCALAR", "scalar": {"value": float(value)}}
    return {"type": "TEXT", "text": {"value": value}}


def short_attributes(rendered: list[Json]) -> Json:
    """Return the attributes as /state shows them: scalars as numbers, and all others as text."""
    return {attribute["name"]: _SHORT_FORMS[attribute["type"]](attribute) for attribute in rendered}


def _short_ranges(attribute: Json) -> str:
    pairs = [f"{pair['begin']}-{pair['end']}" for pair in attribute["ranges"]["range"]]
    return f"[{', '.join(pairs)}]"


_SHORT_FORMS: dict[str, Callable[[Json], Any]] = {
    "RANGES": _short_ranges,
    "SET": lambda attribute: "{" + ", ".join(attribute["set"]["item"]) + "}",
    "SCALAR": lambda attribute: attribute["scalar"]["value"],
    "TEXT": lambda attribute: attribute["text"]["value"],
}


def domain_info(text: str) -> Json:
    """Parse `region/zone` into a DomainInfo.  Raises ValueError."""
    region, slash, zone = text.partition("/")
    if not (region and slash and zone):
        raise ValueError(f"domain '{text}' must be region/zone")
    return {"fault_domain": {"region": {"name": region}, "zone": {"name": zone}}}
