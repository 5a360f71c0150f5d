"""The controller's settings: the operator's flags, and the limits that have no flag.

Durations are in seconds and sizes in MiB, unless a field says otherwise.  A pair of fields such as
`retry_first` and `retry_most` is a backoff: the delay doubles from the first value up to the
second.
"""

import enum
import math

from attrs import evolve, field, frozen

from etcdmesos.backups.retention import Keep, Retention
from etcdmesos.backups.source import Source, redact_source
from etcdmesos.cluster.state.cluster_config import (
    EXECUTOR_CPUS,
    EXECUTOR_MEMORY,
    RESEED_TIMEOUT,
    ClusterConfig,
    certificate_lifetime_for,
    cluster_values,
    etcd_options,
    placement_constraints,
    public_keys,
    reseed_timeout,
)
from etcdmesos.cluster.state.constraints import Constraint
from etcdmesos.protocol.orders import Tool

_DEFAULTS = ClusterConfig()
MIN_TRANSFER_BYTES_PER_SECOND = 1024.0 * 1024.0
"""Timeouts assume that a backup target transfers at least this many bytes per second."""
CUSTOM_TARGET = "custom"
"""What the status shows as the URL of a target that has none."""


@frozen(kw_only=True)
class BackupTarget:
    """The address of a backup target.  It is only compared and shown, and never opened."""

    url: str
    s3_endpoint: str = ""

    def __str__(self) -> str:
        if self.url == CUSTOM_TARGET:
            return "the custom backup target"
        endpoint = self.s3_endpoint and f" -backup-s3-endpoint={self.s3_endpoint}"
        return f"-backup-url={self.url}{endpoint}"


@frozen(kw_only=True)
class BackupSettings:
    """How backups are taken."""

    target: str
    """The target's address for display, without secrets."""
    tool: str
    """The name and version of this program, for manifests."""
    s3_endpoint: str = ""
    s3_region: str = ""
    s3_addressing: str = ""
    """The S3 fields are for programs that read the target themselves.  "" means the default."""
    environment: tuple[tuple[str, str], ...] = ()
    """The environment variables that executors need to reach the target.

    A task's environment is public, so they must contain no secrets.
    """
    interval: float = _DEFAULTS.backup_interval
    """The time between two backups.  CoreOS uses 30 minutes."""
    jitter: float = 0.1
    """The share of the interval by which clusters differ, so that they do not all back up at
    once."""
    keep: Keep = field(factory=lambda: Keep.parse(_DEFAULTS.backup_keep))
    drill_interval: float = 0.0
    """The time between two restore drills, or 0 for no drills."""
    change_log_interval: float = 0.0
    """A write reaches the change log within this time.  0 turns the change log off."""
    again_first: float = 30.0
    """The delay after a failed backup.  It doubles up to `interval`."""
    order_again: float = 5.0
    """The delay before an unanswered command to the executor is repeated."""
    silence: float = 30.0
    """The backup fails if the executor is silent for this long.  It reports every 5 seconds."""
    idle: float = 30.0
    """How long a transfer may stall."""
    limit: float = 900.0
    """The timeout of a backup (Druid uses 15 minutes).  `timeout_for_size` adds to it."""
    slowest: float = MIN_TRANSFER_BYTES_PER_SECOND
    """The lowest expected transfer rate, in bytes per second."""
    look_again: float = 3600.0
    """How often the list of backups is read while nothing changes."""

    @property
    def retention(self) -> Retention:
        """Return the policy that decides which backups are kept."""
        return Retention(self.keep, self.interval)

    def timeout_for_size(self, size: int) -> float:
        """Return the seconds allowed for a backup: a base time, plus sending `size` bytes."""
        min_bytes_per_second = self.slowest
        return self.limit + size / min_bytes_per_second


