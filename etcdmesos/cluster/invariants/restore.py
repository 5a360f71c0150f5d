"""TODO."""

from __future__ import annotations

from etcdmesos.cluster.state.commands import Launch
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member, Origin, Record
from etcdmesos.cluster.state.restore import Restore, RestoreStage
from etcdmesos.errors import InvariantBroken
from etcdmesos.protocol.member_spec import MemberSpec
from etcdmesos.protocol.orders import FetchBackup, Order, ReseedOrder, Seed
from etcdmesos.statemachine.step import Step


def check_restore(before: Model, step: Step[Model, Record]) -> None:
    """Raises InvariantBroken, quoting the invariant, when `step` must not be let out."""
    launched = [
        task for command in step.commands if isinstance(command, Launch) for task in command.tasks
    ]
    for task in launched:
        owner = step.model.record.owner(task.id)
        if owner is not None:
            _check_launch(step.model.record, owner, MemberSpec.from_json(task.data))
    if before.store.loaded:
        _check_beginning(before.record, step.model)


def _check_launch(record: Record, member: Member, spec: MemberSpec) -> None:
    """New members of a cluster that has served, or is to be restored, come from a backup; others go
    on from their own data."""
    restore = record.restore
    if spec.data_from:
        if restore is not None and restore.stage not in (RestoreStage.FAILED, RestoreStage.SEEDING):
            raise InvariantBroken("a member would restart with its data during a restore")
        return
    if restore is None:
        if member.initial_state == "new" and record.served:
            raise InvariantBroken(
                "a cluster that has served would be bootstrapped again without data"
            )
        expected = record.starts_from is not Origin.EMPTY or record.unended_backups
        if member.initial_state == "new" and expected:
            raise InvariantBroken("an empty cluster would replace the expected cluster")
        return
    if restore.stage is not RestoreStage.FETCHING or len(record.members) != 1:
        raise InvariantBroken("a restore must be saved first, and must launch only one member")
    if not spec.restores or (spec.generation, member.generation) != (restore.generation,) * 2:
        raise InvariantBroken("a member would be launched empty instead of from the backup")


def _check_beginning(before: Record, model: Model) -> None:
    """The moment at which a restore is recorded: nobody can be alive who has more."""
    record = model.record
    if record.restore is None:
        return
    if before.restore is None or before.restore.stage is RestoreStage.FAILED:
        alive = [m.name for m in record.lost_members if m.tasks and not model.ended(m)]
        if record.restore.stage is not RestoreStage.FAILED and (
            alive or before.epoch != record.epoch
        ):
            raise InvariantBroken(
                f"a restore would start while {', '.join(alive) or 'others'} may be alive"
            )
    generation = record.restore.generation
    if generation and generation <= record.generation:
        raise InvariantBroken("a restore attempt would not use a new generation")


def check_order(model: Model, restore: Restore, order: ReseedOrder) -> None:
    """Raises InvariantBroken when an order to the member that is restored must not be let out."""
    record = model.record
    if (order.epoch, order.generation) != (record.epoch, restore.generation):
        raise InvariantBroken("a command does not match the record's epoch and generation")
    if record.owner(order.task_id) is None:
        raise InvariantBroken("a command names a task that is not in the record")
    if not _in_its_stage(restore, order):
        raise InvariantBroken("a command does not match the restore's stage or backup")
    if isinstance(order, Seed) and order.token != record.token_of(restore.generation):
        raise InvariantBroken("a seed member would use the wrong token for its generation")


def _in_its_stage(restore: Restore, order: Order) -> bool:
    point = restore.point
    if point is None:
        return False
    if isinstance(order, FetchBackup):
        return restore.stage is RestoreStage.FETCHING and order.sha256 == point.sha256
    seeding = isinstance(order, Seed) and order.snapshot_sha256 == point.sha256
    return restore.stage is RestoreStage.SEEDING and seeding
