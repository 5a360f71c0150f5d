"""The executor's model, which is one immutable value, and the context in which a step changes it.

Nothing here makes decisions.  Those are in the chart's conditions and actions.
"""

import enum
from typing import Any, NamedTuple, Self

from attrs import evolve, field, frozen

from etcdmesos.etcd.members import MemberHealth
from etcdmesos.executor.settings import Settings
from etcdmesos.protocol.member_spec import Down, MemberSpec
from etcdmesos.protocol.orders import (
    Backup,
    BackupReport,
    ExtendSnapshot,
    FetchBackup,
    NewCertificate,
    Preparation,
    PrepareSeed,
    Report,
    SavedSnapshot,
    Seed,
)
from etcdmesos.protocol.sandbox import DATA
from etcdmesos.statemachine.context import Stateful, StepContext, with_fields


class Process(enum.Enum):
    """The state of this executor's etcd process."""

    NONE = "none"
    """etcd was never started, or has been reaped."""
    ASKED = "asked"
    """A start is in progress, so a process may exist."""
    ALIVE = "alive"


@frozen(kw_only=True)
class Link:
    """The state of the subscription to the agent."""

    subscribed: bool = False
    ever_subscribed: bool = False
    """Whether the executor has subscribed at least once."""
    reason: str = ""
    """Why the executor is not subscribed."""
    rejected: bool = False
    """Whether the agent answered the last attempt by saying that it does not know this executor."""
    down_since: float = 0.0
    failed_attempts: int = 0
    """The number of failed attempts since the last successful one."""
    retry_at: float = 0.0


@frozen(kw_only=True)
class Task:
    """The task that the agent sent to this executor."""

    id: str
    info: str
    """The TaskInfo as it was received, in JSON."""
    disk_bytes: int = 0
    """The container's disk limit, or 0 if it is unknown."""
    acknowledged: bool = False
    """Whether the agent has acknowledged any status update of this task."""


@frozen(kw_only=True, slots=False)
class Etcd:
    """The etcd process and its last reported status.  `with_fields` requires slots=False."""

    process: Process = Process.NONE
    run: int = 0
    """The number of starts.  It distinguishes a late result of an earlier process from a new
    one."""
    last_reaped_run: int = 0
    """The last run that has certainly exited."""
    pid: int = 0
    started_at: float = 0.0
    last_signal: int = 0
    """The last signal that was requested for this process, or 0."""
    stopping: bool = False
    """Whether a signal has reached this process.  It will not serve again."""
    probe_at: float = 0.0
    health: MemberHealth | None = None
    """The last status that this process reported."""
    serving_since: float | None = None
    """Since when every probe has shown this process as a serving voter."""
    not_serving_since: float | None = None
    """Since when every probe has failed, or has shown that this process is not a serving voter."""


@frozen(kw_only=True)
class Certificate:
    """The state of the member's certificate, if it uses TLS."""

    public_key: str = ""
    """The public key in PEM.  Empty until the key has been generated."""
    key_file: str = ""
    """The file from which etcd reads the private key."""
    to_install: NewCertificate | None = None
    """The certificate from the scheduler that waits to be installed."""
    installed: bool = False
    """Whether a certificate is installed, so that etcd can start."""
    request_at: float = 0.0
    """When to send the next CertificateRequest."""
    retry_seconds: float = 1.0
    """How long to wait for an answer before repeating the request."""
    rejected_epoch: int = 0
    """The epoch of the last NewCertificate if the loaded CAs did not verify it, and otherwise 0."""
    report_due: bool = False
    revoked: tuple[str, ...] | None = None
    """The serial numbers in the installed revocation list, or None if there is none."""


@frozen(kw_only=True)
class Crashes:
    """etcd's crashes since it last served for CRASH_RESET_SECONDS."""

    count: int = 0
    on_full_disk: int = 0
    """How many of them a full disk explains."""
    restart_at: float = 0.0


@frozen(kw_only=True)
class Outage:
    """Why etcd stays down while the executor keeps the data."""

    down: Down
    reason: str

    @property
    def is_permanent(self) -> bool:
        """Return whether etcd must never be started on this data again."""
        return self.down in (Down.REMOVED, Down.DATA_GONE)


@frozen(kw_only=True)
class Update:
    """A status update.  The adapter adds the timestamp and the source."""

    task_id: str
    uuid: str
    """16 bytes in hex."""
    state: str
    """A TaskState of the v1 API."""
    message: str
    reason: str = ""
    healthy: bool | None = None
    data: str = ""
    """What the scheduler learns about the member, as a JSON object."""
    last: bool = False
    """Whether this is the terminal update of the executor's own task."""
    accepted_at: float | None = None
    """When the agent accepted the call.  That is not yet an acknowledgement."""
    retry_at: float = 0.0
    """When to retry after the update failed to reach the agent."""


@frozen(kw_only=True)
class StatusContent:
    """The task state, message and reason that a status update reports."""

    state: str
    message: str
    reason: str = ""
    data_is_gone: bool = False
    """Whether the member's data is gone, so that no other task can restart the member."""


