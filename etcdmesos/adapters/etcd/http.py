"""One HTTP request to an etcd and its whole answer, or one error that says what is known then.

What an answer means is the caller's business.
"""

from __future__ import annotations

import enum
import json
import re
import time
from collections.abc import Mapping, Sequence
from typing import Any, Self
from urllib.parse import urlsplit

from attrs import frozen

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.http.client import BadAnswer, Limits, NotConnected, RequestFailed, request
from etcdmesos.errors import BadUsage, EtcdMesosError
from etcdmesos.etcd.errors import lacks_access
from etcdmesos.etcd.members import (
    UNKNOWN,
    Alarm,
    Fsyncs,
    ListedMember,
    MemberHealth,
    MemberList,
    V2Api,
)
from etcdmesos.untrusted_text import cut

ANSWER_BYTES_MAX = 8 * 1024 * 1024


class Outcome(enum.Enum):
    """What is known about a call that brought no result."""

    REFUSED = "refused"
    """etcd said no, and nothing was changed."""
    UNREACHABLE = "unreachable"
    """There was no connection: the call never left."""
    NOT_ETCD = "not etcd"
    """What answered does not speak like etcd; nobody knows what it did."""
    UNKNOWN = "unknown"
    """Sent, and no answer tells whether it was carried out."""


class GatewayError(EtcdMesosError):
    """A call without a result.  The text is one line; the address is not in it."""

    def __init__(self, outcome: Outcome, reason: str, code: int | None = None) -> None:
        super().__init__(cut(reason))
        self.outcome = outcome
        self.code = code
        """etcd's gRPC status code, where etcd answered with one."""

    @property
    def certain(self) -> bool:
        """Whether it is certain that nothing was changed."""
        return self.outcome in (Outcome.REFUSED, Outcome.UNREACHABLE)

    @property
    def lacks_access(self) -> bool:
        """Whether etcd refused because of who asked."""
        return lacks_access(str(self))


@frozen
class Deadline:
    """The time that a call may take, all its requests together."""

    seconds: float
    until: float
    """By time.monotonic()."""

    @classmethod
    def of(cls, seconds: float) -> Self:
        """From now on."""
        return cls(seconds, time.monotonic() + seconds)

    def limits(self) -> Limits:
        """For the next request."""
        return Limits(total=self.until - time.monotonic(), whole=self.seconds)


@frozen(kw_only=True)
class Answer:
    """Of HTTP."""

    status: int
    headers: Mapping[str, str]
    """By lower-case name."""
    body: bytes


def host_and_port(client_url: str) -> tuple[str, int]:
    """The two parts of `http://host:port`, or https.  Raises BadUsage for anything else."""
    try:
        parts = urlsplit(client_url)
        port = parts.port
    except ValueError as error:
        raise BadUsage(f"not a client URL: {client_url!r} ({error})") from error
    known = parts.scheme in ("http", "https")
    if not known or not parts.hostname or not port or parts.path not in ("", "/"):
        raise BadUsage(f"not a client URL (http://host:port): {client_url!r}")
    return parts.hostname, port


def ask(
    client_url: str,
    path: str,
    deadline: Deadline,
    *,
    body: bytes | None = None,
    headers: Mapping[str, str] | None = None,
    tls_identity: IdentityProvider | None = None,
    longest: int = ANSWER_BYTES_MAX,
) -> Answer:
    """GET `path`, or POST `body` to it; over https:// as `tls_identity`.  Of an answer so many
    bytes are taken.

    Raises BadUsage as `host_and_port` does, and GatewayError when no whole answer came.
    """
    host_and_port(client_url)
    url, method = client_url.rstrip("/") + path, "GET" if body is None else "POST"
    try:
        with request(
            method,
            url,
            limits=deadline.limits(),
            headers=headers,
            body=body or b"",
            tls_identity=tls_identity,
        ) as answer:
            said = answer.body(longest)
            return Answer(status=answer.status, headers=answer.headers, body=said)
    except RequestFailed as error:
        raise GatewayError(_outcome(error), str(error)) from error


def _outcome(error: RequestFailed) -> Outcome:
    match error:
        case NotConnected():
            return Outcome.UNREACHABLE
        case BadAnswer():
            return Outcome.NOT_ETCD
    return Outcome.UNKNOWN


# What an etcd tells everybody, though its users are on: how it is, and whom it lists.
#
# Since 3.5.28 and 3.4.44 Status has to be asked by a user.  That a member refuses it says that it
# lives; whether it serves is seen here: on its client URL `/debug/vars` has raft's own state,
# `/metrics` the rest, and `/health` names an alarm; on its peer URL, which its command line names,
# it lists the members.  With TLS that is for members and schedulers alone: others are told by each
# voter who it is itself.


