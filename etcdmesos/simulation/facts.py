"""Facts are immutable descriptions of what has happened in a simulated world.

An oracle needs nothing but a sequence of facts, so its tests need no world.
"""

from collections.abc import Mapping
from typing import Literal

from attrs import frozen

from etcdmesos.backups.manifest import Manifest
from etcdmesos.cluster.state.availability import Availability
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Record
from etcdmesos.simulation.judging import Fact
from etcdmesos.statemachine.step import Command, Event, Step

__all__ = [
    "BackupCompleted",
    "BackupFound",
    "BackupRemoved",
    "Census",
    "ClusterAnnounced",
    "ClusterBegan",
    "ClusterForced",
    "CommandSent",
    "Committed",
    "Copy",
    "CopyDestroyed",
    "DamageChanged",
    "DamagedDataDestroyed",
    "DataAtRest",
    "DataMoved",
    "DataRemoved",
    "DataRestored",
    "EndedByKill",
    "Erased",
    "EtcdEnded",
    "EtcdStarted",
    "Fact",
    "LeaderElected",
    "LearnerCaughtUp",
    "LogAtRest",
    "LossAccepted",
    "MasterCallExecuted",
    "MembersChanged",
    "MesosAborted",
    "ProxyAwaited",
    "ProxyServed",
    "RecordReplaced",
    "ReopenForced",
    "RepairBegun",
    "SandboxCollected",
    "SchedulerStarted",
    "SegmentArrived",
    "SegmentsRemoved",
    "ServingReported",
    "Settled",
    "SlownessBlamed",
    "SnapshotBuilt",
    "Stepped",
    "StopPlanned",
    "Stored",
    "Uninstalled",
    "UpdateSent",
    "WriteAcknowledged",
]

NAMESAKE = "namesake-1"
"""The name of a member of another framework that has the same framework name."""


# The scheduler.  `process` numbers its processes from 1, and each restart gets a new number.


@frozen(kw_only=True)
class SchedulerStarted(Fact):
    """A new scheduler process has started."""

    process: int


@frozen(kw_only=True)
class Stepped(Fact):
    """The controller has processed an event.  Nothing is saved or sent yet."""

    process: int
    event: Event
    before: Model
    step: Step[Model, Record]
    now: float


@frozen(kw_only=True)
class CommandSent(Fact):
    """A scheduler has sent a command."""

    process: int
    command: Command
    now: float


@frozen(kw_only=True)
class Stored(Fact):
    """A record became durable, whether the writer learns of it or not."""

    process: int
    record: Record


@frozen(kw_only=True)
class MasterCallExecuted(Fact):
    """The Mesos master executes a call, which may be delayed or come from a former scheduler."""

    framework_id: str
    command: Command


@frozen(kw_only=True)
class MountDiskUsed(Fact):
    """A volume is created or destroyed on a MOUNT disk."""

    disk: str
    has_neighbours_data: bool
    emptied: bool = False
    guessed: bool = False
    """Whether the volume is for an existing member that never had this mount point."""


@frozen(kw_only=True)
class MesosAborted(Fact):
    """A fatal check has ended the Mesos master or an agent."""

    daemon: str
    reason: str


@frozen(kw_only=True)
class Erased(Fact):
    """A scheduler has deleted the record."""

    process: int


@frozen(kw_only=True)
class RecordReplaced(Fact):
    """A fault has replaced the saved record with an earlier one, or has deleted it."""

    record: Record | None


# Executors and etcd, as they really are


@frozen(kw_only=True)
class EtcdStarted(Fact):
    """An executor started an etcd process."""

    executor: str
    member: str
    token: str
    generation: int
    epoch: int
    epoch_seen: int
    """The highest epoch on this executor's disk."""
    directory: str
    """Host and path of the data directory."""
    volume: str = ""
    """Host and folder of the persistent volume that it is on."""
    removed: bool = False
    """An earlier etcd of this executor ended because it was removed from its cluster."""
    again: bool = False
    """This executor has started an etcd before."""
    held: bool = False
    """The executor's saved state had the member as held when it started this etcd."""
    forced: bool = False
    """etcd runs with `--force-new-cluster`."""
    bootstraps: bool = False
    """etcd has no data, and bootstraps a new cluster."""
    cluster_id: str = ""
    """The cluster ID in the data directory, or "" if that is empty."""
    voters: int = 0
    """The number of voters that the data directory lists."""


