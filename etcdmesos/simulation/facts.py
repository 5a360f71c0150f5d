"""What happened in a simulated world, as the oracles see it: frozen values, nothing else.

A trace of facts is all an oracle needs, so each is tested on traces written by hand.
"""

from __future__ import annotations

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
    "BackupCounts",
    "BackupFound",
    "BackupRemoved",
    "Census",
    "ClusterAnnounced",
    "ClusterBegan",
    "ClusterForced",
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
    "MembersChanged",
    "MomentBuilt",
    "Obeyed",
    "ProxyAwaited",
    "ProxyServed",
    "RecordReplaced",
    "Released",
    "ReopenForced",
    "RepairBegun",
    "SandboxCollected",
    "SchedulerStarted",
    "SegmentArrived",
    "SegmentsRemoved",
    "ServingReported",
    "Settled",
    "SlownessBlamed",
    "Stepped",
    "StopPlanned",
    "Stored",
    "Uninstalled",
    "UpdateSent",
    "WriteAcknowledged",
]

NAMESAKE = "namesake-1"
"""The member of another framework that has the same name as ours."""


# The scheduler.  `process` numbers scheduler processes from 1 on; a restart is another one.


@frozen(kw_only=True)
class SchedulerStarted(Fact):
    """A scheduler process begins, knowing nothing."""

    process: int


@frozen(kw_only=True)
class Stepped(Fact):
    """The controller took an event in; nothing of the step is saved or released yet."""

    process: int
    event: Event
    before: Model
    step: Step[Model, Record]
    now: float


@frozen(kw_only=True)
class Released(Fact):
    """A command left for the outside."""

    process: int
    command: Command
    now: float


@frozen(kw_only=True)
class Stored(Fact):
    """A record became durable, whether the writer learns of it or not."""

    process: int
    record: Record


@frozen(kw_only=True)
class Obeyed(Fact):
    """The Mesos master carries a call out, whoever let go of it, and whenever."""

    framework_id: str
    command: Command


@frozen(kw_only=True)
class Erased(Fact):
    """There is no record any more."""

    process: int


@frozen(kw_only=True)
class RecordReplaced(Fact):
    """A fault has put an earlier record in the place of the saved one, or none."""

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
    """The executor's disk said that its member is held when it asked for this etcd."""
    forced: bool = False
    """With `--force-new-cluster`."""
    founds: bool = False
    """With no data, as a member of a new cluster."""
    cluster_id: str = ""
    """Of the data it starts on, "" without any."""
    voters: int = 0
    """How many the data it starts on list."""


@frozen(kw_only=True)
class OrderHeard(Fact):
    """An executor has heard an order that is meant for it."""

    executor: str
    epoch: int
    epoch_seen: int
    """The highest epoch on this executor's disk before that."""
    recorded: bool
    """The order changed what is on that disk."""
    certifies: bool = False
    """It brings a certificate, for which a member with TLS waits before it starts."""


@frozen(kw_only=True)
class DataMoved(Fact):
    """A member's data directory was renamed."""

    host: str
    source: str
    target: str
    content: object
    """What lies in it: the same for the same bytes."""


@frozen(kw_only=True)
class DataRestored(Fact):
    """A snapshot was restored where a member's data was, as another cluster's."""

    path: str
    """With its host."""
    generation: int
    token: str
    sha256: str
    """Of the snapshot."""
    revision: int
    """In the snapshot."""
    bump: int
    """By how much revisions went up."""
    keys: frozenset[str]


@frozen(kw_only=True)
class DataRemoved(Fact):
    """An executor removed a data directory that was set aside."""

    path: str
    """With its host."""


@frozen(kw_only=True)
class SandboxCollected(Fact):
    """An agent deleted the sandbox of an executor that has ended."""

    path: str
    """With its host."""


@frozen(kw_only=True)
class ClusterForced(Fact):
    """`--force-new-cluster` was run beside an executor's etcd."""

    path: str
    own: bool
    """On a member's data, and on no copy."""


@frozen(kw_only=True)
class Committed(Fact):
    """A leader committed an entry, while a cluster of a later generation had begun."""

    token: str
    by_hand: bool
    """People have changed member lists in this world."""


