"""The command `restart`, which restarts one member with its data."""

from attrs import evolve

from etcdmesos.cluster.membership.expiry import certificate_blocker, save_restart_consent
from etcdmesos.cluster.membership.planned_restart import planned_restart_blocker
from etcdmesos.cluster.queries.expiry import expired_voters
from etcdmesos.cluster.queries.own_data import is_down_with_data
from etcdmesos.cluster.reason import Reason, refusal
from etcdmesos.cluster.replies import member_blocker, reply_accepted, reply_refused, request_blocker
from etcdmesos.cluster.requests.order import PendingRequest, Result, has_settled
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import BY_OPERATOR, Member
from etcdmesos.cluster.status.member_requests import end_of_restart
from etcdmesos.mesos.tasks import TaskState
from etcdmesos.statemachine.context import event_of


def restart_request_blocker(model: Model, now: float, name: str) -> Reason | None:
    """Return why the member `name` cannot be restarted, or None."""
    member = model.record.member(name)
    if member is None:
        return member_blocker(model, name)
    if blocker := certificate_blocker(model, now):
        return blocker
    if member in expired_voters(model, now):
        return None  # The recovery from expired certificates has its own rules.
    if is_down_with_data(model, member):
        return None  # Its restart cannot cost the quorum.
    if model.phase == "lost":
        return refusal(f"{name} has no usable data to restart with: see etcd-mesos-ctl status")
    return planned_restart_blocker(model.record, member)


def handle_restart(context: Context) -> Context:
    """Mark the named member for a restart in a new task."""
    model = context.model
    name = event_of(context, e.RestartAsked).member
    if blocker := request_blocker(model) or restart_request_blocker(model, context.now, name):
        return reply_refused(context, blocker)
    member = model.record.member(name)
    assert member is not None
    if member in expired_voters(model, context.now):
        # The request counts as consent, in case the restart interrupts clients without TLS.
        context = save_restart_consent(context, member)
        return reply_accepted(context, f"{name} has expired certificates, and is being recovered")
    context = context.update_member(evolve(member, restart_reason=BY_OPERATOR))
    if is_down_with_data(model, member):
        answer = f"{name} is down, and will be restarted with its data and the current settings"
        return reply_accepted(_forget_failed_restarts(context, name), answer)
    answer = f"{name} will be restarted with its data once all members are serving"
    return reply_accepted(context, answer, changed=member.restart_reason != BY_OPERATOR)


def _forget_failed_restarts(context: Context, name: str) -> Context:
    """Give the member all its attempts again, because the next task may have other options."""
    restart = context.model.member_view(name).restart
    if restart is None:
        return context
    return context.update_member_view(name, restart=evolve(restart, tries=0, retry_at=context.now))


def restart_result(
    order: PendingRequest, _before: Model, after: Model, now: float
) -> Result | None:
    """Return the result of `restart`, or None until the member serves again or is removed."""
    name = order.arguments["member"]
    member = after.record.member(name)
    return end_of_restart(
        name,
        is_member=member is not None,
        restarted=member is not None and _has_restarted(after, member, now),
        healthy=has_settled(after, now),
    )


def _has_restarted(model: Model, member: Member, now: float) -> bool:
    """Return whether the member's task is running, and needs no restart any more."""
    if member.restart_reason or member in expired_voters(model, now):
        return False
    status = model.tasks.get(member.tasks[-1].id) if member.tasks else None
    return status is not None and status.state is TaskState.RUNNING
