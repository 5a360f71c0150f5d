"""The controller's events: what was observed outside, grouped by its source.

An event never carries a decision.  The snake_case name of a class is its name in
`statecharts/cluster.yaml`.
"""

from __future__ import annotations

from collections.abc import Mapping

from attrs import field, frozen

from etcdmesos.backups.changes import Extent
from etcdmesos.backups.drill import Drill
from etcdmesos.backups.manifest import Catalogue, Manifest
from etcdmesos.backups.moment import Moment
from etcdmesos.backups.restorable import Fault
from etcdmesos.backups.source import LATEST, Source
from etcdmesos.change_log.model import ChangesDiscarded as ChangesDiscarded
from etcdmesos.change_log.model import ChangesMissed as ChangesMissed
from etcdmesos.change_log.model import ChangesRead as ChangesRead
from etcdmesos.change_log.model import LogOpened as LogOpened
from etcdmesos.change_log.model import ReadingFailed as ReadingFailed
from etcdmesos.change_log.model import SegmentStored as SegmentStored
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state.contender import Contender
from etcdmesos.cluster.state.defrag import Defragmented
from etcdmesos.cluster.state.reseed import Continuation
from etcdmesos.cluster.state.restore import RestorePoint
from etcdmesos.etcd.hashes import DataHash, Position
from etcdmesos.etcd.members import FoundCluster, Fsyncs, MemberHealth, MemberList
from etcdmesos.mesos.master_state import MasterState
from etcdmesos.mesos.offers import InverseOffer, MachineWindow, Offer
from etcdmesos.mesos.tasks import TaskStatus
from etcdmesos.protocol.orders import UploadTarget
from etcdmesos.statemachine.step import CommandDone as CommandDone
from etcdmesos.statemachine.step import CommandFailed as CommandFailed
from etcdmesos.statemachine.step import CommandUnknown as CommandUnknown
from etcdmesos.statemachine.step import Event as Event
from etcdmesos.statemachine.step import RecordLoaded as RecordLoaded
from etcdmesos.statemachine.step import RecordPutAside as RecordPutAside
from etcdmesos.statemachine.step import RecordUnavailable as RecordUnavailable
from etcdmesos.statemachine.step import SaveFailed as SaveFailed
from etcdmesos.statemachine.step import TimerFired as TimerFired

# The election


@frozen(kw_only=True)
class LeadershipGained(Event):
    """This scheduler leads: it was elected, or has reconnected within the session in which it was.
    A record that is read from now on is up to date."""


@frozen(kw_only=True)
class LeadershipSuspended(Event):
    """ZooKeeper does not confirm the session at the moment.  No other scheduler is elected before
    it has expired; LeadershipGained or LeadershipLost follows."""

    reason: str


@frozen(kw_only=True)
class LeadershipLost(Event):
    """The session has expired: another scheduler may lead by now."""

    reason: str


@frozen(kw_only=True)
class SchedulersSeen(Event):
    """These schedulers are running: the active one, then the standbys.  Empty if unknown."""

    schedulers: tuple[Contender, ...]


@frozen(kw_only=True)
class LeaderSeen(Event):
    """Another scheduler leads, by the name of `holder`; "" if none does."""

    holder: str


@frozen(kw_only=True)
class EndingsRead(Event):
    """The record store has notes that these frameworks were uninstalled or forgotten."""

    origins: frozenset[str]


@frozen(kw_only=True)
class RecordExposed(Event):
    """Other users of ZooKeeper can change the record, and `reason` is why that could not be ended;
    "" once it is protected."""

    reason: str


# Mesos


@frozen(kw_only=True)
class Subscribed(Event):
    """The master accepted our SUBSCRIBE.  `master` is host:port."""

    ends = c.Subscribe
    framework_id: str
    master: str
    principal_refused: bool = False
    """The subscription has no principal, as the framework was registered without one."""


