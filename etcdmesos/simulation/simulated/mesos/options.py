"""The settings of the simulated Mesos: Mesos' own flags, with Mesos' own defaults."""

from attrs import field, frozen

from etcdmesos.local_mesos.model.process import AgentSettings, Json, MasterSettings
from etcdmesos.local_mesos.model.resources import UNRESERVED_ROLE, Resources, TaggedKind
from etcdmesos.local_mesos.options import domain_info, render_attributes


def zone_name(number: int) -> str:
    """Return the name of a simulated zone.  The first has the number 0."""
    return f"zone-{number}"


@frozen(kw_only=True)
class AgentSpec:
    """The resources and location of one agent.  `memory` and `disk` are in MiB."""

    cpus: float = 4.0
    memory: float = 8192.0
    disk: float = 32768.0
    ports: tuple[int, int] = (31000, 31099)
    """The first and the last port."""
    attributes: tuple[tuple[str, str], ...] = ()
    region: str = ""
    zone: str = ""
    mount_roots: tuple[str, ...] = ()
    """The mount points of its MOUNT disks, each as large as `disk`."""
    reserved: tuple[str, ...] = ()
    """The names of the resources that the agent's flags reserve for `role`, such as "disk"."""
    role: str = UNRESERVED_ROLE

    def total(self) -> Resources:
        """Return all of the agent's resources."""
        amounts = {"cpus": self.cpus, "mem": self.memory, "disk": self.disk}
        # Scalar resources are counted in thousandths, as in Mesos.
        scalars = {self._kind(name): round(amount * 1000) for name, amount in amounts.items()}
        ranges = {self._kind("ports"): (self.ports,)}
        return sum(map(self.mount_disk, self.mount_roots), Resources(scalars, ranges))

    def mount_disk(self, root: str) -> Resources:
        """Return the MOUNT disk at `root`."""
        disk = {"source": {"type": "MOUNT", "mount": {"root": root}}}
        return Resources({self._kind("disk", disk=disk): round(self.disk * 1000)})

    def _kind(self, name: str, **tags: object) -> str:
        """Return the key of a resource, with its role if it is statically reserved."""
        if name in self.reserved:
            tags["role"] = self.role
        return TaggedKind.of(name, tags) if tags else name

    def info(self, host: str, port: int) -> Json:
        """Return the AgentInfo."""
        info: Json = {"hostname": host, "port": port}
        if self.attributes:
            info["attributes"] = render_attributes(dict(self.attributes))
        if self.region:
            info["domain"] = domain_info(f"{self.region}/{self.zone}")
        return info


@frozen(kw_only=True)
class FrameworkInfo:
    """A framework's settings.  It always uses checkpointing and is PARTITION_AWARE."""

    name: str = "etcd-simulated"
    failover_timeout: float = 604800.0
    role: str = UNRESERVED_ROLE
    webui_url: str = ""

    def to_json(self, framework_id: str) -> Json:
        """Return the v1 API's FrameworkInfo.  `framework_id` is "" for a new framework."""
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
    """The settings of the master and of all agents.  Times are in seconds."""

    recovery: float = 0.2
    """How long a new master answers 503, reading its registry."""
    boot_seconds: float = 0.1
    """The time from the start of an agent process until it listens."""
    fetch_seconds: tuple[float, float] = (0.2, 1.5)
    """The minimum and maximum time to fetch and start a container."""
    agents: tuple[AgentSpec, ...] = field(default=(AgentSpec(),) * 5)
    """One agent per host, in the order of the hosts."""
