"""Has one member fetch and restore a rollback's backup while the cluster still serves."""

from attrs import evolve

from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.members import is_learner, last_report, reachable_members
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.cluster.state.restore import RestorePoint, Rollback, SeedPreparation
from etcdmesos.cluster.steps.snapshot_download import publish_snapshot
from etcdmesos.cluster.tasks.messages import executor_message
from etcdmesos.protocol.orders import Preparation, PrepareSeed
from etcdmesos.statemachine.context import NEXT_STEP_DELAY


def is_prepared(model: Model, request: Rollback) -> bool:
    """Return whether a member can start the new cluster without any download."""
    reported = _reported(model, request.preparing) if request.preparing else None
    return reported is not None and reported.snapshot is not None


def untried_members(model: Model, request: Rollback) -> list[Member]:
    """Return the members that may still prepare the seed."""
    return [m for m in reachable_members(model) if m.name not in request.unprepared]


def plan_preparation(context: Context, request: Rollback, point: RestorePoint) -> Context:
    """Tell a member to prepare the seed and to keep it, or rule that member out."""
    model, now = context.model, context.now
    preparing = request.preparing or SeedPreparation(member=_choose(context, request), since=now)
    member = next((m for m in reachable_members(model) if m.name == preparing.member), None)
    seconds = model.settings.restore.limit + point.size / model.settings.restore.slowest
    is_gone = member is None or (
        preparing.order is not None and preparing.order.task_id != member.tasks[-1].id
    )
    if why := "became unreachable" if is_gone else _failure(context, preparing, seconds):
        failures = {**request.unprepared, preparing.member: why}
        # Each URL allows one download.  The next one replaces it, and the snapshot stays cached.
        return context.update(
            rollback=evolve(request, preparing=None, unprepared=failures),
            restore_view=evolve(model.restore_view, url=""),
        ).wake_by(now + NEXT_STEP_DELAY)
    assert member is not None
    if not model.restore_view.url:
        context = publish_snapshot(context, point, now + seconds)
    elif now >= preparing.send_at:
        order = preparing.order or _order(model, member, point, seconds)
        since = preparing.since if preparing.order else now
        send_at = now + model.settings.order_again
        preparing = evolve(preparing, order=order, since=since, send_at=send_at)
        context = context.emit(executor_message(member, order))
    context = context.wake_by(preparing.send_at) if preparing.order else context
    return context.update(rollback=evolve(request, preparing=preparing))


def _choose(context: Context, request: Rollback) -> str:
    """Name the best member for the work: a serving voter, and one that does not lead."""
    model, state = context.model, assess(context.model, context.now)
    return min(
        untried_members(model, request),
        key=lambda m: (m.name not in state.agreeing, is_learner(model, m), m.id == state.leader),
    ).name


def _failure(context: Context, preparing: SeedPreparation, seconds: float) -> str:
    """Return why the member will not prepare the seed, or ""."""
    reported, waited = _reported(context.model, preparing), context.now - preparing.since
    if reported is None:
        is_silent = preparing.order and waited >= context.model.settings.hold_patience
        return "did not answer" if is_silent else ""
    # The download and the restore each have `seconds`.
    if reported.snapshot is None and waited >= 2 * seconds:
        return f"did not finish within {2 * seconds:.0f} s"
    return reported.failure and f"failed: {reported.failure}"


def _reported(model: Model, preparing: SeedPreparation) -> Preparation | None:
    """Return the executor's last answer to the command in `preparing`, or None."""
    member = model.record.member(preparing.member)
    report = last_report(model, member) if member else None
    if report is None or report.preparation is None or preparing.order is None:
        return None
    return report.preparation if report.preparation.id == preparing.order.id else None


def _order(model: Model, member: Member, point: RestorePoint, seconds: float) -> PrepareSeed:
    restorer = model.settings.artifacts.restorer
    assert restorer is not None  # no restore is accepted without one
    return PrepareSeed(
        task_id=member.tasks[-1].id,
        epoch=model.record.epoch,
        url=model.restore_view.url,
        size=point.size,
        sha256=point.sha256,
        revision=point.revision,
        seconds=seconds,
        idle_seconds=model.settings.restore.idle,
        token=model.record.cluster_token_for(model.record.next_generation),
        tool=restorer.tool,
    )
