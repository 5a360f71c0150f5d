"""The cluster of a chaos run, with its two schedulers, Mesos and ZooKeeper."""

import http.client
import json
import random
import signal
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from itertools import product
from pathlib import Path
from typing import Any

from attrs import define, evolve, field, frozen

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.etcd.client import grpc
from tests.chaos import record
from tests.chaos.clients import Access, advance_raft_index, current_header, enable_users, voters_of
from tests.chaos.corruption import Corruption
from tests.chaos.hosts import Machines, machines
from tests.chaos.losses import FaultLog
from tests.chaos.witness import Witness
from tests.end_to_end.commands import CTL, execute
from tests.end_to_end.credentials import CHEAP_LOGINS, Certificates, token_flag, user_flag
from tests.end_to_end.schedulers import SchedulerProcess, Stand, stand_on_master
from tests.end_to_end.stand import etcd_process, executor_process
from tests.support.real_etcd import VERSIONS, binary
from tests.support.real_zookeeper import ZooKeeperServers

HOSTS = 7
"""Enough hosts for five members, one replacement, and one host that is unavailable."""
RECOVERY_SECONDS = 600.0
"""The seconds within which a cluster must recover from any fault."""
RESEED_TIMEOUT = 60.0
"""Seconds.  Some outages last longer, which must not lead to a reseed."""
PENDING_REQUEST_REASONS = {"rolling", "member_to_replace", "member_to_restart"}
"""The reasons that a healthy cluster reports while an operator's request is pending."""
ROOT = ("root", "a-password")
OLD, NEWEST = VERSIONS
VOLUMES = ("-mesos-role=etcd", "-volume-size=512MB", "-sandbox-disk-limit=256MB")
VOLUME_SHARE = 0.8
"""Most clusters have volumes, as those from `init` do."""


@frozen
class ClusterKind:
    """The size, etcd version and features of a cluster, which are drawn from the run's seed."""

    size: int
    version: str
    tls: bool
    users: bool
    volumes: bool

    @classmethod
    def draw(cls, seed: str) -> ClusterKind:
        off_and_on = (False, True)
        choice = random.Random(seed).choice(
            [*product((3, 5), (OLD, NEWEST), off_and_on, off_and_on)]
        )
        return cls(*choice, volumes=random.Random(f"{seed}/volumes").random() < VOLUME_SHARE)

    def __str__(self) -> str:
        features = {"TLS": self.tls, "users": self.users, "volumes": self.volumes}
        labels = [name if enabled else f"no {name}" for name, enabled in features.items()]
        return f"{self.size} members, etcd {self.version}, {', '.join(labels)}"


class NotRecovered(Exception):
    """The cluster or its clients did not recover in time."""


