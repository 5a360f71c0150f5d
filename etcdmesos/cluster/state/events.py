"""The controller's events: what was observed outside, grouped by its source.

An event never carries a decision.  The snake_case name of a class is its name in
`statecharts/cluster.yaml`.
"""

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
from etcdmesos.cluster.state.cluster_config import ClusterConfig
from etcdmesos.cluster.state.contender import Contender
from etcdmesos.cluster.state.defrag import Defragmented
from etcdmesos.cluster.state.reseed import Continuation
from etcdmesos.cluster.state.restore import RestorePoint
from etcdmesos.etcd.hashes import DataHash, Position
from etcdmesos.etcd.members import (
    FollowerProgress,
    FoundCluster,
    Fsyncs,
    MemberHealth,
    MemberList,
    OpenFiles,
)
from etcdmesos.mesos.machines import ListedAgent
from etcdmesos.mesos.master_state import MasterState
from etcdmesos.mesos.offers import InverseOffer, MachineWindow, Offer
from etcdmesos.mesos.operations import OperationStatus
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
    """This scheduler leads: it was elected, or has reconnected within the session that elected it.

    A record that is read from now on is up to date.
    """


@frozen(kw_only=True)
class LeadershipSuspended(Event):
    """ZooKeeper does not confirm the session at the moment.

    No other scheduler is elected before the session expires.  LeadershipGained or LeadershipLost
    follows.
    """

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
    """The scheduler named `holder` leads, and this one stands by.  `holder` is "" if none leads."""

    holder: str


@frozen(kw_only=True)
class EndingsRead(Event):
    """The record store has notes that these frameworks were uninstalled or forgotten."""

    origins: frozenset[str]
    served: frozenset[str] = frozenset()
    """The origins of the clusters that have served and not ended, unless the record shows one."""


@frozen(kw_only=True)
class RecordExposed(Event):
    """Other users of ZooKeeper can change the record.

    `reason` says why the record could not be protected.  It is "" once the record is protected.
    """

    reason: str


# Mesos


@frozen(kw_only=True)
class Subscribed(Event):
    """The master accepted our SUBSCRIBE.  `master` is host:port."""

    ends = c.Subscribe
    framework_id: str
    master: str
    principal_refused: bool = False
    """Whether the subscription has no principal, as the framework was registered without one."""
    secure: bool = field(default=False, repr=False)
    """Whether the master uses HTTPS."""
    webui_url: str = field(default="", repr=False)
    """The URL that the master now lists for this scheduler."""


@frozen(kw_only=True)
class Disconnected(Event):
    """The subscription failed or was lost.

    The connection was refused, closed or silent for too long, or no master is known.
    """

    ends = c.Subscribe
    reason: str
    not_ready: bool = False
    """Whether the master is still starting, and will accept schedulers in a moment."""


@frozen(kw_only=True)
class FrameworkRefused(Event):
    """The master sent ERROR: the subscription is over, and another attempt would fail, too."""

    ends = c.Subscribe
    message: str


@frozen(kw_only=True)
class OffersReceived(Event):
    """Mesos sent new offers.  Each is valid until it is used, declined or rescinded."""

    offers: tuple[Offer, ...]


@frozen(kw_only=True)
class OfferRescinded(Event):
    """Mesos has withdrawn this offer."""

    offer_id: str


@frozen(kw_only=True)
class TaskUpdated(Event):
    """Mesos sent a task's status, as an update or as an answer to RECONCILE."""

    status: TaskStatus


@frozen(kw_only=True)
class InverseOffersReceived(Event):
    """Machines that run our tasks will go down for maintenance."""

    offers: tuple[InverseOffer, ...]


@frozen(kw_only=True)
class InverseOfferRescinded(Event):
    """Mesos has withdrawn an inverse offer.

    The maintenance was changed or cancelled, the schedule was posted again, the offer was not
    answered in time, or our tasks have left.
    """

    offer_id: str


