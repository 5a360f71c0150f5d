"""What one simulated world is made of: values, drawn from a seed by `swarm` or given by hand."""

from __future__ import annotations

from collections.abc import Callable
from functools import cache
from typing import Any

from attrs import evolve, frozen

from etcdmesos.adapters.backups.change_log.following import Following
from etcdmesos.adapters.backups.change_log.tail import TAIL_BYTES
from etcdmesos.adapters.restore.checking import checked
from etcdmesos.backups.retention import Keep
from etcdmesos.backups.source import Source
from etcdmesos.cluster.controller import Controller
from etcdmesos.cluster.state.constraints import parse
from etcdmesos.cluster.state.events import BackupChecked, BackupDamaged
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.state.settings import (
    Artifacts,
    BackupSettings,
    ReseedPolicy,
    Restorer,
    RestoreSettings,
    Settings,
    TlsSettings,
    VolumeSettings,
)
from etcdmesos.executor.controller import Controller as ExecutorController
from etcdmesos.executor.model import ExecutorRecord
from etcdmesos.executor.model import Model as ExecutorModel
from etcdmesos.locator.finder import Finder
from etcdmesos.simulation.etcd import EtcdClient
from etcdmesos.simulation.etcd.options import Version
from etcdmesos.simulation.mesos.options import AgentSpec
from etcdmesos.simulation.virtual_world import Course
from etcdmesos.statemachine.step import Event, Step

__all__ = ["Cores", "Options", "real_cores"]

PROBE_INTERVAL_SETTLING = 0.25
"""Seconds; nobody waits for a simulated start, and its probes would be most of a schedule."""
STANDBY_LOOK = 60.0
"""Seconds, and four probes; nobody reads what a simulated standby shows."""


BACKUP_AGAIN = 10.0
"""Seconds to the first repetition of a backup that failed; simulated faults are short."""

RESTORE_ATTEMPTS, RESTORE_LIMIT, RESTORE_NOT_AGAIN = 5, 120.0, 300.0
"""Attempts; seconds for fetching and for seeding, and until a restored cluster may be restored
again unasked.  Nobody waits an hour for a simulated one."""

VOLUMES_ROLE = "etcd"
BESIDE_VOLUME = 512.0
"""MiB of a sandbox that has no data in it."""
CERTIFIED_FOR = 3600.0
"""Seconds that a member's certificate is good for."""


@frozen
class Cores:
    """The cores under test: the real ones, or one with a planted bug, or somebody else's."""

    start: Callable[[Settings], Model]
    step: Callable[[Model, Event, float], Step[Model, Record]]
    executor_step: Callable[[ExecutorModel, Event, float], Step[ExecutorModel, ExecutorRecord]]
    executor_start: Callable[..., ExecutorModel]
    etcd_client: type[EtcdClient] = EtcdClient
    """What the scheduler asks etcd through."""
    following: type[Following] = Following
    """What carries out the commands of the change log's follower."""
    checked: Callable[..., BackupChecked | BackupDamaged] = checked
    """What finds the backup or moment to restore."""
    finder: type[Finder] = Finder
    """The proxy's locator."""


@cache
def real_cores() -> Cores:
    """The cores as they are shipped.  They hold no state, so all worlds may share them."""
    cluster, executor = Controller(), ExecutorController()
    return Cores(cluster.start, cluster.step, executor.step, executor.start)


