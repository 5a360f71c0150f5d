"""Carries out what reseeding asks of a member's sandbox: snapshots, the log's end, copies, seeds.

Nothing is decided here.  Every wait has a limit; what takes long is logged when it begins and ends.
What is asked of a running member has a thread of its own, so that a hold need not wait for it; all
else is done one after the other.
"""

from __future__ import annotations

import json
import logging
import os
import shutil
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path

from attrs import evolve

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.etcd.gateway import Gateway
from etcdmesos.adapters.http.client import Limits, RequestFailed, request
from etcdmesos.adapters.mesos.executor import agent_of
from etcdmesos.adapters.processes.reseed_programs import Programs
from etcdmesos.adapters.sandbox.committed_copy import bytes_to_run
from etcdmesos.adapters.sandbox.data_copy import (
    STATUS_WITHIN,
    Saved,
    save_snapshot,
    snapshot_of_copy,
)
from etcdmesos.adapters.sandbox.downloads import download, fetch_ahead, obtain
from etcdmesos.adapters.sandbox.files import (
    SPARE_BYTES,
    NotInSandbox,
    free_bytes,
    move,
    need_room,
    remove,
    sha256_of,
    size_of,
)
from etcdmesos.adapters.sandbox.raft_index import known_indexes, raise_index
from etcdmesos.adapters.sandbox.revision import UnreadableDatabase, read_members, read_revision
from etcdmesos.adapters.sandbox.v2_data import has_v2_keys, old_entry, refused_entry
from etcdmesos.adapters.sandbox.wal import UnreadableLog, read_ids, read_log_end
from etcdmesos.errors import BadUsage, EtcdMesosError
from etcdmesos.etcd.disk_budget import MARGIN_BYTES, NEW_LOG_BYTES, disk_needed_to_run
from etcdmesos.etcd.seed_index import seed_index
from etcdmesos.executor.commands import (
    CancelWork,
    FetchSnapshot,
    FetchTool,
    PutBack,
    ReadCopy,
    ReadLog,
    RemoveKept,
    RestoreSeed,
    Room,
    RunCopy,
    SaveSnapshot,
    SearchLog,
    WriteExtended,
)
from etcdmesos.executor.events import (
    CopyRead,
    KeptRemoved,
    LogRead,
    LogSearched,
    SeedRestored,
    SnapshotExtended,
    SnapshotSaved,
)
from etcdmesos.executor.holding import FOLDER
from etcdmesos.loggers import get_logger
from etcdmesos.protocol.orders import COPY_BYTES_PER_SECOND, SavedSnapshot
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Command, CommandDone, Event
from etcdmesos.statemachine.threads import OrderedWorker, Port

log = get_logger(__name__)


ASK_AGAIN_AFTER = 600.0
"""Seconds; an agent may have been restarted with other flags."""
_LIMITS = Limits(idle=2.0, total=5.0)
_FLAGS_BYTES_MAX = 256 * 1024


