"""Random sequences of late, repeated and unsaved orders and crashes.  `World` checks every step.

Afterwards a hold must still stop etcd, and a release must start it on the member's own data.
"""

import hypothesis.strategies as st
from attrs import evolve
from hypothesis.stateful import RuleBasedStateMachine, precondition, rule

from etcdmesos.executor import events as ev
from etcdmesos.executor.commands import (
    PutBack,
    ReadLog,
    RemoveKept,
    RestoreSeed,
    RunCopy,
    SaveSnapshot,
    SendBackup,
    SendMessage,
    SignalEtcd,
    StartEtcd,
    WriteExtended,
)
from etcdmesos.protocol.orders import ExecutorState, Order, encode
from tests.executor.backups import NAME, backup, cancel
from tests.executor.reseeds import (
    discard,
    extend,
    finish_stopping,
    hold,
    leaderless_world,
    measure,
    release,
    seed,
    snapshot,
)
from tests.executor.world import World, health

MAY_FAIL = (
    SaveSnapshot,
    SendBackup,
    ReadLog,
    RunCopy,
    RestoreSeed,
    PutBack,
    RemoveKept,
    SendMessage,
    StartEtcd,
    WriteExtended,
)
MAX_CRASHES = 5
"""The limit on etcd's crashes and failed starts in one sequence."""


