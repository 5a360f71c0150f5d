"""This module tracks how close each member's database is to its quota, and when it will be full."""

import math

from attrs import frozen

from etcdmesos.cluster.queries.health import fresh_view, serves
from etcdmesos.cluster.queries.launch_config import known_launch_config
from etcdmesos.cluster.queries.quorum import voters
from etcdmesos.cluster.queries.quota import NEARLY_FULL_SHARE, quota_of
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.etcd.disk_budget import DiskBudget

WORTH_FREEING_SHARE = 0.1
"""A defragmentation must free this share of the quota to be worth a member's downtime."""
FORECAST_HORIZON_SECONDS = 30 * 86400.0
"""Growth that would take longer than this to fill the quota is too slow to tell from noise."""


@frozen(kw_only=True)
class DatabaseUsage:
    """The size, quota and growth of one member's database, in bytes."""

    member: str
    size: int
    """The size of the file, which etcd compares with the quota."""
    in_use: int
    quota: int
    rate: float | None
    """The growth of `in_use` per second; None if it is not known yet."""

    @property
    def reclaimable_bytes(self) -> int:
        """Return the bytes that a defragmentation would free without a compaction."""
        return max(0, self.size - self.in_use)

    @property
    def nearly_full(self) -> bool:
        return self.size >= NEARLY_FULL_SHARE * self.quota

    @property
    def is_worth_defragmenting(self) -> bool:
        """Return whether a defragmentation would free enough to justify the member's downtime."""
        return self.reclaimable_bytes >= WORTH_FREEING_SHARE * self.quota

    @property
    def seconds_until_full(self) -> float | None:
        """Return the time until the quota is reached: infinite without growth, None if unknown."""
        if self.size >= self.quota:
            return 0.0
        if self.rate is None:
            return None
        # Count from `in_use`, because etcd fills the free pages before the file grows.
        remaining_bytes = self.quota - self.in_use
        if remaining_bytes < self.rate * FORECAST_HORIZON_SECONDS:
            return remaining_bytes / self.rate
        return math.inf  # the growth is too slow to tell from noise


def database_usages(model: Model, now: float) -> list[DatabaseUsage]:
    """Return the database usage of each serving voter.

    External members are left out, because their quota is not known.
    """
    return [
        DatabaseUsage(
            member=member.name,
            size=view.latest.db_size,
            in_use=view.latest.db_size_in_use,
            quota=quota_of(member, model.settings),
            rate=view.growth.rate,
        )
        for member in voters(model.record)
        if not member.is_external
        and (view := fresh_view(model, member, now)) is not None
        and view.latest is not None
        and serves(model.record, view.latest)
    ]


def disk_budget_of(model: Model, member: Member) -> DiskBudget:
    """Return the disk budget that `member` was launched with."""
    launch_config = known_launch_config(model, member)
    sandbox_disk = float(launch_config.get("disk", model.settings.disk))
    etcd_options = launch_config.get("options", "").split()
    return DiskBudget.of(sandbox_disk, member.volume_size, etcd_options)
