"""Prepares, starts, signals and probes an executor's etcd.

The executor's controller makes the decisions, and `child_process` manages the process.
"""

import errno
import os
import re
import shutil
import subprocess
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.etcd.gateway import Gateway
from etcdmesos.adapters.etcd.http import Deadline
from etcdmesos.adapters.etcd.spare_connection import SpareConnection
from etcdmesos.adapters.etcd.without_login import members_at_peer_url
from etcdmesos.adapters.processes.child_process import (
    CannotStart,
    ChildProcess,
    child_environment,
    describe_os_error,
    try_to_listen,
    with_bundled_loader,
)
from etcdmesos.adapters.sandbox.defrag_copies import deleting_failed_copies
from etcdmesos.adapters.sandbox.files import SandboxError, is_full
from etcdmesos.adapters.sandbox.own_data import (
    DataInaccessible,
    DataInUse,
    NoSuchData,
    log_damage,
    take_over,
)
from etcdmesos.errors import EtcdMesosError
from etcdmesos.etcd.versions import OLDEST_SUPPORTED, format_version
from etcdmesos.executor import commands as c
from etcdmesos.executor.events import (
    DataMissing,
    EtcdExited,
    EtcdPrepared,
    EtcdStarted,
    MemberProbed,
)
from etcdmesos.executor.holding import SNAPSHOT_FOLDER
from etcdmesos.loggers import get_logger
from etcdmesos.protocol.fixed_texts import DAMAGED_LOG_MESSAGE
from etcdmesos.protocol.member_spec import generation_of
from etcdmesos.protocol.sandbox import ASIDE
from etcdmesos.statemachine.file_sync import make_folder
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Command, CommandDone, CommandFailed, Event
from etcdmesos.statemachine.threads import OrderedWorker, Port

log = get_logger(__name__)


LOG_FILE = "etcd.log"
VERSION_TIMEOUT = 20.0
PEER_POLL_SECONDS = 0.01

_VERSION = re.compile(r"^etcd Version: *(\d+)\.(\d+)\.(\S+)", re.MULTILINE)


class EtcdProcess(Port):
    """A CommandPort for Prepare, StartEtcd and SignalEtcd.

    SignalEtcd completes at once, and StartEtcd within milliseconds after its wait for a peer.
    Prepare may wait up to `VERSION_TIMEOUT` seconds for `etcd --version`, which the constructor
    starts.
    """

    carries_out = (c.Prepare, c.StartEtcd, c.SignalEtcd)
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
        """Prepare to run `binary`, whose path is absolute or relative to the sandbox.

        etcd gets the file descriptors that `inherited` returns.  `tls_identity` is used to contact
        peers.
        """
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
        # Start now, so that the version is known by the time the agent delivers the task.
        self._child.do(self._read_version)

    def submit(self, command: Command, /) -> None:
        """Queue `command`, but send a signal at once: the queue is blocked while etcd runs."""
        if not isinstance(command, c.SignalEtcd):
            super().submit(command)
        elif self._child.signal(command.run, command.signal):
            self._post(CommandDone(command=command))
        else:
            self._post(CommandFailed(command=command, reason="etcd has already exited"))

    def _read_version(self) -> None:
        """Store etcd's version, or else the error, which the Prepare command then raises."""
        try:
            self._version = etcd_version(self._binary)
        except CannotStart as error:
            self._version = error

    def _carry_out(self, command: Command, /) -> Event:
        if isinstance(command, c.Prepare):
            return self._prepare(command)
        assert isinstance(command, c.StartEtcd)
        return self._run(command)

    def _prepare(self, command: c.Prepare) -> Event:
        """Prepare etcd's ports and data directory, and report its version and memory limit."""
        if isinstance(self._version, CannotStart):
            raise self._version  # It holds the error if the version could not be read.
        try:
            listens_on = prepare(command, self._sandbox)
        except NoSuchData as error:
            return DataMissing(reason=str(error))
        shutil.rmtree(self._sandbox / c.PREPARED_FOLDER, ignore_errors=True)  # an earlier task's
        return EtcdPrepared(
            version=self._version,
            memory=enforced_memory(),
            listens_on=listens_on,
            kept=_reseed_leftovers(self._sandbox),
        )

    def _run(self, command: c.StartEtcd) -> Event:
        """Run etcd until it exits.  Post EtcdStarted, and return EtcdExited."""

        def started(pid: int) -> None:
            self._post(EtcdStarted(run=command.run, pid=pid))

        data = _data_directory(self._sandbox, command)
        if command.needs_data and (damage := log_damage(data)):
            raise CannotStart(f"{DAMAGED_LOG_MESSAGE}: {damage}")
        if command.needs_data and not _may_have_log(data):
            return EtcdExited(run=command.run, wait_status=0, log_tail="", data_kept=False)
        if command.after is not None:
            _wait_for_peer(command.after, self._tls_identity)
        # The Go runtime collects garbage more often as it approaches this limit.
        variables = {"GOMEMLIMIT": str(command.memory)} if command.memory else {}
        with deleting_failed_copies(data):
            result = self._child.run(
                command.run, [self._binary, *command.arguments], started, variables
            )
        return EtcdExited(
            run=command.run,
            wait_status=result.wait_status,
            log_tail=result.log_tail,
            data_kept=_may_have_log(data),
            disk_full=is_full(data),
        )