@frozen(kw_only=True)
class RestoreSettings:
    """How backups are restored.  By default, nothing is restored automatically."""

    source: Source | None = None
    """The backup that a new cluster starts from, or None for an empty cluster."""
    typed_at: str = ""
    """-restore-at as it was typed.  A relative time means another moment after each start."""
    meaning: str = ""
    """How the time of `source` was understood, for the operator; "" if it has none."""
    refusal: str = ""
    """Why no new cluster may be made from `source`; "" if one may."""
    automatic: bool = False
    """Whether a lost cluster is restored from its newest backup automatically."""
    older: bool = _DEFAULTS.restore_older
    """Whether an older backup is used if the newest is damaged."""
    s3_endpoint: str = ""
    s3_region: str = ""
    s3_addressing: str = ""
    """The S3 fields are for a backup that is given by its address.  "" means the default."""
    attempts: int = 8
    """The restore is abandoned after this many failed attempts."""
    again_first: float = 10.0
    again_most: float = 600.0
    """The backoff after a failed attempt."""
    check_limit: float = 3600.0
    """How long it may take to find a backup and read it back."""
    limit: float = 900.0
    """The timeout for fetching the backup, and again for restoring it.

    The time to transfer its size at the rate `slowest` is added.
    """
    slowest: float = MIN_TRANSFER_BYTES_PER_SECOND
    """The lowest expected transfer rate, in bytes per second."""
    idle: float = 30.0
    """How long a transfer may stall."""
    not_again: float = 3600.0
    """No automatic restore starts for this long after a restore.

    A cluster that is lost again so soon has another problem.
    """


PROBE_JITTER = 0.25
"""The value of `Settings.probe_jitter` for real clusters."""
AUTO_COMPACTION = "1h"
"""Without compaction, steady writes would fill etcd's quota with history."""


class ReseedPolicy(enum.Enum):
    """Whether a cluster is reseeded while unreachable members might still serve."""

    TIMEOUT = "timeout"
    """The cluster is reseeded after the timeout, once Mesos has declared those members lost."""
    PROVEN = "proven"
    """The cluster is then reseeded only if the operator asks for it."""


class RollingUpdate(enum.Enum):
    """Whether members whose launch config differs from the current flags are updated."""

    MANUAL = "manual"
    """They are updated only if the operator asks for it."""
    AUTO = "auto"
    OFF = "off"


@frozen(kw_only=True)
class Restorer:
    """The program that restores snapshots.  Executors fetch it after the start."""

    name: str
    """etcdutl, or before etcd 3.5 etcdctl."""
    uri: str
    sha256: str

    @property
    def tool(self) -> Tool:
        """Return the program's description for a command to an executor."""
        return Tool(name=self.name, url=self.uri, sha256=self.sha256)


@frozen(kw_only=True)
class Artifacts:
    """The programs that agents fetch.

    A URI contains the file's hash, so a changed file has a new URI.
    """

    executor_uri: str
    etcd_uri: str
    etcd_sha256: str
    restorer: Restorer | None = None
    etcd_version: str = ""
    """The version that etcd itself prints, or "" if it is unknown."""
    kept: tuple[Artifacts, ...] = ()
    """The programs of the scheduler's earlier starts that can still be fetched, newest first."""


class VolumeType(enum.Enum):
    """The kind of agent disk that holds a member's volume."""

    ROOT = "root"
    """The disk of the agent's work directory."""
    PATH = "path"
    """Another disk, which volumes can share."""
    MOUNT = "mount"
    """A whole disk for each volume."""


@frozen(kw_only=True)
class VolumeSettings:
    """The persistent volumes of members."""

    size: float
    """The size in MiB.  A volume that takes a whole disk may be larger."""
    type: VolumeType = field(default=VolumeType(_DEFAULTS.volume_type))
    role: str
    """The Mesos role that volumes are reserved for."""
    principal: str = ""


@frozen(kw_only=True)
class TlsSettings:
    """How members use TLS."""

    lifetime: float
    """The lifetime of the members' certificates."""
    optional: bool = False
    """Whether new members also accept clients without TLS, and connect to each other without it."""
    authorities: tuple[str, ...] = ()
    """The short names of the CAs that members trust.  The first one signs certificates."""
    serials: tuple[str, ...] = ()
    """The serial numbers of those CAs."""
    until: float = math.inf
    """When the first certificate in the signing CA's chain expires (Unix time)."""
    domain: str = ""
    """The members' domain in DNS, such as etcd-mycluster.mesos."""