@frozen(kw_only=True)
class Options(Course):
    """One world, before anything happens in it.  Times are in seconds."""

    seed: int = 0
    cluster_size: int = 3
    agents: int = 4
    single_instance: bool = True
    zones: int = 0
    """Into how many zones the agents are put in turn; 0: they name none."""
    constraints: str = ""
    """Placement constraints, as the scheduler's flag takes them."""
    etcd_version: str = "3.5.30"
    probe_interval: float = 2.0
    probe_jitter: float = 0.0
    """Probe intervals vary by this share."""
    bootstrap_limit: float = 180.0
    """The controller's patience with a launch, as its settings have it."""
    elected: bool = True
    """Whether two schedulers run, and an election in ZooKeeper says which of them acts."""
    session_timeout: float = 4.0
    """Of their sessions with ZooKeeper."""
    ping_timeout: float = 15.0
    """The master's `--agent_ping_timeout`; five of them, and an agent is unreachable."""
    keeps_sandboxes: bool = False
    """Whether agents keep the sandboxes of executors that ended, as they do while there is room; or
    delete them at once, as on a full disk."""
    early: bool = False
    """Whether faults begin before the cluster was healthy once."""
    write_pause: float = 2.0
    """Between two writes of the clients."""
    static_clients: bool = False
    """Whether clients go on writing to the addresses that they know while none is announced."""
    auto_reseed: bool = True
    reseed_timeout: float = 240.0
    reseed_policy: ReseedPolicy = ReseedPolicy.TIMEOUT
    """As the scheduler's flags have them."""
    operator: bool = True
    """Whether somebody orders a reseed at last, when that is waited for."""
    tls: bool = False
    """Whether members have certificates."""
    etcd_user: bool = False
    """Whether the scheduler knows a user of etcd, for when those are switched on."""
    compare_interval: float = 0.0
    """Between two comparisons of the members' data; 0: they are never compared."""
    snapshot_count: int = 0
    """etcd's flag; 0: its default.  With a low one, new members get the leader's snapshot."""
    backup_interval: float = 0.0
    """Between two backups; 0: none are taken."""
    backup_keep: int = 48
    backup_partial: bool = False
    """Whether the target keeps what was cut off half-way."""
    backups_lost: bool = False
    """Whether the target never takes anything again once all else is healed."""
    change_log_interval: float = 0.0
    """Within which a write is stored; 0: there is no change log."""
    tail_bytes: int = TAIL_BYTES
    """How much of the change log a scheduler keeps in memory."""
    restore_from: bool = False
    """Whether a new cluster is to begin from the newest backup that lies there."""
    restore_automatic: bool = False
    restore_older: bool = False
    """As the scheduler's flags have them."""
    restore_answered: bool = False
    """Whether somebody orders a restore when that is waited for."""
    volume_size: float = 0.0
    """MiB of the persistent volume of each member; 0: their data is in their sandboxes."""
    one_volume_per_agent: bool = False
    """Whether an agent's disk is too small for a second volume."""
    outsiders: int = 0
    """Members of a living cluster that is to be taken in; 0: the cluster begins here."""
    neighbour: bool = False
    """Whether another framework of the same name has tasks at first."""
    frameworks_hidden: bool = False
    """Whether the master's ACLs hide that one, as all others, until everything is healed."""
    proxy: bool = False
    """Whether a proxy runs, and an application writes through it."""
    proxy_has_admin_urls: bool = False
    """Whether the proxy's -admin-urls has the schedulers' first addresses."""
    proxy_firewalled: bool = False
    """Whether the proxy can never reach the admin port, even after the faults have stopped."""

    def agent_specs(self) -> tuple[AgentSpec, ...]:
        """What the agents are like, one after the other."""
        spec = AgentSpec()
        if self.one_volume_per_agent:
            spec = evolve(spec, disk=2 * self.volume_size - 1.0)
        if not self.zones:
            return (spec,) * self.agents
        return tuple(
            evolve(
                spec,
                region="region",
                zone=f"zone-{number % self.zones}",
                attributes=(("half", "ab"[number % 2]),),
            )
            for number in range(self.agents)
        )

    def settings(self) -> Settings:
        """The controller's settings in this world."""
        return Settings(
            cluster_name="simulated",
            framework_name="etcd-simulated",
            cluster_size=self.cluster_size,
            adopt=tuple(f"http://outside-{n}:2379" for n in range(1, self.outsiders + 1)),
            artifacts=Artifacts(
                executor_uri="http://scheduler/executor",
                etcd_uri=f"http://scheduler/etcd-{self.etcd_version}",
                etcd_sha256="00" * 32,
                restorer=self._restorer(),
                etcd_version=self.etcd_version,
            ),
            single_instance_per_agent=self.single_instance,
            constraints=parse(self.constraints),
            elected=self.elected,
            standby_look=max(STANDBY_LOOK, 4 * self.probe_interval),
            probe_interval=self.probe_interval,
            probe_jitter=self.probe_jitter,
            probe_interval_settling=PROBE_INTERVAL_SETTLING,
            membership_interval=max(10.0, self.probe_interval),
            bootstrap_limit=self.bootstrap_limit,
            compare_interval=self.compare_interval,
            etcd_options=(f"snapshot-count={self.snapshot_count}",) if self.snapshot_count else (),
            auto_reseed=self.auto_reseed,
            reseed_timeout=self.reseed_timeout,
            reseed_policy=self.reseed_policy,
            # Nobody waits an hour for a simulated attempt.
            reseed_again=10.0,
            reseed_again_most=60.0,
            tls=TlsSettings(lifetime=CERTIFIED_FOR) if self.tls else None,
            **self._volumes(),
            backups=self._backups(),
            restore=self._restore(),
        )

    def _volumes(self) -> dict[str, Any]:
        if not self.volume_size:
            return {}
        return {
            "volumes": VolumeSettings(size=self.volume_size, role=VOLUMES_ROLE),
            "role": VOLUMES_ROLE,
            "disk": BESIDE_VOLUME,
        }

    def _backups(self) -> BackupSettings | None:
        if not self.backup_interval:
            return None
        return BackupSettings(
            target="s3://simulated/etcd",
            tool="etcd-mesos simulated",
            interval=self.backup_interval,
            keep=Keep(count=self.backup_keep),
            change_log_interval=self.change_log_interval,
            again_first=BACKUP_AGAIN,
        )

    def _restore(self) -> RestoreSettings:
        return RestoreSettings(
            source=Source() if self.restore_from else None,
            automatic=self.restore_automatic,
            older=self.restore_older,
            attempts=RESTORE_ATTEMPTS,
            again_most=60.0,
            limit=RESTORE_LIMIT,
            not_again=RESTORE_NOT_AGAIN,
        )

    def _restorer(self) -> Restorer:
        version = Version(self.etcd_version)
        return Restorer(
            name="etcdctl" if version.minor == (3, 4) else "etcdutl",
            uri="http://scheduler/restorer",
            sha256="11" * 32,
            bumps=version.bumps_revisions,
        )
