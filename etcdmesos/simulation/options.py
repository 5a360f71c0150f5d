"""The description of one simulated world, which `swarm` draws from a seed or a user writes."""

from collections.abc import Callable
from functools import cache
from typing import Any

from attrs import evolve, field, fields, frozen

from etcdmesos.adapters.backups.change_log.following import ChangeRecorder
from etcdmesos.adapters.backups.change_log.tail import TAIL_BYTES
from etcdmesos.adapters.restore.checking import check_restore_source
from etcdmesos.backups.source import Source
from etcdmesos.cluster.controller import Controller
from etcdmesos.cluster.state.events import BackupChecked, BackupDamaged
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.state.settings import ReseedPolicy, Settings
from etcdmesos.config.field_types import check_types
from etcdmesos.config.scheduler import SchedulerConfig
from etcdmesos.errors import BadUsage
from etcdmesos.executor.controller import Controller as ExecutorController
from etcdmesos.executor.model import ExecutorRecord
from etcdmesos.executor.model import Model as ExecutorModel
from etcdmesos.locator.finder import Finder
from etcdmesos.simulation.engine.virtual_world import FaultPlan
from etcdmesos.simulation.faults import registered
from etcdmesos.simulation.judging import ImpossibleWorld
from etcdmesos.simulation.simulated.etcd import EtcdClient
from etcdmesos.simulation.simulated.etcd.bulk_data import LINK_BYTES_PER_SECOND
from etcdmesos.simulation.simulated.mesos.options import AgentSpec, zone_name
from etcdmesos.simulation.simulated.scheduler.configuration import (
    MASTER,
    TARGET,
    agent_for,
    simulated_settings,
)
from etcdmesos.statemachine.step import Event, Step

__all__ = ["Cores", "Options", "real_cores"]

_SETTING = {"replaced_by": "config"}
_POSITIVE = (
    "probe_interval", "ping_timeout", "write_pause", "fault_pause", "fault_seconds", "link_rate",
)  # fmt: skip


@frozen
class Cores:
    """The controller code under test: the real code, or your own variant of it."""

    start: Callable[[Settings], Model]
    step: Callable[[Model, Event, float], Step[Model, Record]]
    executor_step: Callable[[ExecutorModel, Event, float], Step[ExecutorModel, ExecutorRecord]]
    executor_start: Callable[..., ExecutorModel]
    etcd_client: type[EtcdClient] = EtcdClient
    """The class of the scheduler's etcd client."""
    following: type[ChangeRecorder] = ChangeRecorder
    """The class that carries out the commands of the change log's follower."""
    checked: Callable[..., BackupChecked | BackupDamaged] = check_restore_source
    """The function that finds and verifies the backup or point in time to restore."""
    finder: type[Finder] = Finder
    """The proxy's locator."""


@cache
def real_cores() -> Cores:
    """Return the unmodified controllers.  They hold no state, so all worlds may share them."""
    cluster = Controller()
    executor = ExecutorController()
    return Cores(cluster.start, cluster.step, executor.step, executor.start)


def _setting(default: object) -> Any:
    """Define an argument that configures the scheduler of a world without `config`."""
    return field(default=default, metadata=_SETTING)


def _reseed_policy(value: ReseedPolicy | str) -> ReseedPolicy:
    try:
        return ReseedPolicy(value)
    except ValueError:
        raise BadUsage("Options.reseed_policy must be 'timeout' or 'proven'") from None


