"""Reads a member's health and member list without a login, even if authentication is enabled.

Since etcd 3.5.28 and 3.4.44, the Status call needs a user.  A refusal shows that the member is
alive, but not whether it serves.  On its client URL, `/debug/vars` has raft's state, `/metrics` has
the rest, and `/health` names an alarm.  Its peer URL, which its command line gives, lists the
members.  With TLS, only members and schedulers may use that URL, so other clients ask each voter
for its own identity.
"""

from __future__ import annotations

import json
import re
import time
from collections.abc import Mapping, Sequence
from typing import Any

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.etcd.http import Deadline, GatewayError, Outcome, ask
from etcdmesos.errors import BadUsage
from etcdmesos.etcd.members import (
    UNKNOWN_MEMBER_ID,
    Alarm,
    Fsyncs,
    ListedMember,
    MemberHealth,
    MemberList,
    V2Api,
)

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


def health_without_login(
    client_url: str,
    deadline: Deadline,
    refusal: GatewayError,
    tls_identity: IdentityProvider | None = None,
    *,
    blocked: bool = False,
) -> MemberHealth:
    """Read what Status would report, but only the first alarm.  Raises `refusal` on a failure.

    Only the alarm needs the member's database.  It is skipped if that is known to be `blocked`.
    """
    try:
        variables = _variables(client_url, deadline, tls_identity)
        raft = variables["raft.status"]
        # The member is alive, so allow it more time.  It must not seem dead because it is slow.
        deadline = Deadline.of(deadline.seconds)
        listing = members_at(_option(variables["cmdline"], _PEER_URLS)[0], deadline, tls_identity)
        metrics, version = _metrics(
            ask(client_url, "/metrics", deadline, tls_identity=tls_identity).body
        )
        member_id, leader = _id(raft["id"]), _id(raft["lead"])
        defragmenting = metrics.get("etcd_disk_defrag_inflight", 0) == 1
        alarms = None if blocked or defragmenting else _alarms(client_url, deadline, tls_identity)
        entry = listing.by_id(member_id)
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
            alarms=alarms or (),
            defragmenting=defragmenting,
            database_blocked=alarms is None and not defragmenting,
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
) -> tuple[Alarm, ...] | None:
    """Return the cluster's first alarm, without its member; or None if the database is blocked."""
    try:
        # A serializable check needs no quorum.
        answer = ask(client_url, "/health?serializable=true", deadline, tls_identity=tls_identity)
    except GatewayError:
        if time.monotonic() < deadline.until:
            raise
        return None
    found = _ALARM.fullmatch(str(json.loads(answer.body).get("reason", "")))
    return (Alarm(member_id=UNKNOWN_MEMBER_ID, kind=found[1]),) if found else ()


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
