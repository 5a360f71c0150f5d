"""Faults during reseeds, restores and backups, and the operator's requests for them."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from attrs import frozen

from etcdmesos.cluster.state.commands import CheckBackup, PublishSnapshot, SendMessage, VerifyBackup
from etcdmesos.protocol import orders
from etcdmesos.simulation.faults.base import HITS, Fault, at_order, chosen, hit
from etcdmesos.simulation.faults.majorities import hosts, kill_a_majority, long_enough, majority
from etcdmesos.simulation.simulated.backups.storage import PARTY
from etcdmesos.statemachine.step import Command

if TYPE_CHECKING:
    from etcdmesos.simulation.world import World


A_MOMENT = 0.05
"""Seconds that a command needs to reach the master."""
ORDERS = (orders.TakeSnapshot, orders.Hold, orders.MeasureCopy, orders.Seed, orders.Release)


# Reseeds


@frozen(kw_only=True)
class HitAtOrder(Fault):
    """A majority is killed.  Just after one command of the reseed, the scheduler, the receiving
    executor, its etcd or its agent is killed.  Alternatively the executor is frozen, or its disk is
    full."""

    group = "quorum"

    def available(self, world: World) -> bool:
        return world.scheduler.running and len(world.executors.running) > 2

    def inject(self, world: World) -> None:
        kind, delay = ORDERS[self.pick % len(ORDERS)], self.pick // 5 % 8 / 10
        what = HITS[self.pick // 40 % len(HITS)]
        kill_a_majority(world, self.pick, 0.0, leave=2)

        def happen(order: orders.Order) -> None:
            world.clock.call_after(delay, hit, world, what, order.task_id, self.seconds)

        at_order(world, kind, happen)


@frozen(kw_only=True)
class OldQuorumReturns(Fault):
    """A majority is cut off, and returns within 2 s after one command of the reseed.  Without a
    reseed, it returns after twice the time of a long outage."""

    group = "quorum"

    def available(self, world: World) -> bool:
        return world.scheduler.running and len(hosts(world)) > 2

    def inject(self, world: World) -> None:
        network = world.network
        away = majority(hosts(world), self.pick)
        others = [p for p in network.parties if p not in away]
        apart = self.pick % 2 == 0
        pairs = [(one, other) for one in away for other in others]
        pairs += [(a, b) for a in away for b in away if a < b] if apart else []
        for pair in pairs:
            network.cut(*pair)

        def undo() -> None:
            for pair in pairs:
                network.heal(*pair)

        after = self.pick // 8 % 20 / 10
        kind = ORDERS[self.pick // 2 % 4]
        at_order(world, kind, lambda _: world.clock.call_after(after, undo))
        world.undo_after(2 * long_enough(world, self.pick, self.seconds), undo)


@frozen(kw_only=True)
class OrdersLost(Fault):
    """For 8 times `seconds`, messages between the scheduler and the executors are often lost,
    delayed or duplicated."""

    group = "quorum"

    def available(self, world: World) -> bool:
        return world.mesos.registry.message_fate is None

    def inject(self, world: World) -> None:
        random, registry = world.random, world.mesos.registry

        def fate() -> Sequence[float]:
            drawn = random.random()
            if drawn < 0.25:
                return ()
            if drawn < 0.5:
                return (random.uniform(0.0, 20.0),)
            return (0.0, random.uniform(0.0, 60.0)) if drawn < 0.75 else (0.0,)

        def undo() -> None:
            registry.message_fate = None

        registry.message_fate = fate
        world.undo_after(self.seconds * 8, undo)


@frozen(kw_only=True)
class OrderOvertaken(Fault):
    """A majority is killed.  The scheduler is killed after its next command to an executor.  That
    command is delayed, so the next scheduler's commands can arrive first."""

    group = "quorum"

    def available(self, world: World) -> bool:
        return (
            world.mesos.registry.message_fate is None
            and world.scheduler.running
            and len(world.executors.running) > 2
        )

    def inject(self, world: World) -> None:
        registry = world.mesos.registry
        late = world.config.zk_session_timeout_seconds + 5.0 + self.pick % 30
        kill_a_majority(world, self.pick, 0.0, leave=2)

        def overtake() -> None:
            registry.message_fate = None
            world.scheduler.kill()

        def act(command: Command) -> bool:
            if world.healed:
                return True
            if not isinstance(command, SendMessage) or registry.message_fate is not None:
                return False
            registry.message_fate = lambda: (late,)
            world.clock.call_after(A_MOMENT, overtake)
            return True

        world.scheduler.watch(act)


