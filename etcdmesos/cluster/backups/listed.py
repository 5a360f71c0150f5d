"""These functions update the catalogue, which is the model's list of the backups at the target.

The rest of the model must never count on a backup that the catalogue lacks.
"""

from attrs import evolve

from etcdmesos.backups.manifest import Catalogue, Manifest, newest_first
from etcdmesos.certificates.serials import revoked_in
from etcdmesos.cluster.configuration import take_settings_from_backup
from etcdmesos.cluster.queries.known_backups import describe_missing_backup, newest_quorum_backup
from etcdmesos.cluster.state.model import Context
from etcdmesos.cluster.steps.revocations import add_revocations


def with_catalogue(context: Context, catalogue: Catalogue) -> Context:
    """Put a new list of backups into the model, and drop references to backups that it lacks.

    The result of the last test restore (drill) is added, because it may not be stored yet.
    """
    model = context.model
    names = {backup.name for backup in catalogue.backups}
    last_backup = model.backups.last
    drill = model.drills.last
    if last_backup is not None and last_backup.name not in names:
        last_backup = None
    if drill is not None and drill.backup not in names:
        drill = None
    if drill is not None:
        catalogue = evolve(catalogue, drills={**catalogue.drills, drill.backup: drill})
    # `follower` is the change log's state machine.  It writes the log of one backup (`base`), and
    # knows the logs of `older` ones.  It forgets the missing backups too, and then runs at once.
    follower = model.follower.without_older_logs(model.follower.older.keys() - names)
    if follower.base is not None and follower.base.name not in names:
        follower = follower.without_base()
    return context.update(
        backups=evolve(model.backups, catalogue=catalogue, last=last_backup),
        drills=evolve(model.drills, last=drill),
        follower=follower,
        follower_wakes_at=model.follower_wakes_at if follower is model.follower else context.now,
        checks=evolve(model.checks, outdated=True),  # a check in progress predates this change
    )


def save_backup_notes(context: Context) -> Context:
    """Save the newest backup's name in the record.  Take the settings and revocations it lacks."""
    model = context.model
    if model.backups.catalogue is None or not model.may_change_record:
        return context
    context = take_settings_from_backup(context)
    settings = (backup.settings for backup in model.backups.catalogue.backups)
    context = add_revocations(context, revoked_in(settings))
    newest = newest_quorum_backup(model)
    # While the target lacks known backups, keep the saved name: it shows that they are missing.
    if newest in ("", model.record.newest_backup) or describe_missing_backup(model):
        return context
    return context.update_record(newest_backup=newest, backups_unknown=False)


def with_backup(context: Context, manifest: Manifest) -> Context:
    """Add a backup that was just verified to the catalogue, and save it as the newest one.

    The record names the newest backup so that its loss at the target is noticed.  A record that was
    rebuilt has `backups_unknown` set until it has such a name.
    """
    taken_with_quorum = not manifest.survivor  # a survivor is a member left after a loss of quorum
    if context.model.may_change_record and taken_with_quorum:
        # Always overwrite the saved name, even if a wrong clock makes the new name sort earlier.
        context = context.update_record(newest_backup=manifest.name, backups_unknown=False)
    return _replace_in_catalogue(context, manifest.name, manifest)


def without_backup(context: Context, name: str) -> Context:
    """Remove a backup that was just deleted from the catalogue."""
    return _replace_in_catalogue(context, name)


def _replace_in_catalogue(context: Context, name: str, *added: Manifest) -> Context:
    """Remove the backup `name`, finished or not, from the list of backups, and insert `added`."""
    catalogue = context.model.backups.catalogue
    if catalogue is None:
        return context
    others = (backup for backup in catalogue.backups if backup.name != name)
    updated = evolve(
        catalogue,
        backups=newest_first((*added, *others)),
        # Each entry is a name and a start time.
        unfinished=tuple(entry for entry in catalogue.unfinished if entry[0] != name),
        # Ages are measured at `read_at`, so an added backup must not be newer than that.
        read_at=max([catalogue.read_at, *(backup.taken_at for backup in added)]),
    )
    return with_catalogue(context, updated)
