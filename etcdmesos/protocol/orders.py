"""What scheduler and executors tell each other by framework messages: orders, and reports on them.

Mesos carries such a message at most once and acknowledges nothing, so an order is repeated until a
report shows that it was carried out, and carrying one out twice is the same as once.  An executor
obeys none of a lower epoch than the highest it has seen.  Pure; Mesos authenticates who sends.

Nothing in here may be a secret unless it is used up within minutes: agents may log messages.
"""

from __future__ import annotations

import enum
import json
from collections.abc import Mapping
from typing import Any

from attrs import field, frozen

from etcdmesos.certificates.expiry import Expiry
from etcdmesos.errors import EtcdMesosError
from etcdmesos.etcd.members import ListedMember
from etcdmesos.etcd.raft_log import LogPosition, Tail, committed_revision
from etcdmesos.protocol.member_spec import Down
from etcdmesos.statemachine.plain_values import plain, structured
from etcdmesos.untrusted_text import cut

COPIED = 10 * 1024 * 1024
"""Bytes of a database that disks and networks copy in a second, at least: both sides allow a large
one so much longer."""


class BadMessage(EtcdMesosError):
    """The message is none that this version understands."""


@frozen(kw_only=True)
class Order:
    """What a scheduler wants of an executor."""

    task_id: str
    """The one it is meant for; the executor of another task refuses it."""
    epoch: int
    """Of the scheduler that gives it."""


@frozen(kw_only=True)
class ReseedOrder(Order):
    """One that belongs to an attempt to reseed, or to restore."""

    generation: int
    """Of the attempt; a lower one than the last is of an attempt that is over."""


@frozen(kw_only=True)
class TakeSnapshot(ReseedOrder):
    """Save a snapshot of the running etcd in the sandbox; change nothing."""

    user_token: str = field(default="", repr=False)
    """Of an etcd user who may take snapshots; "" while etcd's users are off."""


@frozen(kw_only=True)
class Hold(ReseedOrder):
    """Stop etcd, restart nothing, keep task and data.  What the seeding of an attempt later than
    `in_force` made is set aside, and the member's own data put back where it was."""

    in_force: int
    """The generation of the cluster in force.  What was seeded for it is the member's own data."""
    at_once: bool = False
    """Without grace: etcd is killed, as no copy of its data is needed."""


@frozen(kw_only=True)
class MeasureCopy(ReseedOrder):
    """Held: run a copy of the data with `--force-new-cluster` on unpublished loopback ports, and
    save a snapshot of what it shows.  The data itself is not changed."""


@frozen(kw_only=True)
class FetchBackup(ReseedOrder):
    """Held: fetch the snapshot of a backup into the sandbox and check it, for the `Seed` that
    follows.  Another address ends the fetching under way.  Executors of earlier versions do so only
    if they were launched to restore."""

    url: str = field(repr=False)
    """Of the scheduler, over HTTP; good for this once.  Never logged: it is a key."""
    size: int
    sha256: str
    """Of the whole snapshot, in hex."""
    revision: int
    seconds: float
    """How long all of it may take."""
    idle_seconds: float
    """How long nothing may come."""


@frozen(kw_only=True)
class ExtendSnapshot(ReseedOrder):
    """Held: fetch revisions of the change log, and write the member's snapshot plus those as a new
    snapshot.  The first snapshot and the data are not changed.  Another address ends the extension
    in progress.  Executors of earlier versions do not answer."""

    url: str = field(repr=False)
    """As in FetchBackup."""
    cluster_id: str
    """The cluster that the revisions must be from."""
    revision: int
    """The revision of the new snapshot."""
    size: int
    """About how many bytes the revisions add."""
    largest: int
    """The new snapshot keeps no history if it would have more bytes than this."""
    seconds: float
    idle_seconds: float
    """As in FetchBackup."""


@frozen(kw_only=True)
class Tool:
    """The program that restores a snapshot: `etcdutl`, or `etcdctl` before 3.5."""

    name: str
    url: str
    """Where to fetch it, over HTTP."""
    sha256: str

    def __str__(self) -> str:
        return f"{self.name} {self.sha256} {self.url}"

    @classmethod
    def of(cls, text: str) -> Tool | None:
        """What `str` has made; None if it is anything else."""
        parts = text.split()
        return cls(name=parts[0], sha256=parts[1], url=parts[2]) if len(parts) == 3 else None