@frozen(kw_only=True)
class AgentLost(Event):
    """Mesos sent FAILURE for an agent, which was removed or failed its health check."""

    agent_id: str


@frozen(kw_only=True)
class ExecutorLost(Event):
    """Mesos sent FAILURE for an executor, which exited with this wait status."""

    agent_id: str
    executor_id: str
    wait_status: int


@frozen(kw_only=True)
class ExecutorSaid(Event):
    """An executor sent a framework message."""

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
    agents_only: bool = False
    """Whether only the agents were read, so that `state` says nothing about frameworks."""


@frozen(kw_only=True)
class AgentsRead(Event):
    """The answer to ReadAgents, whose fields it repeats.  `agents` has the connected ones."""

    ends = c.ReadAgents
    agent_ids: tuple[str, ...]
    subscription: int
    after: str
    drains_only: bool = False
    agents: tuple[ListedAgent, ...]
    master_time: float
    """The Unix time on the master's clock, or 0 if that is unknown."""


@frozen(kw_only=True)
class OperationUpdated(Event):
    """Mesos reports the state of a RESERVE, CREATE, DESTROY or UNRESERVE."""

    status: OperationStatus


@frozen(kw_only=True)
class MaintenanceRead(Event):
    """The answer to ReadMaintenance: the machines on the schedule, without those hidden by ACLs."""

    ends = c.ReadMaintenance
    machines: tuple[MachineWindow, ...]
    wall_clock: float | None = None
    """The current value for `Settings.wall_clock`, or None to keep the previous one."""
    clock_lead: float = field(default=0.0, repr=False)
    """The seconds by which this machine's clock is certainly ahead of the master's, or behind."""


@frozen(kw_only=True)
class LastWordsRead(Event):
    """The answer to ReadLastWords: the end of an exited executor's stderr.

    `member` and `status` are copied from the command.
    """

    member: str
    status: TaskStatus
    text: str
    """One line of text, or "" if the executor wrote nothing."""


@frozen(kw_only=True)
class SandboxListed(Event):
    """The answer to ListSandbox.  `task_id` is copied from the command."""

    task_id: str
    entries: tuple[str, ...]
    """The names of all files and folders at the top of the sandbox."""


# etcd


@frozen(kw_only=True)
class MemberProbed(Event):
    """The answer to ProbeMember: a member's own status."""

    ends = c.ProbeMember
    member: str
    health: MemberHealth
    fsyncs: Fsyncs | None = field(default=None, repr=False)
    """The fsync totals since the member's etcd started, or None if they were not read."""
    delay: float | None = field(default=None, repr=False)
    """The seconds that etcd took to respond, without the network; None if that was not measured."""
    open_files: OpenFiles | None = field(default=None, repr=False)
    """etcd's open files, or None if they were not read."""
    followers: Mapping[str, FollowerProgress] | None = field(default=None, repr=False)
    """The progress of each member by ID, if this one leads and was asked for it."""


@frozen(kw_only=True)
class ProgressMade(Event):
    """The answer to ProbeProgress: a quorum committed a write through this member."""

    ends = c.ProbeProgress
    member: str
    user_token: str = field(default="", repr=False)
    """A token of etcd's user, with which executors can take snapshots; "" if etcd's authentication
    is off."""


@frozen(kw_only=True)
class MembersListed(Event):
    """The answer to ListMembers: the list, confirmed by a quorum after the request."""

    ends = c.ListMembers
    members: MemberList


@frozen(kw_only=True)
class OutsidersFound(Event):
    """The answer to FindOutsiders: the members and the health of the external cluster."""

    ends = c.FindOutsiders
    cluster: FoundCluster


@frozen(kw_only=True)
class MemberDefragmented(Event):
    """The answer to Defragment: the member has defragmented its database."""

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
    """The answer to HashMembers.  The mappings are keyed by member name."""

    ends = c.HashMembers
    cluster_id: str
    hashes: Mapping[str, DataHash]
    """The earlier hashes and the new ones."""
    failures: Mapping[str, str] = {}
    """Why a member that was asked returned no hash."""
    positions: Mapping[str, Position] = {}
    stalls: Mapping[str, float] = {}
    """For how many seconds each new hash has stalled its member."""


