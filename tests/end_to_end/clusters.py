"""A real cluster, as its operator and its clients see it.

with cluster(tmp_path, "-member-timeout=10", size=5) as here:
    here.etcdctl("put", "key", "value")
    here.destroy("etcd-1")
    here.healthy(without=["etcd-1"])
"""

from __future__ import annotations

import json
import os
import signal
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Self

from etcdmesos.adapters.certificates.identity import IdentityProvider
from tests.end_to_end.credentials import ROOT, Certificates, token_flag
from tests.end_to_end.schedulers import LASTING, VERSION, Scheduler, Stand, healthy, stand
from tests.end_to_end.stand import (
    PRESENT_MESOS,
    destroy,
    etcd_process,
    executor_process,
    local,
    mesos_of,
    until,
)
from tests.end_to_end.writer import Writer, connected
from tests.support import real_etcd
from tests.support.real_etcd import binary


class Cluster:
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
        """Starts nothing yet.  Every scheduler gets `flags`."""
        self.stand, self.folder = stand, stand.folder
        self.name, self.size, self.version, self.tls = name, size, version, tls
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
        """The client URL of each member, when `healthy` last returned."""
        self.first_generation = 0
        self.writers: list[Writer] = []

    # The scheduler

    def restart_scheduler(self, *flags: str, **options: Any) -> None:
        """Kill the current one, if any, and start another.  `options` are for `Stand.scheduler`."""
        if self.scheduler is not None:
            self.scheduler.kill()
        self.scheduler = self.stand.scheduler(*self.flags, *flags, **options)

    def start(self, *flags: str, **options: Any) -> Self:
        """The same, and wait until the cluster is healthy."""
        self.restart_scheduler(*flags, **options)
        self.healthy()
        return self

    def ctl(self, *words: str, **options: Any) -> str:
        return self.scheduler.ctl(*words, **options)

    def ctl_json(self, *words: str) -> Any:
        return json.loads(self.ctl(*words, "-output=json"))

    def stats(self) -> dict[str, Any]:
        return self.scheduler.stats()

    def members(self) -> dict[str, dict[str, Any]]:
        return {member["name"]: member for member in self.stats()["members"]}

    def about(self, reason: str) -> list[str]:
        """The members that the status names for this reason."""
        found = [entry["about"] for entry in self.stats()["reasons"] if entry["reason"] == reason]
        return [name for about in found for name in about.get("members", [about.get("member")])]

    def healthy(self, without: Collection[str] = ()) -> dict[str, Any]:
        """Its /stats, once it is healthy and these members are gone."""
        stats = healthy(self.scheduler, without)
        self.urls = {member["name"]: member["clientURL"] for member in stats["members"]}
        self.first_generation = self.first_generation or stats["generation"]
        return stats

    def wait_for_phase(self, phase: str) -> None:
        until(lambda: self.stats()["phase"] == phase, f"the cluster is {phase}", LASTING)

    def backups(self) -> dict[str, Any]:
        return self.stats()["backups"]

    def back_up(self) -> str:
        """Take a backup, and return its name.  It waits for the automatic first one, which may lack
        the latest writes."""
        count = until(lambda: self.backups()["count"], "the first backup", LASTING)
        self.ctl("backup", "now")
        until(lambda: self.backups()["count"] > count, "another backup", LASTING)
        return self.backups()["newest"]["name"]

    # Clients

    @property
    def identity(self) -> IdentityProvider | None:
        return self.tls.identity(self.name) if self.tls else None

    def endpoints(self, *members: str) -> list[str]:
        """The client URLs of these members, or else of all that serve now."""
        return [self.urls[name] for name in members] or until(
            lambda: [m["clientURL"] for m in self.members().values() if m["serving"]],
            "a member serves",
        )

    def etcdctl(self, *words: str, through: Collection[str] = (), user: str | None = None) -> str:
        """What etcdctl prints; it must succeed."""
        endpoints = ",".join(self.endpoints(*through))
        user = self.user if user is None else user
        return real_etcd.etcdctl(self.version, endpoints, *self._tls_flags, *words, user=user)

    def value(self, key: str) -> str:
        return self.etcdctl("get", key, "--print-value-only").strip()

    def enable_users(self, root: str = ROOT) -> None:
        real_etcd.enable_users(self.version, ",".join(self.endpoints()), root, *self._tls_flags)
        self.user = root

    @property
    def _tls_flags(self) -> tuple[str, ...]:
        return self.tls.etcdctl_flags if self.tls else ()

    def client(self, *members: str) -> Any:
        """A python-etcd3 client, for a `with`."""
        return connected(self.endpoints(*members), self.user, self.identity)

    def writing(self, *members: str, **options: Any) -> Writer:
        """A writer that uses these members in turn, or all of them."""
        options = {"user": self.user, "writes_per_connection": 1, **options}
        writer = Writer(self.endpoints(*members or self.urls), identity=self.identity, **options)
        self.writers.append(writer)
        return writer

    # Processes and faults

    def etcd(self, member: str) -> int:
        """The ID of its process."""
        return etcd_process(self.folder, member)

    def restarted(self, member: str, pid: int) -> bool:
        """Whether its etcd runs as another process than `pid`."""
        try:
            return self.etcd(member) != pid
        except AssertionError:
            return False

    def etcds(self, without: Collection[str] = ()) -> dict[str, int]:
        return {name: self.etcd(name) for name in self.members() if name not in without}

    def executor(self, member: str) -> int:
        """The ID of its process."""
        return executor_process(self.folder, member)

    def sandbox(self, member: str) -> Path:
        return Path(f"/proc/{self.executor(member)}/cwd").readlink()

    def destroy(self, *members: str) -> None:
        """These members and their data, all at once."""
        destroy(self.folder, *members)

    def lose(self) -> None:
        """Destroy all members, and wait until the scheduler knows it."""
        self.destroy(*self.members())
        self.wait_for_phase("lost")

    def kill_executors(self, *members: str) -> None:
        """All at once.  Their etcds exit too, and the data stays."""
        for pid in [self.executor(name) for name in members]:
            os.kill(pid, signal.SIGKILL)

    def kill_etcds(self, *members: str) -> None:
        """Their executors keep running."""
        for pid in [self.etcd(name) for name in members]:
            os.kill(pid, signal.SIGKILL)


@contextmanager
def cluster(
    folder: Path, *flags: str, size: int = 3, mesos: tuple[str, ...] = (), **options: Any
) -> Iterator[Cluster]:
    """A healthy cluster on its own Mesos.  `flags` are for schedulers, `mesos` is for
    etcd-mesos-local, and `options` are for `Cluster`."""
    with stand(folder, f"-agents={min(size + 2, 5)}", *mesos) as started:
        yield Cluster(started, *flags, size=size, **options).start()


@contextmanager
def local_cluster(
    folder: Path, *flags: str, size: int = 3, version: str = VERSION, mesos: str = PRESENT_MESOS
) -> Iterator[Cluster]:
    """A healthy cluster as `make run` starts it.  etcd-mesos-local gets `flags` and runs the
    scheduler, so a test cannot restart that."""
    flags = (f"-cluster-size={size}", f"-etcd-bin={binary(version)}", *flags)
    with local(folder, *flags, mesos=mesos) as daemon:
        tls = Certificates(folder / "run" / "tls") if "-tls" in flags else None
        started = Stand(folder, *mesos_of(daemon))
        here = Cluster(started, name="default", size=size, version=version, tls=tls)
        admin = daemon.wait_for("dashboard: http://").partition("/")[0]
        here.scheduler = Scheduler(daemon, admin, f"{folder}/run/admin-token")
        here.healthy()
        yield here
