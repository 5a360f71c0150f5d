"""Members and their IDs, membership changes, and etcd's error responses."""

import hashlib
from collections.abc import Callable, Iterable, Sequence
from typing import Any

from attrs import evolve, frozen

from etcdmesos.simulation.engine.network import Exchange
from etcdmesos.simulation.simulated.etcd.log import Kind
lazy from etcdmesos.simulation.simulated.etcd.process import EtcdProcess
lazy from etcdmesos.simulation.simulated.etcd.server import Server

_INVALID_ARGUMENT = 3
_NOT_FOUND = 5
_RESOURCE_EXHAUSTED = 8
_FAILED_PRECONDITION = 9
_OUT_OF_RANGE = 11
_UNAVAILABLE = 14
_DATA_LOSS = 15


@frozen
class Refusal:
    """An error response from etcd, with its gRPC code."""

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
HEALTH_CHECK_FAILED = Refusal(_UNAVAILABLE, "etcd calls itself unhealthy", certain=False)
"""A failed /health check.  The real response has no gRPC code."""
NOT_FOR_LEARNERS = Refusal(_UNAVAILABLE, "etcdserver: rpc not supported for learner")
LEADER_CHANGED = Refusal(_UNAVAILABLE, "etcdserver: leader changed", certain=False)
TIMED_OUT = Refusal(_UNAVAILABLE, "etcdserver: request timed out", certain=False)
TIMED_OUT_IN_TRANSFER = Refusal(
    _UNAVAILABLE, "etcdserver: request timed out, leader transfer took too long", certain=False
)


# IDs are computed as in etcd (server/etcdserver/api/membership): from the peer URLs and the token,
# or for a member that is added later, from the peer URLs and the time.  A new token therefore means
# a new cluster ID, and no ID is used twice.


LEARNERS_MAX = 1
READY_PERCENT = 90
"""A learner may be promoted once it has this much of the leader's log."""
HEALTHY_SECONDS = 5.0
"""The time for which a peer must be connected to count in the checks of adds and removals."""


@frozen
class Member:
    """An entry of the member list.  An added member has no name until it has started."""

    id: int
    peer_urls: tuple[str, ...]
    name: str = ""
    client_urls: tuple[str, ...] = ()
    learner: bool = False

    @property
    def started(self) -> bool:
        return self.name != ""

    def with_attributes(self, name: str, client_urls: tuple[str, ...]) -> Member:
        """Return this member with the name and client URLs that it has published."""
        if (self.name, self.client_urls) == (name, client_urls):
            return self
        return evolve(self, name=name, client_urls=client_urls)


def member_id(peer_urls: Iterable[str], token: str, now: int | None = None) -> int:
    """Return the ID of an initial member (from `token`), or of a member added at `now`."""
    text = "".join(sorted(peer_urls)) + token + ("" if now is None else str(now))
    return _hash(text.encode())


def cluster_id(member_ids: Iterable[int]) -> int:
    """Return the ID of a cluster that is bootstrapped with these members."""
    return _hash(b"".join(member.to_bytes(8, "big") for member in sorted(member_ids)))


def _hash(data: bytes) -> int:
    return int.from_bytes(hashlib.sha1(data, usedforsecurity=False).digest()[:8], "big")


def initial_members(initial_cluster: str, token: str) -> dict[int, Member]:
    """Parse `--initial-cluster` into members, keyed and sorted by ID."""
    urls_by_name: dict[str, list[str]] = {}
    for pair in initial_cluster.split(","):
        name, _, url = pair.partition("=")
        urls_by_name.setdefault(name, []).append(url)
    members = [
        Member(member_id(peer_urls, token), tuple(sorted(peer_urls)), name)
        for name, peer_urls in urls_by_name.items()
    ]
    return {member.id: member for member in sorted(members, key=lambda member: member.id)}


def hex_id(number: int) -> str:
    """Format an ID as etcd prints it."""
    return f"{number:016x}"


def quorum(voters: int) -> int:
    """Return the size of a majority of `voters`."""
    return voters // 2 + 1


def may_add_voter(members: Iterable[Member]) -> bool:
    """Return whether the started voters are still a quorum after adding an unstarted one.

    As in etcd, a cluster of one may always grow.
    """
    voters = [member for member in members if not member.learner]
    started = sum(member.started for member in voters)
    return (started == 1 and len(voters) == 1) or started >= quorum(len(voters) + 1)


def may_remove_voter(members: Iterable[Member], removed: int) -> bool:
    """Return whether the started voters are still a quorum without the member `removed`."""
    voters = [m for m in members if not m.learner and m.id != removed]
    return sum(member.started for member in voters) >= quorum(len(voters))


def may_promote(members: Iterable[Member]) -> bool:
    """Return whether the started voters and the learner are a quorum after its promotion."""
    voters = [member for member in members if not member.learner]
    return sum(member.started for member in voters) + 1 >= quorum(len(voters) + 1)


def validate_add(members: Sequence[Member], removed: Iterable[int], new: Member) -> Refusal | None:
    """Return the error with which a committed add is rejected, or None if it is valid."""
    if new.id in removed:
        return MEMBER_NOT_FOUND
    if any(member.id == new.id for member in members):
        return MEMBER_EXISTS
    if any(url in member.peer_urls for member in members for url in new.peer_urls):
        return PEER_URL_EXISTS
    if new.learner and sum(member.learner for member in members) >= LEARNERS_MAX:
        return TOO_MANY_LEARNERS
    return None


# The checks before a membership change is proposed.  The member that receives an add or a removal
# checks it against its own connections.  A promotion is forwarded to the leader, which checks it.
# `state` applies the committed change.