@frozen(kw_only=True)
class Options(FaultPlan):
    """One world, before anything happens in it.  Times are in seconds.

    Raises BadUsage for an invalid value.
    """

    seed: int = 0
    """The source of all random choices."""
    agents: int = 4
    """The number of Mesos agents."""
    zones: int = 0
    """The number of zones, which get the agents in turn.  With 0, agents have no zone."""
    etcd_version: str = "3.5.30"
    """The version that the simulated etcd imitates."""
    ping_timeout: float = 15.0
    """The master's `--agent_ping_timeout`.  An agent is unreachable after five of them."""
    keeps_sandboxes: bool = False
    """Whether a sandbox outlives its task.  Otherwise every exit also loses the member's data."""
    collects_at_once: bool = False
    """Whether agents delete a kept sandbox as soon as the task's end is acknowledged."""
    served_note: bool = True
    """Whether the note that the cluster has served outlasts the record, as in `-artifact-dir`."""
    one_volume_per_agent: bool = False
    """Whether an agent's disk is too small for a second volume."""
    early: bool = False
    """Whether faults begin before the cluster has been healthy."""
    first_writes: int = 0
    """How many writes the client makes before the faults begin, unless they begin `early`."""
    one_disaster: bool = False
    """Whether `schedule.run` draws at most one disaster."""
    write_pause: float = 2.0
    """The average time between two writes of the client."""
    database_keys: int = 0
    """The number of keys besides the clients' writes.  Hashing blocks a member 1 s per million."""
    database_bytes: int = 0
    """The size of the database without the clients' writes."""
    link_rate: float = LINK_BYTES_PER_SECOND
    """The bytes per second at which snapshots and backups are transferred."""
    static_reservations: tuple[str, ...] = ()
    """What the agents' flags reserve for a role with volumes, such as "cpus disk", in rotation."""
    static_clients: bool = False
    """Whether the client writes to the addresses that it knows while no member is announced."""
    operator: bool = True
    """Whether an operator follows the status's advice after the faults have stopped."""
    restore_answered: bool = False
    """Whether an operator orders a restore when the status asks for one."""
    backup_partial: bool = False
    """Whether the backup target keeps interrupted uploads."""
    backups_lost: bool = False
    """Whether the backup target rejects all requests after the other faults have stopped."""
    restore_from: bool = False
    """Whether the target has an earlier cluster's backups, and the cluster starts from them."""
    outsiders: int = 0
    """The number of members in an external cluster that the scheduler adopts."""
    neighbour: bool = False
    """Whether another framework of the same name has tasks at first."""
    frameworks_hidden: bool = False
    """Whether the master's ACLs hide that framework until the faults stop."""
    proxy: bool = False
    """Whether a proxy runs, and an application writes through it."""
    proxy_has_admin_urls: bool = False
    """Whether the proxy's `-admin-urls` has the schedulers' first addresses."""
    proxy_firewalled: bool = False
    """Whether the proxy can never reach the admin port, even after the faults have stopped."""
    heavy_reader: bool = False
    """Whether the proxy's application makes the member that it uses answer 1 to 3 s late."""

    config: SchedulerConfig | None = None
    """The scheduler's configuration, with its real timeouts.  It replaces all arguments below,
    which describe a scheduler for tests that retries sooner."""
    cluster_size: int = _setting(3)
    """`-cluster-size`."""
    single_instance: bool = _setting(True)
    """`-single-instance-per-slave`."""
    constraints: str = _setting("")
    """`-constraints`.  The agents are `agent-1` and so on, in `zone-0` and so on."""
    volume_size: float = _setting(0.0)
    """`-volume-size`, in MiB."""
    mount_disks: int = _setting(0)
    """Each agent's MOUNT disks for `-volume-type=mount`.  One more has another framework's data."""
    elected: bool = _setting(True)
    """Whether two schedulers run, and ZooKeeper elects the active one."""
    session_timeout: float = _setting(4.0)
    """`-zk-session-timeout-seconds`."""
    probe_interval: float = _setting(2.0)
    """`-probe-interval-seconds`."""
    probe_jitter: float = _setting(0.0)
    """The share by which probe intervals vary."""
    bootstrap_limit: float = _setting(180.0)
    """How long a new cluster's tasks may take to start."""
    auto_reseed: bool = _setting(True)
    """`-auto-reseed`."""
    reseed_timeout: float = _setting(240.0)
    """`-reseed-timeout`, without its minimum."""
    reseed_policy: ReseedPolicy = field(
        default=ReseedPolicy.PROVEN, converter=_reseed_policy, metadata=_SETTING
    )
    """`-reseed-policy`: `"timeout"` or `"proven"`."""
    tls: bool = _setting(False)
    """Whether members have certificates.  They are valid for an hour."""
    etcd_user: bool = _setting(False)
    """Whether the scheduler has an `-etcd-credentials-file`."""
    compare_interval: float = _setting(0.0)
    """`-compare-interval`."""
    snapshot_count: int = _setting(0)
    """etcd's `--snapshot-count`, or 0 for its default."""
    backup_interval: float = _setting(0.0)
    """`-backup-interval`, without its minimum.  With 0, no backups are taken."""
    backup_keep: int = _setting(48)
    """`-backup-keep`, as a number of backups."""
    change_log_interval: float = _setting(0.0)
    """`-change-log-interval`."""
    tail_bytes: int = _setting(TAIL_BYTES)
    """How much of the change log the scheduler keeps in memory."""
    restore_automatic: bool = _setting(False)
    """Whether `-restore-policy` is `auto`."""
    restore_older: bool = _setting(False)
    """`-restore-older`."""

    def __attrs_post_init__(self) -> None:
        check_types(self)
        _check_values(self)
        try:
            self.settings()
        except ImpossibleWorld as error:
            raise BadUsage(f"Options.etcd_version: {error}") from None

    def scheduler_config(self) -> SchedulerConfig:
        """Return `config`, or else the configuration that the other arguments describe."""
        return self.config or _test_config(self)

    def settings(self) -> Settings:
        """Return the controller's settings in this world.

        A caller's own scheduler `config` keeps its real timeouts.  Otherwise they are shortened.
        """
        settings = simulated_settings(self.scheduler_config(), self.etcd_version)
        latest_backup = Source()
        settings = evolve(
            settings,
            adopt=tuple(f"http://outside-{n}:2379" for n in range(1, self.outsiders + 1)),
            restore=evolve(settings.restore, source=latest_backup if self.restore_from else None),
        )
        return settings if self.config else _test_settings(self, settings)

    def agent_specs(self) -> tuple[AgentSpec, ...]:
        """Return the resources, zone and attributes of each agent."""
        settings = self.settings()
        return tuple(self._agent_spec(settings, number) for number in range(self.agents))

    def _agent_spec(self, settings: Settings, number: int) -> AgentSpec:
        """Return the resources and zone of the agent with this number."""
        zone = zone_name(number % self.zones) if self.zones else ""
        if self.config:
            spec = agent_for(settings, zone)
        elif zone:
            # The attribute "half" splits the agents into two groups, for constraints to use.
            spec = AgentSpec(region="region", zone=zone, attributes=(("half", "ab"[number % 2]),))
        else:
            spec = AgentSpec()
        if self.static_reservations and settings.volumes:
            names = self.static_reservations[number % len(self.static_reservations)]
            spec = evolve(spec, reserved=tuple(names.split()), role=settings.volumes.role)
        if self.mount_disks:
            roots = (f"/volumes/agent-{number + 1}-disk-{n}" for n in range(self.mount_disks + 1))
            return evolve(spec, mount_roots=tuple(roots))
        if self.one_volume_per_agent and settings.volumes:
            # Make the disk just too small for a second volume.
            return evolve(spec, disk=2 * settings.volumes.size - 1.0)
        return spec


