"""Reads a member's health and member list without a login, even if authentication is enabled.

Since etcd 3.5.28 and 3.4.44, the Status call needs a user.  A refusal shows that the member is
alive, but not whether it serves.  On its client URL, `/debug/vars` has raft's state, `/metrics` has
the rest, and `/health` names an alarm.  Its peer URL, which its command line gives, lists the
members.  With TLS, only members and schedulers may use that URL, so other clients ask each voter
for its own identity.
"""

import json
import re
import time
from collections.abc import Mapping, Sequence
from typing import Any

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.etcd.http import Deadline, GatewayError, Outcome, Sender, send_request
from etcdmesos.errors import BadUsage
from etcdmesos.etcd.members import (
    UNKNOWN_MEMBER_ID,
    Alarm,
    FollowerProgress,
    Fsyncs,
    ListedMember,
    MemberHealth,
    MemberList,
    OpenFiles,
    V2Api,
)

_METRIC = re.compile(
    r'^(?P<name>etcd_server_version\{server_version="(?P<version>[^"]*)"\}'
    r"|etcd_server_proposals_applied_total|etcd_debugging_mvcc_current_revision"
    r"|etcd_disk_defrag_inflight|etcd_server_quota_backend_bytes"
    r"|etcd_mvcc_db_total_size_in_bytes|etcd_mvcc_db_total_size_in_use_in_bytes) (?P<value>\S+)$",
    re.MULTILINE,
)


_FSYNCS = re.compile(
    rb"^(?:etcd_disk_wal_fsync_duration_seconds|process)_(sum|count|cpu_seconds_total)"
    rb" (\d+(?:\.\d+)?(?:e[-+]\d\d)?)$",
    re.MULTILINE,
)


_OPEN_FILES = re.compile(
    rb"^process_(open|max)_fds (\d{1,20}(?:\.\d+)?(?:e\+\d\d)?)$", re.MULTILINE
)


_ALARM = re.compile(r"ALARM (\w+)")


_PEER_URLS = "--initial-advertise-peer-urls"


_CLIENT_URLS = "--advertise-client-urls"


def health_without_login(
    client_url: str,
    deadline: Deadline,
    access_error: GatewayError,
    tls_identity: IdentityProvider | None = None,
    *,
    blocked: bool = False,
    needs_alarms: bool = True,
    send: Sender = send_request,
) -> MemberHealth:
    """Read a member's status from its HTTP endpoints, after the Status call has failed.

    They show only the first alarm.  That alone needs the member's database, so it is skipped if the
    database is known to be `blocked`.  Raises `access_error`, the error of Status, on failure.
    """
    try:
        variables = _read_debug_vars(client_url, deadline, tls_identity, send)
        raft = variables["raft.status"]
        # The member is alive, so allow it more time.  It must not seem dead because it is slow.
        deadline = Deadline.from_now(deadline.seconds)
        listing = members_at_peer_url(
            _option_values(variables["cmdline"], _PEER_URLS)[0], deadline, tls_identity
        )
        metrics, version = _parse_metrics(
            send(client_url, "/metrics", deadline, tls_identity=tls_identity).body
        )
        member_id, leader = _padded_id(raft["id"]), _padded_id(raft["lead"])
        defragmenting = metrics.get("etcd_disk_defrag_inflight", 0) == 1
        alarms: tuple[Alarm, ...] | None = None
        if not (blocked or defragmenting):
            alarms = _alarms(client_url, deadline, tls_identity, send) if needs_alarms else ()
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
        raise access_error from error


def member_list_without_login(
    client_url: str,
    deadline: Deadline,
    access_error: GatewayError,
    tls_identity: IdentityProvider | None = None,
) -> MemberList:
    """Read the member list from the peer URL, after etcd has denied the MemberList call.

    The list is local to this member, so it may be stale.  Raises `access_error` if this fails too.
    """
    try:
        [peer_url, *_] = _option_values(
            _read_debug_vars(client_url, deadline, tls_identity)["cmdline"], _PEER_URLS
        )
        listing = members_at_peer_url(peer_url, deadline, tls_identity)
    except (GatewayError, BadUsage, ValueError, KeyError, TypeError) as error:
        raise access_error from error
    return MemberList(
        cluster_id=listing.cluster_id, members=listing.members, refusal=str(access_error)
    )