@frozen(kw_only=True)
class Disconnected(Event):
    """The subscription failed or was lost: refused, cut, silent for too long, or no master is
    known."""

    ends = c.Subscribe
    reason: str
    not_ready: bool = False
    """The master is still starting, and will accept schedulers in a moment."""


@frozen(kw_only=True)
class FrameworkRefused(Event):
    """The master sent ERROR: the subscription is over, and another attempt would fail, too."""

    ends = c.Subscribe
    message: str


@frozen(kw_only=True)
class OffersReceived(Event):
    """New offers; each is valid until it is used, declined or rescinded."""

    offers: tuple[Offer, ...]


@frozen(kw_only=True)
class OfferRescinded(Event):
    """This offer is void."""

    offer_id: str


@frozen(kw_only=True)
class TaskUpdated(Event):
    """A status update or an answer to RECONCILE."""

    status: TaskStatus


@frozen(kw_only=True)
class InverseOffersReceived(Event):
    """Machines that run our tasks will go down for maintenance."""

    offers: tuple[InverseOffer, ...]


@frozen(kw_only=True)
class InverseOfferRescinded(Event):
    """An inverse offer is void: the maintenance was changed or cancelled, the schedule was posted
    again, the offer was not answered in time, or our tasks have left."""

    offer_id: str


@frozen(kw_only=True)
class AgentLost(Event):
    """FAILURE without an executor: the agent was removed or its health check timed out."""

    agent_id: str


@frozen(kw_only=True)
class ExecutorLost(Event):
    """FAILURE with an executor: it ended, with this wait status."""

    agent_id: str
    executor_id: str
    wait_status: int


@frozen(kw_only=True)
class ExecutorSaid(Event):
    """A framework message from an executor."""

    agent_id: str
    executor_id: str
    data: bytes


@frozen(kw_only=True)
class MasterStateRead(Event):
    """The answer to ReadMasterState."""

    ends = c.ReadMasterState
    state: MasterState
    subscription: int
    """The subscription given in the command; answers for an earlier one are ignored."""


@frozen(kw_only=True)
class MaintenanceRead(Event):
    """The answer to ReadMaintenance: the machines on the schedule, without those hidden by ACLs."""

    ends = c.ReadMaintenance
    machines: tuple[MachineWindow, ...]
    wall_clock: float | None = None
    """Unix time at 0 on the controller's own clock, as it is now; None: as before."""


@frozen(kw_only=True)
class LastWordsRead(Event):
    """The answer to ReadLastWords; `member` and `status` are the command's."""

    member: str
    status: TaskStatus
    text: str
    """One line; "" if it wrote nothing."""


# etcd


@frozen(kw_only=True)
class MemberProbed(Event):
    """The answer to ProbeMember: a member's own status."""

    ends = c.ProbeMember
    member: str
    health: MemberHealth
    fsyncs: Fsyncs | None = field(default=None, repr=False)
    """The totals since its etcd started; None if they were not read."""


@frozen(kw_only=True)
class ProgressMade(Event):
    """The answer to ProbeProgress: a quorum committed a write through this member."""

    ends = c.ProbeProgress
    member: str
    user_token: str = field(default="", repr=False)
    """A token of etcd's user, with which executors can take snapshots for some minutes; "" if
    etcd's authentication is off."""


@frozen(kw_only=True)
class MembersListed(Event):
    """The answer to ListMembers: the list, confirmed by a quorum after the request."""

    ends = c.ListMembers
    members: MemberList


@frozen(kw_only=True)
class OutsidersFound(Event):
    """The answer to FindOutsiders."""

    ends = c.FindOutsiders
    cluster: FoundCluster


@frozen(kw_only=True)
class MemberDefragmented(Event):
    """The answer to Defragment: the member has done it."""

    ends = c.Defragment
    sizes: Defragmented


@frozen(kw_only=True)
class WritesStopped(Event):
    """The answer to StopWrites: a member that has applied the alarm has this revision."""

    ends = c.StopWrites
    cluster_id: str
    revision: int