@frozen(kw_only=True)
class ExecutorCommandReceived(Fact):
    """An executor has received a scheduler's command for its task."""

    executor: str
    epoch: int
    epoch_seen: int
    """The highest epoch on this executor's disk before that."""
    recorded: bool
    """The command has changed the executor's saved state."""
    certifies: bool = False
    """The command delivers a certificate, which a member with TLS needs before it starts."""


@frozen(kw_only=True)
class DataMoved(Fact):
    """A member's data directory was renamed."""

    host: str
    source: str
    target: str
    content: object
    """A fingerprint of the directory, which is equal for equal contents."""


@frozen(kw_only=True)
class DataRestored(Fact):
    """An executor has restored a snapshot as the data directory of a new cluster."""

    path: str
    """The directory, as "host:path"."""
    generation: int
    token: str
    sha256: str
    """The snapshot's checksum."""
    revision: int
    """The snapshot's revision."""
    bump: int
    """The amount by which the restore has raised the revision."""
    keys: frozenset[str]


@frozen(kw_only=True)
class DataRemoved(Fact):
    """An executor removed a data directory that was set aside."""

    path: str
    """The directory, as "host:path"."""


@frozen(kw_only=True)
class SandboxCollected(Fact):
    """An agent deleted the sandbox of an executor that has ended."""

    path: str
    """The sandbox, as "host:path"."""


@frozen(kw_only=True)
class ClusterForced(Fact):
    """An executor has run a separate etcd with `--force-new-cluster`."""

    path: str
    own: bool
    """It ran on the member's own data instead of a copy."""


@frozen(kw_only=True)
class Committed(Fact):
    """A leader committed an entry, while a cluster of a later generation had begun."""

    token: str


@frozen(kw_only=True)
class EtcdEnded(Fact):
    """An etcd process is gone and its executor, if that still runs, has reaped it."""

    executor: str
    removed: bool = False
    """etcd logged that it was removed from its cluster."""


@frozen(kw_only=True)
class EndedByKill(Fact):
    """An executor begins to stop its task because it has received a KILL from Mesos."""

    executor: str


@frozen(kw_only=True)
class UpdateSent(Fact):
    """An executor has sent a status update."""

    executor: str
    task_id: str
    state: str
    terminal: bool
    has_served: bool
    """Whether the executor has ever seen its etcd as a voter that knows a leader."""
    failing: bool = False
    """The update says that etcd keeps failing, for a reason other than a full disk."""


@frozen(kw_only=True)
class LeaderElected(Fact):
    """A member became leader; `keys` is what its log holds."""

    token: str
    keys: frozenset[str]
    cluster: str = ""


@frozen(kw_only=True)
class MembersChanged(Fact):
    """etcd carried out a change of its member list: the first member has applied it."""

    kind: str
    """add, promote or remove."""
    member: str
    """The member's ID, in hexadecimal."""
    learner: bool
    """Whether it was added or removed as a learner."""
    by_hand: bool
    """An operator requested the change directly from etcd."""
    listed: int
    """The number of members now, without those that were added by hand."""


@frozen(kw_only=True)
class LearnerCaughtUp(Fact):
    """For the first time, a learner has enough of the log for etcd to allow its promotion."""

    member: str
    """The member's ID."""


# Clients


@frozen(kw_only=True)
class WriteAcknowledged(Fact):
    """etcd has acknowledged a client's write."""

    key: str
    token: str
    revision: int = 0
    index: int = 0
    """The raft index of its entry, or 0 if that is unknown."""
    cluster: str = ""
    """The id of the cluster that committed it."""
    at: float = 0.0


@frozen(kw_only=True)
class ClusterAnnounced(Fact):
    """For the first time, `/members` directs clients to a member of this cluster."""

    cluster: str
    now: float


# Copies of the data, as they really are