def own_entry_without_login(
    client_url: str,
    deadline: Deadline,
    access_error: GatewayError,
    tls_identity: IdentityProvider | None = None,
) -> MemberList:
    """Return a list with only this voter, after etcd has denied the MemberList call.

    Raises `access_error` if this fails too, or if the member is a learner.
    """
    try:
        # An empty transaction needs no user, and a learner rejects it.
        headers = {"Content-Type": "application/json"}
        response = send_request(
            client_url,
            "/v3/kv/txn",
            deadline,
            body=b"{}",
            headers=headers,
            tls_identity=tls_identity,
        )
        header = json.loads(response.body)["header"]
        command_line = _read_debug_vars(client_url, deadline, tls_identity)["cmdline"]
        own_entry = ListedMember(
            id=f"{int(header['member_id']):016x}",
            name=_option_values(command_line, "--name")[0],
            peer_urls=tuple(_option_values(command_line, _PEER_URLS)),
            client_urls=tuple(_option_values(command_line, _CLIENT_URLS)),
            learner=False,
        )
        cluster_id = f"{int(header['cluster_id']):016x}"
    except (GatewayError, BadUsage, ValueError, KeyError, TypeError) as error:
        raise access_error from error
    return MemberList(
        cluster_id=cluster_id, members=(own_entry,), refusal=str(access_error), whole=False
    )


def read_quota(
    client_url: str, deadline: Deadline, tls_identity: IdentityProvider | None = None
) -> int:
    """Return the database quota in bytes, or 0 if /metrics lacks it.  Raises GatewayError."""
    metrics, _ = _parse_metrics(
        send_request(client_url, "/metrics", deadline, tls_identity=tls_identity).body
    )
    return metrics.get("etcd_server_quota_backend_bytes", 0)


def read_v2_usage(
    client_url: str, deadline: Deadline, tls_identity: IdentityProvider | None = None
) -> V2Api:
    """Return whether the member's v2 API is off, empty or in use.  Raises GatewayError."""
    response = send_request(client_url, "/v2/keys/", deadline, tls_identity=tls_identity)
    if response.status == 404:
        return V2Api.OFF
    if response.status in (401, 403):
        return V2Api.IN_USE  # the v2 API has its own users
    try:
        return V2Api.IN_USE if json.loads(response.body)["node"].get("nodes") else V2Api.EMPTY
    except (ValueError, KeyError, TypeError, AttributeError) as error:
        raise GatewayError(Outcome.NOT_ETCD, f"/v2/keys: HTTP status {response.status}") from error


def parse_open_files(metrics: bytes) -> OpenFiles | None:
    """Return etcd's open files from the text of /metrics, or None if it lacks them."""
    values = {name: int(float(value)) for name, value in _OPEN_FILES.findall(metrics)}
    if values.keys() != {b"open", b"max"}:
        return None
    return OpenFiles(count=values[b"open"], limit=values[b"max"])


def parse_fsyncs(metrics: bytes) -> Fsyncs | None:
    """Return the totals of the WAL fsyncs and of CPU time, or None if /metrics lacks them."""
    totals = dict(_FSYNCS.findall(metrics))
    if not totals.keys() >= {b"sum", b"count"}:
        return None
    return Fsyncs(
        count=int(float(totals[b"count"])),
        seconds=float(totals[b"sum"]),
        cpu_seconds=float(totals.get(b"cpu_seconds_total", 0)),
    )


def read_followers(
    client_url: str,
    deadline: Deadline,
    tls_identity: IdentityProvider | None = None,
    send: Sender = send_request,
) -> Mapping[str, FollowerProgress]:
    """Return each member's progress by ID, or nothing unless this member leads and responds."""
    try:
        raft = _read_debug_vars(client_url, deadline, tls_identity, send)["raft.status"]
        return {
            _padded_id(member_id): FollowerProgress(
                match_index=int(progress["match"]),
                commit_index=int(raft["commit"]),
                receives_snapshot=progress["state"] == "StateSnapshot",
            )
            for member_id, progress in raft["progress"].items()
        }
    except GatewayError, ValueError, KeyError, TypeError, AttributeError:
        return {}


