"""Invariants of what one step asks of executors: for backups, reseeds and restores.

Written from the invariants of the charts, not from the plans that they check.
"""

from __future__ import annotations

from etcdmesos.backups.manifest import origin_in, origin_of
from etcdmesos.backups.retention import GENERATIONS_KEPT
from etcdmesos.cluster.queries.recovery_attempt import active_restore
from etcdmesos.cluster.state.commands import DeleteBackup, Launch, SendMessage
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import ChangeKind, Member, Origin, Record, Role
from etcdmesos.cluster.state.record import Step as MemberStep
from etcdmesos.cluster.state.reseed import Reseed, ReseedStage
from etcdmesos.cluster.state.restore import Restore, RestoreStage
from etcdmesos.errors import InvariantBroken
from etcdmesos.mesos.tasks import TaskState
from etcdmesos.protocol import orders
from etcdmesos.protocol.member_spec import MemberSpec
from etcdmesos.protocol.orders import (
    Backup,
    CancelBackup,
    CheckLog,
    DescribeCertificates,
    DescribeCopy,
    Discard,
    ExecutorState,
    ExtendSnapshot,
    FetchBackup,
    Hold,
    MeasureCopy,
    NewCertificate,
    Order,
    Release,
    ReseedOrder,
    Seed,
)
from etcdmesos.statemachine.step import Step

# Invariants of what one step asks for backups, written from invariant 12 and not from the plans.
#
# Part of the second line of defence in `step.py`.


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


# Invariants of restoring, written from invariants 5 and 9 and not from the planner.
#
# Part of the second line of defence in `step.py`.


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


# Invariants 5, 7 and 8 for the orders of one step, written from them and not from the planner.
#
# Part of the second line of defence in `step.py`.


QUIET = (ExecutorState.HELD, ExecutorState.MEASURING, ExecutorState.SEEDING, ExecutorState.SEEDED)


HARMLESS = (Backup, CancelBackup, CheckLog, DescribeCertificates, DescribeCopy, NewCertificate)


def check_orders(before: Model, step: Step[Model, Record]) -> None:
    """Raises InvariantBroken when an order of `step` must not be let out."""
    for command in step.commands:
        if isinstance(command, SendMessage):
            order = orders.decode(command.data)
            restore = active_restore(step.model)
            if isinstance(order, ReseedOrder) and step.model.record.leftover_of(order.task_id):
                if not isinstance(order, Hold | MeasureCopy):
                    raise InvariantBroken("a former member may only be stopped and measured")
            elif isinstance(order, ReseedOrder) and restore is not None:
                check_order(step.model, restore, order)
            elif isinstance(order, ReseedOrder):
                _check(step.model, order)
            elif isinstance(order, Discard):
                _check_discard(step.model, order)
            elif not isinstance(order, HARMLESS):
                raise InvariantBroken(
                    "a command of an unexpected kind would be sent to an executor"
                )
    _check_seed(before, step.model)
    _check_rollback(before, step.model)


def _check(model: Model, order: ReseedOrder) -> None:
    reseed = model.record.reseed
    if reseed is None or (order.epoch, order.generation) != (model.record.epoch, reseed.generation):
        raise InvariantBroken("a command does not match the record's epoch and generation")
    if reseed.generation <= model.record.generation:
        raise InvariantBroken("a reseed attempt would not use a new generation")
    if model.record.owner(order.task_id) is None:
        raise InvariantBroken("a command names a task that is not in the record")
    if isinstance(order, Release) != (reseed.stage is ReseedStage.RELEASING):
        raise InvariantBroken("members would be held and released at the same time")
    if isinstance(order, Hold) and reseed.stage is ReseedStage.MEASURING:
        raise InvariantBroken("a member would be held before the hold is saved")
    if isinstance(order, MeasureCopy | FetchBackup | ExtendSnapshot | Seed):
        _check_the_one(model, reseed, order)


def _check_discard(model: Model, order: Discard) -> None:
    if model.record.reseed is not None:
        raise InvariantBroken("data that was set aside would be deleted during a reseed")
    if order.before and model.phase != "healthy":
        raise InvariantBroken(
            "data that was set aside would be deleted before the cluster is healthy"
        )


