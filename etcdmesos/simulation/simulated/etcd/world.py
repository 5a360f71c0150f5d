"""All simulated etcd processes of one world, what ties them together, and how clients ask them.

One object: start processes, look at them, watch elections and applied entries, and check that the
world is one that could exist.  Nothing here decides like a controller.
"""

from __future__ import annotations

from collections.abc import Callable
from random import Random
from typing import Any, TypeVar

from attrs import evolve, frozen

from etcdmesos.adapters.etcd.gateway import GatewayError, Outcome
from etcdmesos.etcd.hashes import DataHash
from etcdmesos.etcd.members import ListedMember, MemberHealth, MemberList
from etcdmesos.simulation.engine.clock import Clock
from etcdmesos.simulation.engine.hosts import Host, Hosts
from etcdmesos.simulation.engine.network import CallFailure, Network, address_of
from etcdmesos.simulation.invariants import ImpossibleWorld
from etcdmesos.simulation.simulated.etcd.boot import Boot
from etcdmesos.simulation.simulated.etcd.data_directory import Snapshot
from etcdmesos.simulation.simulated.etcd.log import Entry
from etcdmesos.simulation.simulated.etcd.members import CORRUPT as CORRUPT_CLUSTER
from etcdmesos.simulation.simulated.etcd.members import (
    LEASE_NOT_FOUND,
    Member,
    Refusal,
    hexadecimal,
)
from etcdmesos.simulation.simulated.etcd.options import EtcdOptions, Version
from etcdmesos.simulation.simulated.etcd.process import EtcdProcess
from etcdmesos.simulation.simulated.etcd.server import Request
from etcdmesos.simulation.simulated.etcd.surroundings import reachable

__all__ = ["Alarm", "EtcdClient", "EtcdWorld"]


class EtcdWorld:
    """Every etcd process on a set of hosts."""

    def __init__(self, clock: Clock, network: Network, hosts: Hosts, random: Random) -> None:
        self.clock = clock
        self.network = network
        self.hosts = hosts
        self.random = random
        self.full_disks: set[str] = set()
        """The hosts whose disks have no free block."""
        self.slow_replays: dict[str, float] = {}
        """By host, the seconds that the next start on existing data needs to replay its log."""
        self.processes: list[EtcdProcess] = []
        """Those that have not ended, in the order of their starts."""
        self.on_elected: Callable[[EtcdProcess], None] | None = None
        self.on_applied: Callable[[EtcdProcess, int, Entry], None] | None = None
        self.on_event: Callable[[EtcdProcess, str], None] | None = None
        """Told of elections, ends and the like, for traces."""
        self.tells_everybody = True
        """Whether members with users still tell all others how they are."""
        self._requests = 0
        self._epochs = 0
        self._versions: dict[EtcdProcess, Version] = {}
        network.on_change.append(self.relink)

    def start(
        self,
        host: Host,
        options: EtcdOptions,
        version: str,
        on_exit: Callable[[EtcdProcess], None] | None = None,
    ) -> EtcdProcess:
        """Start an etcd of this version; `on_exit(process)` once it has ended, however it ends."""
        if not host.up:
            raise ImpossibleWorld(f"a process started on {host.name}, which is down")
        for url in (options.peer_url, options.client_url):
            if address_of(url)[0] != host.address:
                raise ImpossibleWorld(f"{url} is not on {host.name}")
        process = EtcdProcess(self, host, options, on_exit)
        self._versions[process] = Version(version)
        self.processes.append(process)
        host.processes.append(process)
        self.tell(process, "started")
        Boot(process).begin()
        return process

    def out_of_space(self, host: Host) -> bool:
        """Whether the host's disk has no free block, so that etcd cannot write its log."""
        return host.name in self.full_disks

    def version_of(self, process: EtcdProcess) -> Version:
        return self._versions[process]

    def next_request(self) -> int:
        """An id that no other request in this world has."""
        self._requests += 1
        return self._requests

    def tell(self, process: EtcdProcess, what: str) -> None:
        """Let whoever watches know."""
        if self.on_event is not None:
            self.on_event(process, what)

    def ended(self, process: EtcdProcess) -> None:
        """A process has ended; for `EtcdProcess` alone."""
        self.processes.remove(process)
        process.host.processes.remove(process)
        self.tell(process, f"ended with {process.status}: {process.log[-1]}")
        self.relink()

    def at_peer_url(self, url: str) -> EtcdProcess | None:
        """The process that answers requests for its member list at a URL."""
        for process in self.processes:
            answers = process.serving_peers or process.replaying is not None
            if answers and process.options.peer_url == url:
                return process
        return None

    def relink(self) -> None:
        """Something changed between processes: make and drop links, then look at every raft."""
        running = [process for process in self.processes if process.serving_peers]
        found: list[dict[int, EtcdProcess]] = [{} for _ in running]
        for number, a in enumerate(running):
            for other in range(number + 1, len(running)):
                b = running[other]
                if a.cluster_id != b.cluster_id or a.member_id == b.member_id:
                    continue
                if not reachable(a, b):
                    continue
                if self._removal_is_told(a, b) or self._removal_is_told(b, a):
                    continue
                # Of two with one id, the one started last.
                found[number][b.member_id] = b
                found[other][a.member_id] = a
        self._epochs += 1
        for process, linked in zip(running, found, strict=True):
            process.links.update(linked, self._epochs)
        self.review()

    def _removal_is_told(self, a: EtcdProcess, b: EtcdProcess) -> bool:
        """Peers answer a removed member with "gone", and it ends."""
        if b.member_id not in a.removed_peers():
            return False
        b.leave(0.01 + 0.1 * self.random.random())
        return True

    def review(self) -> None:
        """A role or a leader changed: have every raft look at its clocks."""
        for process in self.processes:
            if process.serving_peers and not process.paused:
                process.raft.review()

    def check(self) -> None:
        """Raise ImpossibleWorld if this world could not exist."""
        directories: dict[int, EtcdProcess] = {}
        ports: dict[tuple[str, int], EtcdProcess] = {}
        for process in self.processes:
            if not process.host.up:
                raise ImpossibleWorld(f"{process!r} runs on {process.host.name}, which is down")
            if not process.serving_peers:
                continue
            if process.directory is not None:
                other = directories.setdefault(id(process.directory), process)
                if other is not process:
                    raise ImpossibleWorld(f"{process!r} and {other!r} share a data directory")
                if process.directory.holder is not process:
                    raise ImpossibleWorld(f"{process!r} does not hold its data directory")
            for url in (process.options.peer_url, process.options.client_url):
                other = ports.setdefault(address_of(url), process)
                if other is not process:
                    raise ImpossibleWorld(f"{process!r} and {other!r} both listen on {url}")
            raft = process.raft
            if not raft.state.applied <= raft.commit <= raft.log.last_index:
                raise ImpossibleWorld(
                    f"{process!r} has applied or committed entries that it does not have"
                )


