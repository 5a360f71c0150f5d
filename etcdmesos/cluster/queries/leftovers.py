"""These queries read the state of a leftover: a former member whose data is kept."""

from etcdmesos.backups.manifest import parse_backup_name
from etcdmesos.cluster.queries.copies import backups, copy_of_member
from etcdmesos.cluster.queries.damage import survivors
from etcdmesos.cluster.queries.members import ETCD_STOPPED_STATES
from etcdmesos.cluster.state.model import EXECUTOR_RUNNING_STATES, Model
from etcdmesos.cluster.state.observations import LeftoverView
from etcdmesos.cluster.state.record import Leftover, Member, Role, Step
from etcdmesos.mesos.tasks import ALIVE
from etcdmesos.protocol.orders import Report, SavedSnapshot


def leftover_view_of(model: Model, leftover: Leftover) -> LeftoverView:
    """Return the observations about the task that keeps a former member's data."""
    return model.task_view(leftover.task.id).leftover


def is_running(model: Model, leftover: Leftover) -> bool:
    """Return whether Mesos reports the task that keeps a former member's data as alive."""
    status = model.tasks.get(leftover.task.id)
    return status is not None and status.state in ALIVE


def accepts_commands(model: Model, leftover: Leftover) -> bool:
    """Return whether a former member's executor is reachable and is not being killed."""
    status = model.tasks.get(leftover.task.id)
    reachable = status is not None and status.state in EXECUTOR_RUNNING_STATES
    return reachable and leftover.task.id not in model.pending_kills


def stop_confirmation(model: Model, leftover: Leftover) -> Report | None:
    """Return the report in which a former member's executor confirms that etcd stopped, or None.

    A report from before the last reseed or restore does not count.
    """
    report = leftover_view_of(model, leftover).report
    if report is None or report.standing not in ETCD_STOPPED_STATES:
        return None
    return report if report.generation == model.record.generation else None


def snapshot_of(model: Model, leftover: Leftover) -> SavedSnapshot | None:
    """Return the snapshot with all of a former member's data, or None if there is none yet."""
    report = stop_confirmation(model, leftover)
    return None if report is None else report.complete_snapshot


def stop_is_overdue(model: Model, leftover: Leftover) -> bool:
    """Return whether a former member's executor is late to confirm that etcd is stopped.

    The wait is measured by counting the repeated stop commands, not by the clock.  So the time in
    which this scheduler was suspended does not count against the executor.
    """
    settings = model.settings
    resend_interval = settings.order_again
    # A "hold" is the command to stop etcd.  The first one is not a resend.
    resends = leftover_view_of(model, leftover).unconfirmed_holds - 1
    timeout = settings.grace + settings.hold_patience
    return stop_confirmation(model, leftover) is None and resends * resend_interval >= timeout


def former_survivors(model: Model) -> tuple[Leftover, ...]:
    """Return the former voters that have the newest usable data, best first, or else ().

    That is so if no survivor is preferable, and no later cluster than theirs has a backup.
    """
    record = model.record
    if not record.leftovers or not record.served:
        return ()
    usable = [leftover for leftover in record.leftovers if _could_be_seed(model, leftover)]
    for member in survivors(model) if usable else ():
        usable = [leftover for leftover in usable if _outranks(model, leftover, member)]
    usable.sort(key=lambda leftover: (leftover.generation, leftover.revision), reverse=True)
    if not usable or _newest_backup_generation(model) > usable[0].generation:
        return ()
    of_newest_cluster = [other for other in usable if other.cluster_id == usable[0].cluster_id]
    return tuple(of_newest_cluster[: record.target_size])


def _outranks(model: Model, leftover: Leftover, member: Member) -> bool:
    """Return whether `member` was only recalled, and `leftover` is from a later cluster."""
    if not member.is_recalled or model.record.reseed is not None:
        return False
    is_other = leftover.cluster_id != model.record.cluster_id
    return is_other and 0 < copy_of_member(model, member).revision < leftover.revision


def _could_be_seed(model: Model, leftover: Leftover) -> bool:
    """Return whether `leftover` was a voter, and a reachable executor has read its data."""
    member = leftover.member
    # A bootstrap's member votes from its start, which an old record may show as JOINING.
    has_voted = member.role is Role.VOTER and member.step in (Step.JOINING, Step.VOTER)
    if not has_voted or member.corrupt or leftover.released:
        return False
    return bool(leftover.revision) and accepts_commands(model, leftover)


def _newest_backup_generation(model: Model) -> int:
    """Return the generation of the newest backup that is known to exist, or 0."""
    listed = (backup.name for backup in backups(model)[:1])
    names = (model.record.newest_backup, *listed)
    return max(parse_backup_name(name).generation for name in names)