@frozen(kw_only=True)
class Held:
    """Identifies the scheduler and the reseed attempt that keep etcd from running on its data."""

    epoch: int
    generation: int

    def __str__(self) -> str:
        return f"held by epoch {self.epoch}, generation {self.generation}"


class ReportedStatus(NamedTuple):
    """The facts about the member whose change causes a new status update."""

    state: str = ""
    healthy: bool | None = None
    held: Held | None = None
    draining: bool = False
    loading: bool = False
    down_cause: str = ""


NOT_SEEDED = 0
"""The value of `ExecutorRecord.seeded` while the member's own data is in place."""


@frozen(kw_only=True)
class ExecutorRecord:
    """The state that the executor saves in its sandbox."""

    epoch: int = 0
    """The highest scheduler epoch seen.  A lower one comes from a scheduler that was replaced."""
    task_id: str = ""
    generation: int = 0
    """The generation of the last accepted reseed command.  Lower ones are of finished attempts."""
    held: Held | None = None
    seeded: int = 0
    """The generation of the seed whose data replaces, or is about to replace, the member's own
    data. 0 if the member's own data is in place."""


@frozen(kw_only=True)
class OriginalMember:
    """The member as it was before it was seeded, which is needed to undo the seed."""

    generation: int
    """The generation of the seed."""
    spec: MemberSpec
    cluster_id: str
    member_id: str
    snapshot: SavedSnapshot | None
    outage: Outage | None = None


@frozen(kw_only=True)
class LogEnd:
    """raft's hard state at the end of a stopped member's log, and the ids that the log belongs
    to."""

    term: int = 0
    commit_index: int = 0
    last_term: int = 0
    last_index: int = 0
    """The term and the index of the last entry, which may be above the commit index."""
    cluster_id: str = ""
    member_id: str = ""
    revision: int = 0
    """The revision of the member's database, which may lag behind; 0 if it cannot be read."""


@frozen(kw_only=True)
class Reseed:
    """The progress of reseed commands, apart from what the record stores."""

    released: bool = False
    """Whether the current generation has received Release, which is its last command."""
    at_once: bool = False
    """Whether the last Hold asked to kill etcd without a grace period."""
    snapshot: SavedSnapshot | None = None
    """A snapshot of the data that is in the data directory.  It is forgotten when a hold ends, or
    when another attempt begins while the member is not held."""
    snapshot_wanted: bool = False
    """Whether a snapshot of the running etcd is still to be started."""
    user_token: str = field(default="", repr=False)
    """The etcd user's token with which to take that snapshot."""
    log_end: LogEnd | None = None
    """None while the member runs, and until its log was read."""
    making_snapshot: bool = False
    """Whether running a copy of the data, or downloading a backup, is requested or in progress."""
    fetch: FetchBackup | None = None
    """The download that is requested or in progress.  None if `making_snapshot` is about a copy."""
    extend: ExtendSnapshot | None = None
    """The extension of the snapshot that is requested or in progress."""
    extended: SavedSnapshot | None = None
    """`snapshot` plus revisions of the change log, written in the record's generation."""
    prepare: PrepareSeed | None = None
    """The last command to prepare a seed.  It expires at `prepare_until`, unless it is repeated."""
    prepare_until: float = 0.0
    preparation: Preparation | None = None
    seed: Seed | None = None
    """The Seed command that is requested or in progress."""
    accepted_seed_generation: int = 0
    """The generation of the last accepted Seed command, so that none is carried out twice."""
    etcd_ran_on_seed: bool = False
    """Whether etcd was started on the restored data."""
    original: OriginalMember | None = None
    """The member before it was seeded.  None while its own data is in place."""
    must_undo_seed: bool = False
    """Whether the seed's data must be set aside, and the member's original data moved back."""
    gives_up_writes: bool = False
    """Whether the operator wants that even if clients have written to the seed."""
    undo_failed: bool = False
    """Whether that has failed.  The next reseed command causes a retry."""
    failed: str = ""
    reason: str = ""
    """The type of the last command that failed in this generation, and why it failed."""
    kept: tuple[str, ...] = ()
    """The snapshots and data that reseeds left, relative to the sandbox, oldest first."""
    to_delete: tuple[str, ...] = ()
    """The paths in `kept` that are to be deleted."""
    space_check_at: float = 0.0
    """When to check next whether the files in `kept` still fit on the disk."""
    report_due: bool = False
    """Whether a command has arrived that was not answered with a report yet."""
    last_report: Report | None = None
    """The last report that was sent."""

    @property
    def prepared(self) -> SavedSnapshot | None:
        """Return the backup that was downloaded and restored in advance, or None."""
        return self.preparation.snapshot if self.preparation else None

    def find_snapshot(self, sha256: str) -> SavedSnapshot | None:
        """Return the snapshot with this hash from which the member can be seeded, or None."""
        for snapshot in (self.prepared, self.snapshot, self.extended):
            if snapshot and snapshot.sha256 == sha256:
                return snapshot
        return None


