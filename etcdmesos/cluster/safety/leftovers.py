"""These rules of the gate protect the data of former members.  `gate.py` states them in prose."""

from __future__ import annotations

from etcdmesos.cluster.queries import copies
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.kept_data import blocking_placement, out_of_capacity
from etcdmesos.cluster.queries.missing_data import just_missed
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.safety.acts import DropLeftover, EvictLeftover, Granted, Verdict, Wait
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Leftover


def expires(leftover: Leftover) -> bool:
    """Return whether `leftover.until` applies.  A possible last copy of a write never expires."""
    return bool(leftover.backup) or leftover.removed_as_corrupt


def may_evict(model: Model, act: EvictLeftover, now: float) -> Verdict:
    """Grant an eviction if a new member needs the capacity and the target has the snapshot."""
    leftover = act.leftover
    listed = leftover.backup in copies.installation(model).by_name
    if listed and out_of_capacity(model, now) and leftover.name in blocking_placement(model, now):
        return Granted()
    return Wait(Reason(Code.LEFTOVER_KEPT, member=leftover.name))


def may_drop(model: Model, act: DropLeftover, now: float) -> Verdict:
    """Grant dropping a leftover if no write is lost with it, or the operator accepts the loss."""
    leftover, unix_now = act.leftover, model.unix_time(now)
    last_look = unix_now >= leftover.until or leftover.removed_as_corrupt
    gone = last_look and just_missed(model, leftover.member, now) and not leftover.backup
    if act.by_operator or gone or 0 < leftover.revision <= leftover.base:
        return Granted()
    kept = Reason(Code.LEFTOVER_KEPT, member=leftover.name)
    if not expires(leftover):
        return Wait(kept)
    if unix_now < leftover.until:
        return Wait(kept, now + leftover.until - unix_now)
    listed = leftover.backup in copies.installation(model).by_name
    expendable = listed or leftover.released or leftover.removed_as_corrupt
    return Granted() if expendable and assess(model, now).serving else Wait(kept)
