"""How close is each member's database to its quota, and when will it reach it?"""

from __future__ import annotations

import math

from attrs import frozen

from etcdmesos.cluster.health.assessment import fresh_view, serves, voters
from etcdmesos.cluster.rollout.given import quota_of
from etcdmesos.cluster.state.model import Model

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