@frozen(kw_only=True)
class BackupState:
    """The state of the last backup that the scheduler requested."""

    command: Backup | None = None
    """The scheduler's command.  None once the upload has finished, failed or been cancelled."""
    report: BackupReport | None = None
    """The current state of the upload."""
    report_due: bool = False
    last_report: BackupReport | None = None
    """The last report that was sent."""


@frozen(kw_only=True)
class LogGrowth:
    """How much raft log one run of etcd has added to its memory."""

    run: int = 0
    newest_file: int = 0
    """The raft index at which the newest file of the write-ahead log begins."""
    file_ends: tuple[int, ...] = ()
    """The index after each full file whose entries are in memory.  The file may be deleted."""
    leader: str = ""
    spare_since: float | None = None
    """Since when the other voters could serve without this member.  They are probed, and `leader`
    is known, only while the log is large."""


@frozen(kw_only=True)
class LogCheck:
    """The scheduler's question whether the next minor version of etcd could start on the data."""

    requested: bool = False
    v2_store: bool = False
    """Whether the question is about keys in the v2 store, and not about the log."""
    blocker: str | None = None
    """The result to report: why it could not, or "" if it could.  None if there is no result."""


@frozen(kw_only=True, slots=False)
class Model(Stateful):
    """Everything the executor knows."""

    settings: Settings
    record: ExecutorRecord = field(factory=ExecutorRecord)
    record_before: ExecutorRecord = field(factory=ExecutorRecord)
    """The previous record, which still applies if saving `record` fails."""
    link: Link = field(factory=Link)
    task: Task | None = None
    spec: MemberSpec | None = None
    etcd_version: str = ""
    memory: int = 0
    """The container's memory limit in bytes, or 0 if none is enforced."""
    etcd: Etcd = field(factory=Etcd)
    cluster_id: str = ""
    member_id: str = ""
    has_ever_served: bool = False
    """Whether etcd has ever served.  The task then stays TASK_RUNNING, as Mesos cannot go back."""
    served_at: float = 0.0
    """When etcd was last seen serving."""
    had_data: bool = False
    """Whether the data directory was ever seen with data in it."""
    crashes: Crashes = field(factory=Crashes)
    outage: Outage | None = None
    certificate: Certificate = field(factory=Certificate)
    reseed: Reseed = field(factory=Reseed)
    backup: BackupState = field(factory=BackupState)
    log_check: LogCheck = field(factory=LogCheck)
    log_growth: LogGrowth = field(factory=LogGrowth)
    last_run_with_long_log: int = 0
    """The run of etcd whose raft log grew too large for the memory, or 0."""
    members_requested: bool = False
    """Whether the last DescribeCopy asked for the member list."""
    incoming_requested: bool = False
    """Whether it asked for the size of an incoming snapshot."""
    copy_report_due: bool = False
    """Whether a scheduler waits for a CopyReport."""
    fetch_tool_at: float | None = None
    """When to download the restore tool.  None before the member serves, and once it is
    requested."""
    draining: bool = False
    """Whether the agent is being drained (DRAIN_AGENT), and the member waits to be replaced."""
    final_status: StatusContent | None = None
    """The task's final status, once it is stopping.  It is reported after etcd has been reaped."""
    kill_at: float = 0.0
    """When to follow SIGTERM with SIGKILL.  It is valid only while etcd is being stopped."""
    exit_deadline: float | None = None
    """When to exit even if the final update is not acknowledged.  None until that is queued."""
    updates: tuple[Update, ...] = ()
    """The status updates that the agent has not acknowledged, oldest first."""
    update_count: int = 0
    last_reported_status: ReportedStatus = field(factory=ReportedStatus)
    log_message: str = ""
    """A sentence for the log about the last event.  Empty if there is nothing worth logging."""

    @property
    def data_directory(self) -> str:
        assert self.spec is not None
        return f"{DATA}/{self.spec.name}"

    @property
    def outage_to_report(self) -> Outage | None:
        """Return why etcd is down, or None if there is no outage that the scheduler must know.

        etcd is meant to be down while it is kept stopped for a reseed (`held`), or the task is
        ending.
        """
        meant_to_be_down = self.record.held is not None or self.final_status is not None
        return None if meant_to_be_down else self.outage


@frozen(kw_only=True, slots=False)
class Context(StepContext[Model]):
    """The state of one step of the executor while its actions run."""

    def with_etcd(self, **changes: Any) -> Self:
        """Return a copy with these fields of `model.etcd` replaced."""
        return self.update(etcd=with_fields(self.model.etcd, changes))

    def with_reseed(self, **changes: Any) -> Self:
        """Return a copy with these fields of `model.reseed` replaced."""
        return self.update(reseed=evolve(self.model.reseed, **changes))

    def with_certificate(self, **changes: Any) -> Self:
        """Return a copy with these fields of `model.certificate` replaced."""
        return self.update(certificate=evolve(self.model.certificate, **changes))

    def with_record(self, **changes: Any) -> Self:
        """Return a copy with these fields of `model.record` replaced."""
        return self.update(record=evolve(self.model.record, **changes))

    def with_link(self, **changes: Any) -> Self:
        """Return a copy with these fields of `model.link` replaced."""
        return self.update(link=evolve(self.model.link, **changes))
