"""What a restore does with each part of etcd's state.  Pure.

A watch reports only keys, so every other part needs a rule.  `TABLE` says where each part comes
from, and what the operator is told if it may differ from the cluster at the restored moment.
Buckets that are not in the table come from the backup.
"""

from __future__ import annotations

import enum
from collections.abc import Callable, Mapping
from typing import NamedTuple

from attrs import frozen

from etcdmesos.etcd import buckets
from etcdmesos.etcd.users import Users

UNKNOWN_TTL = 60
"""Seconds for a lease whose TTL is unknown: enough for its client to reconnect and renew it."""
MOST_NAMED = 10
"""The warning is saved in the record, so it cannot name every lease."""


class Origin(enum.Enum):
    """Where a part comes from."""

    LOG = "the backup and its log"
    MATCHING_BACKUP = "the backup that matches the moment"
    NOWHERE = "not restored"


@frozen(kw_only=True)
class Doubts:
    """What a restore could not reproduce for certain."""

    guessed_ttls: Mapping[int, int] = {}
    """The seconds that each such lease got."""
    corrupt_alarm: bool = False
    other_users: bool = False
    unknown_users: bool = False
    clock_stepped: bool = False


def _leases(doubts: Doubts) -> str:
    ttls = doubts.guessed_ttls
    named = ", ".join(f"{lease_id(lease)} ({ttls[lease]} s)" for lease in sorted(ttls)[:MOST_NAMED])
    if len(ttls) > MOST_NAMED:
        named += f" and {len(ttls) - MOST_NAMED} more, which `backup fetch -output=json` lists"
    return named and f"the TTLs of these leases are unknown and were guessed: {named}"


def lease_id(lease: int) -> str:
    """An unsigned ID as etcdctl prints it."""
    return f"{int.from_bytes(lease.to_bytes(8), signed=True):016x}"


def _alarms(doubts: Doubts) -> str:
    """A new cluster has one copy of the data, and etcd raises NOSPACE again if it is too large."""
    warning = "the backup was taken during a CORRUPT alarm, which is not restored: check the data"
    return warning if doubts.corrupt_alarm else ""


def _users(doubts: Doubts) -> str:
    if doubts.other_users:
        return "users or roles changed after the backup, and those changes are not restored"
    warning = "users and roles are those of the backup, because later changes could not be detected"
    return warning if doubts.unknown_users else ""


def _time(doubts: Doubts) -> str:
    warning = "the time of this revision is uncertain, because the scheduler's clock was changed"
    return warning if doubts.clock_stepped else ""


class Rule(NamedTuple):
    """One row of the table."""

    buckets: tuple[bytes, ...]
    origin: Origin
    warning: Callable[[Doubts], str] | None


TABLE = {
    "keys": Rule((buckets.KEYS, buckets.META), Origin.LOG, None),
    "leases": Rule((buckets.LEASES,), Origin.LOG, _leases),
    "alarms": Rule((buckets.ALARMS,), Origin.NOWHERE, _alarms),
    "users": Rule(buckets.USERS, Origin.MATCHING_BACKUP, _users),
    "time": Rule((), Origin.LOG, _time),
}


def buckets_from(origin: Origin) -> frozenset[bytes]:
    """The buckets of the parts that have this origin."""
    rules = (rule for rule in TABLE.values() if rule.origin is origin)
    return frozenset(bucket for rule in rules for bucket in rule.buckets)


def caveat(doubts: Doubts) -> str:
    """All warnings about a restore in one line; "" if there are none."""
    return "; ".join(
        filter(None, (rule.warning(doubts) for rule in TABLE.values() if rule.warning))
    )


def access_warning(restored: Users, present: Users) -> str:
    """What to know before the `restored` users replace the `present` ones; "" if nothing."""
    if restored.enabled is False:
        disabled = "warning: authentication will be disabled, so anyone can read and write"
        return disabled if present.enabled else ""
    if not (restored.enabled or present.enabled) or (restored.known and restored == present):
        return ""
    return (
        "warning: users and passwords are restored too; if root's password has changed since then, "
        "the scheduler is locked out until you put the former one in -etcd-credentials-file"
    )