@define(eq=False)
class ChaosCluster:
    """A running cluster, with everything that a fault can hit."""

    kind: ClusterKind
    stand: Stand
    machines: Machines
    zookeeper: ZooKeeperServers
    flags: tuple[str, ...]
    """The flags of both schedulers."""
    tls_identity: IdentityProvider | None
    proxy_tls_flags: tuple[str, ...]
    """The TLS flags for a proxy."""
    version: str
    witness: Witness
    schedulers: list[SchedulerProcess] = field(factory=list)
    members: list[dict[str, Any]] = field(factory=list)
    needs_rollout: bool = False
    """Whether the record was rebuilt since the last rollout, and lacks the executors' versions."""
    old_records: list[bytes] = field(factory=list)
    """Earlier copies of the record, which stand for backups of ZooKeeper."""
    corruption: Corruption = field(factory=Corruption)
    violations: list[str] = field(factory=list)
    """The violations that were noticed during the run."""

    def _start_scheduler(self) -> SchedulerProcess:
        return self.stand.start_scheduler(*self.flags, artifact_port=0)

    def start_schedulers(self) -> None:
        while len(self.schedulers) < 2:
            self.schedulers.append(self._start_scheduler())

    def kill_schedulers(self) -> None:
        """Kill both schedulers.  They stay down until `start_schedulers`."""
        while self.schedulers:
            self.schedulers.pop().kill()

    def rebuild_record(self) -> None:
        self.ctl("rebuild", "-wait")
        self.needs_rollout = True
        self.wait_for_phase("healthy")

    def restart_schedulers(self, flag: str, value: str) -> None:
        """Restart the schedulers with a new value of `flag`, and wait for a healthy cluster."""
        others = [other for other in self.flags if not other.startswith(f"{flag}=")]
        self.flags = (*others, f"{flag}={value}")
        for scheduler in self.schedulers:
            scheduler.daemon.end(signal.SIGTERM)
        self.settle()

    def wait(self, seconds: float) -> None:
        """Wait for `seconds`, while restarting exited daemons and polling the schedulers."""
        deadline = time.monotonic() + seconds
        while (remaining := deadline - time.monotonic()) > 0:
            self.restart_exited()
            self.stats()
            time.sleep(min(remaining, 1.0))

    def restart_exited(self) -> None:
        """Restart the agents and schedulers that have exited.  A traceback is a violation."""
        self.machines.restart_exited()
        for number, scheduler in enumerate(self.schedulers):
            if scheduler.daemon.process.poll() is not None:
                self.schedulers[number] = self._start_scheduler()
                output = scheduler.daemon.drain()
                if any(line.startswith("Traceback") for line in output):
                    self.violations.append(f"a scheduler crashed: {output[-1]}")

    def stats(self) -> dict[str, Any]:
        """Return the active scheduler's /stats, or {} if there is none.

        Also update `members`, and collect reports of corruption.
        """
        for scheduler in self.schedulers:
            with suppress(OSError, http.client.HTTPException, json.JSONDecodeError):
                stats = _stats(scheduler.admin)
                self.members = stats["members"] or self.members
                if stats["role"] == "leader":
                    self.corruption.note(stats)
                    return stats
        return {}

    def wait_for[T](self, condition: Callable[[], T], what: str) -> T:
        """Wait for a true value of `condition`, and return it.  Raises NotRecovered."""
        deadline = time.monotonic() + RECOVERY_SECONDS
        while not (result := condition()):
            if time.monotonic() > deadline:
                stats = self.stats()
                why = f"{stats.get('phase', 'no scheduler acts')}: {stats.get('why', '')}"
                raise NotRecovered(f"{what}: not within {RECOVERY_SECONDS:g} s; {why}")
            self.wait(0.1)
        return result

    def settle(self) -> None:
        """Wait until all members serve, and nothing is in progress.  Raises NotRecovered."""

        def settled() -> bool:
            stats = self.stats()
            if stats.get("phase") != "healthy" or stats["under_way"]:
                return False
            return (
                not PENDING_REQUEST_REASONS & {entry["reason"] for entry in stats["reasons"]}
                and self._all_members_run()
            )

        self.wait_for(settled, "the cluster is healthy")

    def _all_members_run(self) -> bool:
        """Return whether each member's executor and etcd run.  The scheduler's view may lag."""
        try:
            for member in self.members:
                executor_process(self.stand.folder, member["name"])
                etcd_process(self.stand.folder, member["name"])
        except AssertionError:
            return False
        return True

    def wait_for_phase(self, phase: str) -> None:
        """Wait until the cluster is in `phase`.  Raises NotRecovered."""
        self.wait_for(lambda: self.stats().get("phase") == phase, f"the cluster is {phase}")

    @contextmanager
    def expecting_new_cluster(self) -> Iterator[None]:
        """Wait, after the block, until a cluster with a new ID answers.  Raises NotRecovered."""
        before = self.cluster_id()
        yield
        self.wait_for(
            lambda: (header := self.try_request(current_header)) and header.cluster_id != before,
            "a new cluster answers",
        )

    def cluster_id(self) -> int:
        """Return the cluster's ID, according to etcd.  Raises NotRecovered."""
        return self.wait_for(lambda: self.try_request(current_header), "etcd answers").cluster_id

    def leader(self) -> str:
        """Return the name of etcd's leader.  Raises NotRecovered."""
        return self.wait_for(lambda: self.stats().get("leader"), "etcd has a leader")

    def voters(self) -> dict[str, str]:
        """Return the host of each voter, according to etcd.  Raises NotRecovered."""
        return self.wait_for(lambda: self.try_request(voters_of), "etcd lists its members")

    def try_request[T](self, request: Callable[[Any], T], member: str = "") -> T | None:
        """Call `request` with a client of `member`, or by default of each member in turn.

        Return the first result, or None if every call fails.
        """
        member_urls = [entry["clientURL"] for entry in self.members if entry["name"] == member]
        for url in member_urls if member else self.urls():
            with suppress(grpc.RpcError), self.access.at(url) as etcd:
                return request(etcd)
        return None

    def back_up(self) -> Path:
        """Take a backup, and return its file."""
        self.ctl("backup", "now", "-wait")
        return max(self.witness.backups.rglob("*.db"), key=lambda path: path.stat().st_mtime)

    def ctl(self, *arguments: str) -> str:
        """Run etcd-mesos-ctl, and return its output.  Raises NotRecovered if it fails."""
        admin = f"-admin={','.join(scheduler.admin for scheduler in self.schedulers)}"
        token = f"-token-file={self.stand.folder}/token"
        result = execute(CTL, admin, token, *arguments, seconds=RECOVERY_SECONDS)
        if result.returncode:
            raise NotRecovered(
                f"`etcd-mesos-ctl {' '.join(arguments)}` failed: {result.stderr.strip()}"
            )
        return result.stdout

    def urls(self) -> list[str]:
        """Return the members' last known client URLs, or a closed port's URL if there are none."""
        client_urls = [member["clientURL"] for member in self.members if member["clientURL"]]
        return client_urls or ["http://127.0.0.1:1"]

    @property
    def access(self) -> Access:
        return Access(self.urls, self.tls_identity, ROOT if self.kind.users else ("", ""))


