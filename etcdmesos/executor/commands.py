"""The commands that the executor's controller sends to its adapters.

Each command completes with exactly one event (see `ports.CommandPort`).
"""

from attrs import field, frozen

from etcdmesos.etcd.raft_log import Tail
from etcdmesos.executor.model import Update
from etcdmesos.protocol.orders import ExtendSnapshot, Kept, SavedSnapshot, Tool, UploadTarget
from etcdmesos.statemachine.step import Command, Paced

# The agent


@frozen(kw_only=True)
class Subscribe(Paced):
    """Subscribe to the agent, and list the updates that it has accepted but not acknowledged.

    No other update may be listed.  The agent validates an update that is sent to it and rejects an
    invalid one, but an invalid update in this list crashes the agent.

    This is a single attempt, which results in Subscribed or Disconnected.  The adapter never
    subscribes on its own.
    """

    tasks: tuple[str, ...]
    """The TaskInfos (JSON) of the tasks for which no update has been acknowledged."""
    updates: tuple[Update, ...]


@frozen(kw_only=True)
class SendUpdate(Paced):
    """Send one status update to the agent.

    Only one is in progress at a time, or a later state could overtake an earlier one.  CommandDone
    means that the agent accepted the call, and UpdateAcknowledged that it has stored the update.
    The result is UpdateRefused if the agent will never accept it.
    """

    update: Update


@frozen(kw_only=True)
class SendMessage(Command):
    """Send a framework message to the scheduler through the agent.

    Mesos delivers it at most once.  A scheduler that misses it asks again.
    """

    data: bytes


# The member's certificate


@frozen(kw_only=True)
class MakeKey(Command):
    """Generate the member's private key, which never leaves this machine.  Results in KeyMade."""

    longest_pause = 1.0  # nothing works without a key


@frozen(kw_only=True)
class InstallCertificate(Paced):
    """Write a certificate where etcd reads it, and use it as the executor's TLS identity.

    This fails if the certificate is damaged or is for another key.  The previous one then stays.
    """

    certificate: str
    """The certificate in PEM, like `authorities`."""
    certificate_file: str
    """The path relative to the sandbox."""
    authorities: str
    authorities_file: str
    server_name: str
    """The name that is in the certificates of all members."""
    revocation_list: str = field(default="", repr=False)
    """In base64, or "" for none."""
    revocation_file: str = ""


@frozen(kw_only=True)
class ReadExpiry(Paced):
    """Read the clock and the expiry of the installed certificates.  Results in ExpiryRead."""


# etcd


@frozen(kw_only=True)
class OwnData:
    """A member's data, in the sandbox of an earlier task."""

    sandbox: str
    """The earlier sandbox's path on the agent.  It may be relative to the agent's work
    directory."""
    member_id: str
    """etcd's member id in that data.  Empty if it was never known."""
    new_sandbox: str = ""
    """The path of this task's sandbox on the agent.  It has another path inside an image."""
    stop_executor: bool = False
    """Whether to stop an executor that still runs in the earlier sandbox, and not only wait."""


@frozen(kw_only=True)
class Prepare(Command):
    """Check that etcd can start here, then create its data directory or take over its earlier data.

    This is sent once, before the first start.  It results in EtcdPrepared, DataMissing, or a
    failure that names a blocker, which may be temporary.  After a failure, nothing was started and
    the data has not moved.
    """

    data_directory: str
    """The path relative to the sandbox.  It must be empty or not exist."""
    host: str
    ports: tuple[int, ...]
    room_bytes: int
    """Disk space that must be free, unless there is data already."""
    own_data: OwnData | None = None
    """None for a member that starts without data."""


@frozen(kw_only=True)
class AwaitedPeer:
    """A member that should answer on its peer port before this one starts."""

    url: str
    seconds: float
    """The longest wait.  After that, etcd is started anyway."""


