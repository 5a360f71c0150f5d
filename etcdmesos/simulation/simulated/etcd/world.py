"""All etcd processes of a simulation, the links between them, and a client for them.

`EtcdWorld` starts processes, reports elections and applied entries, and checks that the simulated
state is possible.  It makes none of the controller's decisions.
"""

from collections.abc import Callable
from random import Random
from typing import Any

from attrs import evolve, frozen

from etcdmesos.adapters.etcd.http import GatewayError, GatewayTimeout, Outcome
from etcdmesos.etcd.hashes import DataHash
from etcdmesos.etcd.members import ListedMember, MemberHealth, MemberList
from etcdmesos.simulation.engine.clock import Clock
from etcdmesos.simulation.engine.hosts import Host, Hosts
from etcdmesos.simulation.engine.network import CallFailure, Network, address_of
from etcdmesos.simulation.invariants import ImpossibleWorld
from etcdmesos.simulation.simulated.etcd.boot import Boot
from etcdmesos.simulation.simulated.etcd.bulk_data import BulkData
from etcdmesos.simulation.simulated.etcd.data_directory import Snapshot
from etcdmesos.simulation.simulated.etcd.log import Entry
from etcdmesos.simulation.simulated.etcd.members import CORRUPT as CORRUPT_CLUSTER
from etcdmesos.simulation.simulated.etcd.members import (
    LEASE_NOT_FOUND,
    Member,
    Refusal,
    hex_id,
)
from etcdmesos.simulation.simulated.etcd.options import EtcdOptions, Version
from etcdmesos.simulation.simulated.etcd.process import EtcdProcess
from etcdmesos.simulation.simulated.etcd.runtime import reachable
from etcdmesos.simulation.simulated.etcd.server import Request


class EtcdWorld:
    """Every etcd process on a set of hosts."""

    def __init__(self, clock: Clock, network: Network, hosts: Hosts, random: Random) -> None:
        self.clock = clock
        self.network = network
        self.hosts = hosts
        self.random = random
        self.bulk_data = BulkData()
        self.full_disks: set[str] = set()
        """The hosts whose disks have no free block."""
        self.slow_replays: dict[str, float] = {}
        """By host, the seconds that the next start on existing data needs to replay its log."""
        self.processes: list[EtcdProcess] = []
        """The processes that have not exited, in the order in which they started."""
        self.on_elected: Callable[[EtcdProcess], None] | None = None
        self.on_applied: Callable[[EtcdProcess, int, Entry], None] | None = None
        self.on_event: Callable[[EtcdProcess, str], None] | None = None
        """The callback that traces starts, elections, exits and similar events."""
        self.serves_pages_without_login = True
        """Whether the HTTP status pages respond without a login while auth is enabled."""
        # These count the request IDs that were issued, and the calls of `update_links`.
        self._requests = 0
        self._epochs = 0
        self._versions: dict[EtcdProcess, Version] = {}
        network.on_change.append(self.update_links)

    def start(
        self,
        host: Host,
        options: EtcdOptions,
        version: str,
        on_exit: Callable[[EtcdProcess], None] | None = None,
    ) -> EtcdProcess:
        """Start an etcd of `version`.  `on_exit(process)` is called when it exits or is killed."""
        if not host.up:
            raise ImpossibleWorld(f"a process started on {host.name}, which is down")
        for url in (options.peer_url, options.client_url):
            if address_of(url)[0] != host.address:
                raise ImpossibleWorld(f"{url} is not on {host.name}")
        process = EtcdProcess(self, host, options, on_exit)
        self._versions[process] = Version(version)
        self.processes.append(process)
        host.processes.append(process)
        self.report_event(process, "started")
        Boot(process).begin()
        return process

    def out_of_space(self, host: Host) -> bool:
        """Return whether the host's disk is full, so that etcd cannot write its log."""
        return host.name in self.full_disks

    def version_of(self, process: EtcdProcess) -> Version:
        return self._versions[process]

    def next_request_id(self) -> int:
        """Return a request ID that is unique in this simulation."""
        self._requests += 1
        return self._requests

    def report_event(self, process: EtcdProcess, event: str) -> None:
        """Pass an event to `on_event`, if that is set."""
        if self.on_event is not None:
            self.on_event(process, event)

    def remove_exited(self, process: EtcdProcess) -> None:
        """Forget a process that has exited, and drop its links.  Only `EtcdProcess` calls this."""
        self.processes.remove(process)
        process.host.processes.remove(process)
        self.report_event(process, f"ended with {process.status}: {process.log[-1]}")
        self.update_links()

    def process_at_peer_url(self, url: str) -> EtcdProcess | None:
        """Return the process that serves its member list at the peer URL `url`, or None."""
        for process in self.processes:
            answers = process.serving_peers or process.replaying is not None
            if answers and process.options.peer_url == url:
                return process
        return None

    def update_links(self) -> None:
        """Recompute which processes are linked, then update every raft node's timers."""
        running = [process for process in self.processes if process.serving_peers]
        peers_by_process: list[dict[int, EtcdProcess]] = [{} for _ in running]
        for a_index, a in enumerate(running):
            for b_index in range(a_index + 1, len(running)):
                b = running[b_index]
                if a.cluster_id != b.cluster_id or a.member_id == b.member_id:
                    continue
                if not reachable(a, b):
                    continue
                if self._reject_if_removed(a, b) or self._reject_if_removed(b, a):
                    continue
                # If two processes have the same member ID, the later one gets the link.
                peers_by_process[a_index][b.member_id] = b
                peers_by_process[b_index][a.member_id] = a
        self._epochs += 1
        for process, linked in zip(running, peers_by_process, strict=True):
            process.links.update(linked, self._epochs)
        self.update_timers()

    def _reject_if_removed(self, process: EtcdProcess, peer: EtcdProcess) -> bool:
        """Return whether `process` knows that `peer` was removed, and if so make `peer` exit."""
        if peer.member_id not in process.removed_peers():
            return False
        peer.exit_after_removal(0.01 + 0.1 * self.random.random())
        return True

    def update_timers(self) -> None:
        """Update the timers of every running raft node, after a role or a link has changed."""
        for process in self.processes:
            if process.serving_peers and not process.paused:
                process.raft.update_timers()

    def check(self) -> None:
        """Check the simulation's own consistency: hosts, data directories, ports, raft indexes.

        Raises ImpossibleWorld.
        """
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