@frozen(kw_only=True)
class Copy:
    """A member's data directory, in a sandbox or on a volume, or a backup."""

    name: str
    keys: frozenset[str]
    reachable: bool = True
    unreachable_for: float = 0.0
    """The seconds for which faults have kept it unreachable, until now or a moment ago."""
    max_unreachable_for: float = 0.0
    """The longest such time in this world."""
    destroyed: bool = False
    """The copy is gone only because the product deleted it, or let its task exit."""
    released: bool = False
    """The operator has released it, or marked its agent as gone."""
    member: str = ""
    """The name of the member, if this is its own data and nothing else."""
    unproven: frozenset[str] = frozenset()
    """The keys from a change log that begins after the data's committed writes.  No scheduler can
    know that the data's uncommitted writes are the ones that fill this gap."""


@frozen(kw_only=True)
class Census:
    """All backups, and the data of all listed members of clusters that have not been replaced."""

    now: float
    copies: tuple[Copy, ...] = ()
    majority: tuple[str, ...] = ()
    """The machines of members that could form a quorum of the announced cluster, if any could."""
    undo: frozenset[str] = frozenset()
    """The keys that the undo command of a rollback restores, unless a fault damages the target."""
    uncopyable: frozenset[str] = frozenset()
    """The keys in the data that a fault has kept an executor from copying in this rollback."""


@frozen(kw_only=True)
class ClusterBegan(Fact):
    """A cluster with a new id has applied its first entry."""

    cluster: str
    keys: frozenset[str]
    seeded: bool = True
    """The cluster was restored from a snapshot, and not bootstrapped empty."""
    from_backup: bool = False
    census: Census
    """The copies that existed when the scheduler sent the seed command."""


@frozen(kw_only=True)
class CopyDestroyed(Fact):
    """The product has destroyed an intact data directory, or let Mesos delete it."""

    copy: Copy
    volume: bool = False
    in_use: bool = True
    """The copy's member is listed, in a cluster that has not been replaced."""
    others: tuple[Copy, ...] = ()
    """The copies that are left, also those of former members."""


@frozen(kw_only=True)
class LossAccepted(Fact):
    """A scheduler has accepted an operator's request that may lose writes."""

    request: Literal[
        "reseed", "restore", "restore -over-living", "restore -cancel", "uninstall", "-start-empty"
    ]
    member: str = ""
    """The member whose data the operator has chosen for a reseed."""


@frozen(kw_only=True)
class DataAtRest(Fact):
    """All faults have stopped and the world has come to rest."""

    cluster: str
    keys: frozenset[str] | None
    """The keys of the newest cluster that has a leader, or None if no cluster has one."""
    census: Census


@frozen(kw_only=True)
class StatusRead(Fact):
    """An operator reads the status's findings."""

    warns_of_loss: bool
    cleared: bool = False
    """The operator has acknowledged the earlier warnings, or a fault has replaced the record."""


@frozen(kw_only=True)
class WriteTried(Fact):
    """At the end of a run, a client has sent a write to every etcd that runs."""

    accepted_by: frozenset[str]
    """The IDs of the clusters that have acknowledged it."""
    succeeded: bool
    """Whether a member that `/members` lists has acknowledged it."""
    reported_writable: bool
    """Whether `/healthz` said all the time that the cluster accepts writes."""
    copy_is_usable: bool = True
    has_operator: bool = True
    moved_out: bool = False
    """Whether all members run outside Mesos, after the operator's `move-out`."""


# Wrong values in the members' data


@frozen(kw_only=True)
class DamageChanged(Fact):
    """A member's data has a wrong value or has lost one, or the voters have changed since then."""

    cluster: str
    voters: frozenset[str]
    damage: Mapping[str, object]
    """The wrong values of each member that has any.  Members are given by id."""


@frozen(kw_only=True)
class DamagedDataDestroyed(Fact):
    """The product has destroyed a data directory with a wrong value, or let Mesos delete it."""

    member: str
    """The member's ID."""
    now: float


# The backup target


