"""A member's data: what its write-ahead log says, and how it is taken over from an earlier task."""

from __future__ import annotations

import errno
import fcntl
import mmap
import os
import re
import shutil
import struct
import time
from collections.abc import Iterator
from contextlib import contextmanager
from io import BufferedWriter
from pathlib import Path

from etcdmesos.adapters.sandbox.files import copy, move, need_room, size_of, write_whole
from etcdmesos.errors import EtcdMesosError
from etcdmesos.executor.commands import OwnData
from etcdmesos.executor.holding import ASIDE, FOLDER
from etcdmesos.executor.model import LogEnd
from etcdmesos.protocol.member_spec import generation_of

# What etcd's write-ahead log says: where it ends and whose it is, and whether a newer etcd could
# read it.
#
# `--force-new-cluster` goes exactly to the commit index of the last hard state, so this is the one
# measure by which every survivor can be compared, those that could not be asked while they ran
# among them.  No tool of etcd prints it in all versions.
#
# The format is that of etcd 3 (server/storage/wal, read in 3.4 and 3.5): files of frames, each an
# 8-byte little-endian length (its lowest 56 bits; if the highest bit is set, the three above bit 56
# say how many bytes of padding follow) and a protobuf record of type, CRC and data.  Every file
# begins with metadata and, but for the first, with the hard state.  CRCs are not checked: etcd does
# so when the data is run, and a copy of it is before anything grows from it.

_METADATA = 1
_ENTRY = 2
_STATE = 3
_SNAPSHOT = 5
_BITS = (1 << 56) - 1
_HEAD_BYTES = 4096
"""The metadata is within this many bytes from the start of each file."""

_NUMBER = rb"[\x80-\xff]{0,9}[\x00-\x7f]"
_OF_V2 = re.compile(
    rb"\x08\x02(?:\x10N)?\x1aN"  # an entry: type, CRC, length
    rb"\x08\x00\x10N\x18(N)\x22N"  # a request: type, term, index, length
    rb"(?:\x08N)?\x12".replace(b"N", _NUMBER)
)
"""The head of a record whose request is one of v2: after its id comes field 2, its method, which no
request of v3 has."""
_WRITES_V2_KEY = re.compile(_OF_V2.pattern + rb"(?:\x03PUT|\x04POST)\x1a" + _NUMBER + rb"/1/")
"""The same for a request that writes a client's key.  The v2 store keeps those below /1."""
_V2_KEY_IN_SNAPSHOT = b'"Path":"/1/'
"""A raft snapshot contains the v2 store as JSON."""


class UnreadableLog(EtcdMesosError):
    """There is no log, or not one of etcd's; the text says why in one line."""


def read_log_end(data_directory: Path) -> LogEnd:
    """The end of the log in a data directory that no etcd has open.  Raises UnreadableLog."""
    files = sorted((data_directory / "member" / "wal").glob("*.wal"), reverse=True)
    if not files:
        raise UnreadableLog("there is no write-ahead log")
    for file in files:
        # A file just begun may hold nothing yet.
        if (end := _read_file(file)) is not None:
            return end
    raise UnreadableLog("the write-ahead log has no hard state")


def read_cluster_id(data_directory: Path) -> str:
    """The cluster that the data belongs to.  etcd may run meanwhile.  Raises UnreadableLog."""
    for file in sorted((data_directory / "member" / "wal").glob("*.wal"), reverse=True):
        try:
            with open(file, "rb") as log:
                head = log.read(_HEAD_BYTES)
            for kind, at, end in _records(head):
                if kind == _METADATA:
                    return f"{_numbers(_data(head[at:end])).get(2, 0):016x}"
        except (OSError, ValueError, IndexError) as error:
            raise UnreadableLog(f"{file.name}: {error}") from error
    raise UnreadableLog("there is no write-ahead log")


def old_entry(data_directory: Path) -> int:
    """The index of a request of v2 that comes after the log's last snapshot; 0 when none does.

    etcd 3.7 goes on from that snapshot, and ends at such a request.  Up to 3.5 etcd wrote them, for
    members' names and the cluster's version.  It may run meanwhile.  Raises UnreadableLog.
    """
    return _since_snapshot(data_directory, _OF_V2)


def has_v2_keys(data_directory: Path) -> bool:
    """Whether the last raft snapshot has keys of the v2 API, or the log after it writes one.  etcd
    may run meanwhile.  Raises UnreadableLog."""
    # The log comes first: a snapshot that is taken meanwhile has what the log had.
    if _since_snapshot(data_directory, _WRITES_V2_KEY):
        return True
    newest = max((data_directory / "member" / "snap").glob("*.snap"), default=None)
    if newest is None:
        return False
    try:
        with _opened(newest) as snapshot:
            return snapshot.find(_V2_KEY_IN_SNAPSHOT) >= 0
    except (OSError, ValueError) as error:
        raise UnreadableLog(f"{newest.name}: {error}") from error


