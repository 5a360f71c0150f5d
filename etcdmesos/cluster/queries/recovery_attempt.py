"""These queries read the progress of the current reseed or restore, which is called the attempt.

They use the states of the tasks and the executors' reports.  A report is valid only for the attempt
and the epoch that it answers.
"""

from typing import Any

from etcdmesos.cluster.queries.addresses import has_new_address
from etcdmesos.cluster.queries.members import (
    ETCD_STOPPED_STATES,
    is_silent,
    last_report,
    reachable_members,
)
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member, Record, task_number
from etcdmesos.cluster.state.reseed import ReseedStage
from etcdmesos.cluster.state.restore import Restore, RestoreStage
from etcdmesos.protocol import orders
from etcdmesos.protocol.orders import ExecutorState, Order, Report

NOT_VOTING_STATES = (*ETCD_STOPPED_STATES, ExecutorState.SEEDING, ExecutorState.SEEDED)
"""In these executor states a member cannot vote in the old cluster."""


def recovery_report(model: Model, member: Member) -> Report | None:
    """Return the executor's last report about the current reseed or restore, or None.

    A report to an earlier scheduler (another epoch), or about an earlier attempt (another
    generation), does not count.
    """
    attempt = model.record.reseed or model.record.restore
    report = last_report(model, member)
    if report is None or attempt is None or model.has_exited(member):
        return None
    current = (report.epoch, report.generation) == (model.record.epoch, attempt.generation)
    return report if current else None


def reports_state(model: Model, member: Member, *states: ExecutorState) -> bool:
    """Return whether the member reported one of `states` in the current reseed or restore."""
    report = recovery_report(model, member)
    return report is not None and report.standing in states


def stopped_names(model: Model) -> frozenset[str]:
    """Return the members that have confirmed that they no longer vote in the old cluster.

    Their etcd is kept stopped (held) for a reseed, or is starting the new cluster.
    """
    return frozenset(
        m.name for m in model.record.members if reports_state(model, m, *NOT_VOTING_STATES)
    )


def members_not_stopped(model: Model) -> tuple[Member, ...]:
    """Return the reachable members that have not confirmed that etcd is stopped."""
    return tuple(
        m for m in reachable_members(model) if not reports_state(model, m, *ETCD_STOPPED_STATES)
    )


def unreleased_members(model: Model) -> tuple[Member, ...]:
    """Return the members whose etcd may still be stopped for a reseed that was abandoned.

    Members whose executors have failed to confirm a command are left out.
    """
    reseed = model.record.reseed
    unresponsive = reseed.unconfirmed_members if reseed is not None else ()
    return tuple(
        member
        for member in model.record.members
        if member.name not in unresponsive
        and member.tasks
        and not model.has_exited(member)
        and not is_released(model, member)
    )


def is_released(model: Model, member: Member) -> bool:
    """Return whether the executor has confirmed that it no longer keeps etcd stopped for a reseed.

    A member whose address has changed cannot rejoin, so its etcd stays stopped.  It counts as
    released.
    """
    stays_held = has_new_address(model, member) and reports_state(
        model, member, *ETCD_STOPPED_STATES
    )
    return stays_held or reports_state(model, member, ExecutorState.UNHELD)


def reseed_pending(model: Model) -> bool:
    """Return whether the reseed has work left, other than letting unreachable members restart."""
    reseed = model.record.reseed
    if reseed is None:
        return False
    if reseed.stage is not ReseedStage.RELEASING:
        return True
    # The reseed was abandoned.  Each member must be told that its etcd may run again.
    reachable = {member.name for member in reachable_members(model)}
    return any(member.name in reachable for member in unreleased_members(model))


def seed_of(record: Record) -> Member | None:
    """Return the seed: the member told to start a reseed's or restore's new cluster, or None."""
    reseed, restore = record.reseed, record.restore
    if reseed is not None and reseed.stage is ReseedStage.SEEDING:
        return record.member(reseed.seed)
    seeding = restore is not None and restore.stage is RestoreStage.SEEDING
    return record.members[0] if seeding else None  # a restore launches only one member


def seed_restarted(record: Record) -> bool:
    """Return whether the new cluster's first member was restarted after it restored its data.

    Its new executor then knows nothing about the reseed or restore.
    """
    if record.reseed is not None:
        return record.reseed.restarted
    seed = seed_of(record)
    return seed is not None and task_number(seed.tasks[-1].id) > 1


def seed_started(model: Model, seed: Member) -> bool:
    """Return whether the new cluster's first member has started etcd on the restored data."""
    report = recovery_report(model, seed)
    has_new_cluster = report is not None and report.cluster_id not in ("", model.record.cluster_id)
    if has_new_cluster and reports_state(model, seed, ExecutorState.UNHELD):
        return True  # a later version of this record has told the executor that the seed succeeded
    return seed_restarted(model.record) or reports_state(model, seed, ExecutorState.SEEDED)


def command_fields(model: Model, member: Member) -> dict[str, Any]:
    """Return the fields common to all commands to `member` in the current reseed or restore."""
    attempt = model.record.reseed or model.record.restore
    assert attempt is not None
    task_id, epoch = member.tasks[-1].id, model.record.epoch
    return {"task_id": task_id, "epoch": epoch, "generation": attempt.generation}


def needs_snapshot(model: Model, member: Member) -> bool:
    """Return whether the member has yet to try a snapshot for the reseed, and is not silent."""
    report = recovery_report(model, member)
    already_tried = report is not None and (
        report.snapshot is not None or command_failure(report, orders.TakeSnapshot)
    )
    return not already_tried and not is_silent(model, member)


def members_needing_snapshot(model: Model) -> tuple[Member, ...]:
    """Return the reachable members that have yet to try saving a snapshot for the reseed."""
    return tuple(member for member in reachable_members(model) if needs_snapshot(model, member))


def command_failure(report: Report | None, kind: type[Order]) -> str:
    """Return why the executor's last command of type `kind` failed, or "" if it did not fail."""
    if report is None or report.failed != orders.command_type_name(kind):
        return ""
    return report.reason or "no reason given"


def active_restore(model: Model) -> Restore | None:
    """Return the saved restore, or None if there is none or it was abandoned."""
    restore = model.record.restore
    return None if restore is None or restore.stage is RestoreStage.FAILED else restore
