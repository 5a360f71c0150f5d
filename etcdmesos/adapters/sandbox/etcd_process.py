"""The etcd of an executor: prepared, started, signalled, and asked how it is.

Nothing is decided here.  How a child process is kept is in `child_process`.
"""

from __future__ import annotations

import errno
import os
import re
import subprocess
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.etcd.gateway import Gateway
from etcdmesos.adapters.etcd.http import Deadline
from etcdmesos.adapters.etcd.without_login import members_at
from etcdmesos.adapters.processes.child_process import (
    CannotStart,
    ChildProcess,
    environment,
    reason_of,
    through_loader,
    try_to_listen,
)
from etcdmesos.adapters.sandbox.files import NotInSandbox, is_full
from etcdmesos.adapters.sandbox.own_data import DataInUse, DataOutOfSight, NoSuchData, take_over
from etcdmesos.errors import EtcdMesosError
from etcdmesos.etcd.versions import OLDEST_SUPPORTED, format_version
from etcdmesos.executor.commands import (
    AwaitedPeer,
    OwnData,
    Prepare,
    ProbeMember,
    SignalEtcd,
    StartEtcd,
)
from etcdmesos.executor.events import (
    DataMissing,
    EtcdExited,
    EtcdPrepared,
    EtcdStarted,
    MemberProbed,
)
from etcdmesos.executor.holding import FOLDER
from etcdmesos.loggers import get_logger
from etcdmesos.protocol.member_spec import generation_of
from etcdmesos.protocol.sandbox import ASIDE
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Command, CommandDone, CommandFailed, Event
from etcdmesos.statemachine.threads import OrderedWorker, Port

log = get_logger(__name__)


LOG_FILE = "etcd.log"
VERSION_WITHIN = 20.0
ASK_PEER_EVERY = 0.01

_VERSION = re.compile(r"^etcd Version: *(\d+)\.(\d+)\.(\S+)", re.MULTILINE)


class EtcdProcess(Port):
    """A CommandPort for Prepare, StartEtcd and SignalEtcd.

    SignalEtcd ends at once, and StartEtcd within milliseconds after its wait for a peer.  Prepare
    ends within `VERSION_WITHIN` seconds: etcd is asked for its version as soon as there is this
    port.
    """

    carries_out = (Prepare, StartEtcd, SignalEtcd)
    harmless = carries_out
    expected = (CannotStart,)
    process = "executor"

    def __init__(
        self,
        post: Post[Event],
        *,
        sandbox: Path,
        binary: str,
        inherited: Callable[[], Sequence[int]] = tuple,
        tls_identity: IdentityProvider | None = None,
    ) -> None:
        """`binary` is a path, relative to the sandbox if it is not absolute; `inherited` as in
        ChildProcess.  `tls_identity` is for peers with TLS."""
        self._child = ChildProcess(
            "etcd", folder=sandbox, log_file=sandbox / LOG_FILE, inherited=inherited
        )
        super().__init__(post, self._child)
        self._sandbox = sandbox
        self._tls_identity = tls_identity
        self._binary = str(sandbox / binary)
        self._version: str | CannotStart = CannotStart(
            "etcd's version could not be read: see the executor's log"
        )
        # At once: by the time that an agent has handed us the task, it has answered.
        self._child.do(self._ask_version)

    def submit(self, command: Command, /) -> None:
        """Begin `command`.  Returns at once."""
        if not isinstance(command, SignalEtcd):
            super().submit(command)
        elif self._child.signal(command.run, command.signal):
            self._post(CommandDone(command=command))
        else:
            self._post(CommandFailed(command=command, reason="etcd has already exited"))

    def _ask_version(self) -> None:
        try:
            self._version = etcd_version(self._binary)
        except CannotStart as error:
            self._version = error

    def _carry_out(self, command: Command, /) -> Event:
        if isinstance(command, Prepare):
            return self._prepare(command)
        assert isinstance(command, StartEtcd)
        return self._run(command)

    def _prepare(self, command: Prepare) -> Event:
        if isinstance(self._version, CannotStart):
            raise self._version
        try:
            listens_on = prepare(command, self._sandbox)
        except NoSuchData as error:
            return DataMissing(reason=str(error))
        return EtcdPrepared(
            version=self._version,
            memory=enforced_memory(),
            listens_on=listens_on,
            kept=_kept(self._sandbox),
        )

    def _run(self, command: StartEtcd) -> Event:
        def started(pid: int) -> None:
            self._post(EtcdStarted(run=command.run, pid=pid))

        if command.after is not None:
            _wait_for(command.after, self._tls_identity)
        # etcd's runtime collects garbage more often when it comes near this.
        limit = {"GOMEMLIMIT": str(command.memory)} if command.memory else {}
        ended = self._child.run(command.run, [self._binary, *command.arguments], started, limit)
        data = _data_directory(self._sandbox, command)
        return EtcdExited(
            run=command.run,
            wait_status=ended.wait_status,
            log_tail=ended.log_tail,
            data_kept=_may_have_log(data),
            disk_full=is_full(data),
        )