def _since_snapshot(data_directory: Path, pattern: re.Pattern[bytes]) -> int:
    """The index of the last matching entry after the log's last snapshot; 0 if there is none."""
    files = sorted((data_directory / "member" / "wal").glob("*.wal"), reverse=True)
    if not files:
        raise UnreadableLog("there is no write-ahead log")
    snapshot = found = 0
    for file in files:
        try:
            with _opened(file) as log:
                for kind, at, end in _records(log):
                    if kind == _SNAPSHOT:
                        snapshot = max(snapshot, _varint(_data(log[at:end]), 1)[0])
                    elif kind == _ENTRY and (request := pattern.match(log, at)):
                        found = max(found, _varint(request[1], 0)[0])
            first = int(file.stem.partition("-")[2], 16)  # the index of the first entry in it
        except (OSError, ValueError, IndexError) as error:
            raise UnreadableLog(f"{file.name}: {error}") from error
        if first <= snapshot:
            break  # what is in older ones comes before it
    return found if found > snapshot else 0


def _read_file(path: Path) -> LogEnd | None:
    node_id = cluster_id = term = commit = 0
    found = False
    try:
        with _opened(path) as log:
            for kind, at, end in _records(log):
                if kind == _METADATA:
                    fields = _numbers(_data(log[at:end]))
                    node_id, cluster_id = fields.get(1, 0), fields.get(2, 0)
                elif kind == _STATE:
                    fields = _numbers(_data(log[at:end]))
                    term, commit = fields.get(1, 0), fields.get(3, 0)
                    found = True
    except (OSError, ValueError, IndexError) as error:
        raise UnreadableLog(f"{path.name}: {error}") from error
    if not found:
        return None
    return LogEnd(
        term=term, commit_index=commit, cluster_id=f"{cluster_id:016x}", member_id=f"{node_id:016x}"
    )


@contextmanager
def _opened(path: Path) -> Iterator[mmap.mmap | bytes]:
    with open(path, "rb") as file:
        if os.fstat(file.fileno()).st_size == 0:
            yield b""  # which can't be mapped
            return
        with mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as log:
            yield log


def _records(log: mmap.mmap | bytes) -> Iterator[tuple[int, int, int]]:
    """The kind of each, and where it begins and ends.  What was torn off by a crash is the end."""
    at = 0
    while at + 8 <= len(log):
        (length,) = struct.unpack_from("<Q", log, at)
        size = length & _BITS
        padding = length >> 56 & 7 if length >> 63 else 0
        if size == 0 or at + 8 + size > len(log):
            return
        at += 8
        if log[at] == 0:
            return  # the length was written, and the next sector was not
        # Types below 128 are one byte, and the type comes first.
        if log[at] != 0x08:
            raise ValueError(f"no record at offset {at}")
        yield log[at + 1], at, at + size
        at += size + padding


def _data(record: bytes) -> bytes:
    """Field 3 of a record."""
    at = 0
    while at < len(record):
        tag, at = _varint(record, at)
        value, at = _varint(record, at)
        if tag & 7 == 2:
            if tag >> 3 == 3:
                return record[at : at + value]
            at += value
    return b""


def _numbers(message: bytes) -> dict[int, int]:
    """The numbers of a protobuf message that has nothing else."""
    found: dict[int, int] = {}
    at = 0
    while at < len(message):
        tag, at = _varint(message, at)
        found[tag >> 3], at = _varint(message, at)
    return found


def _varint(data: bytes, at: int) -> tuple[int, int]:
    value = shift = 0
    while True:
        byte = data[at]
        at += 1
        value |= (byte & 0x7F) << shift
        if byte < 0x80:
            return value, at
        shift += 7


# A member's data, taken over from the sandbox of an earlier task into ours.
#
# By a rename, which is quick and needs no room; by a copy where that is impossible, as between two
# project quotas of XFS.  Whenever we are ended in between, the next task finds the data: where it
# lies, or where a note says that it went.


MOVED_FILE = "MOVED"
"""In a sandbox whose data went to another one: one line with the path of that one.  A scheduler may
have heard of the older sandbox alone."""
AGENTS = "slaves"
"""The folder below an agent's work directory that has all sandboxes; there as long as our own is,
unless we are in another file system."""
LET_GO_WITHIN = 10.0
"""How long what was killed, or ended, may have its data open still."""
_LOOK_EVERY = 0.05


