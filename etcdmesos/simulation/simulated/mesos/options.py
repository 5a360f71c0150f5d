"""How the simulated Mesos is set up: Mesos' own flags, with Mesos' own defaults.  Values only."""

from __future__ import annotations

from attrs import field, frozen

from etcdmesos.local_mesos.model.process import AgentSettings, Json, MasterSettings
from etcdmesos.local_mesos.model.resources import EVERYBODY, Resources
from etcdmesos.local_mesos.options import domain_info, render_attributes

__all__ = ["AgentSpec", "FrameworkInfo", "MesosOptions", "zone_name"]


def zone_name(number: int) -> str:
    """Return the name of a simulated zone.  The first has the number 0."""
    return f"zone-{number}"


@frozen(kw_only=True)
class AgentSpec:
    """What one agent offers.  cpus in cores, mem and disk in MiB."""

    cpus: float = 4.0
    memory: float = 8192.0
    disk: float = 32768.0
    ports: tuple[int, int] = (31000, 31099)
    """First and last."""
    attributes: tuple[tuple[str, str], ...] = ()
    region: str = ""
    zone: str = ""

    def total(self) -> Resources:
        """All that there is."""
        amounts = {"cpus": self.cpus, "mem": self.memory, "disk": self.disk}
        scalars = {name: round(amount * 1000) for name, amount in amounts.items()}
        return Resources(scalars, {"ports": (self.ports,)})

    def info(self, host: str, port: int) -> Json:
        """The AgentInfo."""
        info: Json = {"hostname": host, "port": port}
        if self.attributes:
            info["attributes"] = render_attributes(dict(self.attributes))
        if self.region:
            info["domain"] = domain_info(f"{self.region}/{self.zone}")
        return info


@frozen(kw_only=True)
class FrameworkInfo:
    """What a scheduler says of its framework.  Always checkpointed and PARTITION_AWARE."""

    name: str = "etcd-simulated"
    failover_timeout: float = 604800.0
    role: str = EVERYBODY
    webui_url: str = ""

    def to_json(self, framework_id: str) -> Json:
        """The v1 API's; `framework_id` is "" for a new framework."""
        info: Json = {
            "user": "root",
            "name": self.name,
            "failover_timeout": self.failover_timeout,
            "checkpoint": True,
            "capabilities": [{"type": "PARTITION_AWARE"}],
            "role": self.role,
            "webui_url": self.webui_url,
        }
        return {**info, "id": {"value": framework_id}} if framework_id else info


@frozen(kw_only=True)
class MesosOptions(MasterSettings, AgentSettings):
    """Of the master and all agents.  Times are in seconds."""

    recovery: float = 0.2
    """How long a new master answers 503, reading its registry."""
    boot_seconds: float = 0.1
    """From the start of an agent daemon to its first call."""
    fetch_seconds: tuple[float, float] = (0.2, 1.5)
    """Fetching and starting a container takes between these."""
    agents: tuple[AgentSpec, ...] = field(default=(AgentSpec(),) * 5)
    """One per host, in the order of the hosts."""