def _wait_for(peer: AwaitedPeer, tls_identity: IdentityProvider | None) -> None:
    """Return when `peer` answers, or when the time is up."""
    deadline = Deadline.of(peer.seconds)
    while time.monotonic() < deadline.until:
        with suppress(EtcdMesosError, ValueError):
            members_at(peer.url, deadline, tls_identity)
            return
        time.sleep(ASK_PEER_EVERY)
    log.info("starting etcd although a peer does not answer yet", extra={"peer": peer.url})


def _kept(sandbox: Path) -> tuple[str, ...]:
    """What earlier reseeds left, by its path in the sandbox."""
    found = (*sandbox.glob(f"{FOLDER}/*/*"), *sandbox.glob(f"{ASIDE}/*"))
    paths = sorted(str(path.relative_to(sandbox)) for path in found)
    return tuple(sorted(filter(generation_of, paths), key=generation_of))


def _data_directory(sandbox: Path, command: StartEtcd) -> Path:
    option = "--data-dir="
    found = next((a for a in command.arguments if a.startswith(option)), option)
    return sandbox / found.removeprefix(option)


def _may_have_log(data_directory: Path) -> bool:
    """False only if the write-ahead log is certainly missing: a read error may pass."""
    try:
        return any(name.endswith(".wal") for name in os.listdir(data_directory / "member/wal"))
    except OSError as error:
        return not isinstance(error, FileNotFoundError | NotADirectoryError)


def prepare(command: Prepare, sandbox: Path) -> str:
    """Make the data directory, and see that there is room and that the ports are free; or take the
    member's own data over.

    Returns the address to listen on, if that is not `command.host`.  Raises CannotStart and
    NoSuchData.
    """
    directory, listens_on = sandbox / command.data_directory, _behind_nat(command.host)
    if command.own_data is None:
        _make(directory, command)
    for port in command.ports:
        _refuse_port_in_use(listens_on or command.host, port)
    if command.own_data is not None:
        _take_over(command.own_data, sandbox, directory)
    return listens_on


def _take_over(own: OwnData, sandbox: Path, directory: Path) -> None:
    try:
        take_over(own, sandbox, directory)
    except (DataInUse, DataOutOfSight, NotInSandbox) as error:
        raise CannotStart(f"the member's data cannot be taken over: {error}") from error
    except OSError as error:
        raise CannotStart(
            f"the member's data in {own.sandbox} cannot be taken over: {reason_of(error)}"
        ) from error


def _make(directory: Path, command: Prepare) -> None:
    try:
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        if any(directory.iterdir()):
            raise CannotStart(f"the data directory {command.data_directory} is not empty")
        # etcd warns of anything more open, whatever the umask was.
        directory.chmod(0o700)
        room = os.statvfs(directory)
    except OSError as error:
        raise CannotStart(
            f"the data directory {command.data_directory}: {reason_of(error)}"
        ) from error
    if (free := room.f_bavail * room.f_frsize) < command.room_bytes:
        raise CannotStart(
            f"the disk has {free >> 20} MiB free, but the quota is {command.room_bytes >> 20} MiB"
        )