TOOL_VARIABLE = "ETCD_MESOS_RESTORE_TOOL"
"""In an executor's environment: the tool that it fetches once its member serves, so that no rescue
waits for that.  Executors of earlier versions take no notice of it."""


@frozen(kw_only=True)
class Seed(ReseedOrder):
    """Held: set the data aside, restore the attempt's snapshot under `token`, start etcd on it.

    Carried out once in a generation, whatever comes of it, as one token must never make two
    clusters; after a failure the member's own data is put back, and it is held.
    """

    token: str
    """`--initial-cluster-token` of the new cluster."""
    tool: Tool
    snapshot_sha256: str
    """Of the snapshot that was chosen; another one is not restored."""
    bump_revision: int = 0
    """By how much revisions go up, so that clients never see one again; 0 where the tool can't."""


@frozen(kw_only=True)
class Release(ReseedOrder):
    """Undo the hold: start etcd on the member's own data again, as `Hold` puts it back.  The last
    order of its generation: what comes of the same after it is late, and only answered."""

    in_force: int
    """As in `Hold`."""


@frozen(kw_only=True)
class Discard(Order):
    """Report what is kept, and remove of it what belongs to generations below `before`; 0: nothing.

    Not obeyed while the member does not serve, nor what could still be put back.
    """

    before: int
    in_force: int
    """As in `Hold`."""


@frozen(kw_only=True)
class NewCertificate(Order):
    """The answer to a CertificateRequest; etcd takes it up without a restart."""

    certificate: str
    """PEM, for the key that was asked for."""
    authorities: str
    """PEM; whom to trust."""
    renew_after: float
    """Seconds until another one is to be asked for."""


@frozen(kw_only=True)
class CheckLog(Order):
    """Say in a LogReport whether etcd 3.7 could go on from the log of this one."""


@frozen(kw_only=True)
class CheckV2Store(CheckLog):
    """Say in a LogReport whether the data has v2 keys or requests that etcd 3.6 refuses."""


@frozen(kw_only=True)
class LogReport:
    """The answer to CheckLog or CheckV2Store."""

    task_id: str
    obstacle: str = field(default="", converter=cut)
    """Why it could not, in one line; "" when it could."""


@frozen(kw_only=True)
class DescribeCopy(Order):
    """Say in a CopyReport which data is here.  It changes nothing, so an executor answers it
    whatever its epoch, and does not adopt that epoch."""

    with_members: bool = False
    """Also report the stored member list.  Executors of earlier versions then do not answer."""


@frozen(kw_only=True)
class CopyReport:
    """The answer to DescribeCopy: the copy of the data that an executor holds."""

    task_id: str
    epoch: int
    """The highest it has seen."""
    generation: int
    """The highest it has seen, in its task or in an order."""
    seeded: int = 0
    """The generation in which its data became a seed; 0 if it did not, or once that is settled."""
    cluster_id: str = ""
    """Of the data in the member's data directory; "" if there is none, or it is unreadable."""
    revision: int = 0
    """Of that data's database file; 0 if it is unreadable.  The log may have newer writes."""
    sandbox: str = ""
    """The sandbox's path on the agent."""
    down: str = ""
    """A value of `Down`; "" if etcd runs, is held, or is expected to start."""
    reason: str = field(default="", converter=cut)
    """Why etcd is down, in one line."""
    members: tuple[ListedMember, ...] = ()
    """The member list in the database file, if it was requested."""

    @property
    def disk_full(self) -> bool:
        """etcd is down for lack of disk space, and is restarted when there is some."""
        return self.down == Down.DISK_FULL


@frozen(kw_only=True)
class CertificateRequest:
    """An executor asks for a certificate of its member.  What stands in it is the scheduler's."""

    task_id: str
    epoch: int
    """The highest it has seen."""
    public_key: str
    """PEM; its private half stays where it was made."""


@frozen(kw_only=True)
class DescribeCertificates(Order):
    """Asks for a CertificateReport.  Executors of earlier versions ignore it."""

    renew: bool = False
    """The executor also requests a new certificate now."""


