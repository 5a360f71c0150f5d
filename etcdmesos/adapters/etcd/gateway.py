"""etcd's JSON gateway: one call, one typed answer or one error.

It is here because python-etcd3 knows neither learners nor the newer fields of Status, and because
the executor must not carry grpc.  So nothing but the standard library, attrs and the package's own
vocabulary may be imported here; no retries, no threads and no decision belong here either.
"""

from __future__ import annotations

import json
import re
import time
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, TypeVar

from attrs import evolve, field, frozen

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.etcd.http import (
    ANSWER_BYTES_MAX,
    Deadline,
    GatewayError,
    Outcome,
    ask,
    host_and_port,
)
from etcdmesos.adapters.etcd.without_login import (
    health_without_login,
    keys_told_to_all,
    list_told_to_all,
    quota_told_to_all,
    voter_told_to_all,
)
from etcdmesos.errors import BadUsage
from etcdmesos.etcd.errors import COMMON_NAME_ERROR, is_auth_disabled_error, is_compacted
from etcdmesos.etcd.members import Alarm, ListedMember, MemberHealth, MemberList
from etcdmesos.etcd.versions import has_linearizable_member_list

if TYPE_CHECKING:
    from etcdmesos.adapters.etcd.user import EtcdUser

__all__ = [
    "Gateway",
    "GatewayError",
    "ListedMember",
    "MemberList",
    "Outcome",
    "TakesNoUser",
    "error_of_etcd",
    "host_and_port",
]

T = TypeVar("T")

FUTURE_REVISION = 2**63 - 1
"""A request for the hash of this revision shows whether etcd needs a user, and is not logged."""

_ID_MAX = 2**64 - 1
_ALARM = re.compile(r"(?:\bmemberID:(\d+) +)?\balarm:(\w+)")

# gRPC status codes with which etcd says no before, or instead of, changing anything.
_NOTHING_CHANGED = frozenset({3, 5, 6, 7, 8, 9, 11, 12, 16})
# With UNAVAILABLE etcd says all sorts of things; these it says before it proposes anything.
_NOT_PROPOSED = (
    "etcdserver: unhealthy cluster",
    "etcdserver: rpc not supported for learner",
    "etcdserver: not capable",
)
_STATUS_SHARE = 3 / 4
"""Status gets this share of the timeout.  The rest is for the pages that still respond during a
defragmentation or a slow fsync."""
_STATUS_SHARE_WITH_TOKEN = 1 / 2
"""This share is smaller, because etcd waits until it knows a token, even one of an earlier cluster.
It must still be enough for a TLS handshake with a slow or distant member."""
_VERSION_SHARE = 1 / 8
_CLOCK_TOLERANCE_SECONDS = 0.05
"""A request may time out this much early, because gRPC timeouts are rounded."""
_LOGIN_SECONDS = 20.0
"""For one login, a slow hash."""
_FOR_A_USER = b"CommonName of client"


class TakesNoUser(GatewayError):
    """The gateway refuses certificates that stand for one of etcd's users; over gRPC etcd takes
    them."""