class NoSuchData(EtcdMesosError):
    """The member's data is not there any more; the text says where it was looked for."""


class DataOutOfSight(EtcdMesosError):
    """The member's data may well be there, and we cannot look, or not read its log."""


class DataInUse(EtcdMesosError):
    """Somebody has the data open."""


def take_over(own: OwnData, sandbox: Path, target: Path) -> None:
    """Have the data of `own` at `target`, which is in our `sandbox` and has the member's name.

    Raises NoSuchData, DataOutOfSight, DataInUse, NotInSandbox and OSError; then it is where it was.
    """
    if _is_of(target, own.member_id):  # on a volume, which came with us
        _wait_until_left(target, None)
        return
    if (aside := _aside(own, sandbox, target.name)) is not None:
        _wait_until_left(target, None)
        if target.exists():  # a seed's, whose cluster never came into force
            move(target, aside.with_name(f"failed-{generation_of(aside.name)}"))
        move(aside, target)
        return
    ours = _beside_earlier(own, sandbox)
    source, target = find(own, ours, target.name), ours / target.relative_to(sandbox)
    origin = source.parents[1]
    _wait_until_left(source, origin)
    # Whoever looks there first sees the data, if it is there, and only then the note.
    write_whole(origin / MOVED_FILE, [f"{own.new_sandbox or sandbox}\n".encode()], mode=0o644)
    if target.exists():
        target.rmdir()
    try:
        move(source, target)
    except OSError as error:
        if error.errno != errno.EXDEV:
            raise
        _copy(source, target)


def _beside_earlier(own: OwnData, sandbox: Path) -> Path:
    """Our `sandbox` by its path among the agent's other sandboxes, if we can see those.  In an
    image it is also a mount of its own, and a rename cannot cross mounts."""
    path = _moved_with_its_agent(Path(own.new_sandbox or sandbox), _agents_above(Path(own.sandbox)))
    return path if os.path.exists(path) and path.samefile(sandbox) else sandbox


def _aside(own: OwnData, sandbox: Path, name: str) -> Path | None:
    """The data of `own` if it is in that sandbox and a reseed has a seed in its place.  Without a
    member id, that is the data which was set aside last."""
    found = (sandbox / ASIDE).glob(f"{name}-*")
    paths = sorted(found, key=lambda path: generation_of(path.name), reverse=True)
    return next((path for path in paths if _is_of(path, own.member_id)), None)


def find(own: OwnData, ours: Path, name: str) -> Path:
    """Where the data of the member `name` lies, seen from `ours`, another sandbox of its agent.
    Raises NoSuchData, DataOutOfSight and OSError."""
    first, there = Path(own.sandbox), _agents_above(ours)
    if not first.is_absolute():
        # A container with an image sees its own sandbox alone.
        first = ((there.parent if there else ours) / first).resolve()
    for sandbox in _sandboxes(first, there):
        path = sandbox / "data" / name
        found = path if _is_of(path, own.member_id) else _aside(own, sandbox, name)
        if found is not None:
            return found
    agents = _agents_above(first)
    if agents is not None and there is not None and not agents.exists():
        raise DataOutOfSight(
            f"it is no longer in {own.sandbox}, and is not under the agent's current --work_dir, "
            f"{there.parent}: move the contents of the previous work directory there"
        )
    on_volume = (ours / "data").is_symlink()
    if agents is not None and there is None and not on_volume:
        raise DataOutOfSight(
            f"it is in {own.sandbox}, which this container cannot see: if the agent applies a "
            "default image (--default_container_info), set -container-image to that image"
        )
    for sandbox in (*_sandboxes(first, there), ours):  # which may have a volume
        if damage := _damage(sandbox / "data" / name):
            raise DataOutOfSight(f"{sandbox}/data/{name} exists, but its log is damaged: {damage}")
    raise NoSuchData(f"{first} has no data for {name}")


def _agents_above(sandbox: Path) -> Path | None:
    """The folder that has all sandboxes of its agent; None where its path doesn't tell."""
    return next((path for path in sandbox.parents if path.name == AGENTS), None)


def _sandboxes(first: Path, agents: Path | None) -> Iterator[Path]:
    """That one, and those to which its data went on; `agents` is the folder with all of them."""
    seen: set[Path] = set()
    sandbox = _moved_with_its_agent(first, agents)
    while sandbox not in seen:
        seen.add(sandbox)
        yield sandbox
        try:
            noted = Path((sandbox / MOVED_FILE).read_text().strip())
        except FileNotFoundError:
            return
        sandbox = _moved_with_its_agent(noted, agents)


