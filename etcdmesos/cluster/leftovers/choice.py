"""These functions choose the former members that stay in the record as leftovers.

A member must be kept if it may have writes that the new cluster lacks, because it may have the only
copy of them.  A member that was removed as corrupt is kept for a limited time.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from attrs import evolve

from etcdmesos.backups.manifest import origin_of, parse_backup_name
from etcdmesos.cluster.leftovers.known import mark_returned
from etcdmesos.cluster.member_steps import advance_member
from etcdmesos.cluster.queries import copies
from etcdmesos.cluster.queries.seed_candidates import candidate_of
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Leftover, Member
from etcdmesos.cluster.state.reseed import Reseed
from etcdmesos.cluster.state.restore import RestorePoint


def leftovers_after_reseed(model: Model, reseed: Reseed, now: float) -> tuple[Leftover, ...]:
    """Return the new leftovers for when the seed of `reseed` has become the cluster."""
    assert reseed.chosen is not None
    others = [member for member in model.record.members if member.name != reseed.seed]
    # A restore over a running cluster keeps an undo backup instead of leftovers.
    maybe_newer = (
        []
        if reseed.cluster_was_serving
        else [member for member in others if _may_be_newer(model, reseed, member)]
    )
    corrupt = (
        member
        for member in others
        if member.corrupt and member not in maybe_newer and candidate_of(model, member)
    )
    # Clients may have written to an abandoned seed, whose data has another member ID.
    kept = (
        evolve(member, id="") if member.name in reseed.failed_seeds else member
        for member in maybe_newer
    )
    leftovers = _new_leftovers(model, kept, reseed.chosen.revision, now)
    return (
        *_corrupt_leftovers(model, corrupt, now),
        *(evolve(leftover, tail=reseed.chosen.tail) for leftover in leftovers),
    )


def _may_be_newer(model: Model, reseed: Reseed, member: Member) -> bool:
    """Return whether `member` may have writes that the copy chosen as the seed lacks."""
    candidate = candidate_of(model, member)
    chosen = reseed.chosen
    assert chosen is not None
    if candidate is None or copies.copy_of_member(model, member).revision > chosen.revision:
        return True
    if reseed.point is not None:
        return False  # the backup was chosen because it is newer than every stopped member
    position = candidate.position
    has_longer_log = not chosen.last_term and position.last_index > chosen.last_index
    return has_longer_log or not position.commit_index or position.ahead_of(chosen.position)


def leftovers_after_restore(model: Model, point: RestorePoint, now: float) -> tuple[Leftover, ...]:
    """Return the new leftovers for when the member that restored `point` is the cluster."""
    record = model.record
    backup = parse_backup_name(point.name)
    is_of_this_cluster = (backup.origin, backup.generation) == (
        origin_of(record.framework_id),
        record.generation,
    )
    return tuple(
        _new_leftovers(model, record.lost_members, point.revision if is_of_this_cluster else 0, now)
    )


def leftovers_after_corruption(model: Model, member: Member, now: float) -> tuple[Leftover, ...]:
    """Return the new leftovers for when the corrupt `member` has been removed."""
    return tuple(_corrupt_leftovers(model, [member], now))


def _corrupt_leftovers(model: Model, members: Iterable[Member], now: float) -> Iterator[Leftover]:
    """Return leftovers for corrupt `members`.

    The scheduler does not wait for these members to return, so their retention period starts now.
    """
    removed = (advance_member(member, "removal_begun") for member in members)
    return (
        mark_returned(model, leftover, now) for leftover in _new_leftovers(model, removed, 0, now)
    )


def _new_leftovers(
    model: Model, members: Iterable[Member], base: int, now: float
) -> Iterator[Leftover]:
    """Return a leftover for each of `members` that may have data in a sandbox or volume.

    `base` is the revision of their cluster from which the new cluster starts, or 0 if it starts
    from other data.
    """
    record = model.record
    unix_now = model.unix_time(now)
    return (
        Leftover(
            member=evolve(member, tasks=member.tasks[-1:]),
            cluster_id=record.cluster_id,
            generation=record.generation,
            base=base,
            since=unix_now,
            until=unix_now + model.settings.keep_for,
        )
        for member in members
        if member.tasks and (member.sandbox or member.volume)
    )
