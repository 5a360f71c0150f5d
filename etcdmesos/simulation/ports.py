"""The controller's ports to etcd and to where backups lie, in the simulation.

The counterparts of those in `adapters`; both must tell the same events of the same happenings.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from attrs import define, evolve, field

from etcdmesos.adapters.backups.library import BackupPort as RealPort
from etcdmesos.adapters.backups.library import Library, carry_out
from etcdmesos.adapters.backups.target import SHORT, TargetFailed
from etcdmesos.adapters.etcd.gateway import GatewayError
from etcdmesos.adapters.restore.checking import checked
from etcdmesos.backups.manifest import origin_of
from etcdmesos.cluster.state.commands import (
    AddLearner,
    CheckBackup,
    Defragment,
    DisarmAlarm,
    FindOutsiders,
    HashMembers,
    ListMembers,
    MoveLeader,
    ProbeMember,
    ProbeProgress,
    PromoteLearner,
    PublishSnapshot,
    RemoveMember,
    UnpublishSnapshot,
    VerifyBackup,
)
from etcdmesos.cluster.state.events import (
    MemberDefragmented,
    MemberProbed,
    MembersListed,
    OutsidersFound,
    ProgressMade,
    SnapshotPublished,
)
from etcdmesos.cluster.state.views import Defragmented
from etcdmesos.etcd.members import FoundCluster, FoundMember, ListedMember, MemberHealth, MemberList
from etcdmesos.simulation.backups.storage import CLUSTER, Loan, Storage, TargetFrom
from etcdmesos.simulation.clock import ProcessClock
from etcdmesos.simulation.etcd import EtcdClient
from etcdmesos.simulation.etcd.world import Alarm
from etcdmesos.simulation.hashing import Hashing
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Command, CommandDone, CommandFailed, CommandUnknown, Event

__all__ = ["BackupPort", "EtcdPort", "RestorePort"]


RECONFIGURES = (AddLearner, PromoteLearner, RemoveMember)
TOKEN = "token of a user"  # noqa: S105 (of a simulated one)
DEFRAGMENTS_FOR = 2.0
"""Seconds."""
CHANGE_TIMEOUT = 5.0
"""Seconds, as the real adapter's for the list and for changes."""


@define(eq=False)
class EtcdPort:
    """A CommandPort for everything that is asked of etcd."""

    _client: EtcdClient
    _post: Post[Event]
    _user: bool = False
    """Whether the scheduler knows a user."""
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
        HashMembers,
    )

    def __attrs_post_init__(self) -> None:
        self._client = evolve(self._client, user=self._user)
        self._patient = evolve(self._client, timeout=CHANGE_TIMEOUT)

    def submit(self, command: Command, /) -> None:
        """Begin the call; its answer or its outcome comes as one event."""
        if isinstance(command, ProbeMember):
            self._client.status(
                command.client_url,
                self._told(command, lambda h: MemberProbed(member=command.member, health=h)),
            )
        elif isinstance(command, ProbeProgress):
            self._client.prove_progress(
                command.client_url,
                self._told(command, self._progressed(command)),
            )
        elif isinstance(command, ListMembers):
            self._list(command)
        elif isinstance(command, FindOutsiders):
            find_outsiders(self._patient, command, self._post)
        elif isinstance(command, Defragment):
            self._defragment(command)
        elif isinstance(command, HashMembers):
            Hashing(evolve(self._client, timeout=command.seconds), command, self._post).go_on()
        else:
            self._change(command)

    def close(self) -> None:
        """Nothing to give up: whoever posts to an ended process posts to nobody."""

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
        elif isinstance(command, DisarmAlarm):
            alarm = Alarm(command.alarm.member_id, command.alarm.kind)
            self._patient.disarm(command.client_url, alarm, done)
        else:
            raise TypeError(f"not for this port: {command!r}")

    def _told(self, command: Command, event: Callable[[Any], Event]) -> Callable[[Any], None]:
        """Posts `event` of an answer, and what is known when there is none."""
        changes = isinstance(command, RECONFIGURES)

        def tell(answer: Any) -> None:
            if not isinstance(answer, GatewayError):
                self._post(event(answer))
            elif changes and not answer.certain:
                self._post(CommandUnknown(command=command, reason=str(answer)))
            else:
                self._post(CommandFailed(command=command, reason=str(answer)))

        return tell


