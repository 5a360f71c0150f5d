"""Which former members stay in the record?"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from attrs import evolve

from etcdmesos.backups.manifest import origin_of, parts_of
from etcdmesos.cluster.leftovers.known import returned
from etcdmesos.cluster.member_steps import advance
from etcdmesos.cluster.queries import copies
from etcdmesos.cluster.queries.seed_candidates import candidate_of
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Leftover, Member
from etcdmesos.cluster.state.reseed import Reseed
from etcdmesos.cluster.state.restore import RestorePoint


def after_reseed(model: Model, reseed: Reseed, now: float) -> tuple[Leftover, ...]:
    """The new leftovers once the seed is the cluster."""
    assert reseed.chosen is not None
    others = [member for member in model.record.members if member.name != reseed.seed]
    # A restore over a living cluster has an undo backup instead.
    newer = [] if reseed.living else [m for m in others if _may_be_newer(model, reseed, m)]
    corrupt = (m for m in others if m.corrupt and m not in newer and candidate_of(model, m))
    # Clients may have written to an abandoned seed, whose data has another member ID.
    members = (evolve(m, id="") if m.name in reseed.failed_seeds else m for m in newer)
    awaited = _awaited(model, members, reseed.chosen.revision, now)
    return (*_corrupt(model, corrupt, now), *(evolve(x, tail=reseed.chosen.tail) for x in awaited))


def _may_be_newer(model: Model, reseed: Reseed, member: Member) -> bool:
    held, chosen = candidate_of(model, member), reseed.chosen
    assert chosen is not None
    if held is None or copies.of_member(model, member).revision > chosen.revision:
        return True
    if reseed.point is not None:
        return False  # the backup was chosen because it is newer than every member that is held
    position = held.position
    longer = not chosen.last_term and position.last_index > chosen.last_index
    return longer or not position.commit_index or position.ahead_of(chosen.position)


def after_restore(model: Model, point: RestorePoint, now: float) -> tuple[Leftover, ...]:
    """The new leftovers once the member that restored `point` is the cluster."""
    record, name = model.record, parts_of(point.name)
    related = (name.origin, name.generation) == (origin_of(record.framework_id), record.generation)
    return tuple(_awaited(model, record.lost_members, point.revision if related else 0, now))


def after_corruption(model: Model, member: Member, now: float) -> tuple[Leftover, ...]:
    """The new leftovers once the corrupt `member` is removed."""
    return tuple(_corrupt(model, [member], now))


def _corrupt(model: Model, members: Iterable[Member], now: float) -> Iterator[Leftover]:
    """These are not awaited: the time for which they are kept begins now."""
    removed = (advance(member, "removal_begun") for member in members)
    return (returned(model, leftover, now) for leftover in _awaited(model, removed, 0, now))


def _awaited(model: Model, members: Iterable[Member], base: int, now: float) -> Iterator[Leftover]:
    record, unix = model.record, model.unix_time(now)
    return (
        Leftover(
            member=evolve(member, tasks=member.tasks[-1:]),
            cluster_id=record.cluster_id,
            generation=record.generation,
            base=base,
            since=unix,
            until=unix + model.settings.keep_for,
        )
        for member in members
        if member.tasks and (member.sandbox or member.volume)
    )
