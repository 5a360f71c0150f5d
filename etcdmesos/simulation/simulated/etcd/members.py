"""Members and their ids, changes of the member list, and how etcd refuses."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING, Any

from attrs import evolve, frozen

from etcdmesos.simulation.engine.network import Exchange
from etcdmesos.simulation.simulated.etcd.log import Kind

if TYPE_CHECKING:
    from etcdmesos.simulation.simulated.etcd.process import EtcdProcess
    from etcdmesos.simulation.simulated.etcd.server import Server


__all__ = [
    "Member",
    "Reconfiguration",
    "Refusal",
    "cluster_id",
    "hexadecimal",
    "initial_members",
    "may_add_voter",
    "may_promote",
    "may_remove_voter",
    "member_id",
    "quorum",
]


_INVALID_ARGUMENT = 3
_NOT_FOUND = 5
_RESOURCE_EXHAUSTED = 8
_FAILED_PRECONDITION = 9
_OUT_OF_RANGE = 11
_UNAVAILABLE = 14
_DATA_LOSS = 15


@frozen
class Refusal:
    """An answer of etcd that is a complaint."""

    code: int
    text: str
    certain: bool = True
    """Whether it is certain that nothing was changed."""


NO_USER = Refusal(_INVALID_ARGUMENT, "etcdserver: user name is empty")
LEASE_NOT_FOUND = Refusal(_NOT_FOUND, "etcdserver: requested lease not found")
MEMBER_NOT_FOUND = Refusal(_NOT_FOUND, "etcdserver: member not found")
NO_SPACE = Refusal(_RESOURCE_EXHAUSTED, "etcdserver: mvcc: database space exceeded")
FUTURE_REVISION = Refusal(_OUT_OF_RANGE, "etcdserver: mvcc: required revision is a future revision")
CORRUPT = Refusal(_DATA_LOSS, "etcdserver: corrupt cluster", certain=False)
MEMBER_EXISTS = Refusal(_FAILED_PRECONDITION, "etcdserver: member ID already exist")
PEER_URL_EXISTS = Refusal(_FAILED_PRECONDITION, "etcdserver: Peer URLs already exists")
TOO_MANY_LEARNERS = Refusal(_FAILED_PRECONDITION, "etcdserver: too many learner members in cluster")
NOT_A_LEARNER = Refusal(_FAILED_PRECONDITION, "etcdserver: can only promote a learner member")
LEARNER_NOT_READY = Refusal(
    _FAILED_PRECONDITION,
    "etcdserver: can only promote a learner member which is in sync with leader",
)
NOT_ENOUGH_STARTED = Refusal(
    _FAILED_PRECONDITION,
    "etcdserver: re-configuration failed due to not enough started members",
)
NOT_LEADER = Refusal(_FAILED_PRECONDITION, "etcdserver: not leader")
BAD_TRANSFEREE = Refusal(_FAILED_PRECONDITION, "etcdserver: bad leader transferee")
UNHEALTHY = Refusal(_UNAVAILABLE, "etcdserver: unhealthy cluster")
UNWELL = Refusal(_UNAVAILABLE, "etcd calls itself unhealthy", certain=False)
"""/health, of which no code comes."""
NOT_FOR_LEARNERS = Refusal(_UNAVAILABLE, "etcdserver: rpc not supported for learner")
LEADER_CHANGED = Refusal(_UNAVAILABLE, "etcdserver: leader changed", certain=False)
TIMED_OUT = Refusal(_UNAVAILABLE, "etcdserver: request timed out", certain=False)
TIMED_OUT_IN_TRANSFER = Refusal(
    _UNAVAILABLE, "etcdserver: request timed out, leader transfer took too long", certain=False
)


# Members and their ids, and what is asked before a change of the member list is proposed.
#
# Ids are worked out as etcd does it (server/etcdserver/api/membership): from peer URLs and token,
# and for a member added later from peer URLs and the time, so that a new token means a new cluster
# id and nobody gets an id twice.  What a *committed* change does to the list is in `state`.


LEARNERS_MAX = 1
READY_PERCENT = 90
"""A learner may be promoted once it has this much of the leader's log."""
HEALTHY_SECONDS = 5.0
"""A peer counts as connected, for adds and removals, once it was so for this long."""


