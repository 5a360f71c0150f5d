"""TODO."""

from __future__ import annotations

from etcdmesos.cluster.replies import accepted, refused, request_blocker
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.model import Context
from etcdmesos.cluster.state.record import Step
from etcdmesos.cluster.state.settings import LARGEST
from etcdmesos.statemachine.context import event_of


def resize_blocker(size: int) -> str:
    """Why the cluster can't be resized to `size`; "" when it can be."""
    if not 1 <= size <= LARGEST:
        return f"a cluster must have 1 to {LARGEST} members, not {size}"
    return ""


def take_resize(context: Context) -> Context:
    """Record the target size."""
    wanted, record = event_of(context, e.ResizeAsked).size, context.model.record
    if objection := request_blocker(context) or resize_blocker(wanted):
        return refused(context, objection)
    if wanted == record.target_size:
        complete = [member.step for member in record.members] == [Step.VOTER] * wanted
        how = "already has" if complete else "is already being resized to"
        return accepted(context, f"nothing to do: the cluster {how} {wanted} members")
    how = "adding" if wanted > record.target_size else "removing"
    said = f"{how} members one by one, until there are {wanted}"
    return accepted(context.update_record(target_size=wanted), said)