def _moved_with_its_agent(sandbox: Path, agents: Path | None) -> Path:
    """Where it is if people have moved all of the agent's work directory, as to a larger disk."""
    before = _agents_above(sandbox)
    if before is None or agents is None or sandbox.exists():
        return sandbox
    return agents / sandbox.relative_to(before)


def _is_of(data: Path, member_id: str) -> bool:
    """Whether it is that member's, by etcd's log: a seed that failed has left data of the same
    name."""
    try:
        os.stat(data / "member/wal")  # what another account may not read is there all the same
    except FileNotFoundError:
        return False
    try:
        return read_log_end(data).member_id == member_id or not member_id
    except UnreadableLog:
        return False


def _damage(data: Path) -> str:
    """Why nobody can tell whose data that is; "" if that is plain, or there is none."""
    try:
        if (data / "member/wal").exists():
            read_log_end(data)
    except UnreadableLog as error:
        return str(error)
    return ""


def _wait_until_left(data: Path, sandbox: Path | None) -> None:
    """Until nobody can write there any more: neither etcd, which locks its database, nor an
    executor that might start it again; None: that is ourselves."""
    deadline = time.monotonic() + LET_GO_WITHIN
    while (still := _who_runs(data, sandbox)) and time.monotonic() < deadline:
        time.sleep(_LOOK_EVERY)
    if still:
        raise DataInUse(f"{still} is still using {data}")


def _who_runs(data: Path, sandbox: Path | None) -> str:
    try:
        if locked(data / "member/snap/db"):
            return "an etcd"
    except FileNotFoundError:
        pass  # it ended before it had one
    return "an executor" if sandbox is not None and in_use(sandbox) else ""


def _copy(source: Path, target: Path) -> None:
    """Copy it, and then take the original away: there must never be two to go on from."""
    new = target.with_name(target.name + ".new")
    shutil.rmtree(new, ignore_errors=True)
    need_room(target.parent, size_of(source))
    copy(source, new, lambda: None)
    for root, _, names in os.walk(new):
        for path in (root, *(os.path.join(root, name) for name in names)):
            descriptor = os.open(path, os.O_RDONLY)
            try:
                os.fsync(descriptor)
            finally:
                os.close(descriptor)
    move(new, target)
    gone = source.with_name(source.name + ".moved")
    move(source, gone)
    shutil.rmtree(gone, ignore_errors=True)


# A persistent volume: the sandbox has links to it, so nobody else need know.  What a reseed sets
# aside is on it, too: that is renamed, which works within one disk only.

FOLDERS = ("data", ASIDE, FOLDER)


def move_in(sandbox: Path, volume: Path) -> BufferedWriter:
    """Have the folders of `sandbox` on `volume`, which is ours until the file that is returned is
    closed.  Raises EtcdMesosError and OSError."""
    if not volume.is_dir():
        raise EtcdMesosError(f"the persistent volume is missing: there is no folder {volume}")
    lock = _hold(volume)
    for name in FOLDERS:
        (volume / name).mkdir(exist_ok=True)
        if not (sandbox / name).is_symlink():
            (sandbox / name).symlink_to(Path(volume.name) / name)
    return lock


def _hold(volume: Path) -> BufferedWriter:
    deadline = time.monotonic() + LET_GO_WITHIN
    while True:
        try:
            return hold(volume)
        except BlockingIOError:
            if time.monotonic() > deadline:
                raise EtcdMesosError(f"another executor is still using {volume}") from None
        time.sleep(_LOOK_EVERY)


# Who runs in a sandbox: an executor holds a lock there for as long as it lives.  Executors of
# before hold none; those are found by their working folder.

LOCK_FILE = "executor.lock"


def hold(sandbox: Path) -> BufferedWriter:
    """Lock the sandbox until the file that is returned is closed, or we end.  Raises OSError."""
    file = open(sandbox / LOCK_FILE, "wb")  # noqa: SIM115 (it is the caller's)
    fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    return file


def locked(path: Path) -> bool:
    """Whether somebody has a lock on the file.  Raises OSError."""
    with open(path, "rb") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return True
    return False


def in_use(sandbox: Path) -> bool:
    """Whether an executor, or what it started, runs there.  Raises OSError."""
    try:
        return locked(sandbox / LOCK_FILE)
    except FileNotFoundError:
        return any(_works_in(entry, sandbox) for entry in Path("/proc").glob("[0-9]*"))


def _works_in(process: Path, folder: Path) -> bool:
    try:
        return os.path.samefile(process / "cwd", folder)
    except OSError:
        return False  # it has ended, or is another account's