@frozen
class Gateway:
    """Calls to one member.  Holds no connection; may be used from several threads.

    `timeout` is in seconds and bounds each call as a whole.  Without a `user` it asks as nobody in
    particular.
    """

    client_url: str
    timeout: float = 2.0
    user: EtcdUser | None = field(default=None, repr=False, eq=False)
    tls_identity: IdentityProvider | None = field(default=None, repr=False, eq=False)
    """For https://."""
    longest: int = ANSWER_BYTES_MAX
    """So many bytes of an answer are taken."""

    def __attrs_post_init__(self) -> None:
        host_and_port(self.client_url)

    def status(self) -> MemberHealth:
        """What the member says of itself, without quorum.  Raises GatewayError.

        The alarms come out of Status' errors: etcd's own alarm list is a raft proposal.  Where it
        is refused, this is what etcd tells everybody.  No token is asked for, which would need a
        quorum, and a member that waits for the one at hand is not waited for.
        """
        health = self.probe()
        if health.database_blocked:
            raise GatewayError(Outcome.UNKNOWN, f"no answer within {self.timeout:g} s")
        return health

    def probe(self) -> MemberHealth:
        """Return the member's status, even if its database is blocked.  Raises GatewayError.

        A member that shows a sign of life within the timeout gets as long again to respond.
        """
        if self.user is None:
            return self._status("")
        health = self._status(self.user.token)
        self.user.meets(health.cluster_id)
        return health

    def _status(self, token: str) -> MemberHealth:
        deadline = Deadline.of(self.timeout)
        share = _STATUS_SHARE_WITH_TOKEN if token else _STATUS_SHARE
        patience = Deadline(self.timeout, deadline.until - self.timeout * (1 - share))
        try:
            return _health(self._ask("/v3/maintenance/status", {}, patience, token))
        except GatewayError as error:
            waits = error.outcome is Outcome.UNKNOWN
            if not (error.lacks_access or waits):
                raise
            if self.user is not None:
                self.user.is_refused(token, str(error))
            # With a token, Status may only have waited for the member to learn that token.
            blocked = not (error.lacks_access or token)
            if blocked and time.monotonic() < patience.until - _CLOCK_TOLERANCE_SECONDS:
                raise  # it failed, and did not time out
            return health_without_login(
                self.client_url, deadline, error, self.tls_identity, blocked=blocked
            )

    def list_members(self, *, itself_will_do: bool = False) -> MemberList:
        """The member list as a quorum has it at this moment.  Raises GatewayError without one.

        With TLS an etcd with users tells it to them, its members and its scheduler alone; where
        `itself_will_do`, others get a list with this voter in it.
        """
        deadline = Deadline.of(self.timeout)
        alone = itself_will_do and self.client_url.startswith("https:")
        if alone and (listing := self._list_without_denied_read(deadline)):
            return listing
        # 3.4 has no linearizable list, and JSON calls get a local one from 3.5 too unless they ask:
        # a linearizable read first makes the member catch up with all that was committed.
        refusal = self._reads_with_quorum(deadline)
        try:
            answer = self.call("/v3/cluster/member/list", {"linearizable": True}, deadline)
        except GatewayError as error:
            if not error.lacks_access:
                raise
            told_to_all = voter_told_to_all if alone else list_told_to_all
            return told_to_all(self.client_url, deadline, error, self.tls_identity)
        return evolve(_member_list(answer), refusal=refusal)

    def _list_without_denied_read(self, deadline: Deadline) -> MemberList | None:
        """Return the list of a cluster with users, or None if a read must confirm the quorum.

        With TLS, etcd logs a stack trace for each read that it denies, and every proxy lists the
        members every two seconds.  Raises GatewayError.
        """
        refusal = self._refusal_of_hash(deadline)
        if not refusal or not has_linearizable_member_list(self._version("etcdserver", deadline)):
            return None
        try:
            answer = self.call("/v3/cluster/member/list", {"linearizable": True}, deadline)
        except GatewayError as error:
            if error.lacks_access:
                return None
            raise
        return evolve(_member_list(answer), refusal=refusal)

    def _refusal_of_hash(self, deadline: Deadline) -> str:
        """Return etcd's error if it needs a user.  Older versions lack this route, and give ""."""
        try:
            self.call("/v3/maintenance/hashkv", {"revision": str(FUTURE_REVISION)}, deadline)
        except GatewayError as error:
            if error.lacks_access:
                return str(error)
            if error.code is None and error.outcome is not Outcome.NOT_ETCD:
                raise
        return ""

    def confirm_quorum(self) -> None:
        """Return if a quorum answers, whoever asks.  Raises GatewayError."""
        self._reads_with_quorum(Deadline.of(self.timeout))

    def read_nothing(self, deadline: Deadline | None = None) -> None:
        """Return if a quorum lets this user read.  Raises GatewayError."""
        self.call("/v3/kv/range", {"key": "AA==", "countOnly": True}, deadline)

    def _reads_with_quorum(self, deadline: Deadline) -> str:
        """With what the read was refused for who asked; "" if it was not.  Raises GatewayError."""
        try:
            self.read_nothing(deadline)
        except GatewayError as error:
            # etcd looks who reads only after a quorum has agreed on what is read.
            if not error.lacks_access:
                raise
            return str(error)
        return ""

    def cluster_version(self) -> str:
        """etcd's cluster version; "" while there is none.  Raises GatewayError."""
        return self._version("etcdcluster", Deadline.of(self.timeout * _VERSION_SHARE))

    def _version(self, name: str, deadline: Deadline) -> str:
        answer = ask(self.client_url, "/version", deadline, tls_identity=self.tls_identity)
        version = _read(lambda: str(json.loads(answer.body)[name]))
        return version if version[:1].isdigit() else ""

    def list_members_without_quorum(self) -> MemberList:
        """The list as this member has applied it, perhaps long outdated.  Raises GatewayError.

        A learner refuses it.
        """
        return _member_list(self.call("/v3/cluster/member/list", {"linearizable": False}))

    def count_keys(self) -> int:
        """How many keys there are, as a quorum has it.  Raises GatewayError."""
        # From the first possible key on, without end.
        every = {"key": "AA==", "range_end": "AA==", "countOnly": True}
        try:
            return _read(lambda: _number(self.call("/v3/kv/range", every), "count"))
        except GatewayError as refusal:
            if not refusal.lacks_access:
                raise
            return keys_told_to_all(
                self.client_url, Deadline.of(self.timeout), refusal, self.tls_identity
            )

    def add_learner(self, peer_urls: Sequence[str]) -> ListedMember:
        """Add a learner with these peer URLs; the answer holds its id.  Raises GatewayError."""
        request = {"peerURLs": list(peer_urls), "isLearner": True}
        answer = self.call("/v3/cluster/member/add", request)
        return _read(lambda: _listed_member(answer["member"]))

    def promote(self, member_id: str) -> None:
        """Make the learner a voter.  Raises GatewayError; REFUSED while it is not caught up."""
        self.call("/v3/cluster/member/promote", {"ID": _decimal(member_id)})

    def remove_member(self, member_id: str) -> None:
        """Take the member off the list for ever.  Raises GatewayError; REFUSED if it is on none."""
        self.call("/v3/cluster/member/remove", {"ID": _decimal(member_id)})

    def move_leader(self, member_id: str) -> None:
        """Have this member, which leads, hand over to another one.  Raises GatewayError."""
        self.call("/v3/maintenance/transfer-leadership", {"targetID": _decimal(member_id)})

    def compact(self, revision: int) -> None:
        """Have history before `revision` dropped, and wait until this member has done so, also when
        it was asked before.  Raises GatewayError."""
        request = {"revision": str(revision), "physical": True}
        try:
            self.call("/v3/kv/compaction", request)
        except GatewayError as error:
            if not is_compacted(str(error)):
                raise

    def defragment(self) -> None:
        """Have this member write its database anew; it answers nobody meanwhile.  Raises
        GatewayError."""
        self.call("/v3/maintenance/defragment", {})

    def disarm(self, alarm: Alarm) -> None:
        """Have the cluster forget `alarm`.  Raises GatewayError."""
        self._alarm("DEACTIVATE", alarm)

    def raise_alarm(self, alarm: Alarm) -> None:
        """Return once this member has applied `alarm`.  Raises GatewayError."""
        self._alarm("ACTIVATE", alarm)

    def _alarm(self, action: str, alarm: Alarm) -> None:
        named = {"memberID": _decimal(alarm.member_id), "alarm": alarm.kind}
        self.call("/v3/maintenance/alarm", {"action": action, **named})

    def quota(self) -> int:
        """The size in bytes at which this member refuses writes; 0 if it does not say.  Raises
        GatewayError."""
        return quota_told_to_all(self.client_url, Deadline.of(self.timeout), self.tls_identity)

    def authenticate(self, name: str, password: str) -> tuple[str, str]:
        """A token for that user, and the id of the cluster where it is good; two "" while etcd's
        users are off.  Raises GatewayError."""
        request = {"name": name, "password": password}
        try:
            answer = self._ask("/v3/auth/authenticate", request, Deadline.of(_LOGIN_SECONDS), "")
        except GatewayError as error:
            if is_auth_disabled_error(str(error)):
                return "", ""
            raise
        return _read(lambda: (str(answer["token"]), _hexadecimal(answer["header"]["cluster_id"])))

    def call(self, path: str, request: object, deadline: Deadline | None = None) -> dict[str, Any]:
        """The answer to `request`, asked as the user, if there is one.  Raises GatewayError."""
        deadline = deadline or Deadline.of(self.timeout)
        if self.user is None:
            return self._ask(path, request, deadline, "")
        return self.user.speaking(
            lambda token: self._ask(path, request, deadline, token),
            self.authenticate,
            deadline.until - time.monotonic(),
        )

    def _ask(self, path: str, request: object, deadline: Deadline, token: str) -> dict[str, Any]:
        headers = {"Content-Type": "application/json"}
        if token:
            headers["Authorization"] = token
        body = json.dumps(request).encode()
        answer = ask(
            self.client_url,
            path,
            deadline,
            body=body,
            headers=headers,
            tls_identity=self.tls_identity,
            longest=self.longest,
        )
        return _answer(answer.status, answer.body)


