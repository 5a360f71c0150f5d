"""These rules of the gate protect the data of former members.  `gate.py` states them in prose."""

from etcdmesos.cluster.queries import copies
from etcdmesos.cluster.queries.health import serves_every_write
from etcdmesos.cluster.queries.kept_data import names_blocking_placement, out_of_capacity
from etcdmesos.cluster.queries.leftovers import leftover_view_of
from etcdmesos.cluster.queries.missing_data import just_found_no_data
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.safety.acts import DropLeftover, EvictLeftover, Granted, Verdict, Wait
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Leftover


def can_expire(leftover: Leftover) -> bool:
    """Return whether a former member's data may be deleted after `leftover.keep_until`.

    Data that may be the last copy of a write never expires.
    """
    return bool(leftover.backup) or leftover.removed_as_corrupt


def may_evict(model: Model, act: EvictLeftover, now: float) -> Verdict:
    """Grant freeing a former member's task and volume if a new member needs the capacity.

    The backup target must have a snapshot of the data.
    """
    leftover = act.leftover
    backed_up = leftover.backup in copies.backup_index(model).by_name
    if (
        backed_up
        and out_of_capacity(model, now)
        and leftover.name in names_blocking_placement(model, now)
    ):
        return Granted()
    return Wait(Reason(Code.LEFTOVER_KEPT, member=leftover.name))


def may_drop(model: Model, act: DropLeftover, now: float) -> Verdict:
    """Grant deleting a former member's data if no write is lost, or the operator accepts that."""
    leftover = act.leftover
    unix_now = model.unix_time(now)
    # Missing data may return when a disk is mounted, so the agent is searched repeatedly until the
    # retention period ends.  Corrupt data is not worth that wait.
    search_may_end = unix_now >= leftover.keep_until or leftover.removed_as_corrupt
    # Data that was uploaded as a backup is not gone, even if the agent has lost it.
    data_is_gone = (
        search_may_end and just_found_no_data(model, leftover.member, now) and not leftover.backup
    )
    if act.by_operator:
        return Granted()
    # Probes stay valid for some seconds, in which the cluster may have died.
    committed_at = model.write_probe.committed_at or 0.0
    served_since_report = committed_at >= leftover_view_of(model, leftover).reported_at
    may_be_last_copy = not (serves_every_write(model, now) and served_since_report)
    if may_be_last_copy or _may_be_listed(model, leftover):
        return Wait(Reason(Code.LEFTOVER_KEPT, member=leftover.name))
    if data_is_gone or leftover.has_no_lost_writes:
        return Granted()
    return _may_drop_after_expiry(model, leftover, now)


def _may_be_listed(model: Model, leftover: Leftover) -> bool:
    """Return whether etcd may list a member that the record lacks, as after a rebuild."""
    listing = model.membership.member_list
    # A member has no name in the list until it has started.
    is_listed = listing is None or any(e.name in ("", leftover.name) for e in listing.members)
    return is_listed and leftover.cluster_id == model.record.cluster_id


def _may_drop_after_expiry(model: Model, leftover: Leftover, now: float) -> Verdict:
    """Grant deleting a former member's expendable data once it expires."""
    unix_now = model.unix_time(now)
    keep_reason = Reason(Code.LEFTOVER_KEPT, member=leftover.name)
    if not can_expire(leftover):
        return Wait(keep_reason)
    if unix_now < leftover.keep_until:
        return Wait(keep_reason, until=now + leftover.keep_until - unix_now)
    backed_up = leftover.backup in copies.backup_index(model).by_name
    # `released` means that its task and volume were already freed for a new member.
    expendable = backed_up or leftover.released or leftover.removed_as_corrupt
    return Granted() if expendable else Wait(keep_reason)