class ContainerDisk:
    """Makes room in the sandbox: what is kept there goes, oldest first, when room is needed now.

    Agents with `--enforce_container_disk_quota` end a container whose sandbox holds more than its
    task was given.  Which files may go, and in which order, is not decided here.

    May be used from any thread.
    """

    def __init__(self, post: Post[Event], sandbox: Path) -> None:
        """What goes is told by KeptRemoved."""
        self._post = post
        self._sandbox = sandbox
        self._lock = threading.Lock()
        self._enforced: bool | None = None
        self._asked_at = -ASK_AGAIN_AFTER

    def need(self, wanted: int, room: Room) -> None:
        """Make room; raises NotInSandbox when the agent would end the container all the same.

        That the disk itself is full is for whoever writes to find out.
        """
        over = self.make(wanted, room, all_or_nothing=True)
        if over > 0 and self._enforced:
            sandbox = self._disk == self._sandbox
            what = "sandbox is limited to" if sandbox else "volume has"
            flag = "-sandbox-disk-limit" if sandbox else "-volume-size"
            raise NotInSandbox(
                f"the {what} {room.limit >> 20} MiB ({flag}), and another {over >> 20} MiB are "
                "needed"
            )

    def fits(self, wanted: int, room: Room) -> bool:
        """Delete spare snapshots as needed, and return whether that makes enough room."""
        self.make(wanted, evolve(room, set_aside=()))
        return self._missing(wanted, room.limit) <= 0

    def make(self, wanted: int, room: Room, *, all_or_nothing: bool = False) -> int:
        """Make room for so many bytes more, and some to spare; how many the container would still
        hold too much.  With `all_or_nothing`, set-aside data is deleted only if that is enough."""
        removed = []
        with self._lock:
            spare = [path for path in room.spare if (self._sandbox / path).exists()]
            while spare and self._missing(wanted, room.limit) > 0:
                removed.append(spare.pop(0))
                remove(self._sandbox / removed[-1])
            over = self._over(wanted, room.limit)
            aside = [path for path in room.set_aside if (self._sandbox / path).exists()]
            if all_or_nothing and over > sum(size_of(self._sandbox / path) for path in aside):
                aside = []
            while aside and over > 0 and self._enforced:
                removed.append(aside.pop(0))
                remove(self._sandbox / removed[-1])
                over = self._over(wanted, room.limit)
        if removed:
            self._post(KeptRemoved(paths=tuple(removed)))
        return over

    @property
    def _disk(self) -> Path:
        """What is written to: the sandbox, or the volume to which its folders lead."""
        return (self._sandbox / FOLDER).resolve().parent

    def _missing(self, wanted: int, limit: int) -> int:
        on_disk = wanted + SPARE_BYTES - free_bytes(self._disk)
        return max(on_disk, self._over(wanted, limit))

    def _over(self, wanted: int, limit: int) -> int:
        """How much there would be beyond the limit, if that counts."""
        over = size_of(self._disk) + wanted + MARGIN_BYTES - limit if limit else 0
        return over if over > 0 and self._counts() else 0

    def _counts(self) -> bool:
        """Whether the agent may end us for it; also when it does not say."""
        if time.monotonic() >= self._asked_at + ASK_AGAIN_AFTER:
            self._asked_at, self._enforced = time.monotonic(), disk_enforced()
        return self._enforced is not False


def disk_enforced() -> bool | None:
    """Whether our agent holds containers to their disk; None when it does not say."""
    try:
        agent = agent_of(os.environ)
        url, headers = f"{agent.address.url}/flags", agent.headers
        with request(
            "GET", url, limits=_LIMITS, headers=headers, tls_identity=agent.tls_identity
        ) as answer:
            flags = json.loads(answer.body(_FLAGS_BYTES_MAX))["flags"]
            return flags["enforce_container_disk_quota"] == "true" and "disk" in flags["isolation"]
    except (RequestFailed, BadUsage, OSError, ValueError, KeyError, TypeError):
        return None


RESTORE_WITHIN = 600.0
CLOSE_WITHIN = 3.0