# A client of simulated etcd: typed calls from one party, each ending in a value or GatewayError.
#
# The outcomes are the real adapter's (`adapters.etcd.http.Outcome`), so that whoever stands on
# this client can't tell it from the real one: REFUSED and UNREACHABLE changed nothing, UNKNOWN may
# have, or may yet.  Nothing is retried here.


T = TypeVar("T")
Done = Callable[[T | GatewayError], None]
"""Called once, with the call's value or with why there is none."""


@frozen
class Alarm:
    """A raised alarm."""

    member_id: str
    name: str


@frozen
class EtcdClient:
    """Calls to members, from the party `source` on the network."""

    network: Network
    source: str
    timeout: float = 2.0
    user: bool = False
    """Whether it asks as a user with the role root."""
    certificate: bool = True
    """Whether it has one that members accept of a peer, where they have some."""

    def status(self, url: str, done: Done[MemberHealth]) -> None:
        """What the member says of itself, without quorum; if it is refused, what it tells all."""
        refused = self._refused(done, lambda _: self._call(url, Request("told_health"), done))
        self._call(url, Request("status"), refused)

    def put(self, url: str, key: str, done: Done[int], size: int = 16) -> None:
        """Write a key; the revision that etcd acknowledged."""
        self._call(url, Request("put", (key, size)), done)

    def get(self, url: str, key: str, done: Done[int], *, serializable: bool = False) -> None:
        """The key's revision, 0 if there is none; `serializable`: as this member has it."""
        self._call(url, Request("get", (key, serializable)), done)

    def prove_progress(self, url: str, done: Done[None]) -> None:
        """Have a quorum commit the revocation of a lease that never existed."""

        refused = self._refused(done, lambda _: self._call(url, Request("healthy"), done))

        def judged(answer: Any) -> None:
            refused(None if answer in (LEASE_NOT_FOUND, CORRUPT_CLUSTER) else _failure(answer))

        self._exchange(url, Request("progress"), judged)

    def list_members(self, url: str, done: Done[MemberList], *, linearizable: bool = True) -> None:
        """The member list, in the order of ids; etcd 3.4 always answers with what the member has
        applied."""

        def read(answer: tuple[int, tuple[Member, ...]]) -> MemberList:
            cluster_id, members = answer
            return MemberList(
                cluster_id=hexadecimal(cluster_id), members=tuple(map(listed_member, members))
            )

        def told(refusal: GatewayError) -> None:
            self._call(
                url,
                Request("told_list"),
                done,
                lambda answer: evolve(read(answer), refusal=str(refusal)),
            )

        refused = self._refused(done, told)
        self._call(url, Request("list_members", (linearizable,)), refused, read)

    def switch_users(self, url: str, on: bool, done: Done[None]) -> None:
        """`etcdctl auth enable`, or disable."""
        self._call(url, Request("switch_users", (on,)), done)

    def _refused(self, done: Done[Any], instead: Callable[[GatewayError], None]) -> Done[Any]:
        """`done`, unless it is refused because of who asks: then `instead`."""

        def answered(answer: Any) -> None:
            if isinstance(answer, GatewayError) and answer.lacks_access:
                instead(answer)
            else:
                done(answer)

        return answered

    def add_member(
        self,
        url: str,
        peer_urls: tuple[str, ...],
        done: Done[ListedMember],
        *,
        learner: bool = True,
    ) -> None:
        """Add a member, a learner by default."""
        self._call(url, Request("add_member", (peer_urls, learner)), done, listed_member)

    def promote(self, url: str, member_id: str, done: Done[None]) -> None:
        """Make the learner a voter."""
        self._call(url, Request("promote", (int(member_id, 16),)), done)

    def remove_member(self, url: str, member_id: str, done: Done[None]) -> None:
        """Take the member off the list for ever."""
        self._call(url, Request("remove_member", (int(member_id, 16),)), done)

    def snapshot(self, url: str, done: Done[Snapshot]) -> None:
        """A copy of the member's backend, with its hash, without quorum."""
        self._call(url, Request("snapshot"), done)

    def hash_at(self, url: str, revision: int, done: Done[tuple[str, DataHash]]) -> None:
        """The member's cluster id and its hash up to `revision`; 0 is the newest one."""
        self._call(url, Request("hash", (revision,)), done)

    def move_leader(self, url: str, to: str, done: Done[None]) -> None:
        """Hand leadership over; only the leader can."""
        self._call(url, Request("move_leader", (int(to, 16),)), done)

    def alarms(self, url: str, done: Done[tuple[Alarm, ...]]) -> None:
        """The raised alarms: a raft proposal, so there is no answer without quorum."""
        self._call(url, Request("alarms"), done, _alarms)

    def arm(self, url: str, alarm: Alarm, done: Done[tuple[Alarm, ...]]) -> None:
        """Raise an alarm; all that are raised."""
        self._call(url, Request("arm", (int(alarm.member_id, 16), alarm.name)), done, _alarms)

    def disarm(self, url: str, alarm: Alarm, done: Done[tuple[Alarm, ...]]) -> None:
        """Take an alarm back; those that were."""
        arguments = (int(alarm.member_id, 16), alarm.name)
        self._call(url, Request("disarm", arguments), done, _alarms)

    def _call(
        self,
        url: str,
        request: Request,
        done: Done[Any],
        read: Callable[[Any], Any] = lambda answer: answer,
    ) -> None:
        def judged(answer: Any) -> None:
            failed = isinstance(answer, (Refusal, CallFailure))
            done(_failure(answer, self.timeout) if failed else read(answer))

        self._exchange(url, request, judged)

    def _exchange(self, url: str, request: Request, judged: Callable[[Any], None]) -> None:
        request = request._replace(user=self.user, certificate=self.certificate)
        self.network.call(self.source, address_of(url), request, self.timeout, judged)


def _failure(answer: Refusal | CallFailure, timeout: float = 2.0) -> GatewayError:
    if isinstance(answer, Refusal):
        outcome = Outcome.REFUSED if answer.certain else Outcome.UNKNOWN
        return GatewayError(outcome, answer.text, answer.code)
    if answer is CallFailure.REFUSED:
        return GatewayError(Outcome.UNREACHABLE, answer.value)
    if answer is CallFailure.BROKEN:
        return GatewayError(Outcome.UNKNOWN, answer.value)
    outcome = Outcome.UNKNOWN if answer is CallFailure.NO_ANSWER else Outcome.UNREACHABLE
    return GatewayError(outcome, f"{answer.value} within {timeout:g} s")


def listed_member(member: Member) -> ListedMember:
    """Return the entry as the product sees it."""
    return ListedMember(
        id=hexadecimal(member.id),
        name=member.name,
        peer_urls=member.peer_urls,
        client_urls=member.client_urls,
        learner=member.learner,
    )


def _alarms(answer: tuple[tuple[int, str], ...]) -> tuple[Alarm, ...]:
    return tuple(Alarm(hexadecimal(member), name) for member, name in answer)