@frozen
class Member:
    """One entry of the list; one that was added has no name until it has started."""

    id: int
    peer_urls: tuple[str, ...]
    name: str = ""
    client_urls: tuple[str, ...] = ()
    learner: bool = False

    @property
    def started(self) -> bool:
        return self.name != ""

    def published(self, name: str, client_urls: tuple[str, ...]) -> Member:
        """This member, once it has told its name."""
        if (self.name, self.client_urls) == (name, client_urls):
            return self
        return evolve(self, name=name, client_urls=client_urls)


def member_id(peer_urls: Iterable[str], token: str, now: int | None = None) -> int:
    """The id of a member of the initial cluster (`token`) or of one added at `now`."""
    text = "".join(sorted(peer_urls)) + token + ("" if now is None else str(now))
    return _hash(text.encode())


def cluster_id(member_ids: Iterable[int]) -> int:
    """The id of a cluster that begins with these members."""
    return _hash(b"".join(one.to_bytes(8, "big") for one in sorted(member_ids)))


def _hash(data: bytes) -> int:
    return int.from_bytes(hashlib.sha1(data, usedforsecurity=False).digest()[:8], "big")


def initial_members(initial_cluster: str, token: str) -> dict[int, Member]:
    """The members that `--initial-cluster` names, by id in the order of ids, with their names."""
    urls: dict[str, list[str]] = {}
    for pair in initial_cluster.split(","):
        name, _, url = pair.partition("=")
        urls.setdefault(name, []).append(url)
    members = [
        Member(member_id(found, token), tuple(sorted(found)), name) for name, found in urls.items()
    ]
    return {member.id: member for member in sorted(members, key=lambda member: member.id)}


def hexadecimal(number: int) -> str:
    """An id as etcd prints it."""
    return f"{number:016x}"


def quorum(voters: int) -> int:
    """How many of `voters` are a majority."""
    return voters // 2 + 1


def may_add_voter(members: Iterable[Member]) -> bool:
    """Whether enough voters have started to add one more that has not."""
    voters = [member for member in members if not member.learner]
    started = sum(member.started for member in voters)
    return (started == 1 and len(voters) == 1) or started >= quorum(len(voters) + 1)


def may_remove_voter(members: Iterable[Member], removed: int) -> bool:
    """Whether those that remain and have started are a quorum of those that remain."""
    voters = [m for m in members if not m.learner and m.id != removed]
    return sum(member.started for member in voters) >= quorum(len(voters))


def may_promote(members: Iterable[Member]) -> bool:
    """Whether the started voters and the learner are a quorum of what the voters will be."""
    voters = [member for member in members if not member.learner]
    return sum(member.started for member in voters) + 1 >= quorum(len(voters) + 1)


def refusal_of_add(
    members: Sequence[Member], removed: Iterable[int], new: Member
) -> Refusal | None:
    """Why a committed add is void; None if it is not."""
    if new.id in removed:
        return MEMBER_NOT_FOUND
    if any(member.id == new.id for member in members):
        return MEMBER_EXISTS
    if any(url in member.peer_urls for member in members for url in new.peer_urls):
        return PEER_URL_EXISTS
    if new.learner and sum(member.learner for member in members) >= LEARNERS_MAX:
        return TOO_MANY_LEARNERS
    return None


# Changes of the member list: what is checked before one is proposed, and by whom.
#
# A leader's checks are made on the member that was asked, with its own view of who is connected; a
# promotion is checked by the leader, to whom it is forwarded.  What a *committed* change does is
# in `state`.


_FORWARD_AGAIN = 0.1
_FINAL = (LEARNER_NOT_READY, MEMBER_NOT_FOUND, NOT_A_LEARNER)
"""With these a forwarded promotion is over; after anything else it is tried again."""