def _check_values(options: Options) -> None:
    """Raise BadUsage if an option has an invalid value, or conflicts with `config`."""
    if not isinstance(options.config, SchedulerConfig | None):
        raise BadUsage("Options.config must be a SchedulerConfig")
    for argument in fields(Options):
        name, value = argument.name, getattr(options, argument.name)
        if name in _POSITIVE and value <= 0:
            raise BadUsage(f"Options.{name} must be more than 0")
        if name != "seed" and isinstance(value, int | float) and value < 0:
            raise BadUsage(f"Options.{name} must not be negative")
        # `_SETTING` marks the options that `config` replaces.
        if options.config and argument.metadata == _SETTING and value != argument.default:
            raise BadUsage(f"Options.{name} cannot be used with config: change the config instead")
    if options.heavy_reader and not options.proxy:
        raise BadUsage("Options.heavy_reader requires proxy")
    if unknown := sorted(set(options.faults) - set(registered())):
        raise BadUsage(f"Options.faults: {unknown[0]!r} is not one of faults.registered()")


def _test_config(options: Options) -> SchedulerConfig:
    """Return the configuration of a world without `config`.  Its files are never opened."""
    snapshot_count = options.snapshot_count
    auto_restore = options.restore_automatic and options.backup_interval
    config = SchedulerConfig(
        master=MASTER,
        cluster_size=options.cluster_size,
        zk_framework_persist="zk://zookeeper:2181/etcd" if options.elected else "file:///record",
        zk_session_timeout_seconds=options.session_timeout,
        single_instance_per_slave=options.single_instance,
        constraints=(options.constraints,),
        etcd_option=(f"snapshot-count={snapshot_count}",) if snapshot_count else (),
        etcd_credentials_file="etcd.login" if options.etcd_user else "",
        compare_interval=options.compare_interval,
        ca_cert_file="ca.crt" if options.tls else "",
        ca_key_file="ca.key" if options.tls else "",
        probe_interval_seconds=options.probe_interval,
        auto_reseed=options.auto_reseed,
        reseed_policy=options.reseed_policy.value,
        backup_url=TARGET if options.backup_interval else "",
        backup_keep=str(options.backup_keep),
        change_log_interval=options.change_log_interval,
        restore_policy="auto" if auto_restore else "manual",
        restore_older=options.restore_older,
    )
    if size := options.volume_size:
        return evolve(config, volume_size=size, mesos_role="etcd", sandbox_disk_limit=512.0)
    return config


def _test_settings(options: Options, settings: Settings) -> Settings:
    """Override settings beyond what flags allow, so that a short run reaches many states."""
    config = evolve(
        settings.config,
        constraints=(options.constraints,),  # they may name simulated agents
        volume_type="mount" if options.mount_disks else settings.config.volume_type,
        reseed_timeout=options.reseed_timeout,
        backup_interval=options.backup_interval,
        failover_timeout_seconds=0.0,  # here, it would only extend the certificates' lifetime
    )
    tls, backups = settings.tls, settings.backups
    # The scheduler adds time for a backup's size, but a simulated backup's file is always small.
    limit = 120.0 + options.database_bytes / options.link_rate
    return evolve(
        settings,
        # How often a standby reads the record.
        standby_look=max(60.0, 4 * options.probe_interval),
        probe_jitter=options.probe_jitter,
        probe_interval_settling=0.25,
        membership_interval=max(10.0, options.probe_interval),
        bootstrap_limit=options.bootstrap_limit,
        # The "again" settings are the first and the longest delay of a backoff.  `not_again` is the
        # time after a restore in which no automatic one starts.
        reseed_again=10.0,
        reseed_again_most=60.0,
        tls=tls and evolve(tls, lifetime=3600.0),
        backups=backups and evolve(backups, again_first=10.0),
        restore=evolve(settings.restore, attempts=5, again_most=60.0, limit=limit, not_again=300.0),
    ).with_config(config)
