"""Updates the list of backups.  Nothing else in the model counts a backup that it lacks."""

from __future__ import annotations

from attrs import evolve

from etcdmesos.backups.manifest import Catalogue, Manifest, newest_first
from etcdmesos.cluster.state.model import Context


def with_catalogue(context: Context, catalogue: Catalogue) -> Context:
    """Use this list, with the last drill's result, and forget the backups that it lacks."""
    model, names = context.model, {backup.name for backup in catalogue.backups}
    last, drill = model.backups.last, model.drills.last
    last = last if last and last.name in names else None
    drill = drill if drill and drill.backup in names else None
    if drill is not None:
        catalogue = evolve(catalogue, drills={**catalogue.drills, drill.backup: drill})
    follower = model.follower.without_older(model.follower.older.keys() - names)
    if follower.base is not None and follower.base.name not in names:
        follower = follower.without_base()
    return context.update(
        backups=evolve(model.backups, catalogue=catalogue, last=last),
        drills=evolve(model.drills, last=drill),
        follower=follower,
        follower_wakes_at=model.follower_wakes_at if follower is model.follower else context.now,
        checks=evolve(model.checks, outdated=True),
    )


def with_backup(context: Context, manifest: Manifest) -> Context:
    """Add a backup that was just verified."""
    return _replace(context, manifest.name, manifest)


def without_backup(context: Context, name: str) -> Context:
    """Remove a backup that was just deleted."""
    return _replace(context, name)


def _replace(context: Context, name: str, *added: Manifest) -> Context:
    catalogue = context.model.backups.catalogue
    if catalogue is None:
        return context
    others = (backup for backup in catalogue.backups if backup.name != name)
    updated = evolve(
        catalogue,
        backups=newest_first((*added, *others)),
        unfinished=tuple(entry for entry in catalogue.unfinished if entry[0] != name),
        read_at=max([catalogue.read_at, *(backup.taken_at for backup in added)]),
    )
    return with_catalogue(context, updated)
