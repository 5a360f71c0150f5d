"""What the executor knows: one frozen value, and the context of the step that makes the next one.

No method here decides anything; what follows from the model is in the conditions and the plans.
"""

from __future__ import annotations

import enum
from typing import Any, Self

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
    Report,
    SavedSnapshot,
    Seed,
)
from etcdmesos.statemachine.context import Stateful, StepContext, changed


class Process(enum.Enum):
    """Whether there is an etcd of ours."""

    NONE = "none"
    """Never started, or reaped."""
    ASKED = "asked"
    """A start is under way: there may be one."""
    ALIVE = "alive"


@frozen(kw_only=True)
class Link:
    """The subscription at the agent."""

    subscribed: bool = False
    ever: bool = False
    """Whether there was one before."""
    reason: str = ""
    """Why there is none."""
    rejected: bool = False
    """Whether the agent answered the last attempt, and does not know this executor."""
    down_since: float = 0.0
    attempts: int = 0
    """Failed ones since the last success."""
    again_at: float = 0.0


@frozen(kw_only=True)
class Task:
    """The task we were given."""

    id: str
    info: str
    """The TaskInfo as it came, JSON."""
    disk_bytes: int = 0
    """What the container's disk may hold; 0 when not known."""
    acknowledged: bool = False
    """Whether the agent has acknowledged any update of it."""


@frozen(kw_only=True, slots=False)
class Etcd:
    """Our etcd: its process, and what it last said.  Without slots, for `changed`."""

    process: Process = Process.NONE
    run: int = 0
    """How often it was started; tells a late answer about an earlier process from a new one."""
    reaped: int = 0
    """The last run that is certain to be over."""
    pid: int = 0
    started_at: float = 0.0
    signalled: int = 0
    """The last signal that was asked for this process."""
    stopping: bool = False
    """Whether a signal has reached this process.  It will not serve again."""
    probe_at: float = 0.0
    health: MemberHealth | None = None
    """The last answer of this process."""
    serving_since: float | None = None
    """Since when this process has been a serving voter without a break we saw."""
    unwell_since: float | None = None


@frozen(kw_only=True)
class Certificate:
    """The member's own, if it speaks TLS."""

    public_key: str = ""
    """PEM; "" before there is one."""
    key_file: str = ""
    """Where etcd finds the private one."""
    order: NewCertificate | None = None
    """To be installed."""
    installed: bool = False
    """Whether there is one: etcd can be started."""
    ask_at: float = 0.0
    """When to ask for one, or for the next."""
    ask_again: float = 1.0
    """How long to wait for an answer."""
    rejected_epoch: int = 0
    """As in `orders.CertificateReport`."""
    report_due: bool = False


@frozen(kw_only=True)
class Crashes:
    """etcd's crashes since it last served well."""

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
    def final(self) -> bool:
        """Whether etcd must never be started on this data again."""
        return self.down in (Down.REMOVED, Down.DATA_GONE)


@frozen(kw_only=True)
class Update:
    """A status update, as the core sees it; the adapter adds timestamp and source."""

    task_id: str
    uuid: str
    """16 bytes in hex."""
    state: str
    """A TaskState of the v1 API."""
    message: str
    reason: str = ""
    healthy: bool | None = None
    data: str = ""
    """JSON."""
    last: bool = False
    """Whether this is the terminal one of our own task."""
    taken_at: float | None = None
    """When the agent took it; not yet an acknowledgement."""
    again_at: float = 0.0


@frozen(kw_only=True)
class Ending:
    """Why and how it ends; said once etcd has been reaped."""

    state: str
    message: str
    reason: str = ""
    for_good: bool = False
    """Whether no other task can go on from the member's data: it is gone."""


@frozen(kw_only=True)
class Held:
    """By whom etcd is kept from running on the member's data."""

    epoch: int
    generation: int

    def __str__(self) -> str:
        return f"held by epoch {self.epoch}, generation {self.generation}"


@frozen(kw_only=True)
class ExecutorRecord:
    """What is kept on disk, in the sandbox."""

    epoch: int = 0
    """The highest seen; commands of a lower one come from a scheduler that was replaced."""
    task_id: str = ""
    generation: int = 0
    """Of the last reseed order that was taken; lower ones are of attempts that are over."""
    held: Held | None = None
    seeded: int = 0
    """The generation whose seed's data lies, or is about to, where the member's own data was;
    0: its own data is in its place."""


@frozen(kw_only=True)
class Own:
    """The member as it was before a seeding."""

    generation: int
    """Of the seed."""
    spec: MemberSpec
    cluster_id: str
    member_id: str
    snapshot: SavedSnapshot | None
    outage: Outage | None = None


