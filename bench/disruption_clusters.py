"""The two clusters of disruption.py: plain etcd with a careful operator, and etcd-mesos.

They must run in the namespaces of tests/chaos/apart.py, whose end stops all their processes.
"""

from __future__ import annotations

import os
import signal
import subprocess
import time
from abc import ABC, abstractmethod
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import stand
from attrs import fields, frozen
from disruption_writers import CHANNEL_OPTIONS

from etcdmesos.adapters.etcd.client import etcd3, grpc
from etcdmesos.adapters.etcd.gateway import Gateway
from etcdmesos.adapters.etcd.http import host_and_port
from etcdmesos.config.scheduler import SchedulerConfig
from tests.chaos import network
from tests.chaos.hosts import machines
from tests.end_to_end import schedulers
from tests.end_to_end.credentials import token_flag
from tests.end_to_end.stand import etcd_process
from tests.support.free_ports import free_port

SIZE = 3
HOSTS = 5
"""The number of hosts of each cluster.  A cluster uses them all when it grows."""
VALUE_BYTES = 8000
"""Such a value takes about 8 KiB in the database."""
NEW_OPTION = "snapshot-count=20000"
"""A rollout applies this to every member."""


@frozen
class Member:
    """A member of either cluster."""

    name: str
    host: str
    port: int

    @property
    def gateway(self) -> Gateway:
        return Gateway(f"http://{self.host}:{self.port}", stand.TIMEOUT_SECONDS)

    def is_leader(self) -> bool:
        status = self.gateway.status()
        return status.member_id == status.leader

    def accepts_write(self) -> bool:
        """Return whether this is a working voter: etcd responds once it has applied the write."""
        return stand.accepts_write(self.host, self.port)


class Cluster(ABC):
    """The operations differ between the two clusters, while the faults are the same."""

    @abstractmethod
    def members(self) -> list[Member]: ...

    @abstractmethod
    def target(self) -> str:
        """Return the gRPC target for clients."""

    @abstractmethod
    def pid(self, member: Member) -> int: ...

    @abstractmethod
    def roll_out(self) -> None: ...

    @abstractmethod
    def replace(self, member: Member) -> None: ...

    @abstractmethod
    def grow_and_shrink(self) -> None: ...

    @abstractmethod
    def defragment(self) -> None: ...

    def leader(self) -> Member:
        return next(member for member in self.members() if member.is_leader())

    def follower(self) -> Member:
        return next(member for member in self.members() if not member.is_leader())

    def working_voters(self) -> int:
        return sum(member.accepts_write() for member in self.members())

    def fill(self, mebibytes: int) -> None:
        """Grow the database to this size.  Each key is written twice, so half of it is history."""
        rpc = etcd3.etcdrpc
        leader = self.leader()
        value = os.urandom(VALUE_BYTES)
        batch = 0
        with grpc.insecure_channel(f"{leader.host}:{leader.port}", CHANNEL_OPTIONS) as channel:
            while leader.gateway.status().db_size < mebibytes << 20:
                keys = (f"fill/{batch // 2}/{number}".encode() for number in range(100))
                puts = [rpc.RequestOp(request_put=rpc.PutRequest(key=k, value=value)) for k in keys]
                rpc.KVStub(channel).Txn(rpc.TxnRequest(success=puts), stand.TIMEOUT_SECONDS)
                batch += 1

    @contextmanager
    def killed(self, member: Member) -> Iterator[None]:
        """Kill the member's etcd.  This is a context manager only to match the other faults."""
        os.kill(self.pid(member), signal.SIGKILL)
        yield

    @contextmanager
    def cut_off(self, member: Member) -> Iterator[None]:
        """Drop all packets between the member and its peers.  Clients still reach it."""
        network.cut(member.host, self._peer_hosts(member))
        yield
        network.mend(member.host)

    @contextmanager
    def vanished(self, member: Member) -> Iterator[None]:
        """Drop all packets to and from the member's host, which closes no connection."""
        network.cut(member.host, [*self._peer_hosts(member), network.OWN_ADDRESS])
        yield
        network.mend(member.host)

    def _peer_hosts(self, member: Member) -> list[str]:
        return [peer.host for peer in self.members() if peer != member]