_METRIC = re.compile(
    r'^(etcd_server_version\{server_version="(?P<version>[^"]*)"\}'
    r"|etcd_server_proposals_applied_total|etcd_debugging_mvcc_current_revision"
    r"|etcd_debugging_mvcc_keys_total|etcd_disk_defrag_inflight|etcd_server_quota_backend_bytes"
    r"|etcd_mvcc_db_total_size_in_bytes|etcd_mvcc_db_total_size_in_use_in_bytes) (\S+)$",
    re.MULTILINE,
)
_FSYNCS = re.compile(
    rb"^etcd_disk_wal_fsync_duration_seconds_(sum|count) (\d+(?:\.\d+)?(?:e[-+]\d\d)?)$",
    re.MULTILINE,
)
_ALARM = re.compile(r"ALARM (\w+)")
_PEER_URLS = "--initial-advertise-peer-urls"
_CLIENT_URLS = "--advertise-client-urls"


def health_told_to_all(
    client_url: str,
    deadline: Deadline,
    refusal: GatewayError,
    tls_identity: IdentityProvider | None = None,
) -> MemberHealth:
    """As Status has it, but of alarms the first alone.  Raises `refusal`, with which Status was
    refused, when not all of that is told."""
    try:
        said = _variables(client_url, deadline, tls_identity)
        raft = said["raft.status"]
        listing = members_at(_option(said["cmdline"], _PEER_URLS)[0], deadline, tls_identity)
        metrics, version = _metrics(
            ask(client_url, "/metrics", deadline, tls_identity=tls_identity).body
        )
        member_id, leader = _id(raft["id"]), _id(raft["lead"])
        defragmenting = metrics.get("etcd_disk_defrag_inflight", 0) == 1
        entry = listing.entry(member_id)
        return MemberHealth(
            cluster_id=listing.cluster_id,
            member_id=member_id,
            version=version,
            leader=leader if leader.strip("0") else "",
            term=int(raft["term"]),
            commit_index=int(raft["commit"]),
            applied_index=metrics["etcd_server_proposals_applied_total"],
            revision=metrics["etcd_debugging_mvcc_current_revision"],
            db_size=metrics["etcd_mvcc_db_total_size_in_bytes"],
            db_size_in_use=metrics["etcd_mvcc_db_total_size_in_use_in_bytes"],
            learner=entry is not None and entry.learner,
            # /health waits until it is defragmented.
            alarms=() if defragmenting else _alarms(client_url, deadline, tls_identity),
            defragmenting=defragmenting,
        )
    except (GatewayError, BadUsage, ValueError, KeyError, TypeError, AttributeError) as error:
        raise refusal from error


def list_told_to_all(
    client_url: str,
    deadline: Deadline,
    refusal: GatewayError,
    tls_identity: IdentityProvider | None = None,
) -> MemberList:
    """The list as this member has applied it.  Raises `refusal`, with which the list was refused,
    when it is not told."""
    try:
        [peer_url, *_] = _option(
            _variables(client_url, deadline, tls_identity)["cmdline"], _PEER_URLS
        )
        listing = members_at(peer_url, deadline, tls_identity)
    except (GatewayError, BadUsage, ValueError, KeyError, TypeError) as error:
        raise refusal from error
    return MemberList(cluster_id=listing.cluster_id, members=listing.members, refusal=str(refusal))


def voter_told_to_all(
    client_url: str,
    deadline: Deadline,
    refusal: GatewayError,
    tls_identity: IdentityProvider | None = None,
) -> MemberList:
    """The list with this member alone in it, which is a voter.  Raises `refusal`, with which the
    whole list was refused, when that is not told, or it is a learner."""
    try:
        # A transaction of nothing needs no user; a learner refuses it.
        headers = {"Content-Type": "application/json"}
        answer = ask(
            client_url,
            "/v3/kv/txn",
            deadline,
            body=b"{}",
            headers=headers,
            tls_identity=tls_identity,
        )
        header = json.loads(answer.body)["header"]
        command_line = _variables(client_url, deadline, tls_identity)["cmdline"]
        itself = ListedMember(
            id=f"{int(header['member_id']):016x}",
            name=_option(command_line, "--name")[0],
            peer_urls=tuple(_option(command_line, _PEER_URLS)),
            client_urls=tuple(_option(command_line, _CLIENT_URLS)),
            learner=False,
        )
        cluster_id = f"{int(header['cluster_id']):016x}"
    except (GatewayError, BadUsage, ValueError, KeyError, TypeError) as error:
        raise refusal from error
    return MemberList(cluster_id=cluster_id, members=(itself,), refusal=str(refusal), whole=False)


def keys_told_to_all(
    client_url: str,
    deadline: Deadline,
    refusal: GatewayError,
    tls_identity: IdentityProvider | None = None,
) -> int:
    """How many keys there are.  Raises `refusal`, with which counting was refused, when that is not
    told."""
    try:
        metrics, _ = _metrics(ask(client_url, "/metrics", deadline, tls_identity=tls_identity).body)
        return metrics["etcd_debugging_mvcc_keys_total"]
    except (GatewayError, ValueError, KeyError) as error:
        raise refusal from error


