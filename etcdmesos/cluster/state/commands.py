"""The controller's commands: the requests that it sends to the adapters.

The commands of a step are sent together, after its save is confirmed, and none waits for another.
Each ends in exactly one event (see `ports.CommandPort`).  The docstrings say when a command is
allowed.
"""

import enum
import math
from collections.abc import Mapping
from typing import Any

from attrs import field, frozen

from etcdmesos.backups.changes import Extent
from etcdmesos.backups.drill import Drill
from etcdmesos.backups.manifest import Manifest
from etcdmesos.backups.plan import Request
from etcdmesos.backups.source import Source, names_from_addresses
from etcdmesos.backups.suspect import SuspectLog
from etcdmesos.certificates.contents import CertificateContents
from etcdmesos.cluster.state.restore import RestorePoint
from etcdmesos.etcd.hashes import DataHash
from etcdmesos.etcd.members import Alarm
from etcdmesos.mesos.operations import OperationStatus, ResourceOperation
from etcdmesos.mesos.resources import Resource
from etcdmesos.mesos.tasks import Task, TaskStatus
from etcdmesos.protocol.orders import UploadTarget
from etcdmesos.statemachine.step import Command as Command
from etcdmesos.statemachine.step import DeleteRecord as DeleteRecord
from etcdmesos.statemachine.step import Exit as Exit
from etcdmesos.statemachine.step import LoadRecord as LoadRecord
from etcdmesos.statemachine.step import Paced
from etcdmesos.statemachine.step import PutRecordAside as PutRecordAside

# Mesos


@frozen(kw_only=True)
class Subscribe(Paced):
    """Subscribe with this framework ID, or as a new framework ("").

    One attempt: ends in Subscribed, Disconnected or FrameworkRefused.  The adapter never subscribes
    again by itself.  Allowed only after the record with this scheduler's epoch is saved.
    """

    framework_id: str
    suppressed: bool = False
    """Whether to ask for no offers until Revive.  An old master may ignore this."""


@frozen(kw_only=True)
class ReadMasterState(Paced):
    """Read the master's agents and the frameworks of our name.  Ends in MasterStateRead."""

    subscription: int
    """The number of the current subscription (`MesosLink.subscription_number`)."""
    agents_only: bool = False
    """Whether the agents are enough.  They cost the master much less than all tasks do."""


@frozen(kw_only=True)
class ReadAgents(Command):
    """Read what the master lists about these agents.  Ends in AgentsRead or a failure."""

    agent_ids: tuple[str, ...]
    subscription: int
    after: str = ""
    """The ID of an operation whose result had arrived before this read."""
    drains_only: bool = False
    """Whether the read only checks for drains, and prepares no operation."""

    longest_pause = 10.0


@frozen(kw_only=True)
class ReadMaintenance(Paced):
    """Read the master's maintenance schedule.  Ends in MaintenanceRead or a failure."""


@frozen(kw_only=True)
class ReadLastWords(Command):
    """Read the end of the stderr of `member`'s executor, whose task ended with `status`.

    Ends in LastWordsRead or a failure.
    """

    member: str
    status: TaskStatus
    framework_id: str


@frozen(kw_only=True)
class ListSandbox(Command):
    """List the sandbox at `path` on an agent, after the task `task_id` has exited.

    Ends in SandboxListed or a failure.  A path that the agent does not know is a failure.
    """

    task_id: str
    agent_id: str
    path: str


@frozen(kw_only=True)
class Launch(Command):
    """ACCEPT `offer_ids` (all of one agent) and launch `tasks`.

    Sent at most once for a task ID, and only after the record with that task is saved.  Done means
    that the master accepted the call, not that a task runs.
    """

    offer_ids: tuple[str, ...]
    tasks: tuple[Task, ...]

    @property
    def operations(self) -> list[ResourceOperation]:
        """Return the operations that precede the launch."""
        return [
            ResourceOperation(kind, f"{task.id}@{self.offer_ids[0]}", resources)
            for task in self.tasks
            for kind, resources in (("RESERVE", task.reserve), ("CREATE", task.create))
            if resources
        ]