def _check_the_one(model: Model, reseed: Reseed, order: Order) -> None:
    owner = model.record.owner(order.task_id)
    if owner is None or owner.name != reseed.seed:
        raise InvariantBroken("a command for the seed member would go to another member")
    point = reseed.to_fetch
    if isinstance(order, FetchBackup) and (point is None or order.sha256 != point.sha256):
        raise InvariantBroken("the wrong backup would be fetched")
    if isinstance(order, ExtendSnapshot) and reseed.stage is not ReseedStage.EXTENDING:
        raise InvariantBroken("a snapshot would be extended before that step is saved")
    if isinstance(order, Seed):
        if reseed.stage is not ReseedStage.SEEDING or reseed.chosen is None:
            raise InvariantBroken("a seed member would start before that step is saved")
        if order.token != model.record.token_of(reseed.generation):
            raise InvariantBroken("a seed member would use the wrong token for its generation")


def _check_rollback(before: Model, after: Model) -> None:
    """The moment at which a living cluster is to be stopped: there is a backup of it."""
    reseed, earlier = after.record.reseed, before.record.reseed
    if reseed is None or not reseed.is_rollback or not before.store.loaded:
        return
    if earlier is not None and earlier.is_rollback:
        return
    saved = after.backups.last
    if saved is None or (saved.name, saved.cluster_id) != (reseed.before, after.record.cluster_id):
        raise InvariantBroken("a running cluster would be restored without an undo backup")


def _check_seed(before: Model, after: Model) -> None:
    """The moment at which a seed is recorded: whoever else could serve is accounted for."""
    reseed, earlier = after.record.reseed, before.record.reseed
    if reseed is None or reseed.stage is not ReseedStage.SEEDING:
        return
    if earlier is not None and earlier.generation == reseed.generation:
        if earlier.stage is ReseedStage.SEEDING and earlier.seed != reseed.seed:
            raise InvariantBroken("one generation would have two seed members")
        if earlier.stage is ReseedStage.SEEDING:
            return
    if not before.store.loaded:
        return  # read from the store: another scheduler recorded it
    _check_newest(after, reseed)
    possible = [name for name in _voters(after.record) if not _accounted_for(after, name)]
    if reseed.proven and any(
        2 * len(set(possible) & config) > len(config) for config in _configurations(after.record)
    ):
        raise InvariantBroken("the reseed is marked as proven, but the old quorum may still serve")
    for name in possible:
        if reseed.proven or (reseed.unproven and _given_up(after, name)):
            continue
        raise InvariantBroken(f"an unproven reseed would start while {name} may still serve")


def _check_newest(model: Model, reseed: Reseed) -> None:
    """No held member has a snapshot with more than the seed's, unless the operator chose it."""
    if reseed.living or reseed.member or reseed.chosen is None or reseed.point is not None:
        return
    for member in model.record.members:
        report = model.reports.get(member.tasks[-1].id) if member.tasks else None
        if report is None or report.snapshot is None or model.ended(member):
            continue
        ours = (report.generation, report.cluster_id) == (
            reseed.generation,
            model.record.cluster_id,
        )
        if ours and report.snapshot.committed > reseed.chosen.revision and _runs(model, member):
            raise InvariantBroken(f"the seed member would have older data than {member.name}")


def _runs(model: Model, member: Member) -> bool:
    status = model.tasks.get(member.tasks[-1].id)
    return status is not None and status.state is TaskState.RUNNING


def _voters(record: Record) -> set[str]:
    return set().union(*_configurations(record))


def _configurations(record: Record) -> list[set[str]]:
    voters = (m for m in record.members if m.role is Role.VOTER)
    now = {m.name for m in voters if m.step is not MemberStep.ADDING}
    now |= {f"member {one}" for one in record.foreign_voters}
    change = record.change
    if change is None or change.kind is ChangeKind.ADD:
        return [now]
    name = change.member or f"member {change.id}"
    return (
        [now | {name}, now - {name}] if change.kind is ChangeKind.PROMOTE else [now, now - {name}]
    )


def _accounted_for(model: Model, name: str) -> bool:
    """Known dead, or confirmed held in this very attempt."""
    member, reseed = model.record.member(name), model.record.reseed
    if member is None or reseed is None or not member.tasks:
        return False
    if all((s := model.tasks.get(task.id)) is not None and s.dead for task in member.tasks):
        return True
    report = model.reports.get(member.tasks[-1].id)
    return (
        report is not None
        and (report.epoch, report.generation) == (model.record.epoch, reseed.generation)
        and report.standing in QUIET
    )


def _given_up(model: Model, name: str) -> bool:
    member = model.record.member(name)
    return member is not None and any(
        (status := model.tasks.get(task.id)) is not None and status.out_of_reach
        for task in member.tasks
    )
