"""These checks keep a step from deleting a needed backup, or from running two backups at once."""

from etcdmesos.backups.manifest import Manifest, origin_in, origin_of
from etcdmesos.backups.retention import GENERATIONS_KEPT
from etcdmesos.cluster.queries.recovery_attempt import active_restore
from etcdmesos.cluster.state.commands import DeleteBackup, SendMessage
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Record
from etcdmesos.errors import InvariantBroken
from etcdmesos.protocol import orders
from etcdmesos.protocol.orders import Backup, CancelBackup
from etcdmesos.statemachine.step import Step


def check_backups(step: Step[Model, Record]) -> None:
    """Raise InvariantBroken if `step` would wrongly delete, start or cancel a backup."""
    for command in step.commands:
        if isinstance(command, DeleteBackup):
            _check_deletion(step.model, command.name)
        elif isinstance(command, SendMessage):
            executor_command = orders.decode(command.data)
            if isinstance(executor_command, Backup | CancelBackup):
                _check_backup_command(step.model, executor_command)


def _check_deletion(model: Model, name: str) -> None:
    """Raise InvariantBroken if the backup `name` must not be deleted now."""
    catalogue = model.backups.catalogue
    record = model.record
    # Each backup's name contains the hash of its framework's ID.
    if origin_in(name) != origin_of(record.installation_id):
        raise InvariantBroken("another framework's backup would be deleted")
    listed = () if catalogue is None else catalogue.backups
    own_backups = [backup for backup in listed if origin_in(backup.name) == origin_in(name)]
    # A snapshot of a former member (`leftover`) lacks the cluster's newer writes, so it is skipped.
    newest = next((backup for backup in own_backups if not backup.leftover), None)
    if newest is None:
        raise InvariantBroken("a backup would be deleted before a newer one was verified")
    if name == newest.name:
        raise InvariantBroken("the newest backup would be deleted")
    if active_restore(model) is not None or model.phase == "reseeding":
        raise InvariantBroken("a backup would be deleted during a reseed or restore")
    undo_backups = (restore.undo_backup for restore in record.restores)
    if name in undo_backups:
        raise InvariantBroken("the backup that undoes a restore would be deleted")
    to_delete = next((backup for backup in own_backups if backup.name == name), None)
    if to_delete is None:
        return  # the backup was never finished
    if _is_last_of_recent_generation(to_delete, own_backups):
        raise InvariantBroken("the last backup before a reseed or restore would be deleted")


def _is_last_of_recent_generation(backup: Manifest, backups: list[Manifest]) -> bool:
    """Return whether `backup` is the newest of its generation, and that generation is recent.

    Each reseed or restore starts a generation.  Backups of the cluster and snapshots of former
    members (`leftover`) are compared separately.
    """
    later_generations = {
        other.generation for other in backups if other.generation > backup.generation
    }
    if len(later_generations) >= GENERATIONS_KEPT:
        return False
    same_kind = (other for other in backups if other.leftover == backup.leftover)
    same_generation = (other for other in same_kind if other.generation == backup.generation)
    return all(other.revision < backup.revision for other in same_generation if other != backup)


def _check_backup_command(model: Model, command: Backup | CancelBackup) -> None:
    """Raise InvariantBroken unless `command` fits the record and the backup in progress."""
    if (
        command.epoch != model.record.epoch
        or model.record.member_or_leftover_of_task(command.task_id) is None
    ):
        raise InvariantBroken(
            "a command names a task that is not in the record, or the wrong epoch"
        )
    backups_are_off = model.settings.backups is None
    if backups_are_off and model.record.leftover_of_task(command.task_id) is not None:
        return  # this only copies a former member's snapshot into its own sandbox
    run = model.backups.run
    if isinstance(command, Backup) and (run is None or run.name != command.name):
        raise InvariantBroken("two backups would run at the same time")
