"""Find the leased keys that a restore of the whole cluster would change.

Applications keep their locks and the results of their elections in such keys.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from etcdmesos.backups.keys import MOST_NAMED, Entry, Names, as_wanted, pairs, shown
from etcdmesos.untrusted_text import cut_name, printable

EFFECTS = {
    "overwritten": "get an earlier value (a former holder may take over)",
    "created": "come back (a former holder may take over, or others wait until it expires)",
    "deleted": "be deleted (the holder loses its lock)",
}
"""What a restore can do to a leased key, the most dangerous first."""


def leased_changes(
    backup: Iterable[Entry], cluster: Iterable[Entry], *, without_leased: bool
) -> dict[str, Names]:
    """Return the leased keys that a restore would change, grouped by their entry in EFFECTS.

    A key counts if it has a lease in the backup or in the cluster.  With `without_leased`, the
    restore omits the backup's leased keys.
    """
    changes = {effect: Names() for effect in EFFECTS}
    for pair in pairs(backup, cluster):
        omitted = without_leased and pair.wanted is not None and pair.wanted.lease
        restored = None if omitted else pair.wanted
        if not pair.leased or as_wanted(restored, pair.present):
            continue
        if restored is None:
            changes["deleted"].add(pair.key)
        else:
            changes["created" if pair.present is None else "overwritten"].add(pair.key)
    return changes


def describe(changes: Mapping[str, Names]) -> Iterator[str]:
    """Yield the lines that show the result of `leased_changes` to an operator."""
    if not any(names.count for names in changes.values()):
        yield "no leased key would change"
    for effect, names in changes.items():
        if names.count:
            yield f"leased keys that would {EFFECTS[effect]}: {names.count}"
        for key in names.first[:MOST_NAMED]:
            yield f"  {printable(cut_name(shown(key)))}"
        if names.count > MOST_NAMED:
            yield f"  … and {names.count - MOST_NAMED} more"
