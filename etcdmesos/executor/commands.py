"""What the executor's core may ask of the outside: frozen values, each with its duty.

Every command ends in one event (see `ports.CommandPort`).
"""

from __future__ import annotations

from attrs import field, frozen

from etcdmesos.etcd.raft_log import Tail
from etcdmesos.executor.model import Update
from etcdmesos.protocol.orders import ExtendSnapshot, Kept, SavedSnapshot, Tool, UploadTarget
from etcdmesos.statemachine.step import Command, Paced

# The agent


@frozen(kw_only=True)
class Subscribe(Paced):
    """Subscribe at the agent, naming what it has taken and not acknowledged yet.

    Nothing else: an agent looks at an update that is sent, and refuses a bad one; by a bad one that
    is named here its process ends.

    One attempt: ends in Subscribed, or in Disconnected.  The adapter never subscribes by itself.
    """

    tasks: tuple[str, ...]
    """The TaskInfos (JSON) of tasks none of whose updates was acknowledged."""
    updates: tuple[Update, ...]


@frozen(kw_only=True)
class SendUpdate(Paced):
    """Hand one status update to the agent.

    Only one is under way at a time, or a later state could overtake an earlier one.  Done means
    that the agent took the call; it has stored the update once UpdateAcknowledged comes.  Ends in
    UpdateRefused when it never will.
    """

    update: Update


@frozen(kw_only=True)
class SendMessage(Command):
    """Hand a framework message to the agent, for the scheduler.

    Mesos delivers it at most once; a scheduler that misses it asks again.
    """

    data: bytes


# The member's certificate


@frozen(kw_only=True)
class MakeKey(Command):
    """Make the member's private key, which never leaves this machine.  Ends in KeyMade."""

    longest_pause = 1.0  # nothing works without one


@frozen(kw_only=True)
class InstallCertificate(Paced):
    """Put a certificate where etcd reads it, and be the member from now on.

    Failed means that it is not for our key, or damaged: what was there before stays.
    """

    certificate: str
    """PEM, as the authorities."""
    certificate_file: str
    """Below the sandbox."""
    authorities: str
    authorities_file: str
    server_name: str
    """What the certificates of all members are for."""


@frozen(kw_only=True)
class ReadExpiry(Paced):
    """Read the clock, and when the installed certificates expire.  Ends in ExpiryRead."""


# etcd


@frozen(kw_only=True)
class OwnData:
    """A member's data, in the sandbox of an earlier task."""

    sandbox: str
    """Its path on the agent, or below the agent's work directory."""
    member_id: str
    """etcd's id of the member, as the data has it; "" where it was never known."""
    new_sandbox: str = ""
    """The path of this task's sandbox on the agent.  It has another path inside an image."""


@frozen(kw_only=True)
class Prepare(Command):
    """Look whether etcd can be started here, and make its data directory; or take the member's own
    data over, once nothing else is in the way.

    Asked once, before the first start.  Ends in EtcdPrepared; in DataMissing; or in a failure that
    says what is in the way, and may pass: nothing was started then, and the data is where it was.
    """

    data_directory: str
    """Below the sandbox.  Must not exist, or be empty."""
    host: str
    ports: tuple[int, ...]
    room_bytes: int
    """Disk space that must be free, unless there is data already."""
    own_data: OwnData | None = None
    """None for a member that begins without any."""


@frozen(kw_only=True)
class AwaitedPeer:
    """A member that should answer on its peer port before this one starts."""

    url: str
    seconds: float
    """The longest wait.  After that, etcd is started anyway."""


@frozen(kw_only=True)
class StartEtcd(Command):
    """Start etcd with these arguments.  Only while no etcd of ours runs.

    Ends in EtcdStarted (and then, whenever that is, EtcdExited) or in a failure: nothing runs.
    """

    run: int
    arguments: tuple[str, ...]
    memory: int = 0
    """Bytes that it should stay below; 0: as many as it likes."""
    after: AwaitedPeer | None = None


@frozen(kw_only=True)
class SignalEtcd(Command):
    """Send this signal to etcd.  Done means sent; what it leads to is EtcdExited."""

    run: int
    signal: int


@frozen(kw_only=True)
class ProbeMember(Paced):
    """Ask our own etcd for its Status.  Ends in MemberProbed or a failure."""

    run: int
    client_url: str


@frozen(kw_only=True)
class SearchLog(Command):
    """Look whether the log of our running etcd has what 3.7 can't read.  Ends in LogSearched."""

    data_directory: str
    """Below the sandbox."""
    v2_store: bool = False
    """Look for the v2 keys and requests that 3.6 refuses instead."""


@frozen(kw_only=True)
class ReadCopy(Paced):
    """Read which data is in the data directory, whether or not etcd runs.  Ends in CopyRead."""

    data_directory: str
    """Below the sandbox."""


@frozen(kw_only=True)
class FetchTool(Command):
    """Have the tool in the sandbox, before any order needs it."""

    tool: Tool


