"""These checks keep a step from replacing a cluster with an empty one, or restoring unsafely."""

from etcdmesos.cluster.state.commands import Launch
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member, Origin, Record
from etcdmesos.cluster.state.restore import Restore, RestoreStage
from etcdmesos.errors import InvariantBroken
from etcdmesos.protocol.member_spec import MemberSpec
from etcdmesos.protocol.orders import FetchBackup, Order, ReseedOrder, Seed
from etcdmesos.statemachine.step import Step


def check_restore(before: Model, step: Step[Model, Record]) -> None:
    """Raise InvariantBroken if `step` starts a member on wrong data, or restores too early."""
    launched = [
        task for command in step.commands if isinstance(command, Launch) for task in command.tasks
    ]
    for task in launched:
        owner = step.model.record.member_of_task(task.id)
        if owner is not None:
            _check_launch(step.model.record, owner, MemberSpec.from_json(task.data))
    if before.store.loaded:
        _check_restore_start(before.record, step.model)


def _check_launch(record: Record, member: Member, spec: MemberSpec) -> None:
    """Raise InvariantBroken if `member` would start from the wrong data.

    A member may restart with its own data, but not while a restore prepares the new cluster.
    """
    restore = record.restore
    restarts_with_data = bool(spec.data_from)
    if restarts_with_data:
        if restore is not None and restore.stage not in (RestoreStage.FAILED, RestoreStage.SEEDING):
            raise InvariantBroken("a member would restart with its data during a restore")
        return
    if restore is None:
        if member.initial_state == "new":
            _check_empty_bootstrap(record)
        return
    if restore.stage is not RestoreStage.FETCHING or len(record.members) != 1:
        raise InvariantBroken("a restore must be saved first, and must launch only one member")
    same_generation = spec.generation == member.generation == restore.generation
    if not spec.restores or not same_generation:
        raise InvariantBroken("a member would be launched empty instead of from the backup")


def _check_empty_bootstrap(record: Record) -> None:
    """Raise InvariantBroken if the cluster must not start empty: it has served, or expects data."""
    if record.served:
        raise InvariantBroken("a cluster that has served would be bootstrapped again without data")
    # The data is to be restored or adopted, or an earlier cluster with this name has left some.
    if record.starts_from is not Origin.EMPTY or record.unended_backups:
        raise InvariantBroken("an empty cluster would replace the expected cluster")


def _check_restore_start(before: Record, model: Model) -> None:
    """Raise InvariantBroken if a restore begins too early, or reuses a generation number."""
    record = model.record
    if record.restore is None:
        return
    was_active = before.restore is not None and before.restore.stage is not RestoreStage.FAILED
    is_active = record.restore.stage is not RestoreStage.FAILED
    if is_active and not was_active:
        _check_lost_members_exited(before, model)
    generation = record.restore.generation  # 0 before the first attempt
    if generation and generation <= record.generation:
        raise InvariantBroken("a restore attempt would not use a new generation")


def _check_lost_members_exited(before: Record, model: Model) -> None:
    """Raise InvariantBroken if a member of the lost cluster may be alive, and have newer data."""
    record = model.record
    alive = [m.name for m in record.lost_members if m.tasks and not model.has_exited(m)]
    # Each scheduler that takes over has a new epoch.  It cannot know yet who is alive.
    just_took_over = before.epoch != record.epoch
    if alive or just_took_over:
        raise InvariantBroken(
            f"a restore would start while {', '.join(alive) or 'others'} may be alive"
        )


def check_restore_command(model: Model, restore: Restore, command: ReseedOrder) -> None:
    """Raise InvariantBroken unless `command`, for the restoring member, fits the saved restore."""
    record = model.record
    if (command.epoch, command.generation) != (record.epoch, restore.generation):
        raise InvariantBroken("a command does not match the record's epoch and generation")
    if record.member_of_task(command.task_id) is None:
        raise InvariantBroken("a command names a task that is not in the record")
    if not _matches_stage(restore, command):
        raise InvariantBroken("a command does not match the restore's stage or backup")
    if isinstance(command, Seed) and command.token != record.cluster_token_for(restore.generation):
        raise InvariantBroken("a seed member would use the wrong token for its generation")


def _matches_stage(restore: Restore, command: Order) -> bool:
    """Return whether `command` belongs to the restore's current stage, and names its backup."""
    restore_point = restore.point
    if restore_point is None:
        return False
    if isinstance(command, FetchBackup):
        return restore.stage is RestoreStage.FETCHING and command.sha256 == restore_point.sha256
    # Seed is the command that starts a new cluster from the fetched backup.
    seeds_this_backup = (
        isinstance(command, Seed) and command.snapshot_sha256 == restore_point.sha256
    )
    return restore.stage is RestoreStage.SEEDING and seeds_this_backup
