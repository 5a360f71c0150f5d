"""TODO."""

from __future__ import annotations

from etcdmesos.backups.manifest import origin_in, origin_of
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
    """Raises InvariantBroken when something of `step` must not be let out."""
    for command in step.commands:
        if isinstance(command, DeleteBackup):
            _check_deletion(step.model, command.name)
        elif isinstance(command, SendMessage):
            order = orders.decode(command.data)
            if isinstance(order, Backup | CancelBackup):
                _check_order(step.model, order)


def _check_deletion(model: Model, name: str) -> None:
    catalogue, record = model.backups.catalogue, model.record
    if origin_in(name) != origin_of(record.framework_id):
        raise InvariantBroken("another framework's backup would be deleted")
    listed = () if catalogue is None else catalogue.backups
    ours = [backup for backup in listed if origin_in(backup.name) == origin_in(name)]
    newest = next((backup for backup in ours if not backup.leftover), None)
    if newest is None:
        raise InvariantBroken("a backup would be deleted before a newer one was verified")
    if name == newest.name:
        raise InvariantBroken("the newest backup would be deleted")
    if active_restore(model) is not None or model.phase == "reseeding":
        raise InvariantBroken("a backup would be deleted during a reseed or restore")
    if any(name == restored.before for restored in record.restores):
        raise InvariantBroken("the backup that undoes a restore would be deleted")
    doomed = next((one for one in ours if one.name == name), None)
    if doomed is None:
        return  # it was never finished
    later = {one.generation for one in ours if one.generation > doomed.generation}
    rest = (one for one in ours if one != doomed and one.leftover == doomed.leftover)
    same = (one for one in rest if one.generation == doomed.generation)
    if len(later) < GENERATIONS_KEPT and all(one.revision < doomed.revision for one in same):
        raise InvariantBroken("the last backup before a reseed or restore would be deleted")


def _check_order(model: Model, order: Backup | CancelBackup) -> None:
    if order.epoch != model.record.epoch or model.record.holder(order.task_id) is None:
        raise InvariantBroken(
            "a command names a task that is not in the record, or the wrong epoch"
        )
    if model.settings.backups is None and model.record.leftover_of(order.task_id) is not None:
        return  # a copy into its own sandbox
    run = model.backups.run
    if isinstance(order, Backup) and (run is None or run.name != order.name):
        raise InvariantBroken("two backups would run at the same time")
