"""The command `replace`, which adds a new member and then removes the named one."""

from attrs import evolve

from etcdmesos.cluster.replies import member_blocker, reply_accepted, reply_refused, request_blocker
from etcdmesos.cluster.requests.order import PendingRequest, Result, has_settled
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import BY_OPERATOR
from etcdmesos.cluster.status.member_requests import end_of_replace
from etcdmesos.statemachine.context import event_of


def handle_replace(context: Context) -> Context:
    """Mark the named member for replacement, or with `undo` remove that mark."""
    model = context.model
    event = event_of(context, e.ReplaceAsked)
    if blocker := request_blocker(model) or member_blocker(model, event.member):
        return reply_refused(context, blocker)
    member = model.record.member(event.member)
    assert member is not None
    answer = f"{member.name} will be removed once its replacement has joined"
    if event.undo:
        answer = f"{member.name} will not be replaced"
    elif model.member_view(member.name).disconnected_since is not None:
        answer = f"{member.name} is not seen serving: if that lasts, it is removed first"
        answer += ", and then replaced"
    marked = evolve(member, replace_reason="" if event.undo else BY_OPERATOR)
    return reply_accepted(context.update_member(marked), answer, changed=marked != member)


def replace_result(
    order: PendingRequest, _before: Model, after: Model, now: float
) -> Result | None:
    """Return the result of `replace`, or None while the replacement is in progress."""
    leaving = {member.name: member.replace_reason for member in after.record.members}
    return end_of_replace(order.arguments["member"], leaving, healthy=has_settled(after, now))
