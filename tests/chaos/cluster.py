"""A cluster under schedulers that may be killed, and what its clients need of it."""

from __future__ import annotations

import http.client
import json
import random
import signal
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from itertools import product
from math import inf
from pathlib import Path
from typing import Any, TypeVar

from attrs import define, evolve, field, frozen

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.etcd.client import grpc
from tests.chaos import record
from tests.chaos.clients import Access, advance_raft_index, enable_users, newest, voters_of
from tests.chaos.corruption import Corruption
from tests.chaos.hosts import Machines, machines
from tests.chaos.losses import Truth
from tests.chaos.witness import Witness
from tests.end_to_end.commands import CTL, execute
from tests.end_to_end.credentials import CHEAP_LOGINS, Certificates, token_flag, user_flag
from tests.end_to_end.schedulers import Scheduler, Stand, on
from tests.end_to_end.stand import etcd_process, executor_process
from tests.support.real_etcd import VERSIONS, binary
from tests.support.real_zookeeper import ZooKeeperServers

HOSTS = 7
"""For five members, one more while another is replaced, and one that is away."""
HEALED_WITHIN = 600.0
"""Seconds in which a cluster heals, whatever was done to it."""
RESEED_TIMEOUT = 120.0
"""Seconds.  Longer than two overlapping outages, so that those never justify a reseed."""
PLANNED = {"rolling", "member_to_replace", "member_to_restart"}
"""What a healthy cluster says of orders that are not carried out yet."""
ROOT = ("root", "a-password")
OLD, NEWEST = VERSIONS
VOLUMES = ("-mesos-role=etcd", "-volume-size=512MB", "-sandbox-disk-limit=256MB")

T = TypeVar("T")


@frozen
class Kind:
    """What a seed draws before anything happens."""

    size: int
    version: str
    tls: bool
    users: bool
    volumes: bool

    @classmethod
    def drawn(cls, seed: str) -> Kind:
        both = (False, True)
        drawn = random.Random(seed).choice([*product((3, 5), (OLD, NEWEST), both, both)])
        return cls(*drawn, volumes=random.Random(f"{seed}/volumes").random() < 0.5)

    def __str__(self) -> str:
        features = {"TLS": self.tls, "users": self.users, "volumes": self.volumes}
        has = [name if there else f"no {name}" for name, there in features.items()]
        return f"{self.size} members, etcd {self.version}, {', '.join(has)}"


class Unhealed(Exception):
    """The cluster or its clients did not recover in time."""