_FORWARD_RETRY_SECONDS = 0.1
_FINAL_PROMOTION_ERRORS = (LEARNER_NOT_READY, MEMBER_NOT_FOUND, NOT_A_LEARNER)
"""The errors that end a forwarded promotion.  After any other error it is retried."""


class Reconfiguration:
    """One process's handlers of MemberAdd, MemberRemove and MemberPromote."""

    def __init__(self, process: EtcdProcess, server: Server) -> None:
        self._process = process
        self._server = server

    # Add

    def add(self, exchange: Exchange, peer_urls: tuple[str, ...], learner: bool) -> None:
        """Handle MemberAdd, and respond with the new member."""
        # The real ID depends on the current second.  A counter makes it unique here.
        counter = self._process.world.next_request_id()
        new = Member(member_id(peer_urls, "", counter), tuple(sorted(peer_urls)), learner=learner)
        refusal = self._check_add(new)
        if refusal is not None:
            self._server.answer(exchange, refusal)
            return
        self._server.propose_and_answer(
            exchange, Kind.ADD, new, lambda result: result if _is_refusal(result) else new
        )

    def _check_add(self, new: Member) -> Refusal | None:
        """Return the error of `--strict-reconfig-check` for adding `new`, or None."""
        process = self._process
        state = process.raft.state
        if not process.options.strict_reconfiguration:
            return None
        if not new.learner and not may_add_voter(state.members.values()):
            return NOT_ENOUGH_STARTED
        voters = state.voters
        connected = process.links.count_connected_voters(voters)
        if process.world.version_of(process).adds_with_a_quorum:
            # The new one counts as unavailable; a cluster of one may always grow.
            enough = len(voters) == 1 or connected >= quorum(len(voters) + 1)
        else:
            enough = connected == len(voters)
        return None if enough else UNHEALTHY

    # Remove

    def remove(self, exchange: Exchange, target_id: int) -> None:
        """Handle MemberRemove, and respond once the removal is applied."""
        refusal = self._check_remove(target_id)
        if refusal is not None:
            self._server.answer(exchange, refusal)
            return
        self._server.propose_and_answer(
            exchange, Kind.REMOVE, target_id, lambda result: result if _is_refusal(result) else None
        )

    def _check_remove(self, target_id: int) -> Refusal | None:
        """Return the error of `--strict-reconfig-check` for removing a member, or None."""
        process = self._process
        state = process.raft.state
        member = state.members.get(target_id)
        if not process.options.strict_reconfiguration or (member is not None and member.learner):
            return None
        if not may_remove_voter(state.members.values(), target_id):
            return NOT_ENOUGH_STARTED
        if target_id != process.member_id and not process.links.is_active(target_id):
            return None  # A member that is down is not part of the active quorum.
        voters = len(state.voters)
        active = process.links.count_connected_voters(state.voters)
        # The connected voters that remain must be a quorum of the smaller cluster.
        return UNHEALTHY if active - 1 < quorum(voters - 1) else None

    # Promote

    def promote(self, exchange: Exchange, learner_id: int) -> None:
        """Handle MemberPromote.  A follower forwards it, and retries while it has no leader."""
        if not exchange.is_open:
            return
        process = self._process
        if process.raft.leadership is not None:
            self._promote_as_leader(
                learner_id, lambda answer: self._server.answer(exchange, answer)
            )
            return
        link = process.links.link(process.raft.leader)
        if link is None:
            process.call_after(_FORWARD_RETRY_SECONDS, self.promote, exchange, learner_id)
            return
        leader = link.process
        process.world.network.deliver(
            process.host.name,
            leader.host.name,
            leader.run_or_defer,
            leader.server.promote_for_peer,
            (
                learner_id,
                lambda answer: self._relay_promotion_result(exchange, learner_id, leader, answer),
            ),
        )

    def promote_for_peer(self, learner_id: int, callback: Callable[[Any], None]) -> None:
        """Handle a promotion that a follower has forwarded."""
        if self._process.raft.leadership is None:
            callback(NOT_LEADER)
        else:
            self._promote_as_leader(learner_id, callback)

    def _promote_as_leader(self, learner_id: int, callback: Callable[[Any], None]) -> None:
        refusal = self._check_promotion(learner_id)
        if refusal is not None:
            callback(refusal)
            return
        self._server.propose_with_callback(
            Kind.PROMOTE,
            learner_id,
            lambda result: callback(result if _is_refusal(result) else None),
        )

    def _check_promotion(self, learner_id: int) -> Refusal | None:
        """Return why the leader rejects the promotion, or None."""
        process = self._process
        raft, leadership = process.raft, process.raft.leadership
        assert leadership is not None, "the leader checks"
        progress = leadership.progress.get(learner_id)
        if progress is None and learner_id != process.member_id:
            return MEMBER_NOT_FOUND
        if progress is not None and progress.match * 100 < READY_PERCENT * raft.log.last_index:
            return LEARNER_NOT_READY
        if not process.options.strict_reconfiguration or may_promote(raft.state.members.values()):
            return None
        return NOT_ENOUGH_STARTED

    def _relay_promotion_result(
        self, exchange: Exchange, learner_id: int, leader: EtcdProcess, answer: Any
    ) -> None:
        """Deliver the leader's result to this follower, which then responds or retries."""
        final = answer is None or answer in _FINAL_PROMOTION_ERRORS
        process = self._process

        def arrived() -> None:
            if final:
                self._server.answer(exchange, answer)
            else:
                process.call_after(_FORWARD_RETRY_SECONDS, self.promote, exchange, learner_id)

        process.world.network.deliver(
            leader.host.name, process.host.name, process.run_or_defer, arrived, ()
        )


def _is_refusal(result: Any) -> bool:
    return isinstance(result, Refusal)