@frozen(kw_only=True)
class OperatorReseeds(Fault):
    """The operator requests a reseed, needed or not.  With an odd `pick`, the request names the
    member whose data to use."""

    group = "quorum"

    def available(self, world: World) -> bool:
        return world.scheduler.model is not None

    def inject(self, world: World) -> None:
        model = world.scheduler.model
        names = [m.name for m in model.record.members] if model is not None else []
        named = chosen(names, self.pick // 2) if names and self.pick % 2 else ""
        world.operator.reseed(named)


# Restores


_WAYS = ("refusing", "stalled", "cutting")
"""The failures of a backup target that affect reads."""
_AFTER = 4.0
"""The longest delay, in seconds, between a command and the failure that follows it."""


@frozen(kw_only=True)
class EverybodyKilled(Fault):
    """All containers are killed, as in `EverybodyEnds`, but only in a world with backups."""

    group = "restores"

    def available(self, world: World) -> bool:
        return world.storage is not None and bool(world.executors.running)

    def inject(self, world: World) -> None:
        kill_everybody(world, 0.0 if self.pick % 3 else min(self.seconds, 2.0))


@frozen(kw_only=True)
class HitDuringRestore(Fault):
    """All containers are killed.  At one step of the restore, the scheduler, the restoring
    executor, its etcd or its agent is killed.  Alternatively the executor is frozen, or its disk is
    full."""

    group = "restores"

    def available(self, world: World) -> bool:
        return world.storage is not None and world.scheduler.running

    def inject(self, world: World) -> None:
        what, delay = HITS[self.pick // 4 % len(HITS)], self.pick // 24 % 16 / 16 * _AFTER
        kill_everybody(world, 0.0)

        def happen(task_id: str) -> None:
            whom = what if task_id else "scheduler"
            world.clock.call_after(delay, hit, world, whom, task_id, self.seconds)

        at_stage(world, self.pick % 4, happen)


@frozen(kw_only=True)
class TargetFailsRestore(Fault):
    """All containers are killed.  At one step of the restore, the backup target rejects requests,
    stalls, drops connections or is unreachable.  Alternatively the agents cannot reach the
    schedulers.  This lasts twice `seconds`."""

    group = "restores"

    def available(self, world: World) -> bool:
        return world.storage is not None and world.scheduler.running

    def inject(self, world: World) -> None:
        kill_everybody(world, 0.0)
        break_it = (self._misbehave, self._cut_target, self._cut_agents)[self.pick // 4 % 3]
        delay = self.pick // 12 % 16 / 16 * _AFTER
        at_stage(world, self.pick % 4, lambda _: world.clock.call_after(delay, break_it, world))

    def _misbehave(self, world: World) -> None:
        way = _WAYS[self.pick // 192 % len(_WAYS)]
        setattr(world.storage, way, not world.healed)
        world.undo_after(self.seconds * 2, lambda: setattr(world.storage, way, False))

    def _cut_target(self, world: World) -> None:
        self._cut(world, [(one.host.name, PARTY) for one in world.schedulers])

    def _cut_agents(self, world: World) -> None:
        schedulers = [one.host.name for one in world.schedulers]
        self._cut(world, [(one, agent) for one in schedulers for agent in world.mesos.agents])

    def _cut(self, world: World, pairs: list[tuple[str, str]]) -> None:
        if world.healed:
            return
        for pair in pairs:
            world.network.cut(*pair)

        def undo() -> None:
            for pair in pairs:
                world.network.heal(*pair)

        world.undo_after(self.seconds * 2, undo)


@frozen(kw_only=True)
class BackupRots(Fault):
    """The snapshots of the newest one or two intact backups are damaged or deleted."""

    group = "restores"

    def available(self, world: World) -> bool:
        return bool(world.operator.restorable())

    def inject(self, world: World) -> None:
        assert world.storage is not None
        count = 1 + (self.pick % 4 == 0)
        for manifest in world.operator.restorable()[-count:]:
            world.storage.spoil(manifest.name, gone=self.pick % 3 == 0)
            world.say(PARTY, f"{manifest.name} is damaged")


@frozen(kw_only=True)
class OperatorRestores(Fault):
    """The operator requests a restore of the newest backup, needed or not.  With an odd `pick`, the
    request names any intact backup."""

    group = "restores"

    def available(self, world: World) -> bool:
        return world.storage is not None and world.scheduler.model is not None

    def inject(self, world: World) -> None:
        whole = world.operator.restorable()
        if whole and self.pick % 2:
            world.operator.restore(chosen(whole, self.pick // 2).name)
        else:
            world.operator.restore(older=self.pick // 2 % 2 == 0)


@frozen(kw_only=True)
class OperatorSetsBack(Fault):
    """The operator restores a backup over the running cluster.  For most values of `pick`, one step
    of the restore is disturbed as in `HitDuringRestore`."""

    group = "set_backs"

    def available(self, world: World) -> bool:
        return bool(world.operator.restorable())

    def inject(self, world: World) -> None:
        whole = world.operator.restorable()
        world.operator.restore(chosen(whole, self.pick).name, over_living=True)
        kind = _WHILE_SET_BACK[self.pick // 8 % len(_WHILE_SET_BACK)]
        what, delay = HITS[self.pick // 32 % len(HITS)], self.pick // 192 % 8 / 10

        def happen(order: orders.Order) -> None:
            world.clock.call_after(delay, hit, world, what, order.task_id, self.seconds)

        if kind is not None:
            at_order(world, kind, happen)


_WHILE_SET_BACK = (None, orders.Hold, orders.FetchBackup, orders.Seed)


def kill_everybody(world: World, within: float) -> None:
    """Kill all running containers, one by one, within `within` seconds."""
    running = list(world.executors.running)
    for number, executor in enumerate(running):
        world.clock.call_after(within * number / len(running), executor.kill)


def at_stage(world: World, number: int, happen: Callable[[str], object]) -> None:
    """Call `happen` when a backup is next verified (0), published (1), fetched (2) or restored (3).

    It gets the ID of the task that does this, or "" for the scheduler.  It is not called once all
    faults have stopped.
    """

    def act(command: Command) -> bool:
        if world.healed:
            return True
        task_id = ""
        kind: type = type(command)
        if isinstance(command, SendMessage):
            order = orders.decode(command.data)
            kind = type(order)
            task_id = order.task_id
        if kind is not _STAGES[number]:
            return False
        happen(task_id)
        return True

    world.scheduler.watch(act)


_STAGES: tuple[type, ...] = (CheckBackup, PublishSnapshot, orders.FetchBackup, orders.Seed)


# Backups


_HITS = tuple(what for what in HITS if what != "disk")
"""A backup needs no room on the agent."""


@frozen(kw_only=True)
class TargetMisbehaves(Fault):
    """For 4 times `seconds`, the backup target rejects requests, stalls, is full, drops
    connections, truncates uploads or loses its responses."""

    group = "backups"

    WAYS = ("refusing", "stalled", "full", "cutting", "truncating", "mute")

    def available(self, world: World) -> bool:
        return world.storage is not None and not getattr(world.storage, self._way)

    def inject(self, world: World) -> None:
        setattr(world.storage, self._way, True)
        world.undo_after(self.seconds * 4, lambda: setattr(world.storage, self._way, False))

    @property
    def _way(self) -> str:
        return self.WAYS[self.pick % len(self.WAYS)]


@frozen(kw_only=True)
class TargetOutOfReach(Fault):
    """For 4 times `seconds`, the backup target is unreachable from the schedulers, from the agents,
    or from both."""

    group = "backups"

    def available(self, world: World) -> bool:
        return world.storage is not None

    def inject(self, world: World) -> None:
        network = world.network
        schedulers = tuple(scheduler.host.name for scheduler in world.schedulers)
        choices = (schedulers, world.mesos.agents, (*schedulers, *world.mesos.agents))
        apart = choices[self.pick % len(choices)]
        for party in apart:
            network.cut(party, PARTY)

        def undo() -> None:
            for party in apart:
                network.heal(party, PARTY)

        world.undo_after(self.seconds * 4, undo)


@frozen(kw_only=True)
class HitDuringBackup(Fault):
    """The operator requests a backup.  While it is uploaded or verified, the scheduler, the
    executor, its etcd or its agent is killed, or the executor is frozen."""

    group = "backups"

    def available(self, world: World) -> bool:
        return world.storage is not None and world.scheduler.running

    def inject(self, world: World) -> None:
        world.operator.back_up()
        reading, delay = self.pick % 3 == 0, self.pick // 3 % 16 / 4
        what = _HITS[self.pick // 48 % len(_HITS)]

        def happen(order: orders.Order) -> None:
            world.clock.call_after(delay, hit, world, what, order.task_id, self.seconds)

        def read(command: Command) -> bool:
            if world.healed:
                return True
            if not isinstance(command, VerifyBackup):
                return False
            world.clock.call_after(delay / 4, world.scheduler.kill)
            return True

        if reading:
            world.scheduler.watch(read)
        else:
            at_order(world, orders.Backup, happen)


@frozen(kw_only=True)
class OperatorBacksUp(Fault):
    """The operator requests a backup."""

    group = "backups"

    def available(self, world: World) -> bool:
        return world.storage is not None and world.scheduler.model is not None

    def inject(self, world: World) -> None:
        world.operator.back_up()