class AnyOrders(RuleBasedStateMachine):
    """Sends random orders and faults to a member that has lost its leader."""

    def __init__(self) -> None:
        super().__init__()
        self.world = leaderless_world()
        self.crashes = 0
        self.in_force = 1

    @rule(
        kind=st.sampled_from(
            ["snapshot", "hold", "hold", "measure", "extend", "seed", "seed", "release"]
        ),
        generation=st.sampled_from([0, 0, 0, 0, 0, 1, -1]),
        epoch=st.sampled_from([0, 0, 0, 0, 1, -1]),
        failures=st.sampled_from([0, 0, 0, 0, 1, 99]),
    )
    def order(self, kind: str, generation: int, epoch: int, failures: int) -> None:
        """Send an order of the current, the next or the previous reseed attempt."""
        world = self.world
        number = max(2, world.model.record.generation + generation)
        event = ev.MessageReceived(
            data=encode(evolve(self._order(kind, number), epoch=self.epoch + epoch))
        )
        world.feed_unsaved(event, failures)

    @rule(times=st.integers(1, 4), settled=st.booleans())
    def send_next_orders(self, times: int, settled: bool) -> None:
        """Send the orders that a scheduler would send next, to reach a seed and then undo it."""
        for _ in range(times):
            world, reseed = self.world, self.world.model.reseed
            number = max(2, world.model.record.generation)
            held = world.model.record.held is not None
            if reseed.released or world.model.record.seeded:
                world.order(evolve(hold(number + 1, in_force=self.in_force), epoch=self.epoch))
            elif reseed.snapshot is None:
                world.order(evolve(measure(number) if held else snapshot(number), epoch=self.epoch))
            elif not held:
                world.order(evolve(hold(number, in_force=self.in_force), epoch=self.epoch))
            elif times % 2 and not (reseed.extend or reseed.extended):
                world.order(extend(number, epoch=self.epoch))
            else:
                sha256 = (reseed.extended or reseed.snapshot).sha256
                world.order(evolve(seed(world, number, sha256=sha256), epoch=self.epoch))
            if settled:
                self.settle()

    def _order(self, kind: str, generation: int) -> Order:
        if kind == "seed":
            return seed(self.world, generation) if self.world.reports else measure(generation)
        if kind == "extend":
            snapshot_count = self.world.sandbox.saved
            return extend(
                generation,
                revision=9 + snapshot_count,
                url=f"http://127.0.0.1:1/{snapshot_count % 2}",
            )
        if kind == "hold":
            return hold(generation, in_force=self.in_force)
        if kind == "release":
            return release(generation, in_force=self.in_force)
        return snapshot(generation) if kind == "snapshot" else measure(generation)

    @rule(name=st.sampled_from([NAME, "another"]), wanted=st.booleans())
    def order_backup(self, name: str, wanted: bool) -> None:
        order = backup(name) if wanted else cancel(name)
        self.world.order(evolve(order, epoch=self.epoch))

    @rule(before=st.integers(0, 9))
    def discard(self, before: int) -> None:
        """Order a discard, which must never delete data that is needed to undo a seed."""
        self.world.order(evolve(discard(before, in_force=self.in_force), epoch=self.epoch))

    @precondition(lambda self: self.world.pending)
    @rule(data=st.data())
    def complete_a_command(self, data: st.DataObject) -> None:
        self.world.complete(data.draw(st.sampled_from(self.world.pending), label="command"))

    @rule()
    def settle(self) -> None:
        """Complete all pending commands, and let etcd exit if it was signalled."""
        signalled = self.world.pending_of(SignalEtcd)
        self.world.settle()
        if signalled and self.world.etcd_run is not None:
            self.world.etcd_exits(0)
            self.world.settle()

    @precondition(lambda self: any(isinstance(c, MAY_FAIL) for c in self.world.pending))
    @rule(data=st.data())
    def fail_a_command(self, data: st.DataObject) -> None:
        world = self.world
        commands = [c for c in world.pending if isinstance(c, MAY_FAIL)]
        command = data.draw(st.sampled_from(commands), label="command")
        if isinstance(command, StartEtcd):
            self.crashes += 1
            if self.crashes > MAX_CRASHES:
                return
        if isinstance(command, RestoreSeed) and data.draw(st.booleans(), label="set aside"):
            world.sandbox.set_aside(command)
        world.fail(command)

    @precondition(lambda self: self.world.etcd_run and self.crashes < MAX_CRASHES)
    @rule(status=st.sampled_from([0, 1, -9]))
    def etcd_exits(self, status: int) -> None:
        """Let etcd exit, as after a crash or a signal."""
        self.crashes += 1
        self.world.etcd_exits(status)

    @rule(seconds=st.sampled_from([0.01, 1.0, 31.0]))
    def pass_time(self, seconds: float) -> None:
        self.world.pass_time(seconds)

    @rule()
    def reconnect(self) -> None:
        """Drop the agent's connection, which loses pending reports, and subscribe again."""
        if self.world.subscribed:
            self.world.disconnect()
            self.world.pass_time(1.0)
            self.world.settle()

    @precondition(lambda self: self.world.model.reseed.etcd_ran_on_seed)
    @rule(healthy=st.booleans())
    def accept_the_seed(self, healthy: bool) -> None:
        """Accept the seed's data as the member's own, as a scheduler does after verifying it.

        The executor learns this from a later order.  Unless `healthy`, a hold follows at once.
        """
        world, reseed = self.world, self.world.model.reseed
        if world.model.record.seeded and not reseed.must_undo_seed:
            world.sandbox.accept_seed()
            self.in_force = world.model.record.seeded
            if healthy:
                return
            next_generation = world.model.record.generation + 1
            world.order(evolve(hold(next_generation, in_force=self.in_force), epoch=self.epoch))

    def teardown(self) -> None:
        world = self.world
        assert world.exit is None
        self._run_without_faults(world)
        last = world.model.record.generation
        world.order(evolve(hold(last + 1, in_force=self.in_force), epoch=self.epoch))
        self._run_without_faults(world)
        assert (world.model.phase, world.report.standing) == ("held", ExecutorState.HELD)
        assert world.sandbox.data_in_place == world.sandbox.own
        world.order(evolve(release(last + 1, in_force=self.in_force), epoch=self.epoch))
        self._run_without_faults(world)
        assert world.sandbox.data_in_place == world.sandbox.own
        assert (world.model.phase, world.report.standing) == ("running", ExecutorState.UNHELD)

    @property
    def epoch(self) -> int:
        """The highest epoch that has sent an order."""
        return max(4, self.world.model.record.epoch)

    def _run_without_faults(self, world: World) -> None:
        """Make etcd healthy, and let time pass without faults."""
        world.health = health()
        for _ in range(3):
            world.pass_time(40.0)
            world.settle()
            if world.model.phase == "holding" and world.etcd_run is not None:
                finish_stopping(world)


TestAnyOrders = AnyOrders.TestCase