@frozen(kw_only=True)
class StartEtcd(Command):
    """Start etcd with these arguments.  This is allowed only while this executor runs no etcd.

    It results in EtcdStarted, which EtcdExited follows eventually.  After a failure, nothing runs.
    """

    run: int
    arguments: tuple[str, ...]
    memory: int = 0
    """The number of bytes that etcd should stay below, or 0 for no limit."""
    after: AwaitedPeer | None = None
    needs_data: bool = False
    """Whether the member has had data.  If its log is gone, etcd would start empty under the same
    IDs.  So it is not started, and the only result is an EtcdExited without `data_kept`."""


@frozen(kw_only=True)
class SignalEtcd(Command):
    """Send a signal to etcd.  CommandDone only means that it was sent; EtcdExited follows later."""

    run: int
    signal: int


@frozen(kw_only=True)
class ProbeMember(Paced):
    """Request the Status of this executor's etcd.  Results in MemberProbed or a failure."""

    run: int
    client_url: str


@frozen(kw_only=True)
class MeasureLog(Command):
    """List the files of the running etcd's write-ahead log.  Results in LogMeasured."""

    run: int
    data_directory: str
    """The path relative to the sandbox."""
    peer_url: str = ""
    """If it is set, also probe the voters that etcd lists at this URL."""


@frozen(kw_only=True)
class SearchLog(Command):
    """Search the running etcd's log for entries that 3.7 cannot read.  Results in LogSearched."""

    data_directory: str
    """The path relative to the sandbox."""
    v2_store: bool = False
    """Whether to search for the v2 keys and requests that 3.6 refuses instead."""


@frozen(kw_only=True)
class ReadCopy(Paced):
    """Read which data is in the data directory, whether or not etcd runs.  Results in CopyRead."""

    data_directory: str
    """The path relative to the sandbox."""


@frozen(kw_only=True)
class FetchTool(Command):
    """Download the restore tool into the sandbox before a reseed needs it."""

    tool: Tool


# Reseeding.  All paths are relative to the sandbox.  A command may delete the files in its `room`
# to free space, and reports them in KeptRemoved before it completes.


@frozen(kw_only=True)
class Room:
    """The container's disk limit, and the files that may be deleted to stay within it."""

    limit: int = 0
    """The limit for the whole sandbox in bytes, or 0 if it is unknown."""
    spare: tuple[str, ...] = ()
    """Snapshots that may be deleted whenever space is short, in the order of deletion."""
    set_aside: tuple[str, ...] = ()
    """Data directories, in the same order.  They may be the only copy of acknowledged writes, so
    they are deleted only if the agent would otherwise kill the container for exceeding `limit`."""


@frozen(kw_only=True)
class SaveSnapshot(Paced):
    """Save a snapshot of the running etcd.  Results in SnapshotSaved; a failure leaves no file."""

    generation: int
    client_url: str
    path: str
    data_directory: str = ""
    """If the database there does not change meanwhile, its file is copied, which is faster."""
    user_token: str = field(default="", repr=False)
    room: Room = Room()


@frozen(kw_only=True)
class ReadLog(Paced):
    """Read the last position in the stopped member's log.  Results in LogRead or a failure."""

    data_directory: str


@frozen(kw_only=True)
class RunCopy(Paced):
    """Run etcd on a copy of the stopped member's data, and save a snapshot with the whole log.

    The member's data is not changed.  This results in SnapshotSaved or a failure.  In both cases,
    the copy's etcd has been reaped and the copy deleted.
    """

    generation: int
    data_directory: str
    copy_directory: str
    name: str
    applied_index: int
    """The index for the SavedSnapshot.  It is the member's own, as the copy's runs past it."""
    path: str
    ports: tuple[int, ...] = ()
    """The task's two ports, which are free now.  The copy listens on them at another address."""
    tls: tuple[str, ...] = ()
    """etcd's TLS options.  Empty if the member does not use TLS."""
    room: Room = Room()
    tail: Tail | None = None
    """The part up to `applied_index` that is not known to be committed."""