class PlainCluster(Cluster):
    """Changes one member at a time.  Clients get the new endpoints right after each change."""

    def __init__(self, etcd: Path, folder: Path, hosts: list[str]) -> None:
        self._etcd = etcd
        self._folder = folder
        members = [Member(f"plain-{number}", host, 2379) for number, host in enumerate(hosts)]
        self._voters = members[:SIZE]
        self._spares = members[SIZE:]
        self._processes: dict[Member, subprocess.Popen[bytes]] = {}
        for member in self._voters:
            self._start(member)

    def members(self) -> list[Member]:
        return list(self._voters)

    def target(self) -> str:
        return "ipv4:" + ",".join(f"{member.host}:{member.port}" for member in self.members())

    def pid(self, member: Member) -> int:
        return self._processes[member].pid

    def roll_out(self) -> None:
        """Restart each member with a new option, the leader last."""
        for member in sorted(self._voters, key=Member.is_leader):
            self._move_leadership_from(member)
            self._processes[member].terminate()
            self._processes[member].wait()
            self._start(member, f"--{NEW_OPTION}")
            stand.wait_until(member.accepts_write, member.name)
            time.sleep(2.0)  # clients reconnect before the next member stops

    def replace(self, member: Member) -> None:
        self._add(self._spares[0])
        self._remove(member)

    def grow_and_shrink(self) -> None:
        for member in self._spares:
            self._add(member)
        for member in self._spares:
            self._remove(member)

    def defragment(self) -> None:
        leader = self.leader().gateway
        leader.compact(leader.status().revision)
        for member in sorted(self._voters, key=Member.is_leader):
            member.gateway.defragment()
            stand.wait_until(member.accepts_write, member.name)

    @contextmanager
    def killed(self, member: Member) -> Iterator[None]:
        """Kill the member's etcd, and restart it at once, as a supervisor would."""
        with super().killed(member):
            self._processes[member].wait()
            self._start(member)
            yield

    def _add(self, member: Member) -> None:
        leader = self.leader().gateway
        stand.retry_until_accepted(partial(leader.add_learner, [_peer_url(member)]))
        self._start(member, "--initial-cluster-state=existing")
        stand.retry_until_accepted(lambda: leader.promote(member.gateway.status().member_id))
        stand.wait_until(member.accepts_write, member.name)
        self._voters.append(member)

    def _remove(self, member: Member) -> None:
        self._move_leadership_from(member)
        stand.retry_until_accepted(
            partial(self.leader().gateway.remove_member, member.gateway.status().member_id)
        )
        self._voters.remove(member)

    def _move_leadership_from(self, member: Member) -> None:
        if member.is_leader():
            member.gateway.move_leader(self.follower().gateway.status().member_id)

    def _start(self, member: Member, *options: str) -> None:
        """Start etcd for `member`, with the current voters as its peers."""
        peers = ",".join(f"{peer.name}={_peer_url(peer)}" for peer in {*self._voters, member})
        command = [
            str(self._etcd),
            f"--name={member.name}",
            f"--data-dir={self._folder / member.name}",
            f"--listen-peer-urls={_peer_url(member)}",
            f"--initial-advertise-peer-urls={_peer_url(member)}",
            f"--listen-client-urls={member.gateway.client_url}",
            f"--advertise-client-urls={member.gateway.client_url}",
            f"--initial-cluster={peers}",
            "--pre-vote",
            *options,
        ]
        with network.inside(member.host), (self._folder / f"{member.name}.log").open("ab") as log:
            self._processes[member] = subprocess.Popen(command, stdout=log, stderr=log)


def _peer_url(member: Member) -> str:
    return f"http://{member.host}:2380"


class ManagedCluster(Cluster):
    """Runs each operation with etcd-mesos-ctl.  Clients know only the proxy's address."""

    def __init__(self, etcd: Path, mesos: schedulers.Stand, proxy_port: int) -> None:
        self._mesos = mesos
        self._proxy_port = proxy_port
        self._flags = (
            "-cluster-name=bench",
            f"-etcd-bin={etcd}",
            token_flag(mesos.folder),
            # The tests' schedulers probe more often than the default.
            f"-probe-interval-seconds={fields(SchedulerConfig).probe_interval_seconds.default}",
        )
        self._start_scheduler()

    def members(self) -> list[Member]:
        members = self._scheduler.stats()["members"]
        return [
            Member(m["name"], *host_and_port(m["clientURL"])) for m in members if m["clientURL"]
        ]

    def target(self) -> str:
        return f"ipv4:127.0.0.1:{self._proxy_port}"

    def pid(self, member: Member) -> int:
        return etcd_process(self._mesos.folder, member.name)

    def roll_out(self) -> None:
        """Restart the scheduler with a new etcd option, and let it apply that to all members."""
        self._scheduler.daemon.end(signal.SIGTERM)
        self._start_scheduler(f"-etcd-option={NEW_OPTION}")
        self._scheduler.ctl("rollout", "start", "-wait")

    def replace(self, member: Member) -> None:
        self._scheduler.ctl("replace", member.name, "-wait")

    def grow_and_shrink(self) -> None:
        for size in (HOSTS, SIZE):
            self._scheduler.ctl("resize", str(size), "-wait")

    def defragment(self) -> None:
        self._scheduler.ctl("defrag")

    def _start_scheduler(self, *flags: str) -> None:
        self._scheduler = self._mesos.scheduler(*self._flags, *flags)
        schedulers.healthy(self._scheduler)


@contextmanager
def both_clusters(etcd: Path, folder: Path) -> Iterator[tuple[Cluster, Cluster]]:
    """Start plain etcd and etcd-mesos, and enter the block once both serve.

    Each host has its own network namespace (`apart`).  `stand_on_master` is the tests' fixture that
    runs schedulers against a Mesos master, and the module `stand` has the benchmarks' helpers.
    """
    with (
        machines(folder, HOSTS, apart=True, small_disks=False) as hosts,
        schedulers.stand_on_master(folder, hosts.master) as mesos,
    ):
        plain = PlainCluster(etcd, folder, [network.add_host(HOSTS + n) for n in range(HOSTS)])
        proxy_port = free_port()
        managed = ManagedCluster(etcd, mesos, proxy_port)
        with stand.proxy(hosts.master, etcd, folder, proxy_port, "tcp"):
            stand.wait_until(lambda: plain.working_voters() == SIZE, "plain etcd")
            yield plain, managed