def _wait_for_peer(peer: c.AwaitedPeer, tls_identity: IdentityProvider | None) -> None:
    """Delay etcd's start until `peer` responds, but for at most `peer.seconds`."""
    deadline = Deadline.from_now(peer.seconds)
    while time.monotonic() < deadline.until:
        with suppress(EtcdMesosError, ValueError):
            members_at_peer_url(peer.url, deadline, tls_identity)
            return
        time.sleep(PEER_POLL_SECONDS)
    log.info("starting etcd although a peer does not answer yet", extra={"peer": peer.url})


def _reseed_leftovers(sandbox: Path) -> tuple[str, ...]:
    """Return the relative paths of the snapshots and data from earlier reseeds, oldest first."""
    leftovers = (*sandbox.glob(f"{SNAPSHOT_FOLDER}/*/*"), *sandbox.glob(f"{ASIDE}/*"))
    paths = sorted(str(path.relative_to(sandbox)) for path in leftovers)
    return tuple(sorted(filter(generation_of, paths), key=generation_of))


def _data_directory(sandbox: Path, command: c.StartEtcd) -> Path:
    prefix = "--data-dir="
    argument = next((a for a in command.arguments if a.startswith(prefix)), prefix)
    return sandbox / argument.removeprefix(prefix)


def _may_have_log(data_directory: Path) -> bool:
    """Return False only if the write-ahead log is certainly missing, not just unreadable."""
    try:
        return any(name.endswith(".wal") for name in os.listdir(data_directory / "member/wal"))
    except OSError as error:
        return not isinstance(error, FileNotFoundError | NotADirectoryError)


def prepare(command: c.Prepare, sandbox: Path) -> str:
    """Check that the ports are free, and create the data directory or take over existing data.

    Return the address to listen on, or "" for `command.host`.  Raises CannotStart and NoSuchData.
    """
    directory = sandbox / command.data_directory
    listens_on = _listen_address_behind_nat(command.host)
    if command.own_data is None:
        _create_data_directory(directory, command)
    for port in command.ports:
        _check_port_free(listens_on or command.host, port)
    if command.own_data is not None:
        _take_over(command.own_data, sandbox, directory)
    return listens_on


def _take_over(old_data: c.OwnData, sandbox: Path, directory: Path) -> None:
    """Move the data of the member's earlier task to `directory`.

    Raises CannotStart and NoSuchData.
    """
    try:
        take_over(old_data, sandbox, directory)
    except (DataInUse, DataInaccessible, SandboxError) as error:
        raise CannotStart(f"the member's data cannot be taken over: {error}") from error
    except OSError as error:
        # On a persistent volume, the path leads through a link in the sandbox.
        path = os.path.realpath(error.filename or directory)
        advice = " (its owner must be -mesos-user)" if isinstance(error, PermissionError) else ""
        raise CannotStart(
            f"the member's data cannot be taken over: {describe_os_error(error)}{advice}: {path}"
        ) from error


def _create_data_directory(directory: Path, command: c.Prepare) -> None:
    """Create an empty data directory, and check that its disk has space for the quota."""
    try:
        make_folder(directory.parent)
        make_folder(directory, 0o700)
        if any(directory.iterdir()):
            raise CannotStart(f"the data directory {command.data_directory} is not empty")
        # etcd warns about any wider permissions, so set them regardless of the umask.
        directory.chmod(0o700)
        disk = os.statvfs(directory)
    except OSError as error:
        raise CannotStart(
            f"the data directory {command.data_directory}: {describe_os_error(error)}"
        ) from error
    if (free := disk.f_bavail * disk.f_frsize) < command.room_bytes:
        raise CannotStart(
            f"the disk has {free >> 20} MiB free, but the quota is {command.room_bytes >> 20} MiB"
        )