@frozen(kw_only=True)
class FetchSnapshot(Paced):
    """Download a backup's snapshot, and verify its size, its SHA-256 and the hash at its end.

    This results in SnapshotSaved.  A failure leaves no file.
    """

    generation: int
    url: str = field(repr=False)
    size: int
    sha256: str
    revision: int
    path: str
    seconds: float
    """The timeout for the whole download."""
    idle_seconds: float
    """The longest time without receiving data."""
    room: Room = Room()


@frozen(kw_only=True)
class WriteExtended(Paced):
    """Download revisions of the change log, and write `snapshot` plus those to `path`.

    This results in SnapshotExtended or a failure, which leaves `path` unchanged.
    """

    order: ExtendSnapshot
    snapshot: SavedSnapshot
    path: str
    quota: int = 0
    """Replaces `order.largest` if the disk has no room to write the snapshot twice."""
    room: Room = Room()


@frozen(kw_only=True)
class RestoreSeed(Paced):
    """Set the data aside and restore the snapshot in its place.  etcd must not be running.

    This results in SeedRestored or a failure.  After a failure, PutBack must undo the partial work.
    """

    generation: int
    tool: Tool
    snapshot: str
    sha256: str
    """The hash of the snapshot's file.  A file with another hash is not restored."""
    data_directory: str
    aside: str
    """The path to which the data is moved unchanged.  It must not exist."""
    name: str
    peer_url: str
    token: str
    bump_revision: int
    room: Room = Room()
    lost_cluster_id: str = ""
    """The cluster that a restore replaces.  The member has none of its data."""


@frozen(kw_only=True)
class PrepareSeed(Paced):
    """Carry out `fetch`, and run the tool of `restore`, in PREPARED_FOLDER.  etcd may be running.

    A RestoreSeed with the same snapshot and token uses the result.  A failure leaves no file.
    """

    fetch: FetchSnapshot
    restore: RestoreSeed


@frozen(kw_only=True)
class DropPrepared(Command):
    """Make the PrepareSeed in progress stop and fail, and delete PREPARED_FOLDER."""


PREPARED_FOLDER = "reseed/prepared"


@frozen(kw_only=True)
class PutBack(Paced):
    """Undo a complete or partial RestoreSeed.

    The seed's data is moved to `failed`, and the original data is moved back from `aside`.
    CommandDone means that the data is as it was before.  If clients have written to the seed, the
    command changes nothing, and fails with SEED_HAS_WRITES.
    """

    data_directory: str
    aside: str
    failed: str
    remove: tuple[str, ...]
    """The failed seeds of earlier attempts that can be deleted."""
    gives_up_writes: bool = False


SEED_HAS_WRITES = "clients have written to the seed"


@frozen(kw_only=True)
class RemoveKept(Paced):
    """Delete files and folders that reseeds left.  None of them is the member's current data.

    This also deletes as much of `room` as etcd needs to keep writing, and reports that in
    KeptRemoved.
    """

    paths: tuple[str, ...]
    room: Room = Room()


@frozen(kw_only=True)
class CancelWork(Command):
    """Make the RunCopy, FetchSnapshot, WriteExtended or RestoreSeed in progress stop and fail."""


DATA_OPERATIONS = (ReadLog, RunCopy, FetchSnapshot, WriteExtended, RestoreSeed, PutBack)
"""The commands that work on a stopped member's data.  Only one runs at a time."""


# Backups


@frozen(kw_only=True)
class SendBackup(Paced):
    """Stream a snapshot of the running etcd, or a saved snapshot, to the upload target `way`.

    Only one upload runs at a time.  It reports its progress periodically in BackupMoved, and
    results in BackupSent or a failure.
    """

    name: str
    client_url: str
    way: UploadTarget
    seconds: float
    """The timeout for the whole upload."""
    idle_seconds: float
    """The longest time without progress."""
    kept: Kept | None = None
    user_token: str = field(default="", repr=False)


@frozen(kw_only=True)
class StopBackup(Command):
    """Make the named backup stop and fail, if it is in progress."""

    name: str