def quota_told_to_all(
    client_url: str, deadline: Deadline, tls_identity: IdentityProvider | None = None
) -> int:
    """The size in bytes at which this member refuses writes; 0 if it does not say.

    Raises GatewayError.
    """
    metrics, _ = _metrics(ask(client_url, "/metrics", deadline, tls_identity=tls_identity).body)
    return metrics.get("etcd_server_quota_backend_bytes", 0)


def v2_told_to_all(
    client_url: str, deadline: Deadline, tls_identity: IdentityProvider | None = None
) -> V2Api:
    """Whether this member serves the v2 API, and keys in it.  Raises GatewayError."""
    answer = ask(client_url, "/v2/keys/", deadline, tls_identity=tls_identity)
    if answer.status == 404:
        return V2Api.OFF
    if answer.status in (401, 403):
        return V2Api.IN_USE  # it has users of its own
    try:
        return V2Api.IN_USE if json.loads(answer.body)["node"].get("nodes") else V2Api.EMPTY
    except (ValueError, KeyError, TypeError, AttributeError) as error:
        raise GatewayError(Outcome.NOT_ETCD, f"/v2/keys: HTTP status {answer.status}") from error


def fsyncs_told_to_all(
    client_url: str, deadline: Deadline, tls_identity: IdentityProvider | None = None
) -> Fsyncs:
    """The fsyncs of this member's log since its start.  Raises GatewayError."""
    found = dict(
        _FSYNCS.findall(ask(client_url, "/metrics", deadline, tls_identity=tls_identity).body)
    )
    if found.keys() != {b"sum", b"count"}:
        raise GatewayError(Outcome.NOT_ETCD, "/metrics lacks etcd_disk_wal_fsync_duration_seconds")
    return Fsyncs(count=int(float(found[b"count"])), seconds=float(found[b"sum"]))


def options_told_to_all(
    client_url: str, deadline: Deadline, tls_identity: IdentityProvider | None = None
) -> Mapping[str, str]:
    """What this etcd was given on its command line, by name.

    Raises GatewayError, and ValueError or KeyError when it does not tell.
    """
    words = " ".join(_variables(client_url, deadline, tls_identity)["cmdline"][1:])
    pairs = re.findall(r"(?:^|\s)--?([a-z][a-z0-9-]*)(?:[= ]([^\s-]\S*))?", words)
    return {name: value or "true" for name, value in pairs}


def members_at(
    peer_url: str, deadline: Deadline, tls_identity: IdentityProvider | None = None
) -> MemberList:
    """Whom the member with this peer URL lists, as it has applied it; also without quorum.

    Raises GatewayError, BadUsage, and ValueError when what answers is no etcd.
    """
    answer = ask(peer_url, "/members", deadline, tls_identity=tls_identity)
    if answer.status != 200:
        raise ValueError(f"answered {answer.status}")
    try:
        members = [_listed(entry) for entry in json.loads(answer.body)]
    except (KeyError, TypeError) as error:
        raise ValueError(f"not a list of members: {error!r}") from error
    return MemberList(
        cluster_id=answer.headers.get("x-etcd-cluster-id", "").rjust(16, "0"),
        members=tuple(sorted(members, key=lambda member: member.id)),
    )


def _alarms(
    client_url: str, deadline: Deadline, tls_identity: IdentityProvider | None
) -> tuple[Alarm, ...]:
    """The first alarm of the cluster; who raised it is not told."""
    # `serializable`: no quorum is asked.
    said = json.loads(
        ask(client_url, "/health?serializable=true", deadline, tls_identity=tls_identity).body
    )
    found = _ALARM.fullmatch(str(said.get("reason", "")))
    return (Alarm(member_id=UNKNOWN, kind=found[1]),) if found else ()


def _variables(
    client_url: str, deadline: Deadline, tls_identity: IdentityProvider | None
) -> Mapping[str, Any]:
    said: Mapping[str, Any] = json.loads(
        ask(client_url, "/debug/vars", deadline, tls_identity=tls_identity).body
    )
    return said


def _option(command_line: Sequence[str], name: str) -> Sequence[str]:
    """What this etcd was given as that, a list; written with `=` or a space."""
    words = " ".join(command_line).replace("=", " ").split()
    return words[words.index(name) + 1].split(",")


def _metrics(text: bytes) -> tuple[Mapping[str, int], str]:
    """Those that are wanted, and etcd's version."""
    found = list(_METRIC.finditer(text.decode()))
    version = "".join(one["version"] or "" for one in found)
    return {one[1]: int(float(one[3])) for one in found}, version


def _listed(entry: Mapping[str, Any]) -> ListedMember:
    return ListedMember(
        id=f"{int(entry['id']):016x}",
        name=str(entry.get("name", "")),
        peer_urls=tuple(map(str, entry["peerURLs"])),
        client_urls=tuple(map(str, entry.get("clientURLs") or ())),
        learner=entry.get("isLearner", False) is True,
    )


def _id(hexadecimal: str) -> str:
    """raft's state writes ids without their leading zeros."""
    return hexadecimal.rjust(16, "0")
