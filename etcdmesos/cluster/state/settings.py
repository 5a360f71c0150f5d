"""The settings of the core: the operator's flags, and limits that have none.

Durations are in seconds, sizes in MiB.
"""

from __future__ import annotations

import enum
import math

from attrs import evolve, field, frozen

from etcdmesos.backups.retention import Keep, Retention
from etcdmesos.backups.source import Source, shown
from etcdmesos.cluster.state.constraints import Constraint
from etcdmesos.protocol.orders import Tool

SLOWEST = 1024.0 * 1024.0
"""Bytes of a backup that its target takes or gives in a second, at least."""


# Settings for backups.  Durations are in seconds.


@frozen(kw_only=True)
class BackupSettings:
    """How backups are taken."""

    target: str
    """The target's address, for people; without secrets."""
    tool: str
    """This program and its version, for manifests."""
    s3_endpoint: str = ""
    s3_region: str = ""
    s3_addressing: str = ""
    """For programs that read the target themselves; "" for the default."""
    environment: tuple[tuple[str, str], ...] = ()
    """Environment variables that executors need to reach the target; everybody can read them."""
    interval: float = 1800.0
    """Between two backups (coreos: 30 min)."""
    jitter: float = 0.1
    """The part of the interval by which clusters differ, so that not all back up at once."""
    keep: Keep = field(factory=lambda: Keep(count=48))
    public_keys: tuple[str, ...] = ()
    drill_interval: float = 0.0
    """Between two restore drills; 0: there are none."""
    change_log_interval: float = 0.0
    """A write is in the change log within so many seconds; 0: there is no change log."""
    again_first: float = 30.0
    """Wait after a failure; it doubles up to the interval."""
    order_again: float = 5.0
    """When to repeat an order without an answer."""
    silence: float = 30.0
    """How long an executor may be silent before the backup counts as failed; it reports every 5
    s."""
    idle: float = 30.0
    """How long a transfer may stall."""
    limit: float = 900.0
    """How long a backup may take (druid: 15 min), plus the time for its size at `slowest`."""
    slowest: float = SLOWEST
    """Bytes per second."""
    look_again: float = 3600.0
    """How often the list of backups is read while nothing changes."""

    @property
    def retention(self) -> Retention:
        return Retention(self.keep, self.interval)

    def limit_of(self, size: int) -> float:
        """How long a backup of `size` bytes may take."""
        return self.limit + size / self.slowest


# Settings for restoring.  Durations are in seconds.


@frozen(kw_only=True)
class RestoreSettings:
    """By default nothing is restored automatically."""

    source: Source | None = None
    """The backup to make a new cluster from; None: it starts empty."""
    typed_at: str = ""
    """-restore-at as it was typed.  A relative time means another moment after each start."""
    meaning: str = ""
    """How the time of `source` was understood, for the operator; "" if it has none."""
    refusal: str = ""
    """Why no new cluster may be made from `source`; "" if one may."""
    automatic: bool = False
    """Whether a lost cluster is restored from its newest backup automatically."""
    older: bool = False
    """Whether an older backup is used if the newest is damaged."""
    s3_endpoint: str = ""
    s3_region: str = ""
    s3_addressing: str = ""
    """For a backup that is given by its address; "" for the default."""
    attempts: int = 8
    """After this many failed attempts the restore is given up."""
    again_first: float = 10.0
    again_most: float = 600.0
    """Wait after a failed attempt; it doubles from the first value to the second."""
    check_limit: float = 3600.0
    """How long it may take to find a backup and read it back."""
    limit: float = 900.0
    """How long it may take to fetch the backup, and then to restore it, plus the time for its size
    at `slowest`."""
    slowest: float = SLOWEST
    """Bytes per second."""
    idle: float = 30.0
    """How long a transfer may stall."""
    not_again: float = 3600.0
    """How long after a restore there is no automatic one: a cluster that is lost again so soon has
    another problem."""


RESEED_TIMEOUT = 240.0
AUTO_COMPACTION = "1h"
"""Without compaction, steady writes would fill etcd's quota with history."""