# The client of simulated etcd.  Each call yields a value or a GatewayError, and is not retried.
# The outcomes are those of the real adapter: after REFUSED and UNREACHABLE nothing has changed, and
# after UNKNOWN the request may have been applied or may still be.


type Done[T] = Callable[[T | GatewayError], None]
"""A callback that is called once, with the call's result or its error."""


@frozen
class Alarm:
    """A raised alarm."""

    member_id: str
    name: str


@frozen
class EtcdClient:
    """A client that calls members from the network endpoint `source`."""

    network: Network
    source: str
    timeout: float = 2.0
    user: bool = False
    """Whether the client logs in as a user with the root role."""
    certificate: bool = True
    """Whether the client has a certificate that the peer URLs accept."""

    def status(self, url: str, done: Done[MemberHealth]) -> None:
        """Get the member's status, which needs no quorum.

        If access is denied, read its login-free HTTP pages instead (the "told_health" call).
        """
        on_result = self._with_access_fallback(
            done, lambda _: self._call(url, Request("told_health"), done)
        )
        self._call(url, Request("status"), on_result)

    def put(self, url: str, key: str, done: Done[int], size: int = 16) -> None:
        """Write a key, and pass the acknowledged revision to `done`."""
        self._call(url, Request("put", (key, size)), done)

    def get(self, url: str, key: str, done: Done[int], *, serializable: bool = False) -> None:
        """Read a key's revision, or 0 if it is missing.  A `serializable` read is local."""
        self._call(url, Request("get", (key, serializable)), done)

    def prove_progress(self, url: str, done: Done[None]) -> None:
        """Prove that a quorum can commit, by revoking a lease that never existed.

        If access is denied, ask /health instead.
        """

        on_result = self._with_access_fallback(
            done, lambda _: self._call(url, Request("healthy"), done)
        )

        def on_response(answer: Any) -> None:
            # Both errors come from applying the entry, so they prove that it was committed.
            on_result(
                None if answer in (LEASE_NOT_FOUND, CORRUPT_CLUSTER) else _gateway_error(answer)
            )

        self._send(url, Request("progress"), on_response)

    def list_members(self, url: str, done: Done[MemberList], *, linearizable: bool = True) -> None:
        """Get the member list, sorted by ID.  etcd 3.4 always returns its local list.

        If access is denied, read the list from the peer URL instead (the "told_list" call).
        """

        def parse(answer: tuple[int, tuple[Member, ...]]) -> MemberList:
            cluster_id, members = answer
            return MemberList(
                cluster_id=hex_id(cluster_id), members=tuple(map(listed_member, members))
            )

        def list_without_login(refusal: GatewayError) -> None:
            self._call(
                url,
                Request("told_list"),
                done,
                lambda answer: evolve(parse(answer), refusal=str(refusal)),
            )

        on_result = self._with_access_fallback(done, list_without_login)
        self._call(url, Request("list_members", (linearizable,)), on_result, parse)

    def set_auth_enabled(self, url: str, on: bool, done: Done[None]) -> None:
        """Enable or disable authentication, like `etcdctl auth`."""
        self._call(url, Request("switch_users", (on,)), done)

    def _with_access_fallback(
        self, done: Done[Any], fallback: Callable[[GatewayError], None]
    ) -> Done[Any]:
        """Wrap `done` so that an access error goes to `fallback` instead."""

        def on_result(answer: Any) -> None:
            if isinstance(answer, GatewayError) and answer.lacks_access:
                fallback(answer)
            else:
                done(answer)

        return on_result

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
        """Remove the member permanently."""
        self._call(url, Request("remove_member", (int(member_id, 16),)), done)

    def snapshot(self, url: str, done: Done[Snapshot]) -> None:
        """Download the member's backend with its hash.  This needs no quorum."""
        self._call(url, Request("snapshot"), done)

    def hash_at(self, url: str, revision: int, done: Done[tuple[str, DataHash]]) -> None:
        """Get the member's cluster ID and its hash up to `revision` (0 for the newest)."""
        self._call(url, Request("hash", (revision,)), done)

    def move_leader(self, url: str, to: str, done: Done[None]) -> None:
        """Transfer leadership to the member `to`.  `url` must be the leader's."""
        self._call(url, Request("move_leader", (int(to, 16),)), done)

    def alarms(self, url: str, done: Done[tuple[Alarm, ...]]) -> None:
        """List the active alarms.  This is a raft proposal, so it needs a quorum."""
        self._call(url, Request("alarms"), done, _parse_alarms)

    def arm(self, url: str, alarm: Alarm, done: Done[tuple[Alarm, ...]]) -> None:
        """Activate an alarm, and pass all active alarms to `done`."""
        self._call(url, Request("arm", (int(alarm.member_id, 16), alarm.name)), done, _parse_alarms)

    def disarm(self, url: str, alarm: Alarm, done: Done[tuple[Alarm, ...]]) -> None:
        """Deactivate an alarm, and pass the deactivated alarms to `done`."""
        arguments = (int(alarm.member_id, 16), alarm.name)
        self._call(url, Request("disarm", arguments), done, _parse_alarms)

    def _call(
        self,
        url: str,
        request: Request,
        done: Done[Any],
        parse: Callable[[Any], Any] = lambda answer: answer,
    ) -> None:
        """Send `request`, and pass the parsed response or a GatewayError to `done`."""

        def on_response(answer: Any) -> None:
            failed = isinstance(answer, (Refusal, CallFailure))
            done(_gateway_error(answer, self.timeout) if failed else parse(answer))

        self._send(url, request, on_response)

    def _send(self, url: str, request: Request, on_response: Callable[[Any], None]) -> None:
        request = request._replace(user=self.user, certificate=self.certificate)
        self.network.call(self.source, address_of(url), request, self.timeout, on_response)