@frozen(kw_only=True)
class Settings:
    """The controller's whole configuration."""

    cluster_name: str
    framework_name: str
    cluster_size: int
    artifacts: Artifacts
    cluster_size_given: bool = True
    """False if this is only the default, which must not resize an existing cluster."""
    config: ClusterConfig = _DEFAULTS
    """The cluster's flags.  Read a new one from here, and give it no field of its own.

    `with_config` derives other fields from them.
    """
    given: frozenset[str] = frozenset()
    """The names of the flags that this scheduler was given, perhaps with their defaults."""
    adopt: tuple[str, ...] = ()
    """The client URLs of a running external cluster to adopt; empty for a new cluster."""
    adopt_accept: tuple[str, ...] = ()
    """The adoption blockers that the operator accepts, from `ADOPT_ACCEPT_VALUES`."""
    start_empty: tuple[str, ...] = ()
    """The newest backup of each earlier cluster whose data the operator has chosen to abandon."""
    etcd_options: tuple[str, ...] = ()
    """Options for etcd, each as `--name=value`."""
    auto_compaction: str = ""
    """How long etcd keeps history, for its `--auto-compaction-retention`.

    "0" means for ever.  "" keeps the saved value, or means AUTO_COMPACTION for a new cluster.
    """

    tls: TlsSettings | None = None
    """The TLS settings, or None if members do not use TLS."""
    plain_metrics: bool = _DEFAULTS.plain_metrics
    """Whether new members get a separate port that serves metrics without TLS."""
    task_user: str = ""
    """The account that members run as; "" for that of the framework."""
    container_image: str = _DEFAULTS.container_image
    """The Docker image that members run in; "" for none."""
    role: str = "*"
    """The Mesos role whose offers this scheduler gets."""
    principal: str = ""
    """The Mesos principal that reserves volumes."""
    single_instance_per_agent: bool = _DEFAULTS.single_instance_per_slave
    constraints: tuple[Constraint, ...] = ()
    """The placement constraints, which every launch obeys."""
    cpus: float = _DEFAULTS.sandbox_cpu_limit
    memory: float = _DEFAULTS.sandbox_mem_limit
    disk: float = _DEFAULTS.sandbox_disk_limit
    """`cpus`, `memory` and `disk` are per member, for etcd and its executor together."""
    volumes: VolumeSettings | None = None
    """The settings for persistent volumes, or None if new members keep their data in sandboxes."""
    quota_bytes: int = 1024 * 1024 * 1024
    """etcd's `--quota-backend-bytes`: at most a quarter of the volume, or of `disk` without one, as
    reseeding needs room for copies of the data."""
    earlier_quota_bytes: int = 0
    """The default that earlier versions derived from the same flags; 0 if the quota was given."""
    executor_cpus: float = EXECUTOR_CPUS
    """The executor's part of `cpus`; Mesos demands that it has one."""
    executor_memory: float = EXECUTOR_MEMORY
    """The executor's part of `memory`."""
    grace: float = 15.0
    """How long a graceful stop of etcd may take."""

    refuse: float = _DEFAULTS.mesos_offer_refuse_seconds
    """How long Mesos does not repeat a declined offer.  The default is the original etcd-mesos'."""
    gang_limit: float = 0.25
    """How long a bootstrap holds offers for some members while it lacks offers for the rest.

    Then it declines them all.
    """
    gather_again: float = 1.0
    """The longest delay before a bootstrap asks for offers again after it declined them all.

    Each framework waits for a different time.  The limit doubles up to `refuse`.
    """
    place_limit: float = 60.0
    """How long an offer is held for a member that is about to be added to etcd's list."""
    bootstrap_limit: float = 180.0
    """How long a quorum of a new cluster's tasks may take from launch to TASK_STARTING.

    That includes fetching the programs.
    """
    join_limit: float = 60.0
    """How long the last members of a new cluster that already serves may take to join."""
    retry_first: float = 2.0
    retry_most: float = 120.0
    """The backoff between failed attempts to start the cluster or to add a member.

    A new member that exits within `retry_most` counts as a failed attempt.
    """

    probe_interval: float = _DEFAULTS.probe_interval_seconds
    """The time between two probes of a member while all is well."""
    probe_jitter: float = 0.0
    """Each round of those probes is delayed by up to this share of the interval."""
    probe_interval_settling: float = 0.05
    """The probe interval while a cluster is about to become healthy.  It is short for a fast
    start."""
    probe_interval_joining: float = 0.5
    """The probe interval until a member's executor reports that it serves, or without a leader.

    It is also the shortest interval for members that have been silent for longer than
    `probe_patience`.
    """
    probe_patience: float = 5.0
    """How long the probes of a member or a quorum may fail before it counts as silent."""
    stuck_after: float = 5.0
    """How long a member may apply nothing, while a quorum commits, before it counts as stuck."""
    repair_slow_members: bool = _DEFAULTS.repair_slow_members
    """Whether slow or stuck members lose their leadership and their clients, and are replaced."""
    compare_interval: float = 0.0
    """The time between two comparisons of the members' data, or 0 for no comparisons."""

    agent_backoff: float = 300.0
    agent_backoff_max: float = 4800.0
    """How long an agent is avoided after a launch or a member failed there; it doubles with every
    failure in a row, from the first value to the second."""
    elsewhere: float = 10.0
    """How long an offer from an avoided agent is held, in the hope of an offer from another."""
    member_timeout: float = _DEFAULTS.member_timeout
    """How long a member may be unreachable or silent before it is replaced."""
    learner_limit: float = 300.0
    """How long a new member may take from its launch until it can be promoted (k3s: 5 min)."""
    membership_interval: float = 10.0
    """The time between two reads of etcd's member list while nothing is being changed."""
    change_first: float = 0.5
    change_most: float = 15.0
    """The backoff after a membership change that etcd refused or did not answer."""
    unsettled_again: float = 0.5
    """The delay after etcd refused a change because its members have been connected for less than 5
    seconds (its HealthInterval)."""
    unsettled_limit: float = 6.0
    """How long such a change is retried at that rate, before the backoff applies."""
    drain_seconds: float = 5.0
    """How long clients get to leave a member before a planned removal, restart or defrag.

    A proxy asks the scheduler every 2 s, and requests in progress need the rest.  A planned leader
    transfer is announced equally early.
    """

    rolling_update: RollingUpdate = field(default=RollingUpdate(_DEFAULTS.rolling_update))
    allow_mixed_versions: bool = _DEFAULTS.allow_mixed_versions
    """Whether etcd 3.5 may join members with 3.4 while authentication is enabled."""
    rollout_settle: float = 10.0
    """How long all members must have been healthy before a rollout changes the next one."""
    auto_defrag: bool = _DEFAULTS.auto_defrag
    """Whether space is freed automatically: near the quota, and when etcd raises NOSPACE."""
    defrag_patience: float = 120.0
    """How long all members may take to serve again, after one was defragmented."""

    auto_reseed: bool = _DEFAULTS.auto_reseed
    """Whether a cluster that has lost its quorum is reseeded automatically."""
    reseed_timeout: float = RESEED_TIMEOUT
    """How long quorum must be lost before a reseed.  The default is the original etcd-mesos'.

    There is no wait if so many members are dead that no second cluster can serve.
    """
    load_limit: float = 1200.0
    """How much longer a reseed waits while members that would make a quorum load their data."""
    reseed_policy: ReseedPolicy = field(default=ReseedPolicy(_DEFAULTS.reseed_policy))
    watch_gap: float = 10.0
    """The longest gap between two checks of a lost quorum that counts as continuous observation.

    A scheduler that was suspended in between has seen nothing.
    """
    measure_limit: float = 60.0
    """How long survivors may take to save a snapshot."""
    hold_patience: float = 15.0
    """How long after the grace period an executor may take to confirm that etcd is stopped."""
    copy_limit: float = 300.0
    """How long it may take to make a snapshot from a copy of the data."""
    seed_limit: float = 180.0
    """How long a seed may take from its command until it serves."""
    order_again: float = 5.0
    """The delay before an unanswered command to an executor is repeated."""
    reseed_again: float = 60.0
    reseed_again_most: float = 3600.0
    """The backoff after a failed reseed."""
    check_log_again: float = 30.0
    """The time between two checks of whether etcd 3.7 could read a member's raft log."""
    ask_kept_again: float = 600.0
    """How often executors are asked which data they still keep from earlier reseeds."""
    keep_for: float = 86400.0
    """How long all members must have served before that data is deleted."""
    wall_clock: float = 0.0
    """The Unix time at which the controller's monotonic clock was 0.

    It is used only to compare with times in the record or from Mesos, and to display times.
    """

    backups: BackupSettings | None = None
    """The backup settings, or None if no backups are taken."""
    restore: RestoreSettings = field(factory=RestoreSettings)

    elected: bool = False
    """Whether there is an election; without one, this scheduler leads from the start."""
    standby_look: float = 5.0
    """How often a standby reads the record, which it only displays."""
    subscribe_first: float = 0.5
    subscribe_most: float = 2.0
    """The backoff between attempts to subscribe.  It is short, as nothing is repaired meanwhile."""
    not_ready_again: float = 0.2
    """The delay between attempts to subscribe while the master is still starting."""
    not_ready_limit: float = 60.0
    """How long until those attempts count as failures.  Mesos may read its registry for a
    minute."""
    read_record_again: float = 15.0
    """The delay after the record could not be read."""
    save_again_first: float = 0.5
    save_again_most: float = 60.0
    """The backoff after the record could not be saved.  A full disk can stay full for hours."""
    reconcile_first: float = 2.0
    reconcile_most: float = 30.0
    """The backoff between explicit reconciliations.  dcos-commons uses 4 to 30 seconds."""
    reconcile_all: float = 900.0
    """The time between implicit reconciliations.  Mesos' high-availability guide uses 15
    minutes."""
    kill_again: float = 5.0
    """How long after the grace period a SHUTDOWN follows an unanswered KILL.

    The SHUTDOWN is then repeated at this interval.
    """
    revision_interval: float = 60.0
    """How often the highest revision seen is saved when nothing else changes."""

    def with_config(self, config: ClusterConfig) -> Settings:
        """Return these settings with the cluster's flags, whether from a file or from the record.

        A scheduler without a role creates no volumes, and one without a target takes no backups.
        """
        options = etcd_options(config)
        volumes = VolumeSettings(
            size=config.volume_size,
            type=VolumeType(config.volume_type),
            role=self.role,
            principal=self.principal,
        )
        tls = self.tls and evolve(
            self.tls,
            lifetime=certificate_lifetime_for(self.tls.lifetime, config.failover_timeout_seconds),
        )
        backups = self.backups and evolve(
            self.backups,
            interval=config.backup_interval,
            keep=Keep.parse(config.backup_keep),
            change_log_interval=config.change_log_interval,
            drill_interval=config.backup_drill_interval,
        )
        auto_restore = config.restore_policy == "auto" and backups is not None
        return evolve(
            self,
            config=ClusterConfig(**cluster_values(config)),
            cluster_size=config.cluster_size or self.cluster_size,
            cluster_size_given=config.cluster_size is not None,
            refuse=config.mesos_offer_refuse_seconds,
            single_instance_per_agent=config.single_instance_per_slave,
            constraints=placement_constraints(config),
            container_image=config.container_image,
            cpus=config.sandbox_cpu_limit,
            memory=config.sandbox_mem_limit,
            disk=config.sandbox_disk_limit,
            volumes=volumes if volumes.size and self.role != "*" else None,
            etcd_options=options.arguments,
            auto_compaction=options.auto_compaction,
            quota_bytes=options.quota.size,
            earlier_quota_bytes=options.quota.earlier_default,
            auto_defrag=config.auto_defrag,
            repair_slow_members=config.repair_slow_members,
            compare_interval=config.compare_interval,
            plain_metrics=config.plain_metrics,
            rolling_update=RollingUpdate(config.rolling_update),
            allow_mixed_versions=config.allow_mixed_versions,
            member_timeout=config.member_timeout,
            probe_interval=config.probe_interval_seconds,
            auto_reseed=config.auto_reseed,
            reseed_timeout=reseed_timeout(config),
            reseed_policy=ReseedPolicy(config.reseed_policy),
            tls=tls,
            backups=backups,
            restore=evolve(self.restore, automatic=auto_restore, older=config.restore_older),
        )

    @property
    def change_log_interval(self) -> float:
        """Return the seconds within which a write reaches the change log, or 0 without a log."""
        return self.backups.change_log_interval if self.backups is not None else 0.0

    @property
    def public_keys(self) -> tuple[str, ...]:
        """Return the keys for which backups and the change log are encrypted."""
        return public_keys(self.config)

    @property
    def needs_proof(self) -> bool:
        """Return whether data that may be the newest is waited for, however long that takes."""
        return self.reseed_policy is ReseedPolicy.PROVEN

    @property
    def backup_target(self) -> BackupTarget | None:
        """Return where this scheduler stores backups, or None."""
        if self.backups is None:
            return None
        url = self.backups.target
        endpoint = self.backups.s3_endpoint.rstrip("/") if url.startswith("s3:") else ""
        return BackupTarget(url=url, s3_endpoint=endpoint)

    @property
    def origin_flag(self) -> str:
        """Return the -adopt or -restore-from flag that gives a new cluster its data, or ""."""
        if self.adopt:
            return f"-adopt={','.join(sorted(map(redact_source, self.adopt)))}"
        if (source := self.restore.source) is None:
            return ""
        at_flag = f" -restore-at={self.restore.typed_at or source.at}" if source.at else ""
        return f"-restore-from={evolve(source, at=None)}{at_flag}"
