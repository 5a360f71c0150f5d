"""Takes over a member's data from the sandbox of an earlier task, or from a persistent volume.

The data is renamed, which is quick and needs no room.  Where that is impossible, as between two XFS
project quotas, it is copied.  If the executor is killed midway, the next task still finds the data:
either in its old place, or where a note says that it went.
"""

from __future__ import annotations

import errno
import os
import shutil
import time
from collections.abc import Iterator
from io import BufferedWriter
from pathlib import Path

from etcdmesos.adapters.sandbox.files import copy, move, need_room, size_of, write_whole
from etcdmesos.adapters.sandbox.lock import hold, in_use, locked
from etcdmesos.adapters.sandbox.wal import UnreadableLog, read_log_end
from etcdmesos.errors import EtcdMesosError
from etcdmesos.executor.commands import OwnData
from etcdmesos.executor.holding import FOLDER
from etcdmesos.protocol.member_spec import generation_of
from etcdmesos.protocol.sandbox import ASIDE, DATA, MOVED_FILE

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
        path = sandbox / DATA / name
        found = path if _is_of(path, own.member_id) else _aside(own, sandbox, name)
        if found is not None:
            return found
    agents = _agents_above(first)
    if agents is not None and there is not None and not agents.exists():
        raise DataOutOfSight(
            f"it is no longer in {own.sandbox}, and is not under the agent's current --work_dir, "
            f"{there.parent}: move the contents of the previous work directory there"
        )
    on_volume = (ours / DATA).is_symlink()
    if agents is not None and there is None and not on_volume:
        raise DataOutOfSight(
            f"it is in {own.sandbox}, which this container cannot see: if the agent applies a "
            "default image (--default_container_info), set -container-image to that image"
        )
    for sandbox in (*_sandboxes(first, there), ours):  # which may have a volume
        if damage := _damage(sandbox / DATA / name):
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

FOLDERS = (DATA, ASIDE, FOLDER)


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
