"""These checks cover the commands that a step sends to executors, and the stages of a reseed."""

from etcdmesos.cluster.invariants.restore import check_restore_command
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
    PrepareSeed,
    Release,
    ReseedOrder,
    Seed,
)
from etcdmesos.statemachine.step import Step

NOT_SERVING_STATES = (
    ExecutorState.HELD,
    ExecutorState.MEASURING,
    ExecutorState.SEEDING,
    ExecutorState.SEEDED,
)
"""An executor in one of these states does not serve as a member of the old cluster."""


HARMLESS_COMMANDS = (
    Backup,
    CancelBackup,
    CheckLog,
    DescribeCertificates,
    DescribeCopy,
    NewCertificate,
    PrepareSeed,
)
"""These commands neither stop a member nor change its data."""


def check_executor_commands(before: Model, step: Step[Model, Record]) -> None:
    """Raise InvariantBroken if `step` sends a forbidden executor command, or reseeds unsafely."""
    for command in step.commands:
        if isinstance(command, SendMessage):
            _check_executor_command(step.model, orders.decode(command.data))
    _check_seed(before, step.model)
    _check_rollback(before, step.model)


def _check_executor_command(model: Model, command: orders.Message) -> None:
    """Raise InvariantBroken if the executor `command` would wrongly stop etcd or change data."""
    restore = active_restore(model)
    if isinstance(command, ReseedOrder):
        # A leftover is a former member whose data is kept.  Hold stops its etcd.
        if model.record.leftover_of_task(command.task_id):
            if not isinstance(command, Hold | MeasureCopy):
                raise InvariantBroken("a former member may only be stopped and measured")
        elif restore is not None:
            check_restore_command(model, restore, command)
        else:
            _check_reseed_command(model, command)
    elif isinstance(command, Discard):
        _check_discard(model, command)
    elif not isinstance(command, HARMLESS_COMMANDS):
        raise InvariantBroken("a command of an unexpected kind would be sent to an executor")


def _check_reseed_command(model: Model, command: ReseedOrder) -> None:
    """Raise InvariantBroken unless the executor `command` fits the saved reseed and its stage."""
    reseed = model.record.reseed
    same_epoch = command.epoch == model.record.epoch
    if reseed is None or not same_epoch or command.generation != reseed.generation:
        raise InvariantBroken("a command does not match the record's epoch and generation")
    if reseed.generation <= model.record.generation:
        raise InvariantBroken("a reseed attempt would not use a new generation")
    member = model.record.member_of_task(command.task_id)
    if member is None:
        raise InvariantBroken("a command names a task that is not in the record")
    # Hold keeps etcd stopped.  An abandoned reseed undoes that, except for recalled members.
    may_run_again = reseed.stage is ReseedStage.RELEASING and not member.is_recalled
    if isinstance(command, Release) != may_run_again:
        raise InvariantBroken("members would be held and released at the same time")
    if isinstance(command, Hold) and reseed.stage is ReseedStage.MEASURING:
        raise InvariantBroken("a member would be held before the hold is saved")
    if isinstance(command, MeasureCopy | FetchBackup | ExtendSnapshot | Seed):
        _check_seed_command(model, reseed, command)


def _check_discard(model: Model, command: Discard) -> None:
    """Raise InvariantBroken if it is too early to delete the old data kept from before a reseed."""
    if model.record.reseed is not None:
        raise InvariantBroken("data that was set aside would be deleted during a reseed")
    deletes_files = bool(command.before)  # with 0, the command only lists them
    if deletes_files and model.phase != "healthy":
        raise InvariantBroken(
            "data that was set aside would be deleted before the cluster is healthy"
        )


def _check_seed_command(model: Model, reseed: Reseed, command: Order) -> None:
    """Raise InvariantBroken unless `command` goes to the seed and fits the saved reseed.

    The seed is the member that starts the new cluster.
    """
    owner = model.record.member_of_task(command.task_id)
    if owner is None or owner.name != reseed.seed:
        raise InvariantBroken("a command for the seed member would go to another member")
    restore_point = reseed.backup_to_fetch
    if isinstance(command, FetchBackup) and (
        restore_point is None or command.sha256 != restore_point.sha256
    ):
        raise InvariantBroken("the wrong backup would be fetched")
    if isinstance(command, ExtendSnapshot) and reseed.stage is not ReseedStage.EXTENDING:
        raise InvariantBroken("a snapshot would be extended before that step is saved")
    if isinstance(command, Seed):
        if reseed.stage is not ReseedStage.SEEDING or reseed.seed_snapshot is None:
            raise InvariantBroken("a seed member would start before that step is saved")
        if command.token != model.record.cluster_token_for(reseed.generation):
            raise InvariantBroken("a seed member would use the wrong token for its generation")


def _check_rollback(before: Model, after: Model) -> None:
    """Raise InvariantBroken if this step begins a rollback without a backup of the current data.

    A rollback is a reseed that restores an older backup over a running cluster.  The backup taken
    just before it (the undo backup) lets the operator get the replaced data back.
    """
    reseed = after.record.reseed
    previous = before.record.reseed
    if reseed is None or not reseed.is_rollback or not before.store.loaded:
        return
    if previous is not None and previous.is_rollback:
        return  # it began in an earlier step
    last_backup = after.backups.last
    if (
        last_backup is None
        or last_backup.name != reseed.undo_backup
        or last_backup.cluster_id != after.record.cluster_id
    ):
        raise InvariantBroken("a running cluster would be restored without an undo backup")