class Reconfiguration:
    """One process's calls that change the member list."""

    def __init__(self, process: EtcdProcess, server: Server) -> None:
        self._process = process
        self._server = server

    # Add

    def add(self, exchange: Exchange, peer_urls: tuple[str, ...], learner: bool) -> None:
        """Answer with the new member."""
        # The real id hangs on the wall clock's second; here every second is one of its own.
        now = self._process.world.next_request()
        new = Member(member_id(peer_urls, "", now), tuple(sorted(peer_urls)), learner=learner)
        refusal = self._refusal_of_add(new)
        if refusal is not None:
            self._server.answer(exchange, refusal)
            return
        self._server.propose_for(
            exchange, Kind.ADD, new, lambda result: result if _refused(result) else new
        )

    def _refusal_of_add(self, new: Member) -> Refusal | None:
        process = self._process
        state = process.raft.state
        if not process.options.strict_reconfiguration:
            return None
        if not new.learner and not may_add_voter(state.members.values()):
            return NOT_ENOUGH_STARTED
        voters = state.voters
        connected = process.links.connected_voters(voters)
        if process.world.version_of(process).adds_with_a_quorum:
            # The new one counts as unavailable; a cluster of one may always grow.
            enough = len(voters) == 1 or connected >= quorum(len(voters) + 1)
        else:
            enough = connected == len(voters)
        return None if enough else UNHEALTHY

    # Remove

    def remove(self, exchange: Exchange, one: int) -> None:
        """Answer once it is off the list."""
        refusal = self._refusal_of_remove(one)
        if refusal is not None:
            self._server.answer(exchange, refusal)
            return
        self._server.propose_for(
            exchange, Kind.REMOVE, one, lambda result: result if _refused(result) else None
        )

    def _refusal_of_remove(self, one: int) -> Refusal | None:
        process = self._process
        state = process.raft.state
        member = state.members.get(one)
        if not process.options.strict_reconfiguration or (member is not None and member.learner):
            return None
        if not may_remove_voter(state.members.values(), one):
            return NOT_ENOUGH_STARTED
        if one != process.member_id and not process.links.active(one):
            return None  # Who is down is no part of the active quorum.
        voters = len(state.voters)
        active = process.links.connected_voters(state.voters)
        return UNHEALTHY if active - 1 < quorum(voters - 1) else None

    # Promote

    def promote(self, exchange: Exchange, one: int) -> None:
        """Answer once the learner votes."""
        if not exchange.open:
            return
        process = self._process
        if process.raft.leadership is not None:
            self._promote_here(one, lambda answer: self._server.answer(exchange, answer))
            return
        link = process.links.link(process.raft.leader)
        if link is None:
            process.after(_FORWARD_AGAIN, self.promote, exchange, one)
            return
        leader = link.process
        process.world.network.deliver(
            process.host.name,
            leader.host.name,
            leader.do,
            leader.server.promote_for_peer,
            (one, lambda answer: self._answered(exchange, one, leader, answer)),
        )

    def promote_for_peer(self, one: int, then: Callable[[Any], None]) -> None:
        """A promotion that a follower forwards."""
        if self._process.raft.leadership is None:
            then(NOT_LEADER)
        else:
            self._promote_here(one, then)

    def _promote_here(self, one: int, then: Callable[[Any], None]) -> None:
        refusal = self._refusal_of_promotion(one)
        if refusal is not None:
            then(refusal)
            return
        self._server.propose_and(
            Kind.PROMOTE, one, lambda result: then(result if _refused(result) else None)
        )

    def _refusal_of_promotion(self, one: int) -> Refusal | None:
        process = self._process
        raft, leadership = process.raft, process.raft.leadership
        assert leadership is not None, "the leader checks"
        progress = leadership.progress.get(one)
        if progress is None and one != process.member_id:
            return MEMBER_NOT_FOUND
        if progress is not None and progress.match * 100 < READY_PERCENT * raft.log.last_index:
            return LEARNER_NOT_READY
        if not process.options.strict_reconfiguration or may_promote(raft.state.members.values()):
            return None
        return NOT_ENOUGH_STARTED

    def _answered(self, exchange: Exchange, one: int, leader: EtcdProcess, answer: Any) -> None:
        """The leader has an answer; it still has to come back."""
        final = answer is None or answer in _FINAL
        process = self._process

        def arrived() -> None:
            if final:
                self._server.answer(exchange, answer)
            else:
                process.after(_FORWARD_AGAIN, self.promote, exchange, one)

        process.world.network.deliver(leader.host.name, process.host.name, process.do, arrived, ())


def _refused(result: Any) -> bool:
    return isinstance(result, Refusal)
