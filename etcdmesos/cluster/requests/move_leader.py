"""The command `move-leader`, which transfers etcd's leadership.

Its precondition is in `membership/leader_transfer.py`, because the planners also use it.
"""

from etcdmesos.cluster.membership.leader_transfer import (
    all_probed_since,
    announce_transfer,
    best_successor,
    is_transferring,
    leader_transfer_blocker,
)
from etcdmesos.cluster.membership.notice import notice_ends_at
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.replies import reply_accepted, reply_refused, request_blocker
from etcdmesos.cluster.requests.order import (
    LOST_IN_FAILOVER,
    PendingRequest,
    Result,
    failed,
    succeeded,
)
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.statemachine.context import event_of


def handle_move_leader(context: Context) -> Context:
    """Transfer etcd's leadership to the named member, or by default to the best follower."""
    model = context.model
    name = event_of(context, e.MoveLeaderAsked).member
    if blocker := request_blocker(model) or leader_transfer_blocker(model, context.now, name):
        return reply_refused(context, blocker)
    state = assess(model, context.now)
    member = model.record.member(name) or best_successor(model, state, context.now)
    assert member is not None
    context = announce_transfer(context, member)
    is_delayed = notice_ends_at(model, context.now) > context.now + model.settings.drain_seconds
    delay = " within a minute, once the proxies have found this scheduler" if is_delayed else ""
    return reply_accepted(context, f"moving leadership to {member.name}{delay}")


def move_leader_result(
    order: PendingRequest, _before: Model, after: Model, now: float
) -> Result | None:
    """Return the result of `move-leader`, or None until it fails or probes show the new leader."""
    if order.predates_failover(after):
        return LOST_IN_FAILOVER
    if is_transferring(after, now):
        return None
    state = assess(after, now)
    leader = next((m.name for m in after.record.members if m.id == state.leader), "")
    transferred_at = after.leader_transfer.done_at
    has_expired = after.leader_transfer.due_at is not None
    if transferred_at is None or has_expired:
        still_leads = f"{leader} is still the leader: " if leader else ""
        return failed(f"{still_leads}etcd did not transfer leadership")
    probed_since = all_probed_since(after, state, transferred_at)
    return succeeded(f"{leader} is now the leader") if leader and probed_since else None
