"""Check that the newest moment can be restored: its segments exist, and its keys are right."""

from collections.abc import Collection, Sequence

from attrs import frozen

from etcdmesos.backups.changes import Extent
from etcdmesos.backups.history import gapless_extent_at, last_reachable_revision
from etcdmesos.backups.manifest import Manifest
from etcdmesos.backups.plan import Plan


@frozen
class Fault:
    """Why the newest moment cannot be restored as configured."""

    text: str
    backup_helps: bool = True
    """Whether a new backup would fix the fault."""


def encryption_fault(
    backup: Manifest, recipients: Collection[str], own_keys: Collection[str] | None
) -> Fault | None:
    """Return why the encryption of `backup` does not fit the configuration, or None if it does.

    `recipients` are the public keys for new backups.  `own_keys` are the public halves of the
    scheduler's private keys, or None if the scheduler is not meant to decrypt.
    """
    used_keys = set(backup.public_keys)
    if recipients and not used_keys:
        return Fault(f"{backup.name} is not encrypted, but -backup-public-key is set")
    if used_keys != set(recipients):
        return Fault(f"{backup.name} is encrypted for other keys than those of -backup-public-key")
    if used_keys and own_keys is not None and used_keys.isdisjoint(own_keys):
        advice = (
            f"add the private key for {' or '.join(sorted(used_keys))} to -backup-private-key-file"
        )
        return Fault(f"this scheduler cannot decrypt {backup.name}; {advice}", backup_helps=False)
    return None


def log_fault(plan: Plan, extents: Sequence[Extent], stored: Extent | None) -> Fault | None:
    """Return a Fault if the log lacks a segment that `plan` needs, or that was stored earlier.

    `extents` are the segments that are now in the folder of the plan's backup.  `stored` covers the
    segments that were verified there before.
    """
    base = plan.base
    reaches_planned_revision = plan.log.last_reachable_revision(base.revision) >= plan.revision
    if reaches_planned_revision and not has_lost_segments(extents, base, stored):
        return None
    last_revision = last_reachable_revision(extents, base.revision)
    where = f"after revision {last_revision} in the change log of {base.name}"
    return Fault(f"a segment is missing or damaged {where}")


def has_lost_segments(extents: Sequence[Extent], base: Manifest, stored: Extent | None) -> bool:
    """Return whether segments that followed the backup `base` have vanished from the target.

    `stored` covers the segments that were verified earlier, and `extents` are those listed now.
    """
    if stored is None:
        return False
    run = gapless_extent_at(extents, base.revision)
    return run is None or (run.last, run.until) < (stored.last, stored.until)


def round_robin[T](items: Sequence[T], turn: int, count: int) -> list[T]:
    """Return up to `count` of the `items`, round robin: each turn continues after the last one."""
    start = turn * count
    return [items[(start + offset) % len(items)] for offset in range(min(count, len(items)))]
