"""Runs real etcd processes for tests, on free loopback ports, and kills them by process ID.

The binaries lie in `.cache/etcd/<version>/` (`make etcd` puts them there);
ETCD_MESOS_TEST_ETCD names another folder of that form.  Nothing here is used by the package.
"""

import http.client
import os
import re
import shutil
import signal
import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from etcdmesos.adapters.etcd.gateway import Gateway, GatewayError
from etcdmesos.adapters.etcd.http import Deadline, send_request
from etcdmesos.etcd.members import MemberHealth
from tests.support.fetching import PROJECT, fetched, missing_server
from tests.support.free_ports import free_port
from tests.support.waiting import LIMIT, TimedOut, until

_FOLDER_OVERRIDE = os.environ.get("ETCD_MESOS_TEST_ETCD")
STORE = Path(_FOLDER_OVERRIDE or PROJECT / ".cache" / "etcd")
VERSIONS = tuple((STORE / version).resolve().name for version in ("3.4.23", "3.5.30"))
"""These are links to later patch releases once Debian has replaced them."""
REQUEST_TIMEOUT = 30.0
"""The timeout of one request, in seconds, for tests that are not about timing."""


def timeouts(seconds: float) -> tuple[str, str]:
    """Return flags that make etcdctl time out after `seconds`, instead of 2 s and 5 s."""
    return f"--dial-timeout={seconds:g}s", f"--command-timeout={seconds:g}s"


ETCDCTL_TIMEOUT_FLAGS = timeouts(REQUEST_TIMEOUT)


def binary(version: str, name: str = "etcd") -> Path:
    """Return the path of etcd, etcdctl or (from 3.5) etcdutl, and download it if necessary.

    If that fails, `missing_server` ends the test.
    """
    path = STORE / version / name
    if not path.exists() and not _FOLDER_OVERRIDE:
        fetched("--no-substitute", version, script="packaging/fetch_etcd.py")
    if not path.exists():
        missing_server(f"{path} does not exist")
    return path


def make_run_version() -> str:
    """Return the version of the etcd that `make run` uses, which may be a substitute."""
    return "default" if (STORE / "default").exists() else VERSIONS[-1]


def etcdctl(version: str, endpoints: str, *arguments: str, user: str = "") -> str:
    """Run etcdctl as `user` (name:password), and return its output.  An error fails the test."""
    command = [
        str(binary(version, "etcdctl")),
        f"--endpoints={endpoints}",
        *ETCDCTL_TIMEOUT_FLAGS,
        *arguments,
    ]
    result = subprocess.run(
        [*command, *([f"--user={user}"] if user else [])],
        capture_output=True,
        text=True,
        env={"ETCDCTL_API": "3"},
        timeout=LIMIT,
    )
    if result.returncode:
        failure = (
            TimedOut if "context deadline exceeded" in result.stderr else pytest.fail.Exception
        )
        raise failure(f"etcdctl {arguments[0]}: {result.stderr}")
    return result.stdout


def enable_users(version: str, endpoints: str, root: str, *flags: str) -> None:
    """Create the user `root` (name:password) with its role, and enable authentication.

    `flags` are passed to etcdctl.
    """
    name = root.partition(":")[0]
    for command in (f"user add {root}", f"role add {name}", f"user grant-role {name} {name}"):
        etcdctl(version, endpoints, *flags, *command.split())
    etcdctl(version, endpoints, *flags, "auth", "enable")


def wait_until_idle(client_url: str) -> None:
    """Wait until the only member of a cluster has nothing more to apply.

    etcd acknowledges a write before its status shows the entry as applied.  A new cluster also
    writes its version to the log, which can be seconds after it starts to serve.
    """
    gateway = Gateway(client_url, REQUEST_TIMEOUT)

    def applied_all() -> bool:
        status = gateway.status()
        return status.applied_index == status.commit_index

    until(gateway.cluster_version, "etcd has a cluster version", ignoring=(GatewayError,))
    until(applied_all, "etcd has applied every committed entry")


