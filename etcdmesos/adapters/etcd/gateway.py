"""Calls etcd through its JSON gateway.  Each call returns a typed result or raises an error.

The executor and etcd-mesos-ctl must not depend on gRPC, so this module imports no third-party
library except attrs.  `grpc_gateway` makes the same calls through python-etcd3.  Retries, threads
and decisions belong to the callers.
"""

import json
import re
import time
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any

from attrs import evolve, field, frozen

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.etcd.http import (
    DEFAULT_MAX_RESPONSE_BYTES,
    Deadline,
    GatewayError,
    GatewayTimeout,
    GatewayTlsError,
    Outcome,
    Sender,
    host_and_port,
    send_request,
)
from etcdmesos.adapters.etcd.without_login import (
    health_without_login,
    member_list_without_login,
    own_entry_without_login,
    read_quota,
)
from etcdmesos.errors import BadUsage
from etcdmesos.etcd.errors import is_auth_disabled_error, is_compacted
from etcdmesos.etcd.members import Alarm, ListedMember, MemberHealth, MemberList
from etcdmesos.etcd.versions import has_linearizable_member_list

if TYPE_CHECKING:
    from etcdmesos.adapters.etcd.user import EtcdUser

__all__ = [
    "CommonNameRejected",
    "Gateway",
    "GatewayError",
    "ListedMember",
    "MemberList",
    "Outcome",
    "error_of_etcd",
    "host_and_port",
]


FUTURE_REVISION = 2**63 - 1
"""A request for the hash of this revision shows whether etcd needs a user, and is not logged."""

_ID_MAX = 2**64 - 1
_ALARM = re.compile(r"(?:\bmemberID:(?P<member>\d+) +)?\balarm:(?P<kind>\w+)")