# The controller's ways to where backups lie, in the simulation.
#
# The counterparts of `adapters.backups.port` and `adapters.restore.port`, whose `carry_out` and
# `checked` do the work: one thing after the other, each at one moment of the time that it takes,
# as a process that dies has done all or nothing.


_TALKING = (0.01, 0.3)
_READING = (0.1, 3.0)
"""Seconds that a call, and reading a snapshot back, take."""
_LOOKS_EVERY = 1.0
_KEY_BITS = 64


class _TargetPort:
    """A CommandPort that carries out one thing after the other."""

    reads: tuple[type, ...] = ()
    """Commands for which a snapshot is read."""

    def __init__(
        self,
        storage: Storage,
        clock: ProcessClock,
        party: str,
        post: Post[Event],
        framework_id: Callable[[], str],
    ) -> None:
        self._storage = storage
        self._framework_id = framework_id
        self._clock = clock
        self._post = post
        self._target = TargetFrom(storage, party)
        self._library = Library(self._target, CLUSTER, lambda: storage.unix_time)
        self._waiting: deque[Command] = deque()
        self._closed = False

    def submit(self, command: Command, /) -> None:
        """Begin it when what came before is done."""
        self._waiting.append(command)
        if len(self._waiting) == 1:
            self._begin()

    def close(self) -> None:
        """The process ends; what it has not done is not done any more."""
        self._closed = True

    def _answer(self, command: Command, target: TargetFrom, library: Library) -> Event:
        """What comes of it.  Raises TargetFailed."""
        raise NotImplementedError

    def _begin(self) -> None:
        reads = isinstance(self._waiting[0], self.reads)
        seconds = self._storage.random.uniform(*(_READING if reads else _TALKING))
        self._clock.call_after(seconds, self._carry_out, 0.0)

    def _carry_out(self, waited: float) -> None:
        if self._closed:
            return
        if self._storage.stalled and waited < SHORT.idle:
            self._clock.call_after(_LOOKS_EVERY, self._carry_out, waited + _LOOKS_EVERY)
            return
        command = self._waiting[0]
        self._storage.begin(origin_of(self._framework_id()))
        try:
            if self._storage.stalled:
                raise TargetFailed("does not answer")
            event = self._answer(command, self._target, self._library)
        except TargetFailed as error:
            event = CommandFailed(command=command, reason=str(error))
        self._clock.call_after(self._storage.random.uniform(*_TALKING), self._answered, event)

    def _answered(self, event: Event) -> None:
        if self._closed:
            return
        self._waiting.popleft()
        self._post(event)
        if self._waiting:
            self._begin()


class BackupPort(_TargetPort):
    """For everything that is asked of the target while backups are taken."""

    carries_out = RealPort.carries_out
    reads = (VerifyBackup,)

    def _answer(self, command: Command, target: TargetFrom, library: Library) -> Event:
        return carry_out(command, target, library)


class RestorePort(_TargetPort):
    """For the backup that is restored: found, read back, and lent, one at a time."""

    carries_out: tuple[type, ...] = (CheckBackup, PublishSnapshot, UnpublishSnapshot)
    reads = (CheckBackup,)
    _lent = ""

    def close(self) -> None:
        super().close()
        self._storage.loans.pop(self._lent, None)

    def _answer(self, command: Command, target: TargetFrom, library: Library) -> Event:
        if isinstance(command, PublishSnapshot):
            return self._lend(command, target.party)
        if isinstance(command, UnpublishSnapshot):
            self._storage.loans.pop(self._lent, None)
            return CommandDone(command=command)
        assert isinstance(command, CheckBackup)
        if self._storage.cutting:
            raise TargetFailed("the connection was cut")
        return checked(command, library)

    def _lend(self, command: PublishSnapshot, party: str) -> Event:
        storage = self._storage
        storage.loans.pop(self._lent, None)
        self._lent = f"http://{party}:12300/restore/{storage.random.getrandbits(_KEY_BITS):016x}"
        until = storage.clock.now + command.seconds
        storage.loans[self._lent] = Loan(
            name=command.point.name, lender=party, until=until, clock=self._clock
        )
        return SnapshotPublished(point=command.point, url=self._lent)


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
