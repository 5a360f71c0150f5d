"""The rules for how a restore treats each part of etcd's state.

A watch reports only keys, so every other part needs a rule.  `RESTORE_RULES` says where each part
comes from, and which warning the operator gets if it may differ from the cluster at the restored
moment.
Buckets that are not in the table come from the backup.
"""

import enum
from collections.abc import Callable, Mapping
from typing import NamedTuple

from attrs import frozen

from etcdmesos.etcd import buckets
from etcdmesos.etcd.users import Users

FALLBACK_TTL_SECONDS = 60
"""The seconds that a lease with an unknown TTL gets: enough to reconnect and renew it."""
MAX_LEASES_NAMED = 10
"""The warning is saved in the record, so it cannot name every lease."""


class Origin(enum.Enum):
    """Where a part of the restored state comes from."""

    LOG = "the backup and its log"
    MATCHING_BACKUP = "the backup that matches the moment"
    NOWHERE = "not restored"


@frozen(kw_only=True)
class RestoreCaveats:
    """What a restore could not reproduce for certain."""

    guessed_ttls: Mapping[int, int] = {}
    """The seconds that each lease with an unknown TTL got, by lease ID."""
    corrupt_alarm: bool = False
    """Whether the backup was taken during a CORRUPT alarm."""
    users_changed: bool = False
    """Whether users or roles changed between the backup and the restored moment."""
    unknown_users: bool = False
    """Whether such changes could not be detected."""
    clock_stepped: bool = False
    """Whether the scheduler's clock jumped, which makes the restored time uncertain."""


def _lease_warning(caveats: RestoreCaveats) -> str:
    """Return the warning about leases whose TTLs were guessed, or ""."""
    ttls = caveats.guessed_ttls
    if not ttls:
        return ""
    lease_list = ", ".join(
        f"{format_lease_id(lease)} ({ttls[lease]} s)" for lease in sorted(ttls)[:MAX_LEASES_NAMED]
    )
    if len(ttls) > MAX_LEASES_NAMED:
        lease_list += (
            f" and {len(ttls) - MAX_LEASES_NAMED} more, which `backup fetch -output=json` lists"
        )
    return f"the TTLs of these leases are unknown and were guessed: {lease_list}"


def format_lease_id(lease: int) -> str:
    """Format an unsigned lease ID as etcdctl prints it."""
    return f"{int.from_bytes(lease.to_bytes(8), signed=True):016x}"


def _alarm_warning(caveats: RestoreCaveats) -> str:
    """Return the warning about a CORRUPT alarm in the backup, or "".

    A restore drops all alarms.  CORRUPT means that members differ, but the restored members all
    start from the same data.  NOSPACE needs no warning, as etcd raises it again if necessary.
    """
    warning = "the backup was taken during a CORRUPT alarm, which is not restored: check the data"
    return warning if caveats.corrupt_alarm else ""


def _users_warning(caveats: RestoreCaveats) -> str:
    """Return the warning about users and roles that may be out of date, or ""."""
    if caveats.users_changed:
        return "users or roles changed after the backup, and those changes are not restored"
    warning = "users and roles are those of the backup, because later changes could not be detected"
    return warning if caveats.unknown_users else ""


def _time_warning(caveats: RestoreCaveats) -> str:
    """Return the warning about a jump of the scheduler's clock, or ""."""
    warning = "the time of this revision is uncertain, because the scheduler's clock was changed"
    return warning if caveats.clock_stepped else ""


class Rule(NamedTuple):
    """The buckets of one part of etcd's state, where they come from, and the part's warning."""

    buckets: tuple[bytes, ...]
    origin: Origin
    warning: Callable[[RestoreCaveats], str] | None


RESTORE_RULES = {
    "keys": Rule((buckets.KEYS, buckets.META), Origin.LOG, None),
    "leases": Rule((buckets.LEASES,), Origin.LOG, _lease_warning),
    "alarms": Rule((buckets.ALARMS,), Origin.NOWHERE, _alarm_warning),
    "users": Rule(buckets.USERS, Origin.MATCHING_BACKUP, _users_warning),
    "time": Rule((), Origin.LOG, _time_warning),
}


def buckets_from(origin: Origin) -> frozenset[bytes]:
    """Return the buckets of etcd's database that a restore takes from `origin`."""
    rules = (rule for rule in RESTORE_RULES.values() if rule.origin is origin)
    return frozenset(bucket for rule in rules for bucket in rule.buckets)


def describe_caveats(caveats: RestoreCaveats) -> str:
    """Return all warnings about a restore in one line, or "" if there are none."""
    return "; ".join(
        filter(None, (rule.warning(caveats) for rule in RESTORE_RULES.values() if rule.warning))
    )


def access_warning(restored: Users, present: Users) -> str:
    """Return a warning if restoring the users may disable authentication or lock the scheduler out.

    `restored` replaces the cluster's `present` users.  Return "" if there is no such risk.
    """
    if restored.enabled is False:  # None means that it is unknown
        disabled = "warning: authentication will be disabled, so anyone can read and write"
        return disabled if present.enabled else ""
    uses_authentication = restored.enabled or present.enabled
    users_unchanged = restored.is_known and restored == present
    if not uses_authentication or users_unchanged:
        return ""
    return (
        "warning: users and passwords are restored too; if root's password has changed since then, "
        "the scheduler is locked out until you put the former one in -etcd-credentials-file"
    )