def _check_seed(before: Model, after: Model) -> None:
    """Raise InvariantBroken if a reseed starts its new cluster while the old one could serve.

    This checks the step that saves the seed, the new cluster's first member.
    """
    reseed = after.record.reseed
    previous = before.record.reseed
    if reseed is None or reseed.stage is not ReseedStage.SEEDING:
        return
    if (
        previous is not None
        and previous.generation == reseed.generation
        and previous.stage is ReseedStage.SEEDING
    ):
        if previous.seed != reseed.seed:
            raise InvariantBroken("one generation would have two seed members")
        return  # an earlier step saved this seed
    if not before.store.loaded:
        return  # the record was just loaded, so another scheduler chose this seed
    _check_seed_is_newest(after, reseed)
    _check_old_cluster_stopped(after, reseed)


def _check_old_cluster_stopped(model: Model, reseed: Reseed) -> None:
    """Raise InvariantBroken if voters of the old cluster may serve beside the reseeded one.

    With `reseed.proven_stopped`, such voters must be fewer than a quorum.  Otherwise each must
    be unreachable, and the reseed must be allowed without proof.
    """
    may_serve = [name for name in _possible_voters(model.record) if not _cannot_serve(model, name)]
    if reseed.proven_stopped:
        if _are_a_majority(set(may_serve), model.record):
            raise InvariantBroken(
                "the reseed is marked as proven, but the old quorum may still serve"
            )
        return
    allowed_without_proof = reseed.allow_unproven
    for name in may_serve:
        if not (allowed_without_proof and _is_unreachable(model, name)):
            raise InvariantBroken(f"an unproven reseed would start while {name} may still serve")


def _check_seed_is_newest(model: Model, reseed: Reseed) -> None:
    """Raise InvariantBroken if a stopped member has a newer snapshot than the reseed has chosen.

    This does not apply if the operator named the member to start from, or if a backup is used.
    """
    named_by_operator = bool(reseed.requested_seed)
    from_backup = reseed.cluster_was_serving or reseed.restore_point is not None
    if named_by_operator or from_backup or reseed.seed_snapshot is None:
        return
    for member in model.record.members:
        if _has_newer_snapshot(model, member, reseed) and _task_is_running(model, member):
            raise InvariantBroken(f"the seed member would have older data than {member.name}")


def _has_newer_snapshot(model: Model, member: Member, reseed: Reseed) -> bool:
    """Return whether a live `member` has reported a newer snapshot than `reseed` has chosen."""
    assert reseed.seed_snapshot is not None
    report = model.last_task_view(member).recovery_report
    if report is None or report.snapshot is None or model.has_exited(member):
        return False
    return (
        report.generation == reseed.generation
        and report.cluster_id == model.record.cluster_id
        and report.snapshot.committed_revision > reseed.seed_snapshot.revision
    )


def _task_is_running(model: Model, member: Member) -> bool:
    """Return whether Mesos reports the member's latest task as running."""
    status = model.tasks.get(member.tasks[-1].id)
    return status is not None and status.state is TaskState.RUNNING


def _are_a_majority(names: set[str], record: Record) -> bool:
    """Return whether `names` are a majority of any set of voters that may be in force in etcd."""
    return any(2 * len(names & voters) > len(voters) for voters in _voter_configurations(record))


def _possible_voters(record: Record) -> set[str]:
    """Return the names of all members that may be voters."""
    return set().union(*_voter_configurations(record))


def _voter_configurations(record: Record) -> list[set[str]]:
    """Return each set of voters that may be in force in etcd.

    There are two while a promotion or removal is in progress, because etcd may or may not have
    applied it.
    """
    voters = (member for member in record.members if member.role is Role.VOTER)
    names = {member.name for member in voters if member.step is not MemberStep.ADDING}
    names |= {f"member {member_id}" for member_id in record.foreign_voters}
    change = record.change
    if change is None or change.kind is ChangeKind.ADD:
        return [names]
    name = change.member or f"member {change.id}"
    if change.kind is ChangeKind.PROMOTE:
        return [names | {name}, names - {name}]
    return [names, names - {name}]


def _cannot_serve(model: Model, name: str) -> bool:
    """Return whether the member is known dead, or confirmed its stop in this reseed attempt."""
    member = model.record.member(name)
    reseed = model.record.reseed
    if member is None or reseed is None or not member.tasks:
        return False
    task_statuses = (model.tasks.get(task.id) for task in member.tasks)
    if all(status is not None and status.dead for status in task_statuses):
        return True
    report = model.last_task_view(member).recovery_report
    return (
        report is not None
        and (report.epoch, report.generation) == (model.record.epoch, reseed.generation)
        and report.standing in NOT_SERVING_STATES
    )


def _is_unreachable(model: Model, name: str) -> bool:
    """Return whether Mesos reports any task of the member `name` as unreachable."""
    member = model.record.member(name)
    return member is not None and any(
        (status := model.tasks.get(task.id)) is not None and status.unreachable
        for task in member.tasks
    )