@frozen(kw_only=True)
class CertificateReport:
    """An executor sends this when it is asked, and after each NewCertificate."""

    task_id: str
    expiry: Expiry
    clock: float
    """The Unix time on the agent, by which etcd verifies certificates."""
    rejected_epoch: int = 0
    """The epoch of the last NewCertificate if the loaded CAs did not verify it, and otherwise 0."""


class Means(enum.Enum):
    """How an executor uploads a snapshot."""

    PUT = "put"
    """HTTP PUT of each part to its URL."""
    FILE = "file"
    """Written to the one path, in a folder that scheduler and agents share."""


@frozen(kw_only=True)
class UploadTarget:
    """Where an executor uploads one snapshot.  It is valid for a limited time."""

    means: Means
    parts: tuple[str, ...] = field(repr=False)
    """The URL of each part, or the path of the one file.  Never logged: a URL may be a key."""
    part_bytes: int
    """The size of every part but the last.  A small snapshot uses only the first parts."""
    headers: Mapping[str, str] = field(default={}, repr=False)
    """Sent with every part; never logged."""


@frozen(kw_only=True)
class Backup(Order):
    """Stream a live snapshot to the way in; change nothing.  One at a time: another name ends the
    one under way."""

    name: str
    way: UploadTarget
    seconds: float
    """How long all of it may take."""
    idle_seconds: float
    """How long nothing may move."""
    user_token: str = field(default="", repr=False)
    """As in TakeSnapshot."""


@frozen(kw_only=True)
class Kept:
    """A snapshot that was saved in the sandbox before."""

    path: str
    """Below the sandbox, as its report had it."""
    sha256: str
    """Of the whole file, in hex; what is found otherwise is not sent to its end."""
    revision: int
    term: int
    """raft's; 0 when not known."""


@frozen(kw_only=True)
class BackupKept(Backup):
    """As Backup, of a snapshot that was saved for a reseed; etcd need not run."""

    kept: Kept


@frozen(kw_only=True)
class CancelBackup(Order):
    """Stop sending the backup of that name, if it is under way."""

    name: str


class Sending(enum.Enum):
    """How far a backup has come on the executor's side."""

    UNDER_WAY = "under_way"
    SENT = "sent"
    """The target took the last byte, and the snapshot's own hash was right."""
    FAILED = "failed"


@frozen(kw_only=True)
class BackupReport:
    """How an executor's last backup stands.  Sent after every order, at its end, and now and
    then."""

    task_id: str
    epoch: int
    """The highest it has seen."""
    name: str
    sending: Sending
    sent: int = 0
    """Bytes so far."""
    size: int = 0
    """Of the whole snapshot in bytes; 0 until it is known."""
    sha256: str = ""
    """Of the whole snapshot, once it is sent."""
    revision: int = 0
    """etcd's, right before: at least that is in it."""
    term: int = 0
    tags: tuple[str, ...] = ()
    """What the target answered to each part."""
    reason: str = field(default="", converter=cut)
    """Why it failed, in one line."""


class ExecutorState(enum.Enum):
    """What an executor does with its member, as far as orders are concerned."""

    UNHELD = "unheld"
    """etcd runs, or is started and restarted as it needs."""
    HOLDING = "holding"
    """etcd is being stopped, or a failed seed's data put back."""
    HELD = "held"
    """No etcd runs on the member's data and none will be started."""
    MEASURING = "measuring"
    """As HELD, and a copy of the data is being run, a backup fetched, or a snapshot extended.
    A snapshot of a running etcd is no standing of its own: UNHELD."""
    SEEDING = "seeding"
    """As HELD, until etcd is started on the restored data."""
    SEEDED = "seeded"
    """etcd runs as the seed of `generation`."""


@frozen(kw_only=True)
class SavedSnapshot:
    """A snapshot in the sandbox, checked against the hash it ends in."""

    sha256: str
    """Of the whole file, in hex."""
    size: int
    """In bytes."""
    revision: int
    """The key space's revision in it."""
    applied_index: int
    """raft's, of the member it was taken from, right before; of a copy, the last index of the
    member's own log (a copy's own index goes on beyond it).  0 when not known."""
    path: str
    """Below the sandbox."""
    tail: Tail | None = None

    @property
    def committed(self) -> int:
        """Its newest revision that is known to be committed."""
        return committed_revision(self.revision, self.tail)

    def reaches(self, index: int) -> bool:
        """Whether it has the log up to `index`.  One without a known index is used as it is: there
        may be no other."""
        return not 0 < self.applied_index < index


