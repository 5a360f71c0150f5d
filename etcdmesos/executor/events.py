"""What the outside may tell the executor's core: frozen observations, grouped by who says them.

The snake_case name of a class is its name in `statecharts/executor.yaml`.
"""

from __future__ import annotations

from attrs import frozen

from etcdmesos.certificates.expiry import Expiry
from etcdmesos.etcd.members import ListedMember, MemberHealth
from etcdmesos.executor import commands as c
from etcdmesos.executor.model import LogEnd
from etcdmesos.protocol.orders import SavedSnapshot
from etcdmesos.statemachine.step import (
    Command,
    CommandDone,
    CommandFailed,
    CommandUnknown,
    Event,
    SaveFailed,
    TimerFired,
)

__all__ = [
    "BackupMoved",
    "BackupSent",
    "CommandDone",
    "CommandFailed",
    "CommandUnknown",
    "CopyRead",
    "DataMissing",
    "Disconnected",
    "EtcdExited",
    "EtcdPrepared",
    "EtcdStarted",
    "Event",
    "ExpiryRead",
    "KeptRemoved",
    "KeyMade",
    "KillAsked",
    "LogRead",
    "LogSearched",
    "MemberProbed",
    "MessageReceived",
    "SaveFailed",
    "SeedRestored",
    "ShutdownAsked",
    "SnapshotSaved",
    "Subscribed",
    "TaskLaunched",
    "TimerFired",
    "UpdateAcknowledged",
    "UpdateRefused",
]

# The agent


@frozen(kw_only=True)
class Subscribed(Event):
    """The agent took our SUBSCRIBE, and with it the updates that it named."""

    ends = c.Subscribe


@frozen(kw_only=True)
class Disconnected(Event):
    """There is no subscription (any more)."""

    ends = c.Subscribe
    reason: str
    rejected: bool = False
    """Whether the agent answered that it does not know this executor."""


@frozen(kw_only=True)
class TaskLaunched(Event):
    """LAUNCH: the agent hands us a task."""

    task_id: str
    data: bytes
    task_info: str
    """The whole TaskInfo as JSON, to be named again when subscribing."""


@frozen(kw_only=True)
class KillAsked(Event):
    """KILL.  `grace_seconds` is the call's own kill policy, None if it carries none."""

    task_id: str
    grace_seconds: float | None


@frozen(kw_only=True)
class ShutdownAsked(Event):
    """The executor is to end: the agent's SHUTDOWN, or a signal.  `by` says which."""

    by: str


@frozen(kw_only=True)
class UpdateAcknowledged(Event):
    """The agent has stored the update with this uuid (hex)."""

    task_id: str
    uuid: str


@frozen(kw_only=True)
class UpdateRefused(Event):
    """The agent finds fault with the update with this uuid, and will never take it."""

    ends = c.SendUpdate
    uuid: str
    reason: str


@frozen(kw_only=True)
class MessageReceived(Event):
    """A framework message."""

    data: bytes


# The member's certificate


@frozen(kw_only=True)
class KeyMade(Event):
    """The answer to MakeKey."""

    ends = c.MakeKey
    public_key: str
    """PEM."""
    key_file: str
    """Where etcd finds the private one."""


@frozen(kw_only=True)
class ExpiryRead(Event):
    """The answer to ReadExpiry."""

    ends = c.ReadExpiry
    expiry: Expiry
    clock: float
    """Unix time."""


# etcd's process


@frozen(kw_only=True)
class EtcdPrepared(Event):
    """etcd can be started here; `version` is what its binary says of itself."""

    ends = c.Prepare
    version: str
    memory: int = 0
    """Bytes that this container may use; 0 where nothing enforces that."""
    listens_on: str = ""
    """The address to listen on, where the agent's is that of a NAT before it."""
    kept: tuple[str, ...] = ()
    """What reseeds of earlier tasks left here, on a volume; oldest first."""


@frozen(kw_only=True)
class DataMissing(Event):
    """The data that the member was to go on from is not there any more."""

    ends = c.Prepare
    reason: str


@frozen(kw_only=True)
class EtcdStarted(Event):
    """The process runs."""

    run: int
    pid: int


@frozen(kw_only=True)
class EtcdExited(Event):
    """The process has ended and was reaped."""

    run: int
    wait_status: int
    """As Python has it: the exit status, or the negative number of a signal."""
    log_tail: str
    """The last lines that this run wrote."""
    data_kept: bool = True
    """Whether its data directory still holds a write-ahead log."""
    disk_full: bool = False
    """Whether the disk has too little space left for etcd to run."""


# etcd itself


@frozen(kw_only=True)
class MemberProbed(Event):
    """What our own etcd says of itself."""

    ends = c.ProbeMember
    run: int
    health: MemberHealth


@frozen(kw_only=True)
class LogSearched(Event):
    """Why etcd 3.7 could not go on from our etcd's log; "" when it could."""

    obstacle: str


@frozen(kw_only=True)
class CopyRead(Event):
    """Which data is in the data directory; "" and 0 for what is missing or unreadable."""

    ends = c.ReadCopy
    cluster_id: str = ""
    revision: int = 0
    members: tuple[ListedMember, ...] = ()


# Backups


@frozen(kw_only=True)
class BackupMoved(Event):
    """How far the backup under way has come, in bytes."""

    name: str
    sent: int
    size: int


@frozen(kw_only=True)
class BackupSent(Event):
    """The target has taken all of it, and the snapshot's own hash was right."""

    ends = c.SendBackup
    name: str
    size: int
    sha256: str
    tags: tuple[str, ...]
    revision: int
    """etcd's, right before."""
    term: int


# Reseeding


@frozen(kw_only=True)
class SnapshotSaved(Event):
    """A snapshot lies in the sandbox, its hash checked."""

    generation: int
    """Of the attempt for which it was asked."""
    of_copy: bool
    """Of a copy of the stopped member's data, or of a backup; not of our running etcd."""
    snapshot: SavedSnapshot

    @property
    def ends(self) -> type[Command] | tuple[type[Command], ...]:  # type: ignore[override]
        """Others know it by their class."""
        return (c.RunCopy, c.FetchSnapshot) if self.of_copy else c.SaveSnapshot


@frozen(kw_only=True)
class SnapshotExtended(Event):
    """The member's snapshot plus revisions of the change log is in the sandbox."""

    ends = c.WriteExtended
    snapshot: SavedSnapshot


@frozen(kw_only=True)
class LogRead(Event):
    """Where the stopped member's log ends."""

    ends = c.ReadLog
    end: LogEnd


@frozen(kw_only=True)
class SeedRestored(Event):
    """The data was set aside, and the snapshot restored where it was."""

    ends = c.RestoreSeed
    generation: int


@frozen(kw_only=True)
class KeptRemoved(Event):
    """What was spare has gone, because the container's disk had no room beside it."""

    paths: tuple[str, ...]
