"""The members in a reseed: who is held, and which of them becomes the seed.

Found from the states of their tasks and their executors' reports.  A report is valid only for the
attempt and the epoch that it answers.
"""

from __future__ import annotations

from typing import Any

from etcdmesos.cluster.queries.members import STOPPED, is_silent, last_report, reachable_members
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member, Record, number_of
from etcdmesos.cluster.state.reseed import ReseedStage
from etcdmesos.cluster.state.restore import Restore, RestoreStage
from etcdmesos.protocol import orders
from etcdmesos.protocol.orders import ExecutorState, Order, Report

NOT_VOTING = (*STOPPED, ExecutorState.SEEDING, ExecutorState.SEEDED)
"""Executor states in which the member can't vote in the old cluster."""


def report_of(model: Model, member: Member) -> Report | None:
    """The last report of the member's executor about the present reseed or restore, in answer to
    this scheduler."""
    attempt = model.record.reseed or model.record.restore
    report = last_report(model, member)
    if report is None or attempt is None or model.ended(member):
        return None
    current = (report.epoch, report.generation) == (model.record.epoch, attempt.generation)
    return report if current else None


def reports_state(model: Model, member: Member, *standings: ExecutorState) -> bool:
    """Whether the member's executor reported one of the states `standings`."""
    report = report_of(model, member)
    return report is not None and report.standing in standings


def held_names(model: Model) -> frozenset[str]:
    """Members that have confirmed that they do not vote in the old cluster."""
    return frozenset(m.name for m in model.record.members if reports_state(model, m, *NOT_VOTING))


def not_held(model: Model) -> tuple[Member, ...]:
    """Members in reach that have not confirmed that etcd is stopped."""
    return tuple(m for m in reachable_members(model) if not reports_state(model, m, *STOPPED))


def not_released(model: Model) -> tuple[Member, ...]:
    """Members that may still be held, without those that never answer."""
    reseed = model.record.reseed
    left_alone = reseed.disobedient if reseed is not None else ()
    return tuple(
        member
        for member in model.record.members
        if member.name not in left_alone
        and member.tasks
        and not model.ended(member)
        and not reports_state(model, member, ExecutorState.UNHELD)
    )


def reseed_pending(model: Model) -> bool:
    """Whether there is anything left to do for the attempt on record; not if only members out of
    reach have yet to be released."""
    reseed = model.record.reseed
    if reseed is None or reseed.stage is not ReseedStage.RELEASING:
        return reseed is not None
    reach = {member.name for member in reachable_members(model)}
    return any(member.name in reach for member in not_released(model))


def seed_of(record: Record) -> Member | None:
    """The member that was told to start as a new cluster, in a reseed or a restore."""
    reseed, restore = record.reseed, record.restore
    if reseed is not None and reseed.stage is ReseedStage.SEEDING:
        return record.member(reseed.seed)
    seeding = restore is not None and restore.stage is RestoreStage.SEEDING
    return record.members[0] if seeding else None


def seed_restarted(record: Record) -> bool:
    """Whether the seed runs in a later task than the one that restored it.  Its executor then
    knows nothing of the attempt."""
    if record.reseed is not None:
        return record.reseed.restarted
    seed = seed_of(record)
    return seed is not None and number_of(seed.tasks[-1].id) > 1


def seed_started(model: Model, seed: Member) -> bool:
    """Whether etcd was started on the restored data."""
    return seed_restarted(model.record) or reports_state(model, seed, ExecutorState.SEEDED)


def command_fields(model: Model, member: Member) -> dict[str, Any]:
    """The fields that every order to `member` has in the present reseed or restore."""
    attempt = model.record.reseed or model.record.restore
    assert attempt is not None
    task_id, epoch = member.tasks[-1].id, model.record.epoch
    return {"task_id": task_id, "epoch": epoch, "generation": attempt.generation}


def needs_snapshot(model: Model, member: Member) -> bool:
    """Whether the member's running etcd has yet to give a snapshot, and may do so."""
    report = report_of(model, member)
    if report is not None and (
        report.snapshot is not None or command_failure(report, orders.TakeSnapshot)
    ):
        return False
    return not is_silent(model, member)


def awaiting_snapshot(model: Model) -> tuple[Member, ...]:
    """Members in reach that have yet to give a snapshot."""
    return tuple(member for member in reachable_members(model) if needs_snapshot(model, member))


def command_failure(report: Report | None, kind: type[Order]) -> str:
    """Why the executor could not carry out the last order of this kind; "" if it did not fail."""
    if report is None or report.failed != orders.name_of(kind):
        return ""
    return report.reason or "no reason given"


def active_restore(model: Model) -> Restore | None:
    """The restore on record, if it was not given up."""
    restore = model.record.restore
    return None if restore is None or restore.stage is RestoreStage.FAILED else restore