def _answer(status: int, body: bytes) -> dict[str, Any]:
    """The gateway's answer, or its complaint as a GatewayError."""
    try:
        answer = json.loads(body)
    except ValueError:
        answer = None
    if status == 400 and body.startswith(_FOR_A_USER):
        remedy = "etcd-mesos-ctl client-cert creates one without it"
        raise TakesNoUser(Outcome.REFUSED, f"{COMMON_NAME_ERROR}: {remedy}")
    if not isinstance(answer, dict):
        # A proxy's 502 says nothing about what happened behind it.
        outcome = Outcome.UNKNOWN if status >= 500 else Outcome.NOT_ETCD
        raise GatewayError(outcome, f"HTTP status {status}, not an etcd response")
    if status == 200:
        return answer
    code, message = answer.get("code"), str(answer.get("message") or answer.get("error") or "")
    if not isinstance(code, int) or not message:
        outcome = Outcome.UNKNOWN if status >= 500 else Outcome.NOT_ETCD
        raise GatewayError(outcome, f"HTTP status {status}, not an etcd response")
    raise error_of_etcd(code, message)


def error_of_etcd(code: int, message: str) -> GatewayError:
    """The error for etcd's answer with this gRPC status code and text."""
    refused = code in _NOTHING_CHANGED or message.startswith(_NOT_PROPOSED)
    outcome = Outcome.REFUSED if refused else Outcome.UNKNOWN
    return GatewayError(outcome, " ".join(message.split()), code)