@frozen(kw_only=True)
class Report:
    """How an executor stands.  Sent after every order, and whenever the answer to one changes."""

    task_id: str
    epoch: int
    """The highest it has seen."""
    generation: int = 0
    """Of the last reseed order it took; 0 before any."""
    standing: ExecutorState = ExecutorState.UNHELD
    cluster_id: str = ""
    member_id: str = ""
    term: int = 0
    """raft's, as the stopped member's log has it; 0 unless held."""
    commit_index: int = 0
    """raft's, as the stopped member's log has it; 0 unless held."""
    last_index: int = 0
    last_term: int = 0
    """Of the last entry in the stopped member's log; 0 unless held."""
    snapshot: SavedSnapshot | None = None
    """The last one taken in this generation, or in an earlier one if the member's data has not
    been run since (a hold that is renewed keeps it)."""
    extended: SavedSnapshot | None = None
    """`snapshot` plus revisions of the change log, if that was written in this generation."""
    failed: str = ""
    """The kind of the order of this generation that last failed, such as `seed`; "" for none."""
    reason: str = field(default="", converter=cut)
    """Why it failed, in one line."""
    kept: tuple[str, ...] = ()
    """Data directories and snapshots set aside, below the sandbox, oldest first."""

    @property
    def position(self) -> LogPosition:
        """The end of the member's log.  Its snapshot may show more, as the file lags behind."""
        commit, taken = self.commit_index, self.snapshot
        if taken is not None:
            commit = max(commit, taken.tail.after_index if taken.tail else taken.applied_index)
        last = max(commit, self.last_index)
        return LogPosition(commit_index=commit, last_index=last, last_term=self.last_term)

    @property
    def complete_snapshot(self) -> SavedSnapshot | None:
        """`snapshot`, if it has all of the member's log."""
        taken = self.snapshot
        return taken if taken is not None and taken.reaches(self.position.last_index) else None


Message = (
    Order | Report | BackupReport | LogReport | CopyReport | CertificateRequest | CertificateReport
)

KINDS: Mapping[str, type[Message]] = {
    "snapshot": TakeSnapshot,
    "hold": Hold,
    "measure": MeasureCopy,
    "fetch": FetchBackup,
    "extend": ExtendSnapshot,
    "seed": Seed,
    "release": Release,
    "discard": Discard,
    "report": Report,
    "backup": Backup,
    "backup_kept": BackupKept,
    "cancel_backup": CancelBackup,
    "backup_report": BackupReport,
    "check_log": CheckLog,
    "check_v2_store": CheckV2Store,
    "log_report": LogReport,
    "describe_copy": DescribeCopy,
    "copy_report": CopyReport,
    "certificate": NewCertificate,
    "certificate_request": CertificateRequest,
    "describe_certificates": DescribeCertificates,
    "certificate_report": CertificateReport,
}
"""The `type` of each message."""

_NAMES = {kind: name for name, kind in KINDS.items()}


def name_of(kind: type[Order]) -> str:
    """What `type` and `failed` call orders of this kind."""
    return _NAMES[kind]


_LEFT_OUT_WHILE_EMPTY = (
    "user_token",
    "at_once",
    "extended",
    "last_index",
    "last_term",
    "tail",
    "with_members",
    "members",
)
"""Fields that came later: earlier versions refuse messages with a field that they do not know."""


def encode(message: Message) -> bytes:
    """`message` as it travels."""
    body = {"type": _NAMES[type(message)], **_without_empty(plain(message))}
    return json.dumps(body, sort_keys=True).encode()


def _without_empty(fields: dict[str, Any]) -> dict[str, Any]:
    return {
        name: _without_empty(value) if isinstance(value, dict) else value
        for name, value in fields.items()
        if value or name not in _LEFT_OUT_WHILE_EMPTY
    }


def decode(data: bytes) -> Message:
    """The message in `data`.  Raises BadMessage with what is wrong."""
    try:
        body: dict[str, Any] = json.loads(data)
        message: Message = structured(KINDS[body.pop("type")], body)
    except (ValueError, KeyError, TypeError, AttributeError, RecursionError) as error:
        said = str(error) if isinstance(error, ValueError) else repr(error)
        raise BadMessage(f"invalid message: {' '.join(said.split())}") from error
    return message
