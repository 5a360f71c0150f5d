"""The warnings that a member's database is close to its quota, or too large for a reseed."""

from __future__ import annotations

import math
from collections.abc import Iterator

from etcdmesos.cluster.health.space import disk_of, spaces
from etcdmesos.cluster.queries.alarms import NOSPACE
from etcdmesos.cluster.queries.health import Assessment
from etcdmesos.cluster.reason import Code, Reason, mebibytes
from etcdmesos.cluster.state.model import Model

_UNITS = ((86400, "days"), (3600, "hours"), (60, "minutes"))


def nearly_full(model: Model, state: Assessment, now: float) -> Iterator[tuple[str, Reason]]:
    """Each member that is nearly full, with the warning.  The alarm NOSPACE replaces them all."""
    if any(alarm.kind == NOSPACE for alarm in state.alarms):
        return
    for space in spaces(model, now):
        if space.nearly_full:
            warning = Reason(
                Code.QUOTA_NEARLY_REACHED,
                member=space.member,
                size=mebibytes(space.size),
                quota=mebibytes(space.quota),
                percent=100 * space.size // space.quota,
                free=mebibytes(space.free),
                outlook=(_outlook(space.seconds_left),),
            )
            yield space.member, warning


def no_room_to_reseed(model: Model, now: float) -> Iterator[tuple[str, Reason]]:
    """The first member whose disk is too small for a reseed, with the warning."""
    members = {member.name: member for member in model.record.members}
    for space in spaces(model, now):
        disk = disk_of(model, members[space.member])
        if space.size > disk.largest_database:
            warning = Reason(
                Code.NO_ROOM_TO_RESEED,
                member=space.member,
                size=mebibytes(space.size),
                most=mebibytes(max(0, disk.largest_database)),
                limit=disk.enlarged_for(max(space.size, space.quota)),
            )
            yield space.member, warning
            return


def _outlook(seconds: float | None) -> Reason:
    if seconds is None:
        return Reason(Code.GROWTH_UNKNOWN)
    if math.isinf(seconds):
        return Reason(Code.NO_GROWTH)
    rough = (f"about {seconds / unit:.0f} {name}" for unit, name in _UNITS if seconds >= 2 * unit)
    return Reason(Code.FULL_SOON, left=next(rough, "less than 2 minutes"))