@frozen(kw_only=True)
class EtcdEnded(Fact):
    """An etcd process is gone and its executor, if that still runs, has reaped it."""

    executor: str
    removed: bool = False
    """It said that it was removed from its cluster."""


@frozen(kw_only=True)
class EndedByKill(Fact):
    """An executor begins to end its task because Mesos told it so."""

    executor: str


@frozen(kw_only=True)
class UpdateSent(Fact):
    """An executor said how its task is."""

    executor: str
    task_id: str
    state: str
    terminal: bool
    serving: bool
    """Whether its etcd was a voter that knew a leader, at this moment or shortly before."""
    failing: bool = False
    """It said that its etcd keeps failing, for another reason than a full disk."""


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
    """Its id, as etcd prints it."""
    learner: bool
    """Whether it was added or removed as a learner."""
    by_hand: bool
    """Somebody else than a scheduler asked for it."""
    listed: int
    """How many members are listed now, those that were added by hand left out."""


@frozen(kw_only=True)
class LearnerCaughtUp(Fact):
    """A learner has, for the first time, as much of what is committed as etcd wants of a voter."""

    member: str
    """Its id."""


# Clients


@frozen(kw_only=True)
class WriteAcknowledged(Fact):
    """etcd told a client that its write is done."""

    key: str
    token: str
    revision: int = 0
    index: int = 0
    """raft's, of its entry; 0: not known."""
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
    away: float = 0.0
    """For how many seconds faults have kept it unreachable, until now or a moment ago."""
    longest_away: float = 0.0
    """The longest such time in this world."""
    destroyed: bool = False
    """It would still exist if the product had not deleted it, or let its task end."""
    member: str = ""
    """The name of the member, if this is its own data and nothing else."""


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
    """It was restored from a snapshot; otherwise it was bootstrapped empty."""
    from_backup: bool = False
    census: Census
    """Taken when the scheduler ordered its seed."""


@frozen(kw_only=True)
class CopyDestroyed(Fact):
    """The product has destroyed an intact data directory, or let Mesos delete it."""

    copy: Copy
    volume: bool = False
    in_use: bool = True
    """Its member is listed, in a cluster that has not been replaced."""
    needed: bool = True
    """It is in use, and the other members with data are no quorum."""
    others: tuple[Copy, ...] = ()
    """The copies that are left, also those of former members."""


@frozen(kw_only=True)
class LossAccepted(Fact):
    """A scheduler has accepted an operator's request that may lose writes."""

    request: Literal["reseed", "restore", "restore -over-living", "restore -cancel", "uninstall"]
    member: str = ""
    """The member whose data the operator has chosen for a reseed."""


@frozen(kw_only=True)
class DataAtRest(Fact):
    """All faults have stopped and the world has come to rest."""

    cluster: str
    keys: frozenset[str] | None
    """What the newest cluster that has a leader holds; None when none has one."""
    census: Census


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
    """Its id."""
    now: float


# Where backups lie


@frozen(kw_only=True)
class BackupCounts(Fact):
    """A manifest was written: from now on the backup counts."""

    manifest: Manifest
    sound: bool
    """What lies beside it is what it says."""
    revision: int = 0
    """In the snapshot, of which it was taken."""
    learner: bool = False
    """It was taken of a learner."""
    damaged: str = ""
    """The id of the member that it was taken of, if the snapshot has a wrong value."""
    comparable: bool = False
    """Since before the snapshot, nothing has kept the scheduler from comparing that member with a
    sound majority."""
    now: float = 0.0
    calm_since: float = 0.0
    """Since then, nothing has given the follower of the change log a reason to request one."""


@frozen(kw_only=True)
class BackupFound(Fact):
    """A backup lay there before the world began: it counts, and is whole."""

    manifest: Manifest


@frozen(kw_only=True)
class BackupRemoved(Fact):
    """A backup, or a snapshot that never counted, goes."""

    name: str
    age: float
    """Seconds."""
    counted: bool
    abandoned: bool
    """It was given up on the way, and is none of the old ones."""
    left: tuple[Manifest, ...]
    """Of all that count and were sound when they began to."""


