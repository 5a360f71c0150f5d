"""Invariants of what one step asks of executors: for backups, reseeds and restores.

Written from the invariants of the charts, not from the plans that they check.
"""

from __future__ import annotations

from etcdmesos.cluster.invariants.restore import check_order
from etcdmesos.cluster.queries.recovery_attempt import active_restore
from etcdmesos.cluster.state.commands import SendMessage
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import ChangeKind, Member, Record, Role
from etcdmesos.cluster.state.record import Step as MemberStep
from etcdmesos.cluster.state.reseed import Reseed, ReseedStage
from etcdmesos.errors import InvariantBroken
from etcdmesos.mesos.tasks import TaskState
from etcdmesos.protocol import orders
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


# Invariants of restoring, written from invariants 5 and 9 and not from the planner.
#
# Part of the second line of defence in `step.py`.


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