# Certificates


@frozen(kw_only=True)
class CertificateSigned(Event):
    """The answer to SignCertificate.  `certificate` and the CAs in `authorities` are in PEM."""

    ends = c.SignCertificate
    task_id: str
    certificate: str
    authorities: str
    until: float
    """When the certificate expires (Unix time)."""
    revoked: tuple[str, ...] | None = None
    revocation_list: str = ""
    """The signed list of those serial numbers, in base64."""


# Backups


@frozen(kw_only=True)
class RestorableChecked(Event):
    """The target was checked for all that a restore of the newest moment needs."""

    ends = c.CheckRestorable
    catalogue: Catalogue
    logs: Mapping[str, tuple[Extent, ...]] = {}
    """The unbroken runs of usable log segments of each backup in the command, by backup name."""
    fault: Fault | None = None


@frozen(kw_only=True)
class LogsListed(Event):
    """The log folders of older backups were listed."""

    ends = c.ListLogs
    logs: Mapping[str, tuple[Extent, ...]]
    """The unbroken runs of log segments of each backup, by backup name."""


@frozen(kw_only=True)
class CatalogueRead(Event):
    """The answer to ReadCatalogue: the list of backups at the target."""

    ends = c.ReadCatalogue
    catalogue: Catalogue


@frozen(kw_only=True)
class UploadPrepared(Event):
    """The target is ready for the backup of this name, begun at `taken_at` (Unix time)."""

    name: str
    taken_at: float
    way: UploadTarget
    """Where and how the executor uploads the snapshot."""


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
    """The backup named by `source` was read back, and is intact."""

    ends = c.CheckBackup
    source: Source
    point: RestorePoint
    revoked: tuple[str, ...] = ()
    """The revoked certificates, according to the newest backup in that folder."""


@frozen(kw_only=True)
class BackupDamaged(Event):
    """The backup named by `source` can never be restored."""

    ends = c.CheckBackup
    source: Source
    name: str
    """The backup's name, or "" if there is no such backup."""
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
    """The answer to FindChanges or FindStoredChanges: how far the change log extends a snapshot."""

    cluster_id: str
    found: Continuation

    @property
    def after(self) -> int:
        """Return the revision after which changes were requested.  It identifies the request."""
        return self.found.after

    @property
    def ends(self) -> type[c.Command]:  # type: ignore[override]
        """Return the type of the command that this event answers."""
        # `stored` means that the backup target was read, and not only the scheduler's memory.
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
    """This scheduler has to exit.  The cluster keeps running without it."""


@frozen(kw_only=True)
class OperatorAsked(Event):
    """The base class of the operator's requests through the admin API.

    Each is answered by one AnswerOperator with the same `number`.  The fields of a subclass are the
    request's parameters.  Those with a default are optional.
    """

    number: int
    by: str = ""
    """The name that belongs to the operator's admin token, or "" if the token has none."""


@frozen(kw_only=True)
class UninstallAsked(OperatorAsked):
    """Uninstall the cluster of this name: kill its tasks and remove its framework."""

    cluster: str
    without_backup: bool = False


@frozen(kw_only=True)
class RebuildAsked(OperatorAsked):
    """Rebuild the record.  `without` names the members whose data need not be read for that."""

    force: bool = False
    without: tuple[str, ...] = ()


@frozen(kw_only=True)
class PauseAsked(OperatorAsked):
    """Change nothing for this many seconds or, with 0, until the operator resumes."""

    seconds: int = 0
    reason: str = ""


@frozen(kw_only=True)
class AcknowledgeAsked(OperatorAsked):
    """The operator accepts a finding: a possible loss of writes, or another backup target."""

    finding: str = "data_loss"


