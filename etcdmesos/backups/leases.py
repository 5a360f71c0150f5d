"""Find the leased keys that a restore of the whole cluster would change.

Applications keep their locks and the results of their elections in such keys.
"""

from collections.abc import Iterable, Iterator, Mapping

from etcdmesos.backups.keys import (
    MAX_KEYS_PRINTED,
    Entry,
    KeySample,
    key_text,
    pair_by_key,
)
from etcdmesos.units import exact_duration
from etcdmesos.untrusted_text import printable, truncate_name

EFFECTS = {
    "overwritten": "get an earlier value (a former holder may take over)",
    "created": "come back (a former holder may take over, or others wait until it expires)",
    "deleted": "be deleted (the holder loses its lock)",
}
"""What a restore can do to a leased key, the most dangerous first."""
CHOICES = (
    "choose -without-leased=true to drop all leased keys, so that applications elect again, or "
    "-without-leased=false to restore the old ones, so that former holders can take over"
)


def leased_changes(
    backup: Iterable[Entry], cluster: Iterable[Entry], *, without_leased: bool
) -> dict[str, KeySample]:
    """Return the leased keys that a restore would change, grouped by their entry in EFFECTS.

    A key counts if it has a lease in the backup or in the cluster.  With `without_leased`, the
    restore omits the backup's leased keys.
    """
    changes = {effect: KeySample() for effect in EFFECTS}
    for pair in pair_by_key(backup, cluster):
        leased_in_backup = pair.in_backup is not None and pair.in_backup.lease
        restored = None if without_leased and leased_in_backup else pair.in_backup
        # The same value with another lease is a change: no client would renew the old lease.
        then, now = (entry and (entry.value, entry.lease) for entry in (restored, pair.in_cluster))
        if not pair.involves_lease or then == now:
            continue
        if restored is None:
            changes["deleted"].add(pair.key)
        elif pair.in_cluster is None:
            changes["created"].add(pair.key)
        else:
            changes["overwritten"].add(pair.key)
    return changes


def describe_leased_changes(changes: Mapping[str, KeySample]) -> Iterator[str]:
    """Yield the lines that show the result of `leased_changes` to an operator."""
    if not any(names.count for names in changes.values()):
        yield "no leased key would change"
    for effect, names in changes.items():
        if names.count:
            yield f"leased keys that would {EFFECTS[effect]}: {names.count}"
        for key in names.first[:MAX_KEYS_PRINTED]:
            yield f"  {printable(truncate_name(key_text(key)))}"
        if names.count > MAX_KEYS_PRINTED:
            yield f"  … and {names.count - MAX_KEYS_PRINTED} more"


def two_lock_holders_warning(ttls: Mapping[bytes, int] | None) -> str:
    """Say how long a lock can have two holders if all leases are dropped, or "" if there are none.

    `ttls` has the granted TTL of each lease by one of its keys, and is None if some are unknown.
    The remaining time would be no bound: a holder can renew its lease until the members stop.
    """
    if ttls is None:
        return "warning: the longest TTL is unknown, because there are too many leases to read"
    ttl, key = max(((ttl, key) for key, ttl in ttls.items()), default=(0, b""))
    if not ttl:
        return ""
    return (
        f"warning: with the current leases, a lock can have two holders for up to "
        f"{exact_duration(ttl)} after the members stop; that is the longest TTL, and belongs to "
        f"{printable(truncate_name(key_text(key)))}"
    )