@frozen(kw_only=True)
class BackupCompleted(Fact):
    """A backup's manifest was written, so schedulers treat the backup as verified from now on."""

    manifest: Manifest
    sound: bool
    """The stored snapshot matches the manifest."""
    revision: int = 0
    """The revision that the snapshot really has."""
    learner: bool = False
    """The snapshot was taken from a learner."""
    damaged_id: str = ""
    """The ID of the source member if the snapshot has a wrong value, otherwise ""."""
    comparable: bool = False
    """Since before the snapshot, nothing has kept the scheduler from comparing that member with a
    sound majority."""
    now: float = 0.0
    calm_since: float = 0.0
    """The last time at which the change log follower had a reason to request a backup."""


@frozen(kw_only=True)
class BackupFound(Fact):
    """An intact, verified backup was already at the target when the world started."""

    manifest: Manifest


@frozen(kw_only=True)
class BackupRemoved(Fact):
    """A backup, or an upload without a manifest, is deleted."""

    name: str
    age: float
    """The backup's age in seconds."""
    was_verified: bool
    """The backup had a manifest."""
    abandoned: bool
    """The scheduler has abandoned the backup.  Otherwise, retention deletes it."""
    remaining_backups: tuple[Manifest, ...]
    """The remaining backups that were intact when their manifest was written."""


# The change log.  Times are the world's.


@frozen(kw_only=True)
class SegmentArrived(Fact):
    """A complete segment has arrived at the target."""

    backup: str
    backup_cluster: str
    """The backup's cluster ID, or "" if its manifest is gone."""
    cluster: str
    written: Mapping[int, str]
    """The segment's keys, by revision."""
    committed: Mapping[int, str]
    """What the cluster really wrote at those revisions."""
    now: float = 0.0
    calm_since: float = 0.0
    """The last time at which the change log follower had a reason to store a segment early."""


@frozen(kw_only=True)
class SegmentsRemoved(Fact):
    """The product deletes a backup's folder of segments."""

    folder: str
    lost: tuple[str, ...]
    """The keys that can no longer be restored on top of the newest backup."""


@frozen(kw_only=True)
class SnapshotBuilt(Fact):
    """A scheduler or an operator has got a snapshot to restore, in a world with a change log."""

    backup: str
    cluster: str
    sha256: str = ""
    revision: int
    keys: frozenset[str]
    committed_keys: frozenset[str]
    """The keys that the cluster really had at that revision; none if it is not of this world."""
    asked_revision: int = 0
    asked_time: float | None = None
    stated_time: float | None = None
    """The time that the restore says the snapshot is of, if the change log was used."""
    sent_at: Mapping[str, float] = {}
    """When a client sent each of its keys."""
    delivered_at: Mapping[str, float] = {}
    """The time at which a watch last delivered each key to a scheduler."""
    closed: bool = False
    """The restore says that no write is missing, as the cluster was closed."""
    late_keys: frozenset[str] = frozenset()
    """The keys that a watched member lacked for a second or more after they were committed."""
    logged: Mapping[int, str] = {}
    """If the end of the log was requested: the keys in sound segments that continue `backup`."""


@frozen(kw_only=True)
class ReopenForced(Fact):
    """The operator runs `reopen -force`, which may leave the closed mark at the target."""


@frozen(kw_only=True)
class LogAtRest(Fact):
    """All faults have stopped, the cluster is healthy, and the follower can reach all it needs."""

    served: frozenset[str]
    restorable: frozenset[str]
    """The keys in the newest backup and its log, including those that faults have damaged there."""
    has_users: bool = True
    """Whether the newest backup has the cluster's users."""
    now: float
    healed_at: float = 0.0


# Availability, and the end of a run


@frozen(kw_only=True)
class ProxyServed(Fact):
    """A cluster has acknowledged a write that went through this process of the proxy."""

    process: int
    cluster: str
    now: float


@frozen(kw_only=True)
class ProxyAwaited(Fact):
    """The current cluster serves, and the proxy is able to identify and reach it."""

    cluster: str
    seconds: float
    """How long that has been so without a write to this cluster through the proxy."""
    why: str = ""
    """The proxy's own explanation, for the message."""


@frozen(kw_only=True)
class ServingReported(Fact):
    """The scheduler counts a member as serving that lacks committed entries."""

    member: str
    stuck_for: float
    """The member has applied nothing for this many seconds while the scheduler could see that."""