@frozen(kw_only=True)
class DestroyVolumes(Command):
    """ACCEPT `offer_ids` (all of one agent), destroy `volumes`, and unreserve `reserved`.

    This deletes the volumes' data, and is allowed only for members that are no longer in the
    record.  Done means that the master accepted the call.  OperationUpdated reports the results.
    """

    offer_ids: tuple[str, ...]
    volumes: tuple[Resource, ...]
    reserved: tuple[Resource, ...]

    @property
    def operations(self) -> list[ResourceOperation]:
        parts = (("DESTROY", self.volumes), ("UNRESERVE", self.reserved))
        return [ResourceOperation(kind, self.offer_ids[0], part) for kind, part in parts if part]


@frozen(kw_only=True)
class Decline(Command):
    """Decline `offer_ids`, and refuse such offers for `refuse_seconds`."""

    offer_ids: tuple[str, ...]
    refuse_seconds: float


@frozen(kw_only=True)
class AcceptInverseOffers(Command):
    """Tell Mesos that these machines can go down: none of our tasks is there."""

    offer_ids: tuple[str, ...]


@frozen(kw_only=True)
class Suppress(Command):
    """Ask Mesos to stop sending offers."""


@frozen(kw_only=True)
class Revive(Command):
    """Ask Mesos to send offers again, including those that were declined."""


@frozen(kw_only=True)
class Acknowledge(Command):
    """Acknowledge a status update, once its effect is saved."""

    status: TaskStatus


@frozen(kw_only=True)
class Reconcile(Command):
    """Ask for the state of `tasks`, as pairs of task ID and agent ID, or of all if it is empty."""

    tasks: tuple[tuple[str, str], ...]


@frozen(kw_only=True)
class AcknowledgeOperation(Command):
    """Acknowledge an operation's result, once it is saved."""

    status: OperationStatus


@frozen(kw_only=True)
class ReconcileOperations(Command):
    """Ask for the state of `operations`, as pairs of operation ID and agent ID."""

    operations: tuple[tuple[str, str], ...]


@frozen(kw_only=True)
class Kill(Command):
    """Send KILL, which asks the executor to stop the task.  Mesos does not enforce it."""

    task_id: str
    agent_id: str
    grace_seconds: float = 15.0
    """How long the stop may take; at least as long as in the task's kill policy.

    A KILL with a shorter grace period, or without one, comes from an agent that is being drained.
    """


@frozen(kw_only=True)
class Shutdown(Command):
    """Send SHUTDOWN: the agent stops the executor and its processes, by force after a while."""

    executor_id: str
    agent_id: str


@frozen(kw_only=True)
class SendMessage(Command):
    """Send a framework message to an executor.  Mesos delivers it at most once, and does not say
    whether it did."""

    executor_id: str
    agent_id: str
    data: bytes = field(repr=False)
    """The message.  It may contain credentials that are valid for some minutes."""


@frozen(kw_only=True)
class Teardown(Command):
    """Remove the framework and kill all its tasks.  Allowed only if the operator asked for it."""

    first_pause = longest_pause = 0.5


# etcd


@frozen(kw_only=True)
class ToMember(Command):
    """The base class of the commands that are sent to one member's etcd."""

    client_url: str
    outside: bool = False
    """Whether the member is external, so that another CA may have signed its certificate."""


@frozen(kw_only=True)
class ProbeMember(ToMember, Paced):
    """Ask a member for its own status, which needs no quorum.  Ends in MemberProbed or a
    failure."""

    member: str
    with_fsyncs: bool = field(default=False, eq=False, repr=False)
    """Whether to read the fsync totals too.  Equality ignores this, so only one probe runs."""
    timed: bool = field(default=False, eq=False, repr=False)
    """Whether to measure the member's response time too."""
    with_followers: bool = field(default=False, eq=False, repr=False)
    """Whether to ask a leader for the progress of the other members too."""
    patient: bool = field(default=False, eq=False, repr=False)
    """Whether to wait twice as long as usual, because the member may only be busy."""