def _stats(admin: str) -> dict[str, Any]:
    """Fetch a scheduler's /stats.  The timeout is short, because the scheduler may be frozen."""
    with closing(http.client.HTTPConnection(admin, timeout=2.0)) as connection:
        connection.request("GET", "/stats")
        stats: dict[str, Any] = json.load(connection.getresponse())
    return stats


@contextmanager
def chaos_cluster(folder: Path, kind: ClusterKind, *, apart: bool) -> Iterator[ChaosCluster]:
    """Start a cluster, and yield it once it is healthy.  `apart` gives each host a namespace."""
    backups = folder / "backups"
    backups.mkdir()
    flags, tls_identity, proxy_tls_flags = (), None, ()
    if kind.tls:
        tls = Certificates.create(folder / "tls")
        flags, tls_identity, proxy_tls_flags = tls.scheduler_flags, tls.identity(), tls.client_flags
    if kind.volumes:
        flags = (*flags, *VOLUMES)
    if kind.users:
        flags = (*flags, user_flag(folder, ":".join(ROOT)), CHEAP_LOGINS, "-allow-mixed-versions")
    with (
        machines(folder, HOSTS, apart=apart) as hosts,
        closing(ZooKeeperServers(1, folder / "zookeeper")) as servers,
        stand_on_master(folder, hosts.master) as stand,
    ):
        servers.start()
        common_flags = (
            f"-cluster-size={kind.size}",
            f"-etcd-bin={binary(kind.version)}",
            token_flag(folder),
            f"-zk-framework-persist={servers.url(record.ROOT)}",
            "-member-timeout=20",
            f"-reseed-timeout={RESEED_TIMEOUT:g}",
            "-probe-interval-seconds=1",
            "-compare-interval=5",
            "-sandbox-disk-limit=1024",
            # The checker needs the whole history.
            "-auto-compaction-retention=0",
            f"-backup-url=file://{backups}",
            "-backup-interval=10h",
            f"-artifact-dir={folder}/programs",
        )
        witness = Witness(folder, backups, hosts.hosts, FaultLog())
        new_cluster = ChaosCluster(
            *(
                kind,
                stand,
                hosts,
                servers,
                (*common_flags, *flags),
                tls_identity,
                proxy_tls_flags,
                kind.version,
                witness,
            )
        )
        new_cluster.start_schedulers()
        new_cluster.settle()
        new_cluster.old_records.append(record.copy(servers))
        if kind.users:
            with evolve(new_cluster.access, user=("", "")).at(new_cluster.urls()[0]) as etcd:
                # Tokens then name an index that a new cluster does not soon reach by itself.
                advance_raft_index(etcd, 1000)
                enable_users(etcd, *ROOT)
            # Backups need a token, which schedulers get with their next probe.
            new_cluster.wait(5.0)
        yield new_cluster