@frozen(kw_only=True)
class MembersHashed(Event):
    """The answer to HashMembers, by member name."""

    ends = c.HashMembers
    cluster_id: str
    hashes: Mapping[str, DataHash]
    failures: Mapping[str, str] = {}
    """Why the others have no hash."""
    positions: Mapping[str, Position] = {}


# Certificates


@frozen(kw_only=True)
class CertificateSigned(Event):
    """Certificate and authorities are in PEM."""

    ends = c.SignCertificate
    task_id: str
    certificate: str
    authorities: str
    until: float
    """When it expires (Unix time)."""


# Backups


@frozen(kw_only=True)
class RestorableChecked(Event):
    """The target was checked for all that a restore of the newest moment needs."""

    ends = c.CheckRestorable
    catalogue: Catalogue
    logs: Mapping[str, tuple[Extent, ...]] = {}
    """For the backups in the command: the runs of their usable segments."""
    fault: Fault | None = None


@frozen(kw_only=True)
class LogsListed(Event):
    """The log folders of older backups were listed."""

    ends = c.ListLogs
    logs: Mapping[str, tuple[Extent, ...]]
    """By backup: the runs of its segments."""


@frozen(kw_only=True)
class CatalogueRead(Event):
    """The backups at the target."""

    ends = c.ReadCatalogue
    catalogue: Catalogue


@frozen(kw_only=True)
class UploadPrepared(Event):
    """The target is ready for the backup of this name, begun at `taken_at` (Unix time)."""

    name: str
    taken_at: float
    way: UploadTarget


@frozen(kw_only=True)
class BackupVerified(Event):
    """The backup was read back, and is complete."""

    manifest: Manifest


@frozen(kw_only=True)
class BackupDrilled(Event):
    """The answer to DrillBackup: the backup has passed, or has failed."""

    ends = c.DrillBackup
    drill: Drill


# Restoring


@frozen(kw_only=True)
class BackupChecked(Event):
    """The backup named by `source` was read back, and is sound."""

    ends = c.CheckBackup
    source: Source
    point: RestorePoint


@frozen(kw_only=True)
class BackupDamaged(Event):
    """The backup named by `source` can never be restored."""

    ends = c.CheckBackup
    source: Source
    name: str
    """"" if there is no such backup."""
    reason: str
    """The rest of a sentence that begins with the name."""
    sound_until: int = 0
    """If a segment of the change log is at fault: the last revision before it."""


@frozen(kw_only=True)
class SnapshotPublished(Event):
    """An executor can fetch the snapshot at `url`, which is secret and soon becomes invalid.

    `point` describes it: a snapshot made from a data directory is different each time.
    """

    ends = c.PublishSnapshot
    point: RestorePoint
    url: str = field(repr=False)


@frozen(kw_only=True)
class ChangesFound(Event):
    """It is known how far the change log extends a snapshot of that cluster."""

    cluster_id: str
    found: Continuation

    @property
    def after(self) -> int:
        return self.found.after

    @property
    def ends(self) -> type[c.Command]:  # type: ignore[override]
        return c.FindStoredChanges if self.found.stored else c.FindChanges


@frozen(kw_only=True)
class ChangesPublished(Event):
    """An executor can fetch these revisions at `url`, which is secret and soon becomes invalid."""

    ends = c.PublishChanges
    after: int
    last: int
    url: str = field(repr=False)


# The operator


@frozen(kw_only=True)
class StopAsked(Event):
    """This scheduler has to exit; the cluster runs on without it."""


@frozen(kw_only=True)
class OperatorAsked(Event):
    """Base of the operator's requests over the admin interface.

    Each is answered by one AnswerOperator with its number.  The fields of its kinds are the
    request's parameters; those with a default are optional.
    """

    number: int
    by: str = ""
    """The name that goes with the token; "" if it has none."""