@frozen(kw_only=True)
class ProbeProgress(ToMember, Paced):
    """Test whether a quorum commits writes, by revoking a lease that never existed.

    That changes neither keys nor the revision, and works under NOSPACE too.  Ends in ProgressMade,
    or in a failure if no quorum committed it within the timeout.
    """

    member: str
    patient: bool = field(default=False, eq=False, repr=False)
    """Whether to wait as long as etcd itself does, because writes are known to be slow."""


@frozen(kw_only=True)
class OfMembership(ToMember, Paced):
    """The base class of the commands that read or change the member list.  One runs at a time."""


@frozen(kw_only=True)
class ListMembers(OfMembership):
    """Read etcd's member list, confirmed by a quorum.  Ends in MembersListed or a failure."""


@frozen(kw_only=True)
class FindOutsiders(Command):
    """Read the members and the health of the external cluster that serves at these URLs.

    Ends in OutsidersFound or a failure.
    """

    client_urls: tuple[str, ...]


@frozen(kw_only=True)
class AddLearner(OfMembership):
    """Add a learner with this peer URL to etcd's member list.

    Allowed only while this change is saved in the record.  Whatever the outcome, the list is read
    again before anything else is changed.
    """

    member: str
    peer_url: str


@frozen(kw_only=True)
class PromoteLearner(OfMembership):
    """Make a learner a voter.  etcd refuses until the learner has caught up.

    Allowed only while this change is saved in the record.
    """

    member: str
    id: str


@frozen(kw_only=True)
class RemoveMember(OfMembership):
    """Remove a member from etcd's member list permanently.

    Allowed only while this change is saved in the record.
    """

    member: str
    id: str


@frozen(kw_only=True)
class MoveLeader(ToMember, Paced):
    """Ask the leader at `client_url` to transfer its leadership to the member with this ID."""

    member: str
    id: str


@frozen(kw_only=True)
class Defragment(ToMember):
    """Compact the history before `revision`, wait until this member has deleted it, and defragment
    the member's database.  With revision 0, nothing is compacted.

    The member answers no client in the meantime.  Ends in MemberDefragmented or a failure.
    """

    member: str
    revision: int
    memory: float = field(default=0.0, repr=False)
    """The member's memory in MiB, or 0.  The command fails if defragmenting would need more."""


@frozen(kw_only=True)
class DisarmAlarm(ToMember):
    """Disarm an alarm, once its cause is gone."""

    member: str
    alarm: Alarm


@frozen(kw_only=True)
class StopWrites(ToMember):
    """Raise the alarm that closes the cluster, then ask this member for its revision.  Ends in
    WritesStopped or a failure."""

    member: str
    alarm: Alarm


@frozen(kw_only=True)
class AllowWrites(ToMember):
    """Disarm the alarm that closed this cluster or an earlier one."""

    member: str
    alarm: Alarm


@frozen(kw_only=True)
class HashData(ToMember):
    """One member's part of HashMembers."""

    member: str


@frozen(kw_only=True)
class HashMembers(Paced):
    """Ask members for the hashes of their data at one revision, and for their positions.

    Ends in MembersHashed or a failure.
    """

    cluster_id: str
    members: tuple[HashData, ...]
    seconds: float
    """The timeout for each member."""
    stall: float = math.inf
    """A member is skipped if it needs more seconds than this just to read its database."""
    only: str = ""
    """The one member to hash, or "" for all."""
    earlier: tuple[tuple[str, DataHash], ...] = ()
    """The names and hashes of the members that were hashed before.  The first sets the revision."""


# Certificates


@frozen(kw_only=True)
class SignCertificate(Command):
    """Sign an executor's public key.  Ends in CertificateSigned or a failure."""

    task_id: str
    public_key: str
    """The key in PEM, as the executor sent it."""
    contents: CertificateContents
    revoked: tuple[str, ...] | None = None
    """The serial numbers for a revocation list, or None if the executor takes no list."""