class EtcdProcess:
    """One member: its URLs, its data directory, and the process while it runs."""

    def __init__(self, version: str, name: str, folder: Path) -> None:
        self.name = name
        self.version = version
        self.folder = folder / name
        self.client_url = f"http://127.0.0.1:{free_port()}"
        self.peer_url = f"http://127.0.0.1:{free_port()}"
        self.listen_peer_url = ""
        """The URL at which etcd really listens, if peers connect through a relay."""
        self.process: subprocess.Popen[bytes] | None = None

    def start(
        self,
        initial_cluster: str,
        *,
        state: str = "new",
        options: tuple[str, ...] = (),
        max_files: int = 0,
    ) -> None:
        """Start the process; returns before it serves."""
        self.folder.mkdir(parents=True, exist_ok=True)
        # setpriv asks the kernel to kill etcd if the test's process dies without clean-up.
        command = [
            *(("prlimit", f"--nofile={max_files}") if max_files else ()),
            *("setpriv", "--pdeathsig", "KILL", str(binary(self.version))),
            *("--name", self.name, "--data-dir", str(self.folder / "data")),
            *("--listen-client-urls", self.client_url, "--advertise-client-urls", self.client_url),
            *("--listen-peer-urls", self.listen_peer_url or self.peer_url),
            *("--initial-advertise-peer-urls", self.peer_url),
            *("--initial-cluster", initial_cluster, "--initial-cluster-state", state),
            *("--logger", "zap", "--log-level", "warn", "--bcrypt-cost", "4", *options),
        ]
        with open(self.folder / "log", "ab") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=log)

    def signal(self, number: signal.Signals) -> None:
        """Send a signal.  After SIGSTOP, wait until all threads have stopped and cannot answer."""
        assert self.process is not None
        self.process.send_signal(number)
        if number == signal.SIGSTOP:
            os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def kill(self) -> None:
        """Kill the process if there is one, and keep its data."""
        if self.process is not None:
            self.process.kill()
            self.process.wait()
            self.process = None

    @property
    def running(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def serves_peers(self) -> bool:
        """Return whether the member answers its peers, which it does before it serves clients.

        A new member queries each listening peer in turn, for up to a second each, before it answers
        queries itself.  Members that start together lose that second at least once.  Starting each
        as soon as the previous one answers avoids the delay.
        """
        host = self.peer_url.removeprefix("http://")
        with closing(http.client.HTTPConnection(host, timeout=0.5)) as connection:
            try:
                connection.request("GET", "/members")
                return connection.getresponse().status == 200
            except OSError, http.client.HTTPException:
                return False

    def status(self) -> MemberHealth:
        """Return the member's status, with a long timeout.  Raises GatewayError."""
        return Gateway(self.client_url, REQUEST_TIMEOUT).status()

    def leader(self) -> str:
        """Return the leader's ID according to this member, or "" if it has none or is silent."""
        try:
            return self.status().leader
        except GatewayError:
            return ""

    def member_id(self) -> str:
        return self.status().member_id

    def log(self) -> str:
        """Return etcd's log, which is empty before the first start."""
        path = self.folder / "log"
        return path.read_text(errors="replace") if path.exists() else ""


class EtcdCluster:
    """The members of one cluster.  `options` are passed to every etcd."""

    def __init__(self, version: str, folder: Path, *options: str) -> None:
        self.version = version
        self.folder = folder
        self.options = options
        self.members: list[EtcdProcess] = []

    def new_member(self) -> EtcdProcess:
        return EtcdProcess(self.version, f"m{len(self.members)}", self.folder)

    def start(self, size: int) -> None:
        """Bootstrap `size` members, and wait until each knows a leader."""
        for _ in range(size):
            self.members.append(self.new_member())
        initial = ",".join(f"{m.name}={m.peer_url}" for m in self.members)
        for member in self.members:
            member.start(initial, options=self.options)
            until(member.serves_peers, f"{member.name} answers its peers")
        for member in self.members:
            until(member.leader, f"{member.name} serves: {member.log()[-500:]}")

    def add_learner(self) -> EtcdProcess:
        """Add and start a learner, and return it once it knows a leader."""
        new = self.new_member()
        Gateway(self.members[0].client_url, REQUEST_TIMEOUT).add_learner([new.peer_url])
        self.members.append(new)
        initial = ",".join(f"{m.name}={m.peer_url}" for m in self.members)
        new.start(initial, state="existing", options=self.options)
        until(new.leader, f"{new.name} serves: {new.log()[-500:]}")
        return new

    def leading(self) -> EtcdProcess:
        """Return the leader, according to the first running member that knows one."""
        ids = {m.member_id(): m for m in self.members if m.process}
        return ids[next(leader for m in ids.values() if (leader := m.leader()))]

    def close(self) -> None:
        """Kill every member and remove the data."""
        for member in self.members:
            member.kill()
            # Shown only for a test that fails.
            print(f"{member.name} last log lines:", *member.log().splitlines()[-10:], sep="\n")
        shutil.rmtree(self.folder, ignore_errors=True)


@contextmanager
def etcd_cluster(version: str, size: int, folder: Path, *options: str) -> Iterator[EtcdCluster]:
    """Run a cluster during the block.  Then kill its members, and delete `folder`."""
    cluster = EtcdCluster(version, folder, *options)
    try:
        cluster.start(size)
        yield cluster
    finally:
        cluster.close()


def health_request_count(client_url: str) -> int:
    """Return how often the member has answered /health, /readyz or /livez.

    With authentication, etcd keeps a root token for each of these requests.
    """
    metrics = send_request(client_url, "/metrics", Deadline.from_now(REQUEST_TIMEOUT)).body
    counts = re.findall(rb"(?m)^etcd_server_health\S* (\d+)", metrics)
    assert counts
    return sum(map(int, counts))
