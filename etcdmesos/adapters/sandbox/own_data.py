"""A member's data: whether a newer etcd can read it, and how a new task takes it over."""

from __future__ import annotations

import errno
import fcntl
import os
import re
import shutil
import time
from collections.abc import Iterator
from io import BufferedWriter
from pathlib import Path

from etcdmesos.adapters.etcd_files.protobuf import Message, varint
from etcdmesos.adapters.sandbox import wal
from etcdmesos.adapters.sandbox.files import copy, move, need_room, size_of, write_whole
from etcdmesos.adapters.sandbox.wal import UnreadableLog, read_log_end
from etcdmesos.errors import EtcdMesosError
from etcdmesos.executor.commands import OwnData
from etcdmesos.executor.holding import ASIDE, FOLDER
from etcdmesos.protocol.member_spec import generation_of

# What the data has of the v2 API, which newer versions of etcd reject.

_NUMBER = rb"[\x80-\xff]{0,9}[\x00-\x7f]"
_OF_V2 = re.compile(
    rb"\x08\x02(?:\x10N)?\x1aN"  # an entry: type, CRC, length
    rb"\x08\x00\x10N\x18(N)\x22N"  # a request: type, term, index, length
    rb"(?:\x08N)?\x12".replace(b"N", _NUMBER)
)
"""The head of a record whose request is one of v2: after its id comes field 2, its method, which no
request of v3 has."""
_REFUSED_BY_3_6 = re.compile(
    _OF_V2.pattern
    + rb"(?!\x03PUT\x1a[\x00-\x7f]/0/(?:version|members/[0-9a-f]{1,16}/attributes)\x22)"
)
"""The same, except for a PUT of the cluster's version or of a member's attributes."""
_V2_KEY_IN_SNAPSHOT = re.compile(rb'"Path":"/[12]/')
"""A raft snapshot contains the v2 store as JSON.  Keys are below /1, users and roles below /2."""


def old_entry(data_directory: Path) -> int:
    """The index of a request of v2 that comes after the log's last snapshot; 0 when none does.

    etcd 3.7 goes on from that snapshot, and ends at such a request.  Up to 3.5 etcd wrote them, for
    members' names and the cluster's version.  It may run meanwhile.  Raises UnreadableLog.
    """
    return _since_snapshot(data_directory, _OF_V2)


def refused_entry(data_directory: Path) -> int:
    """Like `old_entry`, for the requests at which etcd 3.6 panics.  `GET /health` may write one."""
    return _since_snapshot(data_directory, _REFUSED_BY_3_6)


def has_v2_keys(data_directory: Path) -> bool:
    """Whether etcd 3.6 would reject the data: the last raft snapshot has v2 keys, or the log after
    it reads or writes any.  etcd may run meanwhile.  Raises UnreadableLog."""
    # The log comes first: a snapshot that is taken meanwhile has what the log had.
    if refused_entry(data_directory):
        return True
    newest = max((data_directory / "member" / "snap").glob("*.snap"), default=None)
    if newest is None:
        return False
    with wal.opened(newest) as snapshot:
        return _V2_KEY_IN_SNAPSHOT.search(snapshot) is not None


def _since_snapshot(data_directory: Path, pattern: re.Pattern[bytes]) -> int:
    """The index of the last matching entry after the log's last snapshot; 0 if there is none."""
    snapshot = found = 0
    for file in reversed(wal.files_of(data_directory)):
        with wal.opened(file) as log:
            for kind, at in wal.frames(log):
                if kind == wal.SNAPSHOT:
                    snapshot = max(snapshot, Message(wal.record_at(log, at).data).number(1))
                elif kind == wal.ENTRY and (request := pattern.match(log, at)):
                    found = max(found, varint(request[1], 0)[0])
            first = int(file.stem.partition("-")[2], 16)  # the index of the first entry in it
        if first <= snapshot:
            break  # what is in older ones comes before it
    return found if found > snapshot else 0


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
    try:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError:
        file.close()
        raise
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