# Backups


@frozen(kw_only=True)
class CheckRestorable(Paced):
    """Check that the newest moment of the framework `origin` can be restored.  Ends in
    RestorableChecked or a failure."""

    origin: str
    newest: str = ""
    """The newest backup that the scheduler knows of."""
    older: tuple[str, ...] = ()
    """Other backups whose files are checked."""
    with_log: bool = False
    stored: Extent | None = None
    """The run of segments that was stored after `newest`."""
    public_keys: tuple[str, ...] = ()
    """The keys that the newest backup should be encrypted for."""


@frozen(kw_only=True)
class ListLogs(Paced):
    """List the log folders of these backups.  Ends in LogsListed or a failure."""

    backups: tuple[str, ...]


@frozen(kw_only=True)
class ReadCatalogue(Paced):
    """Read the list of backups at the target.  Ends in CatalogueRead or a failure."""


@frozen(kw_only=True)
class PrepareUpload(Command):
    """Prepare the target for one snapshot of about `size` bytes, to be sent within `seconds`.

    Ends in UploadPrepared or a failure.
    """

    origin: str
    """Identifies the backup's framework.  It is part of the name, as are `generation` and
    `epoch`."""
    generation: int
    epoch: int
    size: int
    seconds: float
    forwarded: bool = False
    """Whether to send the snapshot through the scheduler.

    An executor in a container image cannot see the agent's folders and CA certificates, which the
    target may need.
    """
    public_keys: tuple[str, ...] = ()
    """The snapshot is encrypted for these keys."""


@frozen(kw_only=True)
class VerifyBackup(Command):
    """Read back what was sent and, if it matches `manifest`, complete the backup.

    Ends in BackupVerified or a failure; then there is no such backup.
    """

    manifest: Manifest
    way: UploadTarget
    """Where and how the snapshot was uploaded."""
    tags: tuple[str, ...]
    """The target's response to each uploaded part, such as an S3 ETag."""
    seconds: float
    """The timeout."""


@frozen(kw_only=True)
class AbandonBackup(Command):
    """Delete all traces of a backup that was not completed."""

    name: str
    way: UploadTarget


@frozen(kw_only=True)
class DeleteBackup(Command):
    """Delete a backup permanently.  Allowed only if `-backup-keep` does not keep it."""

    first_pause = 600.0
    longest_pause = 3600.0
    name: str


@frozen(kw_only=True)
class DrillBackup(Paced):
    """Restore a backup into a scratch etcd.  Ends in BackupDrilled or, if that could not be tried,
    in a failure."""

    manifest: Manifest
    seconds: float
    """The timeout for fetching the backup."""


@frozen(kw_only=True)
class SaveDrill(Command):
    """Store the result of a drill beside its backup."""

    drill: Drill


@frozen(kw_only=True)
class MarkUninstalled(Command):
    """Store a marker at the target that an operator has ended the framework `origin`."""

    origin: str


@frozen(kw_only=True)
class SaveHash(Command):
    """Store a majority's hash in that backup's change log, for drills."""

    backup: str
    agreed: DataHash


@frozen(kw_only=True)
class MarkSuspectLog(Command):
    """Mark the suspect segments in the folders of these backups.  Nothing is deleted."""

    longest_pause = 10.0
    suspect: SuspectLog
    backups: tuple[str, ...]


# Restoring


class Trial(enum.Enum):
    """Whether a scratch etcd is started on a backup before that is restored."""

    NONE = "none"
    IF_POSSIBLE = "if possible"
    """The scratch etcd is started unless the scheduler's machine lacks the means to run it."""
    REQUIRED = "required"