# The change log.  Times are the world's.


@frozen(kw_only=True)
class SegmentArrived(Fact):
    """A complete segment has arrived at the target."""

    backup: str
    backup_cluster: str
    """The id of the cluster that the backup is of; "" if it does not count any more."""
    cluster: str
    written: Mapping[int, str]
    """Its keys, by revision."""
    committed: Mapping[int, str]
    """What the cluster really wrote at those revisions."""
    now: float = 0.0
    calm_since: float = 0.0
    """Since then, nothing has given the follower a reason to store a segment early."""


@frozen(kw_only=True)
class SegmentsRemoved(Fact):
    """The product deletes a backup's folder of segments."""

    folder: str
    lost: tuple[str, ...]
    """The keys that the newest backup can be extended with only as long as the folder exists."""


@frozen(kw_only=True)
class MomentBuilt(Fact):
    """A scheduler or an operator has got a snapshot to restore, in a world with a change log."""

    backup: str
    cluster: str
    sha256: str = ""
    revision: int
    keys: frozenset[str]
    committed: frozenset[str]
    """The keys that the cluster really had at that revision; none if it is not of this world."""
    asked_revision: int = 0
    asked_time: float | None = None
    stated_time: float | None = None
    """The time that the restore says the snapshot is of, if the change log was used."""
    begun_at: Mapping[str, float] = {}
    """When a client sent each of its keys."""
    delivered_at: Mapping[str, float] = {}
    """By key, when a watch last handed it to a scheduler."""
    closed: bool = False
    """The restore says that no write is missing, as the cluster was closed."""
    late: frozenset[str] = frozenset()
    """The keys that a watched member lacked for a second or more after they were committed."""
    logged: Mapping[int, str] = {}
    """If the end of the log was requested: the keys in sound segments that continue `backup`."""


@frozen(kw_only=True)
class ReopenForced(Fact):
    """The operator orders `reopen -force`, which may leave the closed mark at the target."""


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


# The end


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
class HeadlineRead(Fact):
    """An operator reads the first line of `status`."""

    said: Availability
    writable: bool
    """Whether clients really can write."""
    lasted: float
    """For how many seconds that has been so while this scheduler ran."""
    can_probe: bool
    """The scheduler is active, knows the members, and has access to etcd."""
    record_outdated: bool = False
    """The scheduler has found tasks, volumes or backups that are newer than its record."""


@frozen(kw_only=True)
class Settled(Fact):
    """All faults have stopped and the world has come to rest."""

    now: float
    model: Model | None
    """The controller's, None when no scheduler runs."""
    alive: frozenset[str]
    """Tasks that really run, by id."""
    keys: frozenset[str] | None
    """What the serving cluster holds; None when none serves."""
    lost_majority: bool
    """Whether faults ended, for good, a majority of the voters that etcd really lists."""
    voters: int | None = None
    """How many voters etcd really lists; None when it is not known."""
    listed: int | None = None
    """How many members of any kind."""
    data: Mapping[str, object] = {}
    """What lies in every data directory, by host and path."""
    namesake: bool = False
    """Whether another framework of the same name had tasks."""
    rebuildable: bool = False
    """A current member's data is on a volume, or held by an executor."""
    commits: bool = True
    """Whether any cluster has a leader."""
    sound: bool = True
    """Whether a member that runs has data that can be read."""
    operator: bool = True
    """Whether people answer when they are waited for."""
    restorable: bool = False
    """Whether a backup that is whole lies where it can be read."""
    restored_on_demand: bool = False
    """Whether people order a restore when they are waited for."""
    leaders: int = 1
    """How many schedulers take themselves for the one that may act."""
    unsaid: tuple[str, ...] = ()
    """Executors whose agent has not heard how their task is."""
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
    """The scheduler was started to uninstall the cluster, with nothing in its way, and is done."""

    on_record: bool
    """Whether it is not done after all."""
    alive: frozenset[str]
    """Tasks that really run, by id."""
    reserved: tuple[str, ...]
    """Agents with a reservation or a volume that could have been given back."""