# Reseeding.  All paths are below the sandbox.  What is spare makes room for what is written, and is
# told by KeptRemoved before the command ends.


@frozen(kw_only=True)
class Room:
    """What the container's disk may hold, and what may go to keep within that."""

    limit: int = 0
    """Of all in the sandbox, in bytes; 0 when not known."""
    spare: tuple[str, ...] = ()
    """Snapshots that may be deleted whenever space is short, the first to go first."""
    set_aside: tuple[str, ...] = ()
    """Data directories, in the same order.  They may be the only copy of acknowledged writes, so
    they are deleted only if the agent would otherwise kill the container for exceeding `limit`."""


@frozen(kw_only=True)
class SaveSnapshot(Paced):
    """Save a snapshot of our running etcd.  Ends in SnapshotSaved or a failure: no such file."""

    generation: int
    client_url: str
    path: str
    data_directory: str = ""
    """If its database does not change meanwhile, that file is copied, which is faster."""
    user_token: str = field(default="", repr=False)
    room: Room = Room()


@frozen(kw_only=True)
class ReadLog(Paced):
    """Read where the log of the stopped member ends.  Ends in LogRead or a failure."""

    data_directory: str


@frozen(kw_only=True)
class RunCopy(Paced):
    """Run a copy of the stopped member's data, and save a snapshot that has its whole log applied.

    Changes nothing in the data.  The copy's etcd is reaped, and the copy removed, when it ends: in
    SnapshotSaved or in a failure.
    """

    generation: int
    data_directory: str
    copy_directory: str
    name: str
    applied_index: int
    """For the SavedSnapshot: the member's own, since the copy's goes on beyond it."""
    path: str
    ports: tuple[int, ...] = ()
    """The task's two, which the stopped member has left; the copy is at another address there."""
    tls: tuple[str, ...] = ()
    """etcd's options for it; none where the member has none."""
    room: Room = Room()
    tail: Tail | None = None
    """The part up to `applied_index` that is not known to be committed."""


@frozen(kw_only=True)
class FetchSnapshot(Paced):
    """Fetch a backup's snapshot, and check its size, its SHA-256 and the hash it ends in.

    Ends in SnapshotSaved or in a failure: no such file.
    """

    generation: int
    url: str = field(repr=False)
    size: int
    sha256: str
    revision: int
    path: str
    seconds: float
    """How long all of it may take."""
    idle_seconds: float
    """How long nothing may come."""
    room: Room = Room()


@frozen(kw_only=True)
class WriteExtended(Paced):
    """Fetch revisions of the change log, and write `snapshot` plus those to `path`.

    Ends in SnapshotExtended or in a failure, which leaves `path` as it was.
    """

    order: ExtendSnapshot
    snapshot: SavedSnapshot
    path: str
    quota: int = 0
    """Replaces `order.largest` if the disk has no room to write the snapshot twice."""
    room: Room = Room()


@frozen(kw_only=True)
class RestoreSeed(Paced):
    """Set the data aside and restore the snapshot where it was.  Only while no etcd of ours runs.

    Ends in SeedRestored, or in a failure: what was done is to be undone by PutBack.
    """

    generation: int
    tool: Tool
    snapshot: str
    sha256: str
    """Of the snapshot's file; another one is not restored."""
    data_directory: str
    aside: str
    """Where the data goes, unchanged.  Must not exist."""
    name: str
    peer_url: str
    token: str
    bump_revision: int
    room: Room = Room()


@frozen(kw_only=True)
class PutBack(Paced):
    """Undo what RestoreSeed did, as far as it came: what it made goes to `failed`, and what it set
    aside comes back.  Done means that the data is as it was before."""

    data_directory: str
    aside: str
    failed: str
    remove: tuple[str, ...]
    """Failed seeds of earlier attempts that need not be kept any longer."""


@frozen(kw_only=True)
class RemoveKept(Paced):
    """Remove what is not needed any longer: files and folders, none of them the member's data.

    And of what is spare as much as etcd needs to go on writing, which is told by KeptRemoved.
    """

    paths: tuple[str, ...]
    room: Room = Room()


@frozen(kw_only=True)
class CancelWork(Command):
    """End the RunCopy, FetchSnapshot, WriteExtended or RestoreSeed in progress; it then fails."""


WORK = (ReadLog, RunCopy, FetchSnapshot, WriteExtended, RestoreSeed, PutBack)
"""What is done on a stopped member's data, one after the other."""


# Backups


@frozen(kw_only=True)
class SendBackup(Paced):
    """Stream a snapshot of our running etcd, or one that was kept, the way in.  One at a time.

    Ends in BackupSent or a failure, with BackupMoved now and then before.
    """

    name: str
    client_url: str
    way: UploadTarget
    seconds: float
    """How long all of it may take."""
    idle_seconds: float
    """How long nothing may move."""
    kept: Kept | None = None
    user_token: str = field(default="", repr=False)


@frozen(kw_only=True)
class StopBackup(Command):
    """Have the one of that name, if it is under way, end in a failure."""

    name: str