def _behind_nat(host: str) -> str:
    """The address to listen on where `host` is none of this machine's, but what its agent has as
    --advertise_ip: that on which the agent listens.  "" elsewhere."""
    try:
        try_to_listen(host, 0)
    except OSError as error:
        if error.errno == errno.EADDRNOTAVAIL:
            return os.environ.get("LIBPROCESS_IP", "0.0.0.0")  # noqa: S104 - as Mesos does
    return ""


def _refuse_port_in_use(host: str, port: int) -> None:
    try:
        try_to_listen(host, port)
    except OSError as error:
        raise CannotStart(f"cannot listen on {host}:{port}: {reason_of(error)}") from error


OF_SELF = Path("/proc/self/cgroup")
MOUNTED = Path("/sys/fs/cgroup")
UNLIMITED = 1 << 60
"""More than any machine has; what the kernel says without a limit is above it."""


def enforced_memory(of_self: Path = OF_SELF, mounted: Path = MOUNTED) -> int:
    """Bytes; 0 where nothing is enforced, or nobody can tell."""
    with suppress(OSError):
        for line in of_self.read_text().splitlines():
            _, kinds, path = line.split(":", 2)
            if "memory" in kinds.split(","):
                return _least(mounted / "memory", path, "memory.limit_in_bytes")
            if not kinds and (mounted / "cgroup.controllers").exists():
                return _least(mounted, path, "memory.max")
    return 0


def _least(root: Path, path: str, name: str) -> int:
    """Of the group at `path` below `root` and those that it is in, as each of them holds."""
    group = root / path.lstrip("/")
    limits = [UNLIMITED]
    for one in (group, *group.parents):
        with suppress(OSError, ValueError):
            limits.append(int((one / name).read_text()))  # "max" is none
        if one == root:
            break
    least = min(limits)
    return least if least < UNLIMITED else 0


def etcd_version(binary: str) -> str:
    """What `etcd --version` says.  Raises CannotStart if it is no etcd, or too old a one."""
    if not os.path.isfile(binary):
        raise CannotStart(f"there is no etcd at {binary}")
    if not os.access(binary, os.X_OK):
        raise CannotStart(f"the etcd binary {binary} is not executable")
    try:
        said = subprocess.run(
            through_loader([binary, "--version"]),
            env=environment(os.environ),
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=VERSION_WITHIN,
            check=False,
        )
    except (OSError, subprocess.SubprocessError) as error:
        raise CannotStart(f"{binary} --version: {reason_of(error)}") from error
    match = _VERSION.search(said.stdout.decode(errors="replace"))
    if match is None:
        raise CannotStart(f"{binary} is not etcd: unexpected output from --version")
    version = f"{match[1]}.{match[2]}.{match[3]}"
    if (int(match[1]), int(match[2])) < OLDEST_SUPPORTED[:2]:
        oldest = format_version(OLDEST_SUPPORTED[:2])
        raise CannotStart(f"etcd {version} is too old: {oldest} or newer is needed")
    return version


PROBE_WITHIN = 2.0
CLOSE_WITHIN = 2.5


class MemberProbe(Port):
    """A CommandPort for ProbeMember.

    It ends within twice `PROBE_WITHIN` seconds; resolving a host name comes on top.
    """

    carries_out = (ProbeMember,)
    harmless = carries_out
    process = "executor"
    close_seconds = CLOSE_WITHIN

    def __init__(self, post: Post[Event], tls_identity: IdentityProvider | None = None) -> None:
        """`tls_identity` is for members with TLS."""
        super().__init__(post, OrderedWorker("member-probe"))
        self._tls_identity = tls_identity

    def _carry_out(self, command: Command) -> Event:
        assert isinstance(command, ProbeMember)
        gateway = Gateway(command.client_url, PROBE_WITHIN, tls_identity=self._tls_identity)
        return MemberProbed(run=command.run, health=gateway.probe())