class RunMode(enum.Enum):
    """What a scheduler was started for: to run a cluster, or for a one-time task."""

    RUN = "run"
    REBUILD = "rebuild"
    """Like RUN, but a lost record is rebuilt from the cluster's tasks."""
    UNINSTALL = "uninstall"
    """End the cluster, its framework and its record."""
    FORGET = "forget"
    """Put aside the record of a cluster whose framework Mesos has removed."""


class ReseedPolicy(enum.Enum):
    """Whether a cluster is reseeded while old members out of reach might still serve."""

    TIMEOUT = "timeout"
    """After the time-out, once Mesos has given them up."""
    PROVEN = "proven"
    """Only if the operator asks for it."""


class RollingUpdate(enum.Enum):
    """Whether members that differ from the present flags are updated."""

    MANUAL = "manual"
    """Only if the operator asks for it."""
    AUTO = "auto"
    OFF = "off"


@frozen(kw_only=True)
class Restorer:
    """The program that restores snapshots.  Executors fetch it after the start."""

    name: str
    """etcdutl, or before etcd 3.5 etcdctl."""
    uri: str
    sha256: str
    bumps: bool = False
    """Whether it can raise the revision of what it restores."""

    @property
    def tool(self) -> Tool:
        """As executors are told of it."""
        return Tool(name=self.name, url=self.uri, sha256=self.sha256)


@frozen(kw_only=True)
class Artifacts:
    """The programs that agents fetch.  A URI contains the file's hash, so a changed file has a new
    URI."""

    executor_uri: str
    etcd_uri: str
    etcd_sha256: str
    restorer: Restorer | None = None
    etcd_version: str = ""
    """As printed by etcd itself; "" if it is not known."""
    kept: tuple[Artifacts, ...] = ()
    """Those of earlier starts that can still be fetched, newest first."""


class VolumeType(enum.Enum):
    """The disk of the agent that has a member's volume."""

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
    """MiB; a whole disk may be larger."""
    type: VolumeType = VolumeType.ROOT
    role: str
    """The Mesos role that volumes are reserved for."""
    principal: str = ""


@frozen(kw_only=True)
class TlsSettings:
    """How members use TLS."""

    lifetime: float
    """The lifetime of their certificates."""
    optional: bool = False
    """New members also accept clients without TLS, and use none among each other."""
    authorities: tuple[str, ...] = ()
    """The authorities that members trust, by short names; the first one signs certificates."""
    until: float = math.inf
    """When the first certificate in the signing CA's chain expires (Unix time)."""
    domain: str = ""
    """The members' domain in DNS, such as etcd-mycluster.mesos."""