def read_command_line_options(
    client_url: str, deadline: Deadline, tls_identity: IdentityProvider | None = None
) -> Mapping[str, str]:
    """Return the options on the member's command line, by name without the leading dashes.

    Raises GatewayError, and ValueError or KeyError if /debug/vars has no command line.
    """
    command_line = " ".join(_read_debug_vars(client_url, deadline, tls_identity)["cmdline"][1:])
    # An option is --name, --name=value or --name value, with one dash or two.
    pairs = re.findall(r"(?:^|\s)--?([a-z][a-z0-9-]*)(?:[= ]([^\s-]\S*))?", command_line)
    return {name: value or "true" for name, value in pairs}


def members_at_peer_url(
    peer_url: str, deadline: Deadline, tls_identity: IdentityProvider | None = None
) -> MemberList:
    """Read a member's local member list from its peer URL.  This needs no quorum.

    Raises GatewayError, BadUsage, and ValueError if the server is not etcd.
    """
    response = send_request(peer_url, "/members", deadline, tls_identity=tls_identity)
    if response.status != 200:
        raise ValueError(f"answered {response.status}")
    try:
        members = [_parse_member(entry) for entry in json.loads(response.body)]
    except (KeyError, TypeError) as error:
        raise ValueError(f"not a list of members: {error!r}") from error
    return MemberList(
        cluster_id=response.headers.get("x-etcd-cluster-id", "").rjust(16, "0"),
        members=tuple(sorted(members, key=lambda member: member.id)),
    )


def _alarms(
    client_url: str, deadline: Deadline, tls_identity: IdentityProvider | None, send: Sender
) -> tuple[Alarm, ...] | None:
    """Return the alarm that /health names, if any, or None if a blocked database makes it hang."""
    try:
        # A serializable check needs no quorum.
        response = send(
            client_url, "/health?serializable=true", deadline, tls_identity=tls_identity
        )
    except GatewayError:
        if time.monotonic() < deadline.until:
            raise
        return None
    match = _ALARM.fullmatch(str(json.loads(response.body).get("reason", "")))
    return (Alarm(member_id=UNKNOWN_MEMBER_ID, kind=match[1]),) if match else ()


def _read_debug_vars(
    client_url: str,
    deadline: Deadline,
    tls_identity: IdentityProvider | None,
    send: Sender = send_request,
) -> Mapping[str, Any]:
    variables: Mapping[str, Any] = json.loads(
        send(client_url, "/debug/vars", deadline, tls_identity=tls_identity).body
    )
    return variables


def _option_values(command_line: Sequence[str], name: str) -> Sequence[str]:
    """Return the comma-separated values of the option `name`, which follow `=` or a space."""
    words = " ".join(command_line).replace("=", " ").split()
    return words[words.index(name) + 1].split(",")


def _parse_metrics(text: bytes) -> tuple[Mapping[str, int], str]:
    """Return the values of the metrics that `_METRIC` selects, by name, and etcd's version."""
    matches = list(_METRIC.finditer(text.decode()))
    version = "".join(match["version"] or "" for match in matches)
    return {match["name"]: int(float(match["value"])) for match in matches}, version


def _parse_member(entry: Mapping[str, Any]) -> ListedMember:
    return ListedMember(
        id=f"{int(entry['id']):016x}",
        name=str(entry.get("name", "")),
        peer_urls=tuple(map(str, entry["peerURLs"])),
        client_urls=tuple(map(str, entry.get("clientURLs") or ())),
        learner=entry.get("isLearner", False) is True,
    )


def _padded_id(hexadecimal: str) -> str:
    """Restore the leading zeros that raft's status omits from an ID."""
    return hexadecimal.rjust(16, "0")