class Reseed(Port):
    """A CommandPort for all that reseeding asks of the sandbox."""

    carries_out = (
        SaveSnapshot,
        SearchLog,
        ReadCopy,
        FetchTool,
        ReadLog,
        RunCopy,
        FetchSnapshot,
        WriteExtended,
        RestoreSeed,
        PutBack,
        RemoveKept,
        CancelWork,
    )
    harmless = carries_out
    expected = (EtcdMesosError, OSError)
    process = "executor"
    close_seconds = CLOSE_WITHIN

    def __init__(
        self,
        post: Post[Event],
        *,
        sandbox: Path,
        binary: str,
        tls_identity: IdentityProvider | None = None,
        inherited: Callable[[], Sequence[int]] = tuple,
    ) -> None:
        """`binary` is etcd's path, relative to the sandbox if it is not absolute.  With TLS it is
        spoken to as `tls_identity`, and `inherited` is as in ChildProcess."""
        running = OrderedWorker("running-member")
        others = {
            SaveSnapshot: running,
            SearchLog: running,
            FetchTool: OrderedWorker("tool"),
            ReadCopy: OrderedWorker("read-copy"),
        }
        super().__init__(post, OrderedWorker("reseed-disk"), others)
        self._tls_identity = tls_identity
        self._sandbox = sandbox
        self._etcd = str(sandbox / binary)
        self._cancelled = threading.Event()
        self._ended = threading.Event()
        self._programs = Programs(sandbox, self._cancelled, inherited)
        self._room = ContainerDisk(post, sandbox)

    def submit(self, command: Command, /) -> None:
        """Begin `command`.  Returns at once."""
        if isinstance(command, CancelWork):
            self._cancelled.set()
            self._post(CommandDone(command=command))
            return
        if not isinstance(command, SaveSnapshot | SearchLog | FetchTool | ReadCopy):
            self._cancelled.clear()
        super().submit(command)

    def _interrupt_commands(self) -> None:
        self._ended.set()
        self._cancelled.set()
        self._programs.close()

    def _carry_out(self, command: Command) -> Event:
        if isinstance(command, ReadCopy):
            return self._read_copy(command)
        kind, begun = type(command).__name__, time.monotonic()
        # Old files are looked for again and again; what has gone is noted by whoever hears of it.
        level = logging.DEBUG if isinstance(command, RemoveKept) else logging.INFO
        log.log(level, "begins", extra={"work": kind})
        try:
            return self._work(command)
        finally:
            seconds = round(time.monotonic() - begun, 3)
            log.log(level, "ended", extra={"work": kind, "seconds": seconds})

    def _work(self, command: Command) -> Event:
        match command:
            case SaveSnapshot():
                return self._save(command)
            case SearchLog():
                return self._search(command)
            case FetchTool():
                fetch_ahead(command.tool, self._sandbox, self._ended)
                return CommandDone(command=command)
            case ReadLog():
                return self._read_log(command)
            case RunCopy():
                return self._run_copy(command)
            case FetchSnapshot():
                return self._fetch(command)
            case WriteExtended():
                return self._extend(command)
            case RestoreSeed():
                return self._restore(command)
            case PutBack():
                return self._put_back(command)
            case _:
                assert isinstance(command, RemoveKept)
                return self._remove(command)

    def _read_copy(self, command: ReadCopy) -> Event:
        data, cluster_id, revision = self._sandbox / command.data_directory, "", 0
        with suppress(UnreadableLog, UnreadableDatabase):
            _, cluster_id = read_ids(data)
            revision = read_revision(data)
            return CopyRead(cluster_id=cluster_id, revision=revision, members=read_members(data))
        return CopyRead(cluster_id=cluster_id, revision=revision)

    # The running member

    def _save(self, command: SaveSnapshot) -> Event:
        gateway = Gateway(command.client_url, STATUS_WITHIN, tls_identity=self._tls_identity)
        before = gateway.status()
        path = self._sandbox / command.path
        self._room.need(before.db_size, command.room)
        data = self._sandbox / command.data_directory if command.data_directory else None
        saved = save_snapshot(
            command.client_url, path, before, command.user_token, self._tls_identity, data
        )
        after = gateway.status()
        if (before.revision, before.applied_index) != (after.revision, after.applied_index):
            raise NotInSandbox("the data changed while the snapshot was taken")
        snapshot = _as_told(saved, before.applied_index, command.path)
        return SnapshotSaved(generation=command.generation, of_copy=False, snapshot=snapshot)

    def _search(self, command: SearchLog) -> Event:
        data = self._sandbox / command.data_directory
        try:
            found = refused_entry(data) if command.v2_store else old_entry(data)
            if command.v2_store and not found and has_v2_keys(data):
                return LogSearched(obstacle="its v2 store has keys")
        except UnreadableLog as error:
            return LogSearched(obstacle=f"its log cannot be read: {error}")
        return LogSearched(
            obstacle=f"entry {found} of its log is a v2 API request" if found else ""
        )

    # The stopped member

    def _read_log(self, command: ReadLog) -> Event:
        data = self._sandbox / command.data_directory
        end = read_log_end(data)
        with suppress(UnreadableDatabase):
            end = evolve(end, revision=read_revision(data))
        return LogRead(end=end)

    def _run_copy(self, command: RunCopy) -> Event:
        data = self._sandbox / command.data_directory
        self._room.need(bytes_to_run(data, link=True), command.room)
        saved = snapshot_of_copy(
            self._programs,
            self._etcd,
            data,
            self._sandbox / command.copy_directory,
            command.name,
            self._sandbox / command.path,
            command.ports,
            command.tls,
            self._tls_identity,
            link=True,
        )
        snapshot = _as_told(saved, command.applied_index, command.path)
        return SnapshotSaved(generation=command.generation, of_copy=True, snapshot=snapshot)

    def _fetch(self, command: FetchSnapshot) -> Event:
        self._room.need(command.size, command.room)
        saved = download(command, self._sandbox, self._programs.go_on)
        return SnapshotSaved(generation=command.generation, of_copy=True, snapshot=saved)

    def _extend(self, command: WriteExtended) -> Event:
        # Imported here because it loads SQLite, which would slow down every member's start.
        from etcdmesos.adapters.sandbox.extension import bytes_needed, write_extended

        if not self._room.fits(bytes_needed(command), command.room):
            largest = max(command.order.largest, command.quota)
            command = evolve(command, order=evolve(command.order, largest=largest))
        self._room.need(bytes_needed(command), command.room)
        saved = write_extended(command, self._sandbox, self._programs.go_on)
        return SnapshotExtended(snapshot=saved)

    def _restore(self, command: RestoreSeed) -> Event:
        snapshot = self._sandbox / command.snapshot
        data, aside = self._sandbox / command.data_directory, self._sandbox / command.aside
        tool = obtain(command.tool, self._sandbox, self._cancelled)
        if (found := sha256_of(snapshot)) != command.sha256:
            raise NotInSandbox(f"{command.snapshot} is damaged: its SHA-256 is now {found}")
        size = snapshot.stat().st_size
        self._room.need(disk_needed_to_run(size), command.room)
        need_room(data.parent, disk_needed_to_run(size))
        if aside.exists():
            raise NotInSandbox(f"{command.aside} already exists")
        self._programs.go_on()
        move(data, aside)
        within = RESTORE_WITHIN + size / COPY_BYTES_PER_SECOND
        self._programs.run(tool, restore_arguments(command), within)
        unix_time = time.time()  # noqa: TID251 - it orders the seeds of different agents
        try:
            raise_index(data, seed_index(unix_time, known_indexes(snapshot, aside)))
        except (EtcdMesosError, OSError) as error:
            # A cluster whose clients need a restart is better than no cluster.
            log.warning("the raft index cannot be raised, so the seed starts at 1: %s", error)
            shutil.rmtree(data)
            self._programs.run(tool, restore_arguments(command), within)
        self._programs.go_on()
        data.chmod(0o700)
        return SeedRestored(generation=command.generation)

    def _put_back(self, command: PutBack) -> Event:
        data, aside = self._sandbox / command.data_directory, self._sandbox / command.aside
        failed = self._sandbox / command.failed
        if aside.exists():
            if data.exists():
                move(data, failed)
            move(aside, data)
        for path in command.remove:
            shutil.rmtree(self._sandbox / path, ignore_errors=True)
        return CommandDone(command=command)

    def _remove(self, command: RemoveKept) -> Event:
        for path in command.paths:
            remove(self._sandbox / path)
        if command.room.limit:
            self._room.make(NEW_LOG_BYTES, command.room)
        return CommandDone(command=command)


def _as_told(saved: Saved, applied_index: int, path: str) -> SavedSnapshot:
    return SavedSnapshot(
        sha256=saved.sha256,
        size=saved.size,
        revision=saved.revision,
        applied_index=applied_index,
        path=path,
    )


def restore_arguments(command: RestoreSeed) -> tuple[str, ...]:
    """For `etcdctl` of 3.4 and `etcdutl` since; only newer ones can bump revisions."""
    bump = (f"--bump-revision={command.bump_revision}", "--mark-compacted")
    return (
        "snapshot",
        "restore",
        command.snapshot,
        "--skip-hash-check",  # the executor has just checked the hash of the whole file
        f"--name={command.name}",
        f"--data-dir={command.data_directory}",
        f"--initial-cluster={command.name}={command.peer_url}",
        f"--initial-cluster-token={command.token}",
        f"--initial-advertise-peer-urls={command.peer_url}",
        *(bump if command.bump_revision else ()),
    )