@frozen(kw_only=True)
class Settings:
    """Everything the controller may be told from outside."""

    cluster_name: str
    framework_name: str
    cluster_size: int
    artifacts: Artifacts
    cluster_size_given: bool = True
    """False if this is only the default, which must not resize an existing cluster."""
    adopt: tuple[str, ...] = ()
    """Client URLs of a living cluster that is to be taken in; (): the cluster begins here."""
    adopt_accept: tuple[str, ...] = ()
    """Blockers of the adoption that the operator accepts: some of `moving.losses.ACCEPTABLE`."""
    start_empty: tuple[str, ...] = ()
    """The newest backup of each earlier cluster that the operator gives up."""
    run_mode: RunMode = RunMode.RUN
    etcd_options: tuple[str, ...] = ()
    """Options for etcd, each as `--name=value`."""
    auto_compaction: str = ""
    """How long etcd keeps history, for its `--auto-compaction-retention`; "0": for ever; "": as
    before, or AUTO_COMPACTION for a new cluster."""

    tls: TlsSettings | None = None
    """None: members do not use TLS."""
    plain_metrics: bool = False
    """New members have a port of their own for metrics, without TLS."""
    task_user: str = ""
    """The account that members run as; "" for that of the framework."""
    container_image: str = ""
    """The Docker image that members run in; "" for none."""
    role: str = "*"
    """The Mesos role whose offers this scheduler gets."""
    single_instance_per_agent: bool = True
    constraints: tuple[Constraint, ...] = ()
    """Placement constraints; no launch breaks one."""
    cpus: float = 1.0
    memory: float = 2048.0
    disk: float = 4096.0
    """These three are per member, for etcd and its executor together."""
    volumes: VolumeSettings | None = None
    """None: new members keep their data in their sandboxes."""
    quota_bytes: int = 1024 * 1024 * 1024
    """etcd's `--quota-backend-bytes`: at most a quarter of the volume, or of `disk` without one, as
    reseeding needs room for copies of the data."""
    earlier_quota_bytes: int = 0
    """The default that earlier versions derived from the same flags; 0 if the quota was given."""
    executor_cpus: float = 0.1
    """The executor's part of `cpus`; Mesos demands that it has one."""
    executor_memory: float = 64.0
    """The executor's part of `memory`."""
    grace: float = 15.0
    """How long a graceful stop of etcd may take."""

    refuse: float = 15.0
    """How long Mesos does not repeat a declined offer (the original's default)."""
    gang_limit: float = 0.25
    """How long offers for some members of a new cluster are held while others are missing; then all
    are declined."""
    gather_again: float = 1.0
    """After that, no offers are requested for up to this long, different for each framework; it
    doubles up to `refuse`."""
    place_limit: float = 60.0
    """How long an offer is held for a member that is being added to etcd's list."""
    bootstrap_limit: float = 180.0
    """How long after its launch a new cluster may take until a quorum of its tasks has reached
    TASK_STARTING; that includes fetching the programs."""
    join_limit: float = 60.0
    """How long the last members of a new cluster that already serves may take to join."""
    retry_first: float = 2.0
    retry_most: float = 120.0
    """Wait between failed attempts to start the cluster or to add a member; it doubles from the
    first value to the second.  A new member that ends within `retry_most` counts as failed."""

    probe_interval: float = 2.0
    """Between two probes of a member while all is well."""
    probe_interval_settling: float = 0.05
    """The same while a cluster is about to become healthy; short, so that it starts quickly."""
    probe_interval_joining: float = 0.5
    """The same until a member's executor reports that it serves, or while there is no leader; and
    the shortest interval for members that have been silent for longer than `probe_patience`."""
    probe_patience: float = 5.0
    """How long the probes of a member or a quorum may fail before it counts as silent."""
    stuck_after: float = 15.0
    """How long a member may apply nothing, while a quorum commits, before it counts as stuck."""
    compare_interval: float = 0.0
    """Between two comparisons of the members' data; 0: they are never compared."""

    agent_backoff: float = 300.0
    agent_backoff_max: float = 4800.0
    """How long an agent is avoided after a launch or a member failed there; it doubles with every
    failure in a row, from the first value to the second."""
    elsewhere: float = 10.0
    """How long an offer of such an agent is held while others may come."""
    member_timeout: float = 60.0
    """How long a member may be out of reach or silent before it is replaced."""
    learner_limit: float = 300.0
    """How long a new member may take from its launch until it can be promoted (k3s: 5 min)."""
    membership_interval: float = 10.0
    """Between two readings of etcd's member list while nothing is being changed."""
    change_first: float = 0.5
    change_most: float = 15.0
    """Wait after a membership change that etcd refused or did not answer; it doubles from the first
    value to the second."""
    unsettled_again: float = 0.5
    unsettled_limit: float = 6.0
    """Wait after a change that etcd refused because its members have been connected for less than
    5 s (its HealthInterval), and how long that is repeated before the waits grow."""

    rolling_update: RollingUpdate = RollingUpdate.MANUAL
    allow_mixed_versions: bool = False
    """Whether etcd 3.5 may join members with 3.4 while authentication is enabled."""
    rollout_settle: float = 10.0
    """How long all members must have been healthy before a rollout changes the next one."""
    auto_defrag: bool = False
    """Whether space is freed automatically: near the quota, and when etcd raises NOSPACE."""
    defrag_patience: float = 120.0
    """How long all members may take to serve again, after one was defragmented."""

    auto_reseed: bool = True
    """Whether a cluster that has lost its quorum is reseeded automatically."""
    reseed_timeout: float = RESEED_TIMEOUT
    """How long quorum must be lost before a reseed (the original's default).  There is no wait if
    so many members are dead that no second cluster can serve."""
    load_limit: float = 1200.0
    """How much longer that is while members that would make a quorum read their data."""
    reseed_policy: ReseedPolicy = ReseedPolicy.TIMEOUT
    watch_gap: float = 10.0
    """The time between two checks of a lost quorum counts only up to this: a scheduler that was
    stopped in between has seen nothing."""
    measure_limit: float = 60.0
    """How long survivors may take to save a snapshot."""
    hold_patience: float = 15.0
    """How long after the grace period an executor may take to confirm that etcd is stopped."""
    copy_limit: float = 300.0
    """How long it may take to make a snapshot from a copy of the data."""
    seed_limit: float = 180.0
    """How long a seed may take from the order until it serves."""
    order_again: float = 5.0
    """When to repeat an order that no report has answered."""
    reseed_again: float = 60.0
    reseed_again_most: float = 3600.0
    """Wait after a failed attempt to reseed; it doubles from the first value to the second."""
    check_log_again: float = 30.0
    """Between two questions whether etcd 3.7 could read the log of a member."""
    ask_kept_again: float = 600.0
    """How often executors are asked what they still keep of earlier reseeds."""
    keep_for: float = 86400.0
    """How long all members must have served before that is deleted."""
    wall_clock: float = 0.0
    """Unix time at 0 on the controller's own clock: what times on record and those of Mesos are
    compared with, and people are shown.  The plan of nothing else depends on it."""

    backups: BackupSettings | None = None
    """None: no backups are taken."""
    restore: RestoreSettings = field(factory=RestoreSettings)

    elected: bool = False
    """Whether there is an election; without one, this scheduler leads from the start."""
    standby_look: float = 5.0
    """How often a standby reads the record, only to show it."""
    subscribe_first: float = 0.5
    subscribe_most: float = 2.0
    """Wait between attempts to subscribe; it doubles from the first value to the second, which is
    short, as nothing is repaired in the meantime."""
    not_ready_again: float = 0.2
    not_ready_limit: float = 60.0
    """Wait between attempts while the master is still starting, and how long that goes on before
    they count as failures (Mesos may take a minute to read its registry)."""
    read_record_again: float = 15.0
    """Wait after the record could not be read."""
    save_again_first: float = 0.5
    save_again_most: float = 60.0
    """Wait after the record could not be written; it doubles from the first value to the second, as
    a full disk stays full for hours."""
    reconcile_first: float = 2.0
    reconcile_most: float = 30.0
    """Wait between explicit reconciliations (dcos-commons: 4 to 30 s)."""
    reconcile_all: float = 900.0
    """Between implicit reconciliations (Mesos' high-availability guide: 15 min)."""
    kill_again: float = 5.0
    """How long after the grace period an unanswered KILL is followed by a SHUTDOWN; then how often
    that is repeated."""
    revision_interval: float = 60.0
    """How often the highest revision seen is recorded when nothing else changes."""

    @property
    def change_log(self) -> float:
        """Within how many seconds a write is in the change log; 0 if there is none."""
        return self.backups.change_log_interval if self.backups is not None else 0.0

    @property
    def origin_flag(self) -> str:
        """The -adopt or -restore-from that gives a new cluster its data; "" if there is none."""
        if self.adopt:
            return f"-adopt={','.join(sorted(map(shown, self.adopt)))}"
        if (source := self.restore.source) is None:
            return ""
        at = f" -restore-at={self.restore.typed_at or source.at}" if source.at else ""
        return f"-restore-from={evolve(source, at=None)}{at}"


LARGEST = 7
"""etcd's FAQ: "an etcd cluster probably should have no more than seven nodes"."""
