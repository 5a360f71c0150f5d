"""Warns when a member's database is close to its quota, or too large for a reseed."""

import math
from collections.abc import Iterator

from etcdmesos.cluster.health.space import database_usages, disk_budget_of
from etcdmesos.cluster.queries.alarms import NOSPACE
from etcdmesos.cluster.queries.health import Assessment
from etcdmesos.cluster.reason import Code, Reason, mebibytes
from etcdmesos.cluster.state.model import Model

_TIME_UNITS = ((86400, "days"), (3600, "hours"), (60, "minutes"))


def quota_warnings(model: Model, health: Assessment, now: float) -> Iterator[tuple[str, Reason]]:
    """Yield the name and a warning for each member whose database is close to its quota.

    Yield nothing while there is a NOSPACE alarm, which has a finding of its own.
    """
    if any(alarm.kind == NOSPACE for alarm in health.alarms):
        return
    for space in database_usages(model, now):
        if space.nearly_full:
            warning = Reason(
                Code.QUOTA_NEARLY_REACHED,
                member=space.member,
                size=mebibytes(space.size),
                quota=mebibytes(space.quota),
                percent=100 * space.size // space.quota,
                free=mebibytes(space.reclaimable_bytes),
                outlook=(_growth_outlook(space.seconds_until_full),),
            )
            yield space.member, warning


def reseed_space_warnings(model: Model, now: float) -> Iterator[tuple[str, Reason]]:
    """Yield the name and a warning for the first member whose disk is too small for a reseed."""
    members = {member.name: member for member in model.record.members}
    for space in database_usages(model, now):
        disk = disk_budget_of(model, members[space.member])
        if space.size > disk.largest_database:
            warning = Reason(
                Code.NO_ROOM_TO_RESEED,
                member=space.member,
                size=mebibytes(space.size),
                most=mebibytes(max(0, disk.largest_database)),
                limit=disk.flag_to_fit(max(space.size, space.quota)),
            )
            yield space.member, warning
            return


def _growth_outlook(seconds_left: float | None) -> Reason:
    """Say roughly when the database will be full.  `seconds_left` is None if that is unknown."""
    if seconds_left is None:
        return Reason(Code.GROWTH_UNKNOWN)
    if math.isinf(seconds_left):
        return Reason(Code.NO_GROWTH)
    for unit_seconds, unit_name in _TIME_UNITS:  # from the largest unit to the smallest
        if seconds_left >= 2 * unit_seconds:
            estimate = f"about {seconds_left / unit_seconds:.0f} {unit_name}"
            return Reason(Code.FULL_SOON, left=estimate)
    return Reason(Code.FULL_SOON, left="less than 2 minutes")
