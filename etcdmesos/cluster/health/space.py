"""How close is each member's database to its quota, and when will it reach it?"""

from __future__ import annotations

import math

from attrs import evolve, frozen

from etcdmesos.cluster.queries.health import fresh_view, serves
from etcdmesos.cluster.queries.launch_config import launched_with
from etcdmesos.cluster.queries.quorum import voters
from etcdmesos.cluster.queries.quota import quota_of
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.etcd.disk_budget import DiskBudget

NEARLY_FULL = 0.8
"""The part of its quota from which a database is reported."""
WORTH_FREEING = 0.1
"""The part of its quota that a defragmentation must free to be worth a member's outage."""
HORIZON = 30 * 86400.0
"""Seconds.  Growth that would take longer to fill the quota is too slow to tell from noise."""


@frozen(kw_only=True)
class Space:
    """One member's database, in bytes."""

    member: str
    size: int
    """The size of the file, which etcd compares with the quota."""
    in_use: int
    quota: int
    rate: float | None
    """The growth of `in_use` per second; None if it is not known yet."""

    @property
    def free(self) -> int:
        """What a defragmentation would free, without a compaction."""
        return max(0, self.size - self.in_use)

    @property
    def nearly_full(self) -> bool:
        return self.size >= NEARLY_FULL * self.quota

    @property
    def worth_freeing(self) -> bool:
        return self.free >= WORTH_FREEING * self.quota

    @property
    def seconds_left(self) -> float | None:
        """The time until the quota is reached: infinite without growth, None if it is not known."""
        if self.size >= self.quota:
            return 0.0
        if self.rate is None:
            return None
        room = self.quota - self.in_use  # etcd fills the free pages before the file grows
        return room / self.rate if room < self.rate * HORIZON else math.inf


def spaces(model: Model, now: float) -> list[Space]:
    """The databases of the voters that serve.  The quota of an external member is not known."""
    return [
        Space(
            member=member.name,
            size=view.latest.db_size,
            in_use=view.latest.db_size_in_use,
            quota=quota_of(member, model.settings),
            rate=view.growth.rate,
        )
        for member in voters(model.record)
        if member.outside is None
        and (view := fresh_view(model, member, now)) is not None
        and view.latest is not None
        and serves(model.record, view.latest)
    ]


def disk_of(model: Model, member: Member) -> DiskBudget:
    """The disk that `member` was launched with."""
    had = launched_with(model, member)
    sandbox = float(had.get("disk", model.settings.disk))
    return DiskBudget.of(sandbox, member.volume, had.get("options", "").split())


def keep_quota(context: Context) -> Context:
    """A cluster that has the larger default quota of an earlier version keeps it.  Otherwise an
    upgrade of the scheduler could stop its writes, or prevent the replacement of its members."""
    model, settings = context.model, context.model.settings
    earlier = settings.earlier_quota_bytes
    if earlier <= settings.quota_bytes or model.flags is not None:
        return context

    def has_it(member: Member) -> bool:
        if member.given:
            return quota_of(member, settings) == earlier
        latest = model.view(member.name).latest  # the record does not have its quota
        return latest is not None and latest.db_size >= NEARLY_FULL * settings.quota_bytes

    if not any(map(has_it, model.record.members)):
        return context
    return context.update(settings=evolve(settings, quota_bytes=earlier))