@frozen(kw_only=True)
class CheckBackup(Paced):
    """Find the backup named by `source`, and read it back completely.

    Ends in BackupChecked, BackupDamaged, or a failure, after which it can be tried again.
    """

    source: Source
    origin: str
    """The framework that the backup must be from, or "" for any framework of `owner`."""
    owner: str = field(default="", eq=False, repr=False)
    refused: tuple[str, ...]
    """The backups to skip, because they are known to be damaged."""
    seconds: float
    """The timeout, to which the transfer time for the backup's size is added."""
    trial: Trial = Trial.NONE
    room: int = field(default=0, eq=False, repr=False)
    """A snapshot that is built with the change log drops its history if it would exceed this
    size."""
    with_log: bool = field(default=True, eq=False, repr=False)
    """Whether the change log is applied.  If not, even the newest backup is used as it is."""
    living: bool = field(default=False, eq=False, repr=False)
    """Whether the backup is to replace a running cluster; see `backups.plan.Request`."""
    suspect_logs: tuple[SuspectLog, ...] = field(default=(), eq=False, repr=False)
    """Parts of the stored change log that are skipped, although they have no marks yet."""
    expected: str = field(default="", eq=False, repr=False)
    """The command fails if the target lacks this backup, which is known to exist."""

    @property
    def request(self) -> Request:
        """Return the request that selects the backup in the repository that `source` names.

        Only a plain `latest` is limited to the backups of `owner`.  Backups that are known to be
        damaged (`refused`) are skipped.
        """
        return Request(
            source=self.source.without_folder,
            origin=self.origin,
            owner=self.owner,
            any_owner=not self.source.is_own_latest,
            refused=names_from_addresses(self.refused),
            with_log=self.with_log,
            into_running_cluster=self.living,
        )


@frozen(kw_only=True)
class PublishSnapshot(Paced):
    """Create a temporary URL from which an executor can fetch this snapshot within `seconds`.

    Earlier URLs become invalid.  Ends in SnapshotPublished or a failure.
    """

    point: RestorePoint
    seconds: float
    room: int = field(default=0, eq=False, repr=False)
    """The size limit, as in CheckBackup."""


@frozen(kw_only=True)
class FindChanges(Command):
    """Find out how far the change log in this scheduler's memory extends a snapshot of revision
    `after`.  Ends in ChangesFound."""

    cluster_id: str
    after: int


@frozen(kw_only=True)
class FindStoredChanges(Command):
    """Find out how far the change log, in memory and at the target, extends revision `after`.

    Every segment that is needed is read.  Ends in ChangesFound, or in a failure, after which it can
    be tried again.
    """

    longest_pause = 10.0
    cluster_id: str
    after: int
    suspect_logs: tuple[SuspectLog, ...] = field(default=(), eq=False, repr=False)
    expected: str = field(default="", eq=False, repr=False)
    """The command fails if the target lacks this backup, which is known to exist."""


@frozen(kw_only=True)
class PublishChanges(Command):
    """Create a temporary URL from which an executor can fetch revisions within `seconds`.

    It serves those above `after`, up to `last`.  Earlier URLs become invalid.  Ends in
    ChangesPublished.
    """

    cluster_id: str
    after: int
    last: int
    seconds: float
    suspect_logs: tuple[SuspectLog, ...] = field(default=(), eq=False, repr=False)


@frozen(kw_only=True)
class UnpublishSnapshot(Command):
    """Invalidate the temporary URL, as the snapshot or the revisions are no longer needed."""


# The operator


@frozen(kw_only=True)
class AnswerOperator(Command):
    """Answer the operator's request with this number.

    "Accepted" is sent only after the request's changes to the record are saved.
    """

    number: int
    accepted: bool
    text: str
    details: Mapping[str, Any] = field(default={}, hash=False, repr=False)
    """Further fields for the response of the HTTP API."""


MESOS_CALLS = (
    Subscribe,
    Launch,
    DestroyVolumes,
    Decline,
    AcceptInverseOffers,
    Suppress,
    Revive,
    Acknowledge,
    Reconcile,
    AcknowledgeOperation,
    ReconcileOperations,
    Kill,
    Shutdown,
    SendMessage,
    Teardown,
)
"""These commands are calls of Mesos' scheduler API."""
