"""Faults that affect the change log, and the operator's commands that use it."""

import contextlib

from attrs import frozen

from etcdmesos.adapters.backups.target import TargetFailed
from etcdmesos.backups.moment import Moment
from etcdmesos.simulation.faults.base import (
    Fault,
    NeedsServingEtcd,
    chosen,
    cut_links,
    scheduler_agent_links,
)
from etcdmesos.simulation.faults.recoveries import kill_all_containers
from etcdmesos.simulation.simulated.backups.storage import BACKUP_ENDPOINT
from etcdmesos.simulation.simulated.etcd.log import Kind
lazy from etcdmesos.simulation.world import World

GROUP = "change_log"
FETCHES_PER_CLOSURE = 12
OPERATOR_DELAY_SECONDS = 15.0
"""Seconds until an operator has seen that all members are dead."""


def _propose(world: World, pick: int, kind: Kind) -> None:
    """Propose a Raft entry through the serving member that the random `pick` selects."""
    member = chosen([process for process in world.etcd.processes if process.ready], pick)
    member.run_or_defer(member.server.propose_with_callback, (kind, None, lambda _: None))


@frozen(kw_only=True)
class HistoryCompacted(NeedsServingEtcd, Fault):
    """A client compacts etcd's history up to the newest revision.  With an odd `pick`, the
    schedulers are first cut off from all agents, so the change log falls behind."""

    group = GROUP

    def inject(self, world: World) -> None:
        """Compact etcd's history; if `pick` is odd, first cut the schedulers off a while."""
        links = scheduler_agent_links(world) if self.pick % 2 else []
        heal = cut_links(world, links)

        def compact() -> None:
            if self.available(world):
                _propose(world, self.pick // 2, Kind.COMPACT)
            heal()

        world.undo_after(self.seconds if links else 0.0, compact)


@frozen(kw_only=True)
class PasswordChanged(NeedsServingEtcd, Fault):
    """An etcd user's password changes.  A watch does not report that."""

    group = GROUP

    def inject(self, world: World) -> None:
        """Commit a password change, which etcd's watches do not report."""
        _propose(world, self.pick, Kind.PASSWORD)


@frozen(kw_only=True)
class SegmentRots(Fault):
    """One of the four newest segments of the change log is damaged or deleted.  If `pick` is a
    multiple of 3, all containers are killed too."""

    group = GROUP

    def available(self, world: World) -> bool:
        return world.storage is not None and bool(world.storage.segments.intact())

    def inject(self, world: World) -> None:
        """Damage or delete a recent change log segment, and one time in three kill all members."""
        assert world.storage is not None
        # The random `pick` selects one of the four newest segments, and deletes it if it is even.
        segment = chosen(world.storage.segments.intact()[-4:], self.pick // 6)
        world.storage.segments.damage(segment, gone=self.pick % 2 == 0)
        world.say(BACKUP_ENDPOINT, f"{segment.folder}/{segment.file} is damaged")
        if self.pick % 3 == 0:
            kill_all_containers(world, 0.0)


@frozen(kw_only=True)
class OperatorCloses(Fault):
    """The operator closes the cluster for a move, and reopens it after `seconds` plus two change
    log intervals.  Meanwhile the other site repeatedly fetches the end of the change log.  This is
    possible once in each world."""

    group = GROUP

    def available(self, world: World) -> bool:
        first_time = self.name not in world.faults_injected
        return first_time and world.storage is not None and world.scheduler.running

    def inject(self, world: World) -> None:
        """Make the cluster read-only for a while, as for a move to another site."""
        world.operator.close()
        seconds = self.seconds + 2 * world.initial_settings.change_log_interval
        world.clock.call_after(seconds, world.operator.reopen)
        # Spread the other site's fetches over the read-only period and as long again after it.
        for number in range(FETCHES_PER_CLOSURE):
            world.clock.call_after(2 * seconds * number / FETCHES_PER_CLOSURE, self._fetch, world)

    def _fetch(self, world: World) -> None:
        """Fetch the latest backup and log as the other site would, ignoring storage failures."""
        with contextlib.suppress(TargetFailed):
            world.operator.fetch()


@frozen(kw_only=True)
class OperatorGoesBack(Fault):
    """The operator restores to a past time or revision.  With an odd `pick`, that replaces the
    running cluster.  Otherwise all containers are killed 15 s earlier."""

    group = GROUP

    def available(self, world: World) -> bool:
        return bool(world.ledger.acknowledged) and bool(world.operator.restorable_backups())

    def inject(self, world: World) -> None:
        """Restore to a past moment: over the live cluster (odd `pick`), or after killing it."""
        at = world.operator.choose_restore_moment(self.pick // 2)
        if self.pick % 2:
            world.operator.restore(over_living=True, at=at)
        else:
            kill_all_containers(world, 0.0)
            world.clock.call_after(OPERATOR_DELAY_SECONDS, self._restore, world, at)

    def _restore(self, world: World, at: Moment) -> None:
        """Request a restore to the moment `at`, unless the run has stopped injecting faults."""
        if not world.healed:
            world.operator.restore(at=at)