@frozen(kw_only=True)
class UninstallAsked(OperatorAsked):
    """End the cluster of this name: its tasks and its framework."""

    cluster: str


@frozen(kw_only=True)
class PauseAsked(OperatorAsked):
    """Leave the cluster alone for this many seconds; 0: until it is resumed."""

    seconds: int = 0
    reason: str = ""


@frozen(kw_only=True)
class AcknowledgeAsked(OperatorAsked):
    """The operator accepts a finding: a possible loss of writes, or weaker protections."""

    finding: str = "data_loss"


@frozen(kw_only=True)
class ResumeAsked(OperatorAsked):
    """End the pause."""


@frozen(kw_only=True)
class ReplaceAsked(OperatorAsked):
    """Replace `member`, which may be healthy; with `undo`, keep it after all."""

    member: str
    undo: bool = False


@frozen(kw_only=True)
class RestartAsked(OperatorAsked):
    """Restart `member` on its data in a new task."""

    member: str


@frozen(kw_only=True)
class RolloutAsked(OperatorAsked):
    """Start, pause, resume, stop or undo a rollout, which updates members that differ from the
    present flags."""

    action: str
    without_backup: bool = False


@frozen(kw_only=True)
class ResizeAsked(OperatorAsked):
    """Add or remove members until there are `size`."""

    size: int


@frozen(kw_only=True)
class MoveLeaderAsked(OperatorAsked):
    """Make `member` the leader of etcd; "" for any other than the present one."""

    member: str = ""


@frozen(kw_only=True)
class MoveInAsked(OperatorAsked):
    """Have members here take the place of all that run outside."""


@frozen(kw_only=True)
class MoveOutAsked(OperatorAsked):
    """Have members outside take the place of those here; `member`, NAME=PEER_URL, is the next one
    that the operator will start."""

    member: str = ""


@frozen(kw_only=True)
class ReseedAsked(OperatorAsked):
    """Start a new cluster from `member`; "" for the best survivor."""

    member: str = ""


@frozen(kw_only=True)
class DeclareDeadAsked(OperatorAsked):
    """Count `members` as dead, as Mesos can no longer tell."""

    members: tuple[str, ...]


@frozen(kw_only=True)
class CancelRestoreAsked(OperatorAsked):
    """The operator cancels the restore of a lost cluster."""


@frozen(kw_only=True)
class ReleaseAsked(OperatorAsked):
    """Delete the data that is kept of these former members."""

    members: tuple[str, ...]


@frozen(kw_only=True)
class ForgetAsked(OperatorAsked):
    """Put aside the record of the cluster of this name, whose framework Mesos has removed."""

    cluster: str


@frozen(kw_only=True)
class CloseAsked(OperatorAsked):
    """Stop all writes, store the rest of the change log, and mark it as closed."""


@frozen(kw_only=True)
class ReopenAsked(OperatorAsked):
    """Remove the closed mark and allow writes; with `force`, even if the mark stays."""

    force: bool = False


@frozen(kw_only=True)
class BackupAsked(OperatorAsked):
    """Take a backup now."""


@frozen(kw_only=True)
class RestoreKeysAsked(OperatorAsked):
    """A client is about to restore the keys below `prefix` itself: take a backup.  With a `result`
    it has finished.  The other fields are only for the history."""

    prefix: str
    exact: bool = False
    source: str = ""
    revision: int = 0
    delete_newer: bool = False
    without_backup: bool = False
    result: str = ""


@frozen(kw_only=True)
class DefragAsked(OperatorAsked):
    """Free space in etcd: compact, defragment, and disarm NOSPACE."""


@frozen(kw_only=True)
class RestoreAsked(OperatorAsked):
    """Restore a lost cluster from `source`: latest, a backup's name or address, or file:///path.
    With `older`, the one before the newest may be used if that is damaged; with `over_living`, the
    cluster may be alive."""

    source: str = LATEST
    older: bool = False
    over_living: bool = False
    at: Moment | None = None
    without_leased: bool = False