def _health(answer: dict[str, Any]) -> MemberHealth:
    return _read(lambda: _health_of(answer))


def _health_of(answer: dict[str, Any]) -> MemberHealth:
    header = answer["header"]
    # Numbers are strings, and the gateway leaves out what is zero, false or empty.
    complaints = [str(complaint).strip() for complaint in answer.get("errors", ())]
    found = [alarm for complaint in complaints if (alarm := _ALARM.search(complaint))]
    alarms = {Alarm(_hexadecimal(alarm[1] or 0), alarm[2]) for alarm in found}
    leader = _number(answer, "leader")
    return MemberHealth(
        cluster_id=_hexadecimal(header["cluster_id"]),
        member_id=_hexadecimal(header["member_id"]),
        version=str(answer["version"]),
        leader=_hexadecimal(leader) if leader else "",
        term=_number(answer, "raftTerm"),
        commit_index=_number(answer, "raftIndex"),
        applied_index=_number(answer, "raftAppliedIndex"),
        revision=_number(header, "revision"),
        db_size=_number(answer, "dbSize"),
        db_size_in_use=_number(answer, "dbSizeInUse"),
        learner=answer.get("isLearner", False) is True,
        alarms=tuple(sorted(alarms)),
        errors=tuple(c for c in complaints if not _ALARM.search(c)),
    )


def _member_list(answer: dict[str, Any]) -> MemberList:
    def build() -> MemberList:
        members = [_listed_member(entry) for entry in answer["members"]]
        members.sort(key=lambda member: member.id)
        cluster_id = _hexadecimal(answer["header"]["cluster_id"])
        return MemberList(cluster_id=cluster_id, members=tuple(members))

    return _read(build)


def _listed_member(entry: dict[str, Any]) -> ListedMember:
    return ListedMember(
        id=_hexadecimal(entry["ID"]),
        name=str(entry.get("name", "")),
        peer_urls=tuple(map(str, entry.get("peerURLs", ()))),
        client_urls=tuple(map(str, entry.get("clientURLs", ()))),
        learner=entry.get("isLearner", False) is True,
    )


def _read(build: Callable[[], T]) -> T:
    """What `build` makes of an answer; an answer it stumbles over is not etcd's."""
    try:
        return build()
    except (KeyError, TypeError, ValueError, AttributeError) as error:
        reason = f"not an etcd gateway response: {error!r}"
        raise GatewayError(Outcome.NOT_ETCD, reason) from error


def _number(answer: dict[str, Any], name: str) -> int:
    return int(answer.get(name, 0))


def _hexadecimal(decimal: Any) -> str:
    number = int(decimal)
    if not 0 <= number <= _ID_MAX:
        raise ValueError(f"not a valid etcd id: {number}")
    return f"{number:016x}"


def _decimal(member_id: str) -> str:
    if not re.fullmatch(r"[0-9a-f]{16}", member_id):
        raise BadUsage(f"not a member id (16 hex digits): {member_id!r}")
    return str(int(member_id, 16))
