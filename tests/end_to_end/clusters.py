"""A real cluster, as its operator and its clients see it.

with running_cluster(tmp_path, "-member-timeout=10", size=5) as cluster:
    cluster.etcdctl("put", "key", "value")
    cluster.destroy("etcd-1")
    cluster.wait_until_healthy(without=["etcd-1"])
"""

import json
import os
import signal
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Self

from etcdmesos.adapters.certificates.identity import IdentityProvider
from tests.end_to_end.credentials import ROOT, Certificates, token_flag
from tests.end_to_end.schedulers import (
    SLOW_POLL_SECONDS,
    VERSION,
    SchedulerProcess,
    Stand,
    running_stand,
    wait_until_healthy,
)
from tests.end_to_end.stand import (
    PRESENT_MESOS,
    destroy_members,
    etcd_mesos_local,
    etcd_process,
    executor_process,
    read_mesos_addresses,
    until,
)
from tests.end_to_end.writer import Writer, connect_client
from tests.support import real_etcd
from tests.support.real_etcd import binary


class RealCluster:
    """One etcd cluster on a `Stand`, and its current scheduler."""

    def __init__(
        self,
        stand: Stand,
        *flags: str,
        name: str = "mycluster",
        size: int = 3,
        version: str = VERSION,
        tls: Certificates | None = None,
    ) -> None:
        """Prepare the cluster without starting it.  Every scheduler gets `flags`."""
        self.stand = stand
        self.folder = stand.folder
        self.name = name
        self.size = size
        self.version = version
        self.tls = tls
        self.flags = (
            f"-cluster-name={name}",
            f"-cluster-size={size}",
            f"-etcd-bin={binary(version)}",
            token_flag(stand.folder),
            *(tls.scheduler_flags if tls else ()),
            *flags,
        )
        self.scheduler: Any = None
        self.user = ""
        """The name:password with which clients log in."""
        self.urls: dict[str, str] = {}
        """The client URL of each member, when `wait_until_healthy` last returned."""
        self.first_generation = 0
        self.writers: list[Writer] = []

    # The scheduler

    def restart_scheduler(self, *flags: str, **options: Any) -> None:
        """Kill the scheduler, if any, and start another.  `options` go to `start_scheduler`."""
        if self.scheduler is not None:
            self.scheduler.kill()
        self.scheduler = self.stand.start_scheduler(*self.flags, *flags, **options)

    def start(self, *flags: str, **options: Any) -> Self:
        """Start or restart the scheduler, and wait until the cluster is healthy."""
        self.restart_scheduler(*flags, **options)
        self.wait_until_healthy()
        return self

    def ctl(self, *arguments: str, **options: Any) -> str:
        return self.scheduler.ctl(*arguments, **options)

    def ctl_json(self, *arguments: str) -> Any:
        return json.loads(self.ctl(*arguments, "-output=json"))

    def stats(self) -> dict[str, Any]:
        return self.scheduler.stats()

    def members(self) -> dict[str, dict[str, Any]]:
        return {member["name"]: member for member in self.stats()["members"]}

    def members_with_reason(self, reason: str) -> list[str]:
        """Return the names of the members that /stats lists under the code `reason`."""
        details = [entry["about"] for entry in self.stats()["reasons"] if entry["reason"] == reason]
        return [name for about in details for name in about.get("members", [about.get("member")])]

    def wait_until_healthy(self, without: Collection[str] = ()) -> dict[str, Any]:
        """Wait until the cluster is healthy and has no member in `without`.  Return /stats."""
        stats = wait_until_healthy(self.scheduler, without)
        self.urls = {member["name"]: member["clientURL"] for member in stats["members"]}
        self.first_generation = self.first_generation or stats["generation"]
        return stats

    def wait_for_phase(self, phase: str) -> None:
        until(lambda: self.stats()["phase"] == phase, f"the cluster is {phase}", SLOW_POLL_SECONDS)

    def backups(self) -> dict[str, Any]:
        return self.stats()["backups"]

    def back_up(self) -> str:
        """Take a backup, and return its name.

        Waits for the automatic first backup beforehand, because that may lack the latest writes.
        """
        count = until(lambda: self.backups()["count"], "the first backup", SLOW_POLL_SECONDS)
        self.ctl("backup", "now")
        until(lambda: self.backups()["count"] > count, "another backup", SLOW_POLL_SECONDS)
        return self.backups()["newest"]["name"]

    # Clients

    @property
    def identity(self) -> IdentityProvider | None:
        return self.tls.identity(self.name) if self.tls else None

    def endpoints(self, *members: str) -> list[str]:
        """Return the client URLs of `members`, or by default of all serving members."""
        return [self.urls[name] for name in members] or until(
            lambda: [m["clientURL"] for m in self.members().values() if m["serving"]],
            "a member serves",
        )

    def etcdctl(
        self, *arguments: str, through: Collection[str] = (), user: str | None = None
    ) -> str:
        """Run etcdctl, which must succeed, and return its output.  `through` selects members."""
        endpoints = ",".join(self.endpoints(*through))
        user = self.user if user is None else user
        return real_etcd.etcdctl(self.version, endpoints, *self._tls_flags, *arguments, user=user)

    def value(self, key: str) -> str:
        """Read the key with etcdctl.  Return "" if it does not exist."""
        return self.etcdctl("get", key, "--print-value-only").strip()

    def enable_users(self, root: str = ROOT) -> None:
        real_etcd.enable_users(self.version, ",".join(self.endpoints()), root, *self._tls_flags)
        self.user = root

    @property
    def _tls_flags(self) -> tuple[str, ...]:
        return self.tls.etcdctl_flags if self.tls else ()

    def client(self, *members: str) -> Any:
        """Return a python-etcd3 client, to be used in a `with` statement."""
        return connect_client(self.endpoints(*members), self.user, self.identity)

    def writing(self, *members: str, **options: Any) -> Writer:
        """Return a `Writer` that rotates through `members`, or by default through all members."""
        options = {"user": self.user, "writes_per_connection": 1, **options}
        writer = Writer(self.endpoints(*members or self.urls), identity=self.identity, **options)
        self.writers.append(writer)
        return writer

    # Processes and faults

    def etcd_pid(self, member: str) -> int:
        """Return the PID of the member's etcd."""
        return etcd_process(self.folder, member)

    def has_restarted(self, member: str, pid: int) -> bool:
        """Return whether the member's etcd is running with a PID other than `pid`."""
        try:
            return self.etcd_pid(member) != pid
        except AssertionError:
            return False

    def etcd_pids(self, without: Collection[str] = ()) -> dict[str, int]:
        """Return the etcd PID of each member that is not in `without`, by name."""
        return {name: self.etcd_pid(name) for name in self.members() if name not in without}

    def executor_pid(self, member: str) -> int:
        """Return the PID of the member's executor."""
        return executor_process(self.folder, member)

    def sandbox(self, member: str) -> Path:
        return Path(f"/proc/{self.executor_pid(member)}/cwd").readlink()

    def destroy(self, *members: str) -> None:
        """Kill `members` at the same time, and remove their data."""
        destroy_members(self.folder, *members)

    def destroy_all_members(self) -> None:
        """Destroy all members, and wait until the scheduler reports the cluster as lost."""
        self.destroy(*self.members())
        self.wait_for_phase("lost")

    def kill_executors(self, *members: str) -> None:
        """Kill the members' executors at the same time.  etcd exits too, but its data is kept."""
        for pid in [self.executor_pid(name) for name in members]:
            os.kill(pid, signal.SIGKILL)

    def kill_etcds(self, *members: str) -> None:
        """Kill the members' etcd processes, and leave their executors running."""
        for pid in [self.etcd_pid(name) for name in members]:
            os.kill(pid, signal.SIGKILL)