# The gRPC status codes with which etcd rejects a request without changing anything.
_NOTHING_CHANGED_CODES = frozenset({3, 5, 6, 7, 8, 9, 11, 12, 16})
# UNAVAILABLE has many meanings.  etcd returns these errors before it proposes anything to raft.
_NOT_PROPOSED_ERRORS = (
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
"""The timeout of a login, for which etcd computes a slow password hash."""
_COMMON_NAME_REJECTION = b"CommonName of client"


class CommonNameRejected(GatewayTlsError):
    """The JSON gateway rejected a client certificate whose common name identifies an etcd user.

    etcd accepts such a certificate only over gRPC.
    """


@frozen
class Gateway:
    """A thread-safe client for one member.  It keeps no connection open.

    `timeout` limits each whole call, in seconds.  Without a `user`, the calls are anonymous.
    """

    client_url: str
    timeout: float = 2.0
    user: EtcdUser | None = field(default=None, repr=False, eq=False)
    tls_identity: IdentityProvider | None = field(default=None, repr=False, eq=False)
    """The TLS identity for an https:// URL."""
    max_response_bytes: int = DEFAULT_MAX_RESPONSE_BYTES
    send: Sender = field(default=send_request, repr=False, eq=False)
    needs_alarms: bool = True
    """Whether a status must have the alarms and `database_blocked` even if Status is denied.  Only
    /health shows them then, and etcd keeps a new root token for each such request."""

    def __attrs_post_init__(self) -> None:
        """Raise BadUsage unless `client_url` is a valid URL."""
        host_and_port(self.client_url)

    def status(self) -> MemberHealth:
        """Return the member's status, usually without a quorum or a login.  Raises GatewayError.

        A blocked database means that etcd's Status call has timed out.  `probe` then returns what
        other endpoints reveal, whereas this reports the timeout.
        """
        health = self.probe()
        if health.database_blocked:
            raise GatewayTimeout(Outcome.UNKNOWN, f"no answer within {self.timeout:g} s")
        return health

    def probe(self) -> MemberHealth:
        """Return the member's status, even if its database is blocked, as by a defragmentation.

        If Status hangs but the member still answers other requests, this may take twice the
        timeout.  It takes longer still if it has to log in.  Raises GatewayError.
        """
        if self.user is None:
            return self._status("")
        try:
            health = self._status(self.user.token)
        except GatewayError as error:
            if not error.lacks_access:
                raise
            # The endpoints that need no login have failed too.  The token may only have been
            # missing or outdated, so log in before reporting that etcd rejects the user.
            health = _parse_health(self.call("/v3/maintenance/status", {}))
        self.user.drop_token_unless_from(health.cluster_id)
        return health

    def _status(self, token: str) -> MemberHealth:
        """Call Status.  If it is denied or hangs, use etcd's HTTP endpoints that need no login."""
        deadline = Deadline.from_now(self.timeout)
        # Give Status only part of the timeout, to leave time for the fallback.
        share = _STATUS_SHARE_WITH_TOKEN if token else _STATUS_SHARE
        fallback_seconds = self.timeout * (1 - share)
        status_deadline = Deadline(self.timeout, until=deadline.until - fallback_seconds)
        try:
            return _parse_health(self._send("/v3/maintenance/status", {}, status_deadline, token))
        except GatewayError as error:
            no_response = error.outcome is Outcome.UNKNOWN
            if not (error.lacks_access or no_response):
                raise
            if self.user is not None:
                self.user.note_rejection(token, str(error))
            # A hang means a blocked database only if no token was sent.  With a token, Status may
            # just have waited for the member to learn that token.
            seems_hung = not error.lacks_access
            blocked = seems_hung and not token
            if blocked and time.monotonic() < status_deadline.until - _CLOCK_TOLERANCE_SECONDS:
                raise  # it failed before its deadline, so it did not hang after all
            return health_without_login(
                self.client_url,
                deadline,
                error,
                self.tls_identity,
                blocked=blocked,
                needs_alarms=self.needs_alarms,
                send=self.send,
            )

    def list_members(self, *, allow_partial: bool = False) -> MemberList:
        """Return the member list, confirmed by a quorum.  Raises GatewayError without a quorum.

        With TLS and authentication, only users, members and the scheduler may read the list.  With
        `allow_partial`, other clients get a list that contains only this voter.  If etcd denies
        this client's other requests, the list's `refusal` has that error.
        """
        deadline = Deadline.from_now(self.timeout)
        own_entry_suffices = allow_partial and self.client_url.startswith("https:")
        # Avoid the read below if possible: with TLS, etcd logs a stack trace when it denies one.
        if own_entry_suffices and (listing := self._list_without_key_read(deadline)):
            return listing
        # etcd 3.4 has no linearizable list, and 3.5 returns its local list by default.  So do a
        # linearizable read first, which makes the member apply everything that was committed.
        access_error = self._read_with_quorum(deadline)
        try:
            response = self.call("/v3/cluster/member/list", {"linearizable": True}, deadline)
        except GatewayError as error:
            if not error.lacks_access:
                raise
            # The list is denied, so use etcd's HTTP endpoints that need no login.
            list_without_login = (
                own_entry_without_login if own_entry_suffices else member_list_without_login
            )
            return list_without_login(self.client_url, deadline, error, self.tls_identity)
        return evolve(_parse_member_list(response), refusal=access_error)

    def _list_without_key_read(self, deadline: Deadline) -> MemberList | None:
        """List the members without the key read by which `list_members` confirms the quorum.

        With TLS, etcd logs a stack trace for each read that it denies, and some proxies list the
        members every two seconds.  Returns None if the caller must do that read anyway.  The list's
        `refusal` says why this client's other requests are denied.  Raises GatewayError.
        """
        # HashKV shows whether etcd requires a user, and its denial is not logged.
        access_error = self._hashkv_access_error(deadline)
        if not access_error:
            return None  # nothing suggests that the read would be denied
        if not has_linearizable_member_list(self._version("etcdserver", deadline)):
            return None
        try:
            response = self.call("/v3/cluster/member/list", {"linearizable": True}, deadline)
        except GatewayError as error:
            if error.lacks_access:
                return None
            raise
        return evolve(_parse_member_list(response), refusal=access_error)

    def _hashkv_access_error(self, deadline: Deadline) -> str:
        """Test access with a HashKV call, and return etcd's error if it is denied, or else "".

        Older versions of etcd lack this route, and also give "".
        """
        try:
            self.call("/v3/maintenance/hashkv", {"revision": str(FUTURE_REVISION)}, deadline)
        except GatewayError as error:
            if error.lacks_access:
                return str(error)
            # A gRPC error is expected, because the revision does not exist.  So is a missing route
            # (NOT_ETCD).  Anything else is a real failure.
            if error.code is None and error.outcome is not Outcome.NOT_ETCD:
                raise
        return ""

    def confirm_quorum(self) -> None:
        """Raise GatewayError unless a quorum responds.  This needs no permission."""
        self._read_with_quorum(Deadline.from_now(self.timeout))

    def check_read_access(self, deadline: Deadline | None = None) -> None:
        """Do a minimal linearizable read.  Raises GatewayError if it is denied or fails."""
        # The key is a zero byte in base64.  It does not need to exist.
        self.call("/v3/kv/range", {"key": "AA==", "countOnly": True}, deadline)

    def _read_with_quorum(self, deadline: Deadline) -> str:
        """Do a linearizable read, and return etcd's error if access is denied, or else "".

        Either result proves a quorum.  Raises GatewayError for any other failure.
        """
        try:
            self.check_read_access(deadline)
        except GatewayError as error:
            # etcd checks permissions only after a quorum has confirmed the read.
            if not error.lacks_access:
                raise
            return str(error)
        return ""

    def cluster_version(self) -> str:
        """Return the cluster version, or "" until it is decided.  Raises GatewayError."""
        return self._version("etcdcluster", Deadline.from_now(self.timeout * _VERSION_SHARE))

    def cluster_version_or_empty(self) -> str:
        """Return the cluster version, or "" on an error: a member list is useful without it."""
        try:
            return self.cluster_version()
        except GatewayError:
            return ""

    def _version(self, name: str, deadline: Deadline) -> str:
        """Return the field `name` of /version, or "" if it is not a version number."""
        response = self.send(self.client_url, "/version", deadline, tls_identity=self.tls_identity)
        version = _parse_or_raise(lambda: str(json.loads(response.body)[name]))
        return version if version[:1].isdigit() else ""

    def add_learner(self, peer_urls: Sequence[str]) -> ListedMember:
        """Add a learner, and return its entry with the new ID.  Raises GatewayError."""
        request = {"peerURLs": list(peer_urls), "isLearner": True}
        response = self.call("/v3/cluster/member/add", request)
        return _parse_or_raise(lambda: _parse_member(response["member"]))

    def promote(self, member_id: str) -> None:
        """Make the learner a voter.  Raises GatewayError; REFUSED while it is not caught up."""
        self.call("/v3/cluster/member/promote", {"ID": _decimal_id(member_id)})

    def remove_member(self, member_id: str) -> None:
        """Remove the member permanently.  Raises GatewayError; REFUSED if it is not listed."""
        self.call("/v3/cluster/member/remove", {"ID": _decimal_id(member_id)})

    def move_leader(self, member_id: str) -> None:
        """Transfer the leadership from this member to `member_id`.  Raises GatewayError."""
        self.call("/v3/maintenance/transfer-leadership", {"targetID": _decimal_id(member_id)})

    def compact(self, revision: int) -> None:
        """Delete the history before `revision`, and wait until this member has done so.

        It is no error if that revision is already compacted.  Raises GatewayError.
        """
        request = {"revision": str(revision), "physical": True}
        try:
            self.call("/v3/kv/compaction", request)
        except GatewayError as error:
            if not is_compacted(str(error)):
                raise

    def defragment(self) -> None:
        """Defragment this member, which serves no requests meanwhile.  Raises GatewayError."""
        self.call("/v3/maintenance/defragment", {})

    def disarm(self, alarm: Alarm) -> None:
        """Deactivate `alarm` in the whole cluster.  Raises GatewayError."""
        self._change_alarm("DEACTIVATE", alarm)

    def raise_alarm(self, alarm: Alarm) -> None:
        """Activate `alarm`, and wait until this member has applied it.  Raises GatewayError."""
        self._change_alarm("ACTIVATE", alarm)

    def _change_alarm(self, action: str, alarm: Alarm) -> None:
        alarm_fields = {"memberID": _decimal_id(alarm.member_id), "alarm": alarm.kind}
        self.call("/v3/maintenance/alarm", {"action": action, **alarm_fields})

    def metrics(self) -> bytes:
        """Return the text of /metrics.  Raises GatewayError."""
        deadline = Deadline.from_now(self.timeout)
        return self.send(self.client_url, "/metrics", deadline, tls_identity=self.tls_identity).body

    def quota(self) -> int:
        """Return the member's database quota in bytes, or 0 if unknown.  Raises GatewayError."""
        return read_quota(self.client_url, Deadline.from_now(self.timeout), self.tls_identity)

    def authenticate(self, name: str, password: str) -> tuple[str, str]:
        """Log in, and return the token and the ID of the cluster that issued it.

        Both are "" if authentication is disabled.  Raises GatewayError.
        """
        request = {"name": name, "password": password}
        try:
            response = self._send(
                "/v3/auth/authenticate", request, Deadline.from_now(_LOGIN_SECONDS), ""
            )
        except GatewayError as error:
            if is_auth_disabled_error(str(error)):
                return "", ""
            raise
        return _parse_or_raise(
            lambda: (str(response["token"]), _hex_id(response["header"]["cluster_id"]))
        )

    def call(
        self, path: str, request: object, deadline: Deadline | None = None, token: str = ""
    ) -> dict[str, Any]:
        """Send `request`, as the user if there is one and else with `token`.  Return the response.

        Raises GatewayError.
        """
        deadline = deadline or Deadline.from_now(self.timeout)
        if self.user is None:
            return self._send(path, request, deadline, token)
        return self.user.call_with_token(
            lambda token: self._send(path, request, deadline, token),
            self.authenticate,
            deadline.until - time.monotonic(),
        )

    def _send(self, path: str, request: object, deadline: Deadline, token: str) -> dict[str, Any]:
        headers = {"Content-Type": "application/json"}
        if token:
            headers["Authorization"] = token
        body = json.dumps(request).encode()
        response = self.send(
            self.client_url,
            path,
            deadline,
            body=body,
            headers=headers,
            tls_identity=self.tls_identity,
            max_response_bytes=self.max_response_bytes,
        )
        return _decode_response(response.status, response.body)


def _decode_response(status: int, body: bytes) -> dict[str, Any]:
    """Return the gateway's JSON response, or raise its error as a GatewayError."""
    try:
        response = json.loads(body)
    except ValueError:
        response = None
    if status == 400 and body.startswith(_COMMON_NAME_REJECTION):
        problem = "with authentication, etcd's JSON gateway rejects a certificate's common name"
        remedy = "etcd-mesos-ctl client-cert creates one without it"
        raise CommonNameRejected(Outcome.REFUSED, f"{problem}: {remedy}")
    if not isinstance(response, dict):
        raise _not_etcd_error(status)
    if status == 200:
        return response
    code = response.get("code")
    message = str(response.get("message") or response.get("error") or "")
    if not isinstance(code, int) or not message:
        raise _not_etcd_error(status)
    raise error_of_etcd(code, message)


def _not_etcd_error(status: int) -> GatewayError:
    """Return the error for an HTTP response that does not have etcd's format."""
    # A proxy's 502 says nothing about what happened behind it.
    outcome = Outcome.UNKNOWN if status >= 500 else Outcome.NOT_ETCD
    return GatewayError(outcome, f"HTTP status {status}, not an etcd response")


def error_of_etcd(code: int, message: str) -> GatewayError:
    """Build the GatewayError for a gRPC status code and message that etcd has returned."""
    refused = code in _NOTHING_CHANGED_CODES or message.startswith(_NOT_PROPOSED_ERRORS)
    outcome = Outcome.REFUSED if refused else Outcome.UNKNOWN
    return GatewayError(outcome, " ".join(message.split()), code)


def _parse_health(response: dict[str, Any]) -> MemberHealth:
    return _parse_or_raise(lambda: _build_health(response))


def _build_health(response: dict[str, Any]) -> MemberHealth:
    header = response["header"]
    # Numbers are strings, and the gateway leaves out what is zero, false or empty.
    errors = [str(error).strip() for error in response.get("errors", ())]
    # Take the alarms from the errors, because listing them is a raft proposal and needs a quorum.
    alarm_matches = [alarm for error in errors if (alarm := _ALARM.search(error))]
    alarms = {Alarm(_hex_id(alarm["member"] or 0), alarm["kind"]) for alarm in alarm_matches}
    leader = _int_field(response, "leader")
    return MemberHealth(
        cluster_id=_hex_id(header["cluster_id"]),
        member_id=_hex_id(header["member_id"]),
        version=str(response["version"]),
        leader=_hex_id(leader) if leader else "",
        term=_int_field(response, "raftTerm"),
        commit_index=_int_field(response, "raftIndex"),
        applied_index=_int_field(response, "raftAppliedIndex"),
        revision=_int_field(header, "revision"),
        db_size=_int_field(response, "dbSize"),
        db_size_in_use=_int_field(response, "dbSizeInUse"),
        learner=response.get("isLearner", False) is True,
        alarms=tuple(sorted(alarms)),
        errors=tuple(error for error in errors if not _ALARM.search(error)),
    )


def _parse_member_list(response: dict[str, Any]) -> MemberList:
    def build() -> MemberList:
        members = [_parse_member(entry) for entry in response["members"]]
        members.sort(key=lambda member: member.id)
        cluster_id = _hex_id(response["header"]["cluster_id"])
        return MemberList(cluster_id=cluster_id, members=tuple(members))

    return _parse_or_raise(build)


def _parse_member(entry: dict[str, Any]) -> ListedMember:
    return ListedMember(
        id=_hex_id(entry["ID"]),
        name=str(entry.get("name", "")),
        peer_urls=tuple(map(str, entry.get("peerURLs", ()))),
        client_urls=tuple(map(str, entry.get("clientURLs", ()))),
        learner=entry.get("isLearner", False) is True,
    )


def _parse_or_raise[T](parse: Callable[[], T]) -> T:
    """Return `parse()`, or raise GatewayError if the response that it parses is malformed."""
    try:
        return parse()
    except (KeyError, TypeError, ValueError, AttributeError) as error:
        reason = f"not an etcd gateway response: {error!r}"
        raise GatewayError(Outcome.NOT_ETCD, reason) from error


def _int_field(response: dict[str, Any], name: str) -> int:
    return int(response.get(name, 0))


def _hex_id(decimal: Any) -> str:
    number = int(decimal)
    if not 0 <= number <= _ID_MAX:
        raise ValueError(f"not a valid etcd id: {number}")
    return f"{number:016x}"


def _decimal_id(member_id: str) -> str:
    if not re.fullmatch(r"[0-9a-f]{16}", member_id):
        raise BadUsage(f"not a member id (16 hex digits): {member_id!r}")
    return str(int(member_id, 16))