DERIVED = "derived"
"""The key in the metadata of a field that is no parameter, because the admin interface fills it."""


@frozen(kw_only=True)
class ConfigAsked(OperatorAsked):
    """The base class of the requests that change the cluster's settings."""

    version: str = ""
    """If set, the request is refused unless the settings still have this version."""


@frozen(kw_only=True)
class ApplyConfigAsked(ConfigAsked):
    """Store these settings in the record.  The admin interface has completed and checked them."""

    settings: ClusterConfig
    omitted: tuple[str, ...] = field(default=(), metadata={DERIVED: True})
    """The settings that the operator's file lacks."""


@frozen(kw_only=True)
class SetConfigAsked(ConfigAsked):
    """Store these settings, which the admin interface has made from those in effect."""

    settings: ClusterConfig


@frozen(kw_only=True)
class UnsetConfigAsked(ConfigAsked):
    """Store `settings`, in which the admin interface has unset `names`."""

    names: tuple[str, ...]
    settings: ClusterConfig = field(metadata={DERIVED: True})


@frozen(kw_only=True)
class ResetConfigAsked(ConfigAsked):
    """Store the settings that the active scheduler was started with."""


@frozen(kw_only=True)
class ResumeAsked(OperatorAsked):
    """End the pause."""


@frozen(kw_only=True)
class ReplaceAsked(OperatorAsked):
    """Replace `member`, which may be healthy.  With `undo`, cancel its replacement."""

    member: str
    undo: bool = False


@frozen(kw_only=True)
class RestartAsked(OperatorAsked):
    """Restart `member` with its data, in a new task."""

    member: str


@frozen(kw_only=True)
class RolloutAsked(OperatorAsked):
    """Start, pause, resume, stop or undo a rollout, which updates members to the current flags."""

    action: str
    without_backup: bool = False


@frozen(kw_only=True)
class ResizeAsked(OperatorAsked):
    """Add or remove members until there are `size`."""

    size: int


@frozen(kw_only=True)
class MoveLeaderAsked(OperatorAsked):
    """Make `member` the leader of etcd.  With "", any member but the current leader will do."""

    member: str = ""


@frozen(kw_only=True)
class MoveInAsked(OperatorAsked):
    """Replace all external members with members on Mesos."""


@frozen(kw_only=True)
class MoveOutAsked(OperatorAsked):
    """Replace the members on Mesos with external members.

    `member` is the external member that the operator will start next, as NAME=PEER_URL.
    """

    member: str = ""


@frozen(kw_only=True)
class ReseedAsked(OperatorAsked):
    """Start a new cluster from the data of `member` or, with "", of the best survivor."""

    member: str = ""


@frozen(kw_only=True)
class DeclareDeadAsked(OperatorAsked):
    """Treat `members` as dead, because Mesos can no longer tell whether they run."""

    members: tuple[str, ...]


@frozen(kw_only=True)
class CancelRestoreAsked(OperatorAsked):
    """The operator cancels the restore of a lost cluster."""


@frozen(kw_only=True)
class ReleaseAsked(OperatorAsked):
    """Delete the kept data of these former members."""

    members: tuple[str, ...]


@frozen(kw_only=True)
class RevokeAsked(OperatorAsked):
    """Have the members reject the client certificate with this serial number."""

    serial: str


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
    """Take a backup, because a client is about to restore the keys below `prefix` itself.

    With a `result`, the client reports that it has finished.  The other fields are only for the
    history.
    """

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

    With `older`, an older backup may be used if the newest is damaged.  With `over_living`, the
    cluster may still be running, and is rolled back.
    """

    source: str = LATEST
    older: bool = False
    over_living: bool = False
    at: Moment | None = None
    without_leased: bool | None = None
    """None if the operator has not chosen."""
    lease_objection: str = field(default="", metadata={DERIVED: True})
    """Why a rollback needs that choice first, or why its backup cannot be compared."""
