"""Does the plan for the newest moment have all that it needs, and fit the configuration?"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import TypeVar

from attrs import frozen

from etcdmesos.backups.changes import Extent
from etcdmesos.backups.history import reach, run_from
from etcdmesos.backups.manifest import Manifest
from etcdmesos.backups.plan import Plan

T = TypeVar("T")


@frozen
class Fault:
    """Why the newest moment cannot be restored as configured."""

    text: str
    backup_helps: bool = True


def key_fault(
    backup: Manifest, recipients: Collection[str], own_keys: Collection[str] | None
) -> Fault | None:
    """New backups are encrypted for `recipients`.  The scheduler can decrypt for the public keys
    `own_keys`; None if it is not meant to decrypt."""
    used = set(backup.public_keys)
    if recipients and not used:
        return Fault(f"{backup.name} is not encrypted, but -backup-public-key is set")
    if used != set(recipients):
        return Fault(f"{backup.name} is encrypted for other keys than those of -backup-public-key")
    if used and own_keys is not None and used.isdisjoint(own_keys):
        advice = f"add the private key for {' or '.join(sorted(used))} to -backup-private-key-file"
        return Fault(f"this scheduler cannot decrypt {backup.name}; {advice}", backup_helps=False)
    return None


def log_fault(plan: Plan, extents: Sequence[Extent], stored: Extent | None) -> Fault | None:
    """`extents` are in the folder of the plan's backup, where the run `stored` was verified."""
    base = plan.base
    if plan.log.reach(base.revision) >= plan.revision and not lacks(extents, base, stored):
        return None
    where = f"after revision {reach(extents, base.revision)} in the change log of {base.name}"
    return Fault(f"a segment is missing or damaged {where}")


def lacks(extents: Sequence[Extent], base: Manifest, stored: Extent | None) -> bool:
    """Whether `extents` do not continue `base` as far as the run `stored` did."""
    if stored is None:
        return False
    run = run_from(extents, base.revision)
    return run is None or (run.last, run.until) < (stored.last, stored.until)


def in_turn(items: Sequence[T], turn: int, count: int) -> list[T]:
    """Up to `count` of the `items`, and the following ones in the next turn."""
    return [items[(turn * count + n) % len(items)] for n in range(min(count, len(items)))]
