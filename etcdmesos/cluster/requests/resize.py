"""The command `resize`, which changes the number of members."""

from attrs import evolve

from etcdmesos.cluster.configuration import (
    after_applying,
    set_by_command,
    stored_config,
    with_set_by_command,
)
from etcdmesos.cluster.queries.saved_settings import unread_settings_blocker
from etcdmesos.cluster.reason import Reason, refusal
from etcdmesos.cluster.replies import reply_accepted, reply_refused, request_blocker
from etcdmesos.cluster.requests.order import PendingRequest, Result, has_settled
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.cluster_config import MAX_CLUSTER_SIZE
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Step
from etcdmesos.cluster.status.member_requests import end_of_resize
from etcdmesos.statemachine.context import event_of


def resize_blocker(size: int) -> Reason | None:
    """Return why a cluster cannot have `size` members, or None."""
    if not 1 <= size <= MAX_CLUSTER_SIZE:
        section = "guide/operating.md#stop-a-cluster-for-a-time"
        advice = f": to stop it, see etcd-mesos-ctl explain {section}" if size == 0 else ""
        return refusal(f"a cluster must have 1 to {MAX_CLUSTER_SIZE} members, not {size}{advice}")
    return None


def handle_resize(context: Context) -> Context:
    """Save the new target size.  The planners then add or remove members."""
    model = context.model
    size = event_of(context, e.ResizeAsked).size
    if blocker := request_blocker(model) or resize_blocker(size) or unread_settings_blocker(model):
        return reply_refused(context, blocker)
    record = after_applying(model, evolve(stored_config(model), cluster_size=size)).record
    commanded = set_by_command(record) | {"cluster-size"}
    context = context.update(record=with_set_by_command(record, commanded))
    if size == model.record.target_size:
        state = "already has" if _has_target_size(model) else "is already being resized to"
        answer = f"nothing to do: the cluster {state} {size} members"
        return reply_accepted(context, answer, changed=False)
    change = "adding" if size > model.record.target_size else "removing"
    return reply_accepted(context, f"{change} members one by one, until there are {size}")


def resize_result(order: PendingRequest, _before: Model, after: Model, now: float) -> Result | None:
    """Return the result of `resize`, or None until the size is reached or changed again."""
    requested = int(order.arguments["size"])
    return end_of_resize(requested, after.record.target_size, healthy=has_settled(after, now))


def _has_target_size(model: Model) -> bool:
    """Return whether the cluster has its target size, with no member joining or being removed."""
    members = model.record.members
    all_voters = all(member.step is Step.VOTER for member in members)
    return all_voters and len(members) == model.record.target_size