@define(eq=False)
class Cluster:
    """All that a fault can hit."""

    kind: Kind
    here: Stand
    machines: Machines
    zookeeper: ZooKeeperServers
    flags: tuple[str, ...]
    """Of both schedulers."""
    tls_identity: IdentityProvider | None
    certificate: tuple[str, ...]
    """The flags for a proxy."""
    version: str
    witness: Witness
    schedulers: list[Scheduler] = field(factory=list)
    members: list[dict[str, Any]] = field(factory=list)
    newest_since: float = inf
    """Since when all members run the newest etcd, whose tools raise revisions in a new cluster."""
    needs_rollout: bool = False
    """Whether the record was rebuilt since the last rollout, and lacks the executors' versions."""
    old_records: list[bytes] = field(factory=list)
    """Backups of ZooKeeper."""
    corruption: Corruption = field(factory=Corruption)
    violations: list[str] = field(factory=list)
    """Those that were noticed during the run."""

    def _scheduler(self, *flags: str) -> Scheduler:
        return self.here.scheduler(*self.flags, *flags, artifact_port=0)

    def start_schedulers(self) -> None:
        while len(self.schedulers) < 2:
            self.schedulers.append(self._scheduler())

    def kill_schedulers(self) -> None:
        """They stay down until `start_schedulers`."""
        while self.schedulers:
            self.schedulers.pop().kill()

    def rebuild_record(self, size: int) -> None:
        """Stops all schedulers, starts one with -rebuild-record, and then the other without it.
        The cluster's size was in the record, too."""
        self._set_flag("-cluster-size", str(size))
        while self.schedulers:
            self.schedulers.pop().daemon.end(signal.SIGTERM)
        self.schedulers.append(self._scheduler("-rebuild-record"))
        self.needs_rollout = True
        self.until("healthy")
        self.start_schedulers()

    def restart_schedulers(self, flag: str, value: str) -> None:
        """With another value of that flag."""
        self._set_flag(flag, value)
        for one in self.schedulers:
            one.daemon.end(signal.SIGTERM)
        self.settle()

    def _set_flag(self, flag: str, value: str) -> None:
        others = [one for one in self.flags if not one.startswith(f"{flag}=")]
        self.flags = (*others, f"{flag}={value}")

    def wait(self, seconds: float) -> None:
        """Meanwhile somebody starts again what ended by itself."""
        over = time.monotonic() + seconds
        while (left := over - time.monotonic()) > 0:
            self.tend()
            self.said()
            time.sleep(min(left, 1.0))

    def tend(self) -> None:
        """What supervisors do."""
        self.machines.tend()
        for number, one in enumerate(self.schedulers):
            if one.daemon.process.poll() is not None:
                self.schedulers[number] = self._scheduler()
                said = one.daemon.drain()
                if any(line.startswith("Traceback") for line in said):
                    self.violations.append(f"a scheduler crashed: {said[-1]}")

    def said(self) -> dict[str, Any]:
        """What the scheduler that acts says; {} while there is none."""
        for one in self.schedulers:
            with suppress(OSError, http.client.HTTPException, json.JSONDecodeError):
                said = _stats(one.admin)
                self.members = said["members"] or self.members
                if said["role"] == "leader":
                    self.corruption.note(said)
                    return said
        return {}

    def wait_for(self, condition: Callable[[], T], what: str) -> T:
        """Returns the first true value of `condition`.  Raises Unhealed."""
        over = time.monotonic() + HEALED_WITHIN
        while not (found := condition()):
            if time.monotonic() > over:
                said = self.said()
                why = f"{said.get('phase', 'no scheduler acts')}: {said.get('why', '')}"
                raise Unhealed(f"{what}: not within {HEALED_WITHIN:g} s; {why}")
            self.wait(0.1)
        return found

    def settle(self) -> None:
        """Until all members serve, and nothing is under way.  Raises Unhealed."""

        def settled() -> bool:
            said = self.said()
            if said.get("phase") != "healthy" or said["under_way"]:
                return False
            return not PLANNED & {one["reason"] for one in said["reasons"]} and self._all_run()

        self.wait_for(settled, "the cluster is healthy")
        if {one["version"] for one in self.members} == {NEWEST}:
            self.newest_since = min(self.newest_since, time.monotonic())

    def _all_run(self) -> bool:
        """Of a member that has just ended the scheduler may not know yet."""
        try:
            for one in self.members:
                executor_process(self.here.folder, one["name"])
                etcd_process(self.here.folder, one["name"])
        except AssertionError:
            return False
        return True

    def until(self, phase: str) -> None:
        """Raises Unhealed."""
        self.wait_for(lambda: self.said().get("phase") == phase, f"the cluster is {phase}")

    @contextmanager
    def replaced(self) -> Iterator[None]:
        """Returns once a cluster with another id answers.  Raises Unhealed."""
        before = self.cluster_id()
        yield
        self.wait_for(
            lambda: (header := self.ask(newest)) and header.cluster_id != before,
            "a new cluster answers",
        )

    def cluster_id(self) -> int:
        """Return the cluster's ID, according to etcd.  Raises Unhealed."""
        return self.wait_for(lambda: self.ask(newest), "etcd answers").cluster_id

    def leader(self) -> str:
        """Return the name of etcd's leader.  Raises Unhealed."""
        return self.wait_for(lambda: self.said().get("leader"), "etcd has a leader")

    def voters(self) -> dict[str, str]:
        """The host of each voter, according to etcd.  Raises Unhealed."""
        return self.wait_for(lambda: self.ask(voters_of), "etcd lists its members")

    def ask(self, question: Callable[[Any], T], member: str = "") -> T | None:
        """The answer of that member, or else of the first one that gives one."""
        own = [one["clientURL"] for one in self.members if one["name"] == member]
        for url in own if member else self.urls():
            with suppress(grpc.RpcError), self.access.at(url) as etcd:
                return question(etcd)
        return None

    def back_up(self) -> Path:
        """Takes a backup, and returns its file."""
        self.order("backup", "now", "-wait")
        return max(self.witness.backups.rglob("*.db"), key=lambda path: path.stat().st_mtime)

    def order(self, *words: str) -> str:
        """What etcd-mesos-ctl prints; it must succeed."""
        admin = f"-admin={','.join(one.admin for one in self.schedulers)}"
        token = f"-token-file={self.here.folder}/token"
        done = execute(CTL, admin, token, *words, seconds=HEALED_WITHIN)
        if done.returncode:
            raise Unhealed(f"`etcd-mesos-ctl {' '.join(words)}` failed: {done.stderr.strip()}")
        return done.stdout

    def urls(self) -> list[str]:
        """Of the members; while no scheduler answers, those that were told last."""
        found = [one["clientURL"] for one in self.members if one["clientURL"]]
        return found or ["http://127.0.0.1:1"]

    @property
    def access(self) -> Access:
        return Access(self.urls, self.tls_identity, ROOT if self.kind.users else ("", ""))