@contextmanager
def running_cluster(
    folder: Path, *flags: str, size: int = 3, mesos: tuple[str, ...] = (), **options: Any
) -> Iterator[RealCluster]:
    """Start a cluster on its own Mesos, and yield it once it is healthy.

    `flags` go to the schedulers, `mesos` to etcd-mesos-local, and `options` to `RealCluster`.
    """
    with running_stand(folder, f"-agents={min(size + 2, 5)}", *mesos) as stand:
        yield RealCluster(stand, *flags, size=size, **options).start()


@contextmanager
def local_cluster(
    folder: Path, *flags: str, size: int = 3, version: str = VERSION, mesos: str = PRESENT_MESOS
) -> Iterator[RealCluster]:
    """Start a cluster as `make run` does, and yield it once it is healthy.

    etcd-mesos-local gets `flags` and runs the scheduler, so a test cannot restart the scheduler.
    """
    flags = (f"-cluster-size={size}", f"-etcd-bin={binary(version)}", *flags)
    with etcd_mesos_local(folder, *flags, mesos=mesos) as daemon:
        tls = Certificates(folder / "run" / "tls") if "-tls" in flags else None
        stand = Stand(folder, *read_mesos_addresses(daemon))
        cluster = RealCluster(stand, name="default", size=size, version=version, tls=tls)
        admin = daemon.wait_for("dashboard: http://").partition("/")[0]
        cluster.scheduler = SchedulerProcess(daemon, admin, f"{folder}/run/admin-token")
        cluster.wait_until_healthy()
        yield cluster
