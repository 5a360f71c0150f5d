"""Faults that meet reseeds, restores and backups, and the operator who asks for one."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from attrs import frozen

from etcdmesos.cluster.state.commands import CheckBackup, PublishSnapshot, SendMessage, VerifyBackup
from etcdmesos.protocol import orders
from etcdmesos.simulation.backups.storage import PARTY
from etcdmesos.simulation.faults.base import HITS, Fault, at_order, chosen, hit
from etcdmesos.simulation.faults.majorities import hosts, kill_a_majority, long_enough, majority
from etcdmesos.statemachine.step import Command

if TYPE_CHECKING:
    from etcdmesos.simulation.world import World


A_MOMENT = 0.05
"""Seconds in which what is let go of arrives at the master."""
ORDERS = (orders.TakeSnapshot, orders.Hold, orders.MeasureCopy, orders.Seed, orders.Release)


# Reseeds


@frozen(kw_only=True)
class HitAtOrder(Fault):
    """A majority is killed.  When a reseed command is sent, the receiving executor, its etcd, its
    agent or the scheduler crashes, or the executor's disk fills up."""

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
    """A majority is unreachable until a reseed command is sent."""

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
    """Framework messages get lost, come late, or come twice, in both directions."""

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
    """A majority is killed.  The scheduler crashes after its first reseed command, which arrives
    later than the commands of the next scheduler."""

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
    """The operator posts /reseed, needed or not, with or without a member's name."""

    group = "quorum"

    def available(self, world: World) -> bool:
        return world.scheduler.model is not None

    def inject(self, world: World) -> None:
        model = world.scheduler.model
        names = [m.name for m in model.record.members] if model is not None else []
        named = chosen(names, self.pick // 2) if names and self.pick % 2 else ""
        world.operator.reseed(named)


# Faults that take all members away, and those that meet a restore while it is under way.


_WAYS = ("refusing", "stalled", "cutting")
"""What a target that is only read may do."""
_AFTER = 4.0
"""Seconds at most between what is asked for and what happens then."""


@frozen(kw_only=True)
class EverybodyKilled(Fault):
    """SIGKILL of all containers, at once or one by one: faster than they are replaced."""

    group = "restores"

    def available(self, world: World) -> bool:
        return world.storage is not None and bool(world.executors.running)

    def inject(self, world: World) -> None:
        kill_everybody(world, 0.0 if self.pick % 3 else min(self.seconds, 2.0))


@frozen(kw_only=True)
class HitDuringRestore(Fault):
    """All members are killed.  While the backup is verified, served, fetched or restored, the
    scheduler, the restoring executor, its etcd or its agent crashes.  Alternatively the executor
    freezes, or its disk fills up."""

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
    """All members are killed.  While the backup is verified, served, fetched or restored, the
    target rejects requests, stalls, drops connections or is unreachable.  Alternatively the agents
    cannot reach the schedulers."""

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
    """The newest one or two backups are damaged or deleted.  A backup in progress is affected
    too."""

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
    """The operator posts /restore, needed or not, for the newest backup or any intact one."""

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
    """The operator restores a backup over the running cluster.  When a command is sent, the
    scheduler, the receiving executor, its etcd or its agent may crash.  Alternatively the executor
    freezes, or its disk fills up."""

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
    """Kill all containers of now within so many seconds."""
    running = list(world.executors.running)
    for number, executor in enumerate(running):
        world.clock.call_after(within * number / len(running), executor.kill)


def at_stage(world: World, number: int, happen: Callable[[str], object]) -> None:
    """Call `happen` when a backup is next read back (0), lent (1), to be fetched (2) or to be
    restored (3), before all faults end, with the task that is to do it, or ""."""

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


# Faults that meet backups: a target that misbehaves, and whoever dies while one is under way.


_HITS = tuple(what for what in HITS if what != "disk")
"""A backup needs no room on the agent."""


@frozen(kw_only=True)
class TargetMisbehaves(Fault):
    """The backup target rejects requests, stalls, fills up, drops connections, truncates uploads or
    loses its responses."""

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
    """The backup target is unreachable from the schedulers, from the agents, or from both."""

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
    """While the next backup is uploaded or verified, the scheduler, the executor, its etcd or its
    agent crashes, or the executor freezes."""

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
    """The operator posts /backup."""

    group = "backups"

    def available(self, world: World) -> bool:
        return world.storage is not None and world.scheduler.model is not None

    def inject(self, world: World) -> None:
        world.operator.back_up()
