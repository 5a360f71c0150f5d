"""Faults that mislead the proxy, or leave it without its scheduler."""

from attrs import frozen

from etcdmesos.simulation.faults.base import Fault, chosen
from etcdmesos.simulation.faults.majorities import MajorityKilled
from etcdmesos.simulation.faults.records import RecordRolledBack
lazy from etcdmesos.simulation.world import World

MIN_FAULT_SECONDS = 120.0
"""A fault must last this long to show that the proxy fails to serve during it."""


@frozen(kw_only=True)
class SchedulerAddressTaken(Fault):
    """The scheduler is killed, and restarts on another port, as on Marathon.  Its old address goes
    to the scheduler of another framework, whose cluster has the same name."""

    group = "proxy"

    def available(self, world: World) -> bool:
        return world.proxy is not None and world.scheduler.running

    def inject(self, world: World) -> None:
        """Restart the scheduler on another port, and let another cluster take its old address."""
        assert world.proxy is not None
        scheduler = world.scheduler
        other_cluster = world.proxy.staging
        other_cluster.admin_urls.add(scheduler.admin_url)
        scheduler.admin_port += 1
        scheduler.kill(self.seconds)


@frozen(kw_only=True)
class ProxyRestarted(Fault):
    """The proxy is killed, and restarts with no knowledge of the cluster."""

    group = "proxy"

    def available(self, world: World) -> bool:
        return world.proxy is not None and world.proxy.running

    def inject(self, world: World) -> None:
        assert world.proxy is not None
        world.proxy.kill()


@frozen(kw_only=True)
class ProxyRestartedWithoutRecord(Fault):
    """The record is lost or rolled back, and the proxy restarts.  The operator waits 2 minutes plus
    `seconds` before running `rebuild`."""

    group = "proxy"

    def available(self, world: World) -> bool:
        """Return whether there is a proxy, and an earlier record to roll back to."""
        return world.proxy is not None and RecordRolledBack(pick=0, seconds=0.0).available(world)

    def inject(self, world: World) -> None:
        """Roll back (odd `pick`) or delete the scheduler's record, and restart the proxy."""
        assert world.proxy is not None
        earlier_record = chosen(world.records.history, self.pick // 2)
        world.records.restore(earlier_record if self.pick % 2 else None)
        world.proxy.kill()
        world.undo_after(MIN_FAULT_SECONDS + self.seconds, world.operator.rebuild_when_asked)


@frozen(kw_only=True)
class AdminPortBlocked(Fault):
    """The proxy cannot reach any scheduler for 2 minutes plus `seconds`.  Meanwhile the operator
    restores a backup, or a majority is killed."""

    group = "proxy"

    def available(self, world: World) -> bool:
        return world.proxy is not None

    def inject(self, world: World) -> None:
        """Block the proxy from the schedulers, then restore a backup or kill a majority."""
        proxy = world.proxy
        assert proxy is not None

        def unblock() -> None:
            proxy.firewalls -= 1

        proxy.firewalls += 1
        world.undo_after(MIN_FAULT_SECONDS + self.seconds, unblock)
        majority_killed = MajorityKilled(pick=self.pick // 2, seconds=0.0)
        if self.pick % 2 and (backups := world.operator.restorable_backups()):
            world.operator.restore(backups[-1].name, over_living=True)
        elif majority_killed.available(world):
            majority_killed.inject(world)
