"""Plain etcd with a careful operator, for disruption.py."""

import shutil
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import stand
from disruption_clusters import (
    LIMIT_SECONDS,
    POLL_SECONDS,
    SIZE,
    Cluster,
    Member,
    wait_until,
)

from etcdmesos.executor.settings import CRASH_RESET_SECONDS, RESTART_PAUSE_FIRST, RESTART_PAUSE_MAX
from etcdmesos.statemachine.asking import exponential_backoff
from tests.chaos import network
from tests.end_to_end import commands
from tests.end_to_end.credentials import Certificates


class PlainCluster(Cluster):
    """Changes one member at a time.  Clients get the new endpoints right after each change."""

    name = "plain etcd"

    def __init__(
        self,
        etcd: Path,
        folder: Path,
        hosts: list[str],
        tls: Certificates | None = None,
        options: tuple[str, ...] = (),
        snapshot: Path | None = None,
    ) -> None:
        super().__init__(etcd, folder)
        self.client_tls = tls
        self._options = options
        members = [Member(f"plain-{number}", host, 2379, tls) for number, host in enumerate(hosts)]
        self._voters = members[:SIZE]
        self._spares = members[SIZE:]
        self._processes: dict[Member, subprocess.Popen[bytes]] = {}
        self._crashes: dict[Member, tuple[int, float]] = {}
        """How often each member was killed in a row, and when it was last restarted."""
        for member in self._voters:
            if snapshot:
                self._restore(member, snapshot)
            self._start(member)

    def members(self) -> list[Member]:
        return list(self._voters)

    def target(self) -> str:
        return "ipv4:" + ",".join(f"{member.host}:{member.port}" for member in self.members())

    def pid(self, member: Member) -> int:
        return self._processes[member].pid

    def roll_out(self) -> None:
        """Restart each member with a new option, the leader last."""
        option = self.new_option()
        for member in sorted(self._voters, key=Member.is_leader):
            self._move_leadership_from(member)
            self._processes[member].terminate()
            self._processes[member].wait()
            self._start(member, f"--{option}")
            wait_until(member.accepts_write, member.name)
            time.sleep(2.0)  # clients reconnect before the next member stops

    def replace(self, member: Member) -> None:
        self._add(self._spares.pop(0))
        self._remove(member)
        self._spares.append(member)

    def move_leader(self) -> None:
        self._move_leadership_from(self.leader())

    def back_up(self) -> None:
        self.save_snapshot()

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
            wait_until(member.accepts_write, member.name)

    @contextmanager
    def killed(self, member: Member) -> Iterator[None]:
        """Kill the member's etcd, and restart it after the same pause as an executor would."""
        crashes, started_at = self._crashes.get(member, (0, 0.0))
        crashes = 1 if time.monotonic() >= started_at + CRASH_RESET_SECONDS else crashes + 1
        pause = exponential_backoff(RESTART_PAUSE_FIRST, RESTART_PAUSE_MAX, crashes)
        self._crashes[member] = crashes, time.monotonic() + pause
        with super().killed(member):
            self._processes[member].wait()
            restart = threading.Timer(pause, self._start, [member])
            restart.start()
            yield
        restart.join()

    def _add(self, member: Member) -> None:
        if removed := self._processes.get(member):
            removed.kill()
            removed.wait()
            shutil.rmtree(self._folder / member.name)
        leader = self.leader().gateway
        _retry(partial(leader.add_learner, [_peer_url(member)]))
        self._start(member, "--initial-cluster-state=existing")
        _retry(lambda: leader.promote(member.gateway.status().member_id))
        wait_until(member.accepts_write, member.name)
        self._voters.append(member)

    def _remove(self, member: Member) -> None:
        self._move_leadership_from(member)
        _retry(partial(self.leader().gateway.remove_member, member.gateway.status().member_id))
        self._voters.remove(member)

    def _move_leadership_from(self, member: Member) -> None:
        if member.is_leader():
            member.gateway.move_leader(self.follower().gateway.status().member_id)

    def _restore(self, member: Member, snapshot: Path) -> None:
        etcdutl = self._etcd.with_name("etcdutl")
        tool = etcdutl if etcdutl.exists() else self._etcd.with_name("etcdctl")
        commands.run(tool, "snapshot", "restore", snapshot, *self._identity(member))

    def _identity(self, member: Member) -> list[str]:
        """Return the options that identify `member`, with the current voters as its peers."""
        peers = ",".join(f"{peer.name}={_peer_url(peer)}" for peer in {*self._voters, member})
        return [
            f"--name={member.name}",
            f"--data-dir={self._folder / member.name}",
            f"--initial-advertise-peer-urls={_peer_url(member)}",
            f"--initial-cluster={peers}",
        ]

    def _start(self, member: Member, *options: str) -> None:
        command = [
            str(self._etcd),
            *self._identity(member),
            f"--listen-peer-urls={_peer_url(member)}",
            f"--listen-client-urls={member.url()}",
            f"--advertise-client-urls={member.url()}",
            "--pre-vote",
            *self._options,
            *options,
        ]
        with network.inside(member.host), (self._folder / f"{member.name}.log").open("ab") as log:
            # Linux divides the CPU between sessions, and each Mesos task has its own too.
            self._processes[member] = subprocess.Popen(
                command, stdout=log, stderr=log, start_new_session=True
            )


def _peer_url(member: Member) -> str:
    return member.url(2380)


def _retry(change: Callable[[], object]) -> None:
    stand.retry_until_accepted(change, POLL_SECONDS, LIMIT_SECONDS)