def _stats(admin: str) -> dict[str, Any]:
    """Soon, or not at all: it may stand still."""
    with closing(http.client.HTTPConnection(admin, timeout=2.0)) as connection:
        connection.request("GET", "/stats")
        said: dict[str, Any] = json.load(connection.getresponse())
    return said


@contextmanager
def cluster(folder: Path, kind: Kind, *, apart: bool) -> Iterator[Cluster]:
    """Healthy when it is handed out."""
    backups = folder / "backups"
    backups.mkdir()
    flags, tls_identity, certificate = (), None, ()
    if kind.tls:
        tls = Certificates.create(folder / "tls")
        flags, tls_identity, certificate = tls.scheduler_flags, tls.identity(), tls.client_flags
    if kind.volumes:
        flags = (*flags, *VOLUMES)
    if kind.users:
        flags = (*flags, user_flag(folder, ":".join(ROOT)), CHEAP_LOGINS, "-allow-mixed-versions")
    with (
        machines(folder, HOSTS, apart=apart) as hosts,
        closing(ZooKeeperServers(1, folder / "zookeeper")) as servers,
        on(folder, hosts.master) as here,
    ):
        servers.start()
        always = (
            f"-cluster-size={kind.size}",
            f"-etcd-bin={binary(kind.version)}",
            token_flag(folder),
            f"-zk-framework-persist={servers.url(record.ROOT)}",
            "-member-timeout=20",
            f"-reseed-timeout={RESEED_TIMEOUT:g}",
            "-probe-interval-seconds=1",
            "-compare-interval=5",
            "-sandbox-disk-limit=1024",
            # The checker reads all that ever happened.
            "-auto-compaction-retention=0",
            f"-backup-url=file://{backups}",
            "-backup-interval=10h",
            f"-artifact-dir={folder}/programs",
        )
        witness = Witness(folder, backups, hosts.hosts, Truth(RESEED_TIMEOUT))
        made = Cluster(
            *(
                kind,
                here,
                hosts,
                servers,
                (*always, *flags),
                tls_identity,
                certificate,
                kind.version,
                witness,
            )
        )
        made.start_schedulers()
        made.settle()
        made.old_records.append(record.copy(servers))
        if kind.users:
            with evolve(made.access, user=("", "")).at(made.urls()[0]) as etcd:
                # Tokens then name an index that a new cluster does not soon reach by itself.
                advance_raft_index(etcd, 1000)
                enable_users(etcd, *ROOT)
            # Backups need a token, which schedulers get with their next probe.
            made.wait(5.0)
        yield made