def _listen_address_behind_nat(host: str) -> str:
    """Return the agent's listen address if `host` is not a local address, or else "".

    Behind NAT, `host` is the agent's --advertise_ip, which etcd cannot bind.
    """
    try:
        try_to_listen(host, 0)
    except OSError as error:
        if error.errno == errno.EADDRNOTAVAIL:
            return os.environ.get("LIBPROCESS_IP", "0.0.0.0")  # noqa: S104 - as Mesos does
    return ""


def _check_port_free(host: str, port: int) -> None:
    try:
        try_to_listen(host, port)
    except OSError as error:
        raise CannotStart(f"cannot listen on {host}:{port}: {describe_os_error(error)}") from error


OWN_CGROUPS_FILE = Path("/proc/self/cgroup")
CGROUP_ROOT = Path("/sys/fs/cgroup")
UNLIMITED = 1 << 60
"""A value above any real memory size.  Without a limit, the kernel reports an even higher one."""


def enforced_memory(cgroups_file: Path = OWN_CGROUPS_FILE, cgroup_root: Path = CGROUP_ROOT) -> int:
    """Return this process's cgroup (v1 or v2) memory limit in bytes, or 0 if none is known."""
    with suppress(OSError):
        for line in cgroups_file.read_text().splitlines():
            _, controllers, path = line.split(":", 2)
            if "memory" in controllers.split(","):
                return _lowest_cgroup_limit(cgroup_root / "memory", path, "memory.limit_in_bytes")
            if not controllers and (cgroup_root / "cgroup.controllers").exists():
                return _lowest_cgroup_limit(cgroup_root, path, "memory.max")
    return 0


def _lowest_cgroup_limit(root: Path, path: str, limit_file: str) -> int:
    """Return the lowest limit of the cgroup at `path` and its ancestors, or 0 for none."""
    group = root / path.lstrip("/")
    limits = [UNLIMITED]
    for cgroup in (group, *group.parents):
        with suppress(OSError, ValueError):
            limits.append(int((cgroup / limit_file).read_text()))  # "max" means no limit
        if cgroup == root:
            break
    lowest = min(limits)
    return lowest if lowest < UNLIMITED else 0


def etcd_version(binary: str) -> str:
    """Return the version of `binary`.  Raises CannotStart if it is not etcd, or is too old."""
    if not os.path.isfile(binary):
        raise CannotStart(f"there is no etcd at {binary}")
    if not os.access(binary, os.X_OK):
        raise CannotStart(f"the etcd binary {binary} is not executable")
    try:
        result = subprocess.run(
            with_bundled_loader([binary, "--version"]),
            env=child_environment(os.environ),
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=VERSION_TIMEOUT,
            check=False,
        )
    except (OSError, subprocess.SubprocessError) as error:
        raise CannotStart(f"{binary} --version: {describe_os_error(error)}") from error
    match = _VERSION.search(result.stdout.decode(errors="replace"))
    if match is None:
        raise CannotStart(f"{binary} is not etcd: unexpected output from --version")
    version = f"{match[1]}.{match[2]}.{match[3]}"
    if (int(match[1]), int(match[2])) < OLDEST_SUPPORTED[:2]:
        oldest = format_version(OLDEST_SUPPORTED[:2])
        raise CannotStart(f"etcd {version} is too old: {oldest} or newer is needed")
    return version


PROBE_TIMEOUT = 2.0
CLOSE_TIMEOUT = 2.5


class MemberProbe(Port):
    """A CommandPort for ProbeMember.

    A probe takes at most five times `PROBE_TIMEOUT` seconds, plus name resolution.
    """

    carries_out = (c.ProbeMember,)
    harmless = carries_out
    process = "executor"
    close_seconds = CLOSE_TIMEOUT

    def __init__(self, post: Post[Event], tls_identity: IdentityProvider | None = None) -> None:
        super().__init__(post, OrderedWorker("member-probe"))
        self._tls_identity = tls_identity
        self._spare = SpareConnection()

    def close(self) -> None:
        """Wait for the probe in progress, and close the spare connection."""
        super().close()
        self._spare.close()

    def _carry_out(self, command: Command) -> Event:
        assert isinstance(command, c.ProbeMember)
        url = command.client_url
        gateway = Gateway(url, PROBE_TIMEOUT, tls_identity=self._tls_identity, needs_alarms=False)
        return MemberProbed(run=command.run, health=self._spare.probe(gateway))