@frozen(kw_only=True)
class LogEnd:
    """raft's hard state at the end of a stopped member's log, and whose log it is."""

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
    """What reseeding orders have led to, beside what the record says of them."""

    released: bool = False
    """Whether the record's generation has had its last order."""
    at_once: bool = False
    """Whether the last hold leaves etcd no grace to end."""
    snapshot: SavedSnapshot | None = None
    """Of the data that is in the member's place; dropped when a hold ends, or when another attempt
    begins without one."""
    snapshot_wanted: bool = False
    """Of the running etcd."""
    user_token: str = field(default="", repr=False)
    """With which it is to be taken."""
    log_end: LogEnd | None = None
    """None while the member runs, and until its log was read."""
    measuring: bool = False
    """A copy is to be run, or is being run; or a backup fetched."""
    fetch: FetchBackup | None = None
    """The backup that is to be fetched, or is being fetched; None when it is a copy."""
    extend: ExtendSnapshot | None = None
    """To be carried out, or in progress."""
    extended: SavedSnapshot | None = None
    """`snapshot` plus revisions of the change log, written in the record's generation."""
    seed: Seed | None = None
    """To be carried out, or under way."""
    seed_taken: int = 0
    """The generation of the last `seed`: none is carried out twice."""
    seed_ran: bool = False
    """Whether etcd was started on what was restored."""
    own: Own | None = None
    """What was set aside; None while the member's own data is in its place."""
    undo: bool = False
    """The seed's data is to be set aside, and the member's own put back."""
    undo_failed: bool = False
    """It could not be; tried again at the next order."""
    failed: str = ""
    reason: str = ""
    """As in `orders.Report`."""
    kept: tuple[str, ...] = ()
    """Paths below the sandbox, oldest first."""
    old: tuple[str, ...] = ()
    """Those of them that are to be removed."""
    look_at: float = 0.0
    """When to look next whether all that is kept has room."""
    answer_due: bool = False
    """An order came that was not answered yet."""
    told: Report | None = None
    """The last report that went out."""

    def snapshot_of(self, sha256: str) -> SavedSnapshot | None:
        """The snapshot with that hash, if it can be the seed."""
        found = (one for one in (self.snapshot, self.extended) if one and one.sha256 == sha256)
        return next(found, None)


@frozen(kw_only=True)
class BackingUp:
    """The last backup that was ordered."""

    order: Backup | None = None
    """While it is wanted."""
    report: BackupReport | None = None
    """How it stands."""
    answer_due: bool = False
    told: BackupReport | None = None
    """What was last reported."""


@frozen(kw_only=True)
class LogCheck:
    """The scheduler's question whether the next minor version of etcd could start on our data."""

    ordered: bool = False
    v2_store: bool = False
    """The question is about keys in the v2 store, not about the log."""
    obstacle: str | None = None
    """Why not, to be reported; "" when it could, and None when there is nothing to report."""


@frozen(kw_only=True, slots=False)
class Model(Stateful):
    """Everything the executor knows."""

    settings: Settings
    record: ExecutorRecord = field(factory=ExecutorRecord)
    record_before: ExecutorRecord = field(factory=ExecutorRecord)
    """What was saved before the record: what stands if its save fails."""
    link: Link = field(factory=Link)
    task: Task | None = None
    spec: MemberSpec | None = None
    etcd_version: str = ""
    memory: int = 0
    """Bytes that the container may use; 0 where nothing enforces that."""
    etcd: Etcd = field(factory=Etcd)
    cluster_id: str = ""
    member_id: str = ""
    served: bool = False
    """Whether TASK_RUNNING was due once; Mesos knows no way back from it."""
    served_at: float = 0.0
    """When etcd was last seen serving."""
    had_data: bool = False
    """Whether the data directory was ever seen with data in it."""
    crashes: Crashes = field(factory=Crashes)
    outage: Outage | None = None
    certificate: Certificate = field(factory=Certificate)
    reseed: Reseed = field(factory=Reseed)
    backing_up: BackingUp = field(factory=BackingUp)
    log_check: LogCheck = field(factory=LogCheck)
    members_asked: bool = False
    """The last DescribeCopy asked for the member list, which earlier schedulers cannot decode."""
    copy_asked: bool = False
    """Whether a scheduler waits for a CopyReport."""
    tool_at: float | None = None
    """When to fetch the tool; None while the member has not served, and once that was asked for."""
    draining: bool = False
    """Whether the agent is to be emptied (DRAIN_AGENT), and another member is awaited elsewhere."""
    ending: Ending | None = None
    kill_at: float = 0.0
    """When SIGTERM has had its time; means something only while etcd is being stopped."""
    leave_at: float | None = None
    """When to leave without an acknowledgement of the last word; None before it is said."""
    updates: tuple[Update, ...] = ()
    """Those the agent has not acknowledged, oldest first."""
    updates_made: int = 0
    said: tuple[str, bool | None, Held | None, bool, bool, str] = ("", None, None, False, False, "")
    """State, health, hold, draining, loading and down, as last put into an update."""
    remark: str = ""
    """What the last event came to, in a sentence for the log; "" if nothing worth one."""

    @property
    def data_directory(self) -> str:
        assert self.spec is not None
        return f"data/{self.spec.name}"

    @property
    def outage_to_report(self) -> Outage | None:
        """A hold or the end of the task explains by itself why etcd is down."""
        return self.outage if self.record.held is None and self.ending is None else None


@frozen(kw_only=True, slots=False)
class Context(StepContext[Model]):
    """A step of the executor being written."""

    def with_etcd(self, **changes: Any) -> Self:
        """With these fields of the model's etcd replaced."""
        return self.update(etcd=changed(self.model.etcd, changes))

    def with_reseed(self, **changes: Any) -> Self:
        """With these fields of what reseeding has led to replaced."""
        return self.update(reseed=evolve(self.model.reseed, **changes))

    def with_certificate(self, **changes: Any) -> Self:
        """With these fields of what is known of the member's certificate replaced."""
        return self.update(certificate=evolve(self.model.certificate, **changes))

    def with_record(self, **changes: Any) -> Self:
        """With these fields of the record replaced."""
        return self.update(record=evolve(self.model.record, **changes))

    def with_link(self, **changes: Any) -> Self:
        """With these fields of the model's link replaced."""
        return self.update(link=evolve(self.model.link, **changes))