def _gateway_error(failure: Refusal | CallFailure, timeout: float = 2.0) -> GatewayError:
    """Convert an etcd error or a network failure to the real adapter's error."""
    if isinstance(failure, Refusal):
        outcome = Outcome.REFUSED if failure.certain else Outcome.UNKNOWN
        return GatewayError(outcome, failure.text, failure.code)
    if failure is CallFailure.REFUSED:
        return GatewayError(Outcome.UNREACHABLE, failure.value)
    if failure is CallFailure.BROKEN:
        return GatewayError(Outcome.UNKNOWN, failure.value)
    if failure is CallFailure.NO_ANSWER:
        return GatewayTimeout(Outcome.UNKNOWN, f"{failure.value} within {timeout:g} s")
    return GatewayError(Outcome.UNREACHABLE, f"{failure.value} within {timeout:g} s")


def listed_member(member: Member) -> ListedMember:
    """Convert a simulated member to the type that the real adapter returns."""
    return ListedMember(
        id=hex_id(member.id),
        name=member.name,
        peer_urls=member.peer_urls,
        client_urls=member.client_urls,
        learner=member.learner,
    )


def _parse_alarms(answer: tuple[tuple[int, str], ...]) -> tuple[Alarm, ...]:
    return tuple(Alarm(hex_id(member), name) for member, name in answer)
