"""The controller's port to etcd, in the simulation.

The counterpart of the one in `adapters`; both must tell the same events of the same happenings.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from attrs import define, evolve, field

from etcdmesos.adapters.etcd.gateway import GatewayError
from etcdmesos.cluster.state.commands import (
    AddLearner,
    AllowWrites,
    Defragment,
    DisarmAlarm,
    FindOutsiders,
    HashMembers,
    ListMembers,
    MoveLeader,
    ProbeMember,
    ProbeProgress,
    PromoteLearner,
    RemoveMember,
    StopWrites,
)
from etcdmesos.cluster.state.defrag import Defragmented
from etcdmesos.cluster.state.events import (
    MemberDefragmented,
    MemberProbed,
    MembersListed,
    OutsidersFound,
    ProgressMade,
    WritesStopped,
)
from etcdmesos.etcd.members import FoundCluster, FoundMember, ListedMember, MemberHealth, MemberList
from etcdmesos.simulation.engine.network import address_of
from etcdmesos.simulation.simulated.etcd import EtcdClient
from etcdmesos.simulation.simulated.etcd.server import REQUEST_SECONDS, Server
from etcdmesos.simulation.simulated.etcd.world import Alarm
from etcdmesos.simulation.simulated.scheduler.hashing import Hashing
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Command, CommandDone, CommandFailed, CommandUnknown, Event

__all__ = ["EtcdPort"]


RECONFIGURES = (AddLearner, PromoteLearner, RemoveMember)
TOKEN = "token of a user"  # noqa: S105 (of a simulated one)
DEFRAGMENTS_FOR = 2.0
"""Seconds."""
RESPONSE_SECONDS = 0.001
"""A process that has the CPU answers a timed request in this time."""
CHANGE_TIMEOUT = 5.0
"""Seconds, as the real adapter's for the list and for changes."""