@frozen(kw_only=True)
class StopPlanned(Fact):
    """The scheduler takes a working voter out of service, to restart or defragment it."""

    member: str
    others_stuck_for: Mapping[str, float]
    """This is `ServingReported.stuck_for` of each other voter that lacks committed entries."""


@frozen(kw_only=True)
class SlownessBlamed(Fact):
    """The scheduler replaces a member, or takes the leadership from it, because it is slow."""

    member: str
    fast_for: float
    """No fault has slowed down the member's disk or process for this many seconds."""


@frozen(kw_only=True)
class RepairBegun(Fact):
    """The scheduler begins a reseed, or replaces a voter, without an operator's request."""

    repair: str
    slow_disks: bool
    """The disks of all voters are slow."""
    intact_for: float
    """For this many seconds, all voters have had the same disk speed and no other fault."""


@frozen(kw_only=True)
class Disrupted(Fact):
    """A connection is closed, a member is stopped or removed, or the leadership is moved."""

    action: str
    after_fault: bool
    """The world has had a fault."""
    after_request: bool
    """An operator has sent a request, or started a scheduler with other flags."""


@frozen(kw_only=True)
class HeadlineRead(Fact):
    """An operator reads the first line of `status`."""

    headline: Availability
    writable: bool
    """Whether clients really can write."""
    lasted: float
    """The seconds for which `writable` has not changed while this scheduler ran."""
    can_probe: bool
    """The scheduler is active, knows the members, and has access to etcd."""
    record_outdated: bool = False
    """The scheduler has found tasks, volumes or backups that are newer than its record."""


@frozen(kw_only=True)
class Settled(Fact):
    """All faults have stopped and the world has come to rest."""

    now: float
    model: Model | None
    """The controller's model, or None if no scheduler runs."""
    alive: frozenset[str]
    """Tasks that really run, by id."""
    keys: frozenset[str] | None
    """The keys of the serving cluster, or None if no cluster serves."""
    lost_majority: bool
    """Whether faults have permanently stopped a majority of the voters that etcd really lists."""
    voters: int | None = None
    """How many voters etcd really lists; None when it is not known."""
    listed: int | None = None
    """The number of members that etcd really lists, including learners."""
    data: Mapping[str, object] = {}
    """A fingerprint of every data directory, by "host:path"."""
    namesake: bool = False
    """Whether another framework of the same name had tasks."""
    rebuildable: bool = False
    """A usable data directory exists."""
    commits: bool = True
    """Whether any cluster has a leader."""
    sound: bool = True
    """Whether a member that runs has data that can be read."""
    operator: bool = True
    """Whether an operator responds when the scheduler waits for one."""
    restorable: bool = False
    """Whether an intact backup can be read."""
    target_refuses: bool = False
    """Whether the backup target rejects requests permanently."""
    restored_on_demand: bool = False
    """Whether the operator requests a restore when the scheduler waits for that."""
    leaders: int = 1
    """The number of schedulers that consider themselves active."""
    unsaid: tuple[str, ...] = ()
    """Executors whose last status update has not reached their agent."""
    never_joined: frozenset[str] = frozenset()
    """External members that were invited, and whose disks never held any data."""
    damaged: tuple[str, ...] = ()
    """Voters with a wrong value, which the scheduler could compare with a sound majority."""
    split: bool = False
    """Whether the voters' data differs, and no majority has the same."""
    corrupt_alarm: bool = False
    """Whether the CORRUPT alarm is raised in the cluster that serves."""


@frozen(kw_only=True)
class Uninstalled(Fact):
    """A scheduler has had time to uninstall the cluster without any faults."""

    has_ended: bool
    """Whether the record says that the uninstall has finished."""
    message: str = ""
    """What the status tells the operator."""
    lost_keys: frozenset[str] = frozenset()
    """The keys that the last backup lacks, if the uninstall was to take one."""
    alive: frozenset[str]
    """Tasks that really run, by id."""
    reserved: tuple[str, ...]
    """Agents with a reservation or a volume that could have been released."""
    without_agent: frozenset[str] = frozenset()
    """Running tasks that Mesos cannot stop, because their agents have new IDs."""
