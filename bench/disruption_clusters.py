"""What the two clusters of disruption.py have in common.

They must run in the namespaces of tests/chaos/apart.py, whose end stops all their processes.
"""

import os
import signal
import tempfile
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from itertools import count, cycle
from pathlib import Path

import stand
from attrs import evolve, frozen
from disruption_writers import CHANNEL_OPTIONS

from etcdmesos.adapters.etcd.client import etcd3, grpc
from etcdmesos.adapters.etcd.gateway import Gateway
from etcdmesos.adapters.etcd.http import GatewayError
from tests.chaos import network
from tests.end_to_end import commands
from tests.end_to_end.credentials import Certificates

SIZE = 3
HOSTS = 5
"""The number of hosts of each cluster.  A cluster uses them all when it grows."""
VALUE_BYTES = 8000
"""Such a value takes about 8 KiB in the database."""
"""A rollout applies this to every member."""
STALL_SECONDS = (4.0, 2.0, 6.0, 3.0, 5.0)
"""Both clusters get stalls of these lengths in turn.  All are shorter than etcd's write timeout."""
RETRANSMISSION_SECONDS = 4.0
"""After such a stall, TCP delivers the delayed packets within this time."""
POLL_SECONDS = 0.1
LIMIT_SECONDS = 600.0
"""The timeout of a step whose duration depends on the size of the database."""


def wait_until(condition: Callable[[], object], what: str) -> None:
    stand.wait_until(condition, what, POLL_SECONDS, LIMIT_SECONDS)


@frozen
class Member:
    """A member of either cluster."""

    name: str
    host: str
    port: int
    tls: Certificates | None = None

    def url(self, port: int = 0) -> str:
        """Return the URL of `port`, by default the client port."""
        return f"{'https' if self.tls else 'http'}://{self.host}:{port or self.port}"

    @property
    def gateway(self) -> Gateway:
        identity = self.tls.identity("bench") if self.tls else None
        return Gateway(self.url(), LIMIT_SECONDS, tls_identity=identity)

    def is_leader(self) -> bool:
        status = self.gateway.status()
        return status.member_id == status.leader

    def accepts_write(self) -> bool:
        """Return whether this is a working voter: etcd responds once it has applied the write."""
        try:
            evolve(self.gateway, timeout=1.0).call("/v3/kv/put", {"key": "a2V5"})
        except GatewayError:
            return False
        return True


class Cluster(ABC):
    """The operations differ between the two clusters, while the faults are the same."""

    name: str
    client_tls: Certificates | None = None
    """What clients need to connect to `target`."""

    def __init__(self, etcd: Path, folder: Path) -> None:
        self._etcd = etcd
        self._folder = folder
        self._snapshot_counts = count(20_000)
        self._stall_seconds = cycle(STALL_SECONDS)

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
    def move_leader(self) -> None: ...

    @abstractmethod
    def grow_and_shrink(self) -> None: ...

    @abstractmethod
    def defragment(self) -> None: ...

    @abstractmethod
    def back_up(self) -> None: ...

    def new_option(self) -> str:
        """Return an option of etcd, with a value that the members have never had."""
        return f"snapshot-count={next(self._snapshot_counts)}"

    def findings(self) -> list[str]:
        """Return the names of the scheduler's findings, where they are measured."""
        return []

    def settle(self) -> None:
        """Wait until the cluster is ready for an event."""
        wait_until(lambda: self.working_voters() == SIZE, self.name)

    def term(self) -> int:
        """Return the raft term, which rises with each election or leader transfer."""
        for member in self.members():
            with suppress(GatewayError):
                if member.accepts_write():
                    return member.gateway.status().term
        return 0

    def save_snapshot(self) -> None:
        with tempfile.TemporaryDirectory(dir=self._folder) as folder:
            self._etcdctl([self.follower()], "snapshot", "save", f"{folder}/snapshot.db")

    def compact(self) -> None:
        leader = self.leader()
        self._etcdctl([leader], "compact", "--physical", str(leader.gateway.status().revision))

    def defragment_by_hand(self) -> None:
        self._etcdctl(sorted(self.members(), key=Member.is_leader), "defrag")

    def _etcdctl(self, members: list[Member], *arguments: str) -> None:
        commands.run(
            self._etcd.with_name("etcdctl"),
            f"--endpoints={','.join(member.url() for member in members)}",
            f"--command-timeout={LIMIT_SECONDS:g}s",
            "--dial-timeout=10s",
            *(members[0].tls.etcdctl_flags if members[0].tls else ()),
            *arguments,
            seconds=LIMIT_SECONDS,
        )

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

    def cut_off(self, member: Member) -> AbstractContextManager[None]:
        """Drop all packets between the member and its peers.  Clients still reach it."""
        return network.cut_off(member.host, self._peer_hosts(member))

    def vanished(self, member: Member) -> AbstractContextManager[None]:
        """Drop all packets to and from the member's host, which closes no connection."""
        return network.cut_off(member.host, [*self._peer_hosts(member), network.OWN_ADDRESS])

    @contextmanager
    def stalled(self, fault: AbstractContextManager[None]) -> Iterator[None]:
        """Apply `fault` for the next of STALL_SECONDS, and enter the block after it."""
        with fault:
            time.sleep(next(self._stall_seconds))
        time.sleep(RETRANSMISSION_SECONDS)
        yield

    def _peer_hosts(self, member: Member) -> list[str]:
        return [peer.host for peer in self.members() if peer != member]