@define(eq=False)
class EtcdPort:
    """A CommandPort for everything that is asked of etcd."""

    _client: EtcdClient
    _post: Post[Event]
    _user: bool = False
    """Whether the scheduler knows a user."""
    _cpu_wait: Callable[[], float] = lambda: 0.0
    """Returns how long the scheduler has to wait for the CPU now."""
    _patient: EtcdClient = field(init=False)
    carries_out: tuple[type, ...] = (
        ProbeMember,
        ProbeProgress,
        ListMembers,
        AddLearner,
        PromoteLearner,
        RemoveMember,
        MoveLeader,
        FindOutsiders,
        Defragment,
        DisarmAlarm,
        StopWrites,
        AllowWrites,
        HashMembers,
    )

    def __attrs_post_init__(self) -> None:
        self._client = evolve(self._client, user=self._user)
        self._patient = evolve(self._client, timeout=CHANGE_TIMEOUT)

    def submit(self, command: Command, /) -> None:
        """Begin the call; its answer or its outcome comes as one event."""
        if isinstance(command, ProbeMember):
            self._probe(command)
        elif isinstance(command, ProbeProgress):
            timeout = REQUEST_SECONDS if command.patient else self._client.timeout
            evolve(self._client, timeout=timeout).prove_progress(
                command.client_url,
                self._told(command, self._progressed(command)),
            )
        elif isinstance(command, ListMembers):
            self._list(command)
        elif isinstance(command, FindOutsiders):
            find_outsiders(self._patient, command, self._post)
        elif isinstance(command, Defragment):
            self._defragment(command)
        elif isinstance(command, StopWrites):
            self._stop_writes(command)
        elif isinstance(command, HashMembers):
            Hashing(evolve(self._client, timeout=command.seconds), command, self._post).go_on()
        else:
            self._change(command)

    def close(self) -> None:
        """Nothing to give up: whoever posts to an ended process posts to nobody."""

    def _probe(self, command: ProbeMember) -> None:
        """Ask for the member's status.  The measurements need no further messages here."""
        network = self._client.network
        server = network.listener(*address_of(command.client_url))
        process = server.process if isinstance(server, Server) else None
        delay = RESPONSE_SECONDS + (process.host.cpu_wait() if process is not None else 0.0)

        def probed(own_wait: float, health: MemberHealth) -> Event:
            fsyncs = process.writer.fsyncs if process is not None and command.with_fsyncs else None
            measured = delay + own_wait if command.timed else None
            return MemberProbed(member=command.member, health=health, fsyncs=fsyncs, delay=measured)

        def answered(answer: Any) -> None:
            own_wait = self._cpu_wait()
            post = self._told(command, partial(probed, own_wait))
            if own_wait:
                network.clock.call_after(own_wait, post, answer)
            else:
                post(answer)

        self._client.status(command.client_url, answered)

    def _list(self, command: ListMembers) -> None:
        """As the real adapter: a linearizable read first, since 3.4 lists what it has applied."""
        told = self._told(command, lambda listed: MembersListed(members=listed))

        def read(answer: Any) -> None:
            if isinstance(answer, GatewayError) and not answer.lacks_access:
                told(answer)
                return
            refusal = str(answer) if isinstance(answer, GatewayError) else ""

            def listed(found: Any) -> None:
                told(evolve(found, refusal=refusal) if isinstance(found, MemberList) else found)

            self._patient.list_members(command.client_url, listed)

        self._patient.get(command.client_url, "\0", read)

    def _defragment(self, command: Defragment) -> None:
        """It takes a while, frees nothing, and fails if the member does not answer afterwards."""

        def done(health: MemberHealth) -> Event:
            size = health.db_size
            sizes = Defragmented(member=command.member, before=size, after=size, quota=0)
            return MemberDefragmented(sizes=sizes)

        ask = partial(self._patient.status, command.client_url, self._told(command, done))
        self._client.network.clock.call_after(DEFRAGMENTS_FOR, ask)

    def _stop_writes(self, command: StopWrites) -> None:
        """Raise the alarm, then ask the same member for its revision."""
        told = self._told(
            command, lambda h: WritesStopped(cluster_id=h.cluster_id, revision=h.revision)
        )

        def raised(answer: Any) -> None:
            if isinstance(answer, GatewayError):
                told(answer)
            else:
                self._patient.status(command.client_url, told)

        alarm = Alarm(command.alarm.member_id, command.alarm.kind)
        self._patient.arm(command.client_url, alarm, raised)

    def _progressed(self, command: ProbeProgress) -> Callable[[Any], Event]:
        token = TOKEN if self._user else ""
        return lambda _: ProgressMade(member=command.member, user_token=token)

    def _change(self, command: Command) -> None:
        done = self._told(command, lambda _: CommandDone(command=command))
        if isinstance(command, AddLearner):
            self._patient.add_member(command.client_url, (command.peer_url,), done, learner=True)
        elif isinstance(command, PromoteLearner):
            self._patient.promote(command.client_url, command.id, done)
        elif isinstance(command, MoveLeader):
            self._patient.move_leader(command.client_url, command.id, done)
        elif isinstance(command, RemoveMember):
            self._patient.remove_member(command.client_url, command.id, done)
        elif isinstance(command, DisarmAlarm | AllowWrites):
            alarm = Alarm(command.alarm.member_id, command.alarm.kind)
            self._patient.disarm(command.client_url, alarm, done)
        else:
            raise TypeError(f"not for this port: {command!r}")

    def _told(self, command: Command, event: Callable[[Any], Event]) -> Callable[[Any], None]:
        """Posts `event` of an answer, and what is known when there is none."""
        changes = isinstance(command, (*RECONFIGURES, StopWrites, AllowWrites))

        def tell(answer: Any) -> None:
            if not isinstance(answer, GatewayError):
                self._post(event(answer))
            elif changes and not answer.certain:
                self._post(CommandUnknown(command=command, reason=str(answer)))
            else:
                self._post(CommandFailed(command=command, reason=str(answer)))

        return tell


# The counterpart of `adapters.etcd.finder`.

NOWHERE = "http://nowhere:1"
"""For a member that names no address: nobody listens there."""


def find_outsiders(client: EtcdClient, command: FindOutsiders, post: Post[Event]) -> None:
    """Have the first member that answers list all, and ask each how it is."""

    def ask(urls: Sequence[str]) -> None:
        def listed(answer: Any) -> None:
            if isinstance(answer, MemberList):
                _ask_each(client, answer, post)
            elif len(urls) > 1:
                ask(urls[1:])
            else:
                post(CommandFailed(command=command, reason=str(answer)))

        client.list_members(urls[0], listed)

    ask(command.client_urls)


def _ask_each(client: EtcdClient, listing: MemberList, post: Post[Event]) -> None:
    found: dict[str, FoundMember] = {}

    def ask(entry: ListedMember) -> None:
        url = entry.client_urls[0] if entry.client_urls else ""

        def answered(answer: Any) -> None:
            healthy = isinstance(answer, MemberHealth)
            found[entry.id] = FoundMember(
                id=entry.id,
                name=entry.name,
                peer_urls=entry.peer_urls,
                client_url=url,
                learner=entry.learner,
                health=answer if healthy else None,
                failure="" if healthy else str(answer),
            )
            if len(found) == len(listing.members):
                members = tuple(found[one.id] for one in listing.members)
                cluster = FoundCluster(cluster_id=listing.cluster_id, members=members)
                post(OutsidersFound(cluster=cluster))

        client.status(url or NOWHERE, answered)

    for entry in listing.members:
        ask(entry)
