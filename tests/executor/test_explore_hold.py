"""Explore every interleaving of holds, releases, etcd exits and faults on the real controller.

The checks never read the controller's model.  The executor itself does not crash here, because
Mesos then destroys its container.
"""

import math
from functools import partial
from signal import SIGKILL

import pytest
from attrs import evolve

from etcdmesos.executor import events as ev
from etcdmesos.executor.commands import (
    ProbeMember,
    ReadLog,
    SendMessage,
    SendUpdate,
    SignalEtcd,
    StartEtcd,
)
from etcdmesos.executor.controller import may_run
from etcdmesos.executor.crashes import mark_etcd_exited
from etcdmesos.executor.holding import end_hold
from etcdmesos.executor.model import ExecutorRecord
from etcdmesos.executor.orders import handle_message
from etcdmesos.protocol.orders import ExecutorState, Hold, Release, decode, encode
from etcdmesos.statemachine.environment import Environment, happens
from etcdmesos.statemachine.exploration import explore
from etcdmesos.statemachine.step import Command, CommandDone, CommandFailed
from tests.executor.reseeds import hold, release
from tests.executor.sandbox import LOG_END
from tests.executor.world import CONTROLLER, SPEC, TASK, World, health


class Host(Environment):
    """The actual state of etcd, the disk and the scheduler."""

    local = (StartEtcd, SignalEtcd, ReadLog)
    instant = (SendMessage, SendUpdate, ProbeMember)
    sent_unsaved = (Command,)  # the executor keeps working on a full disk

    def __init__(self, exits):
        self.etcd = 1  # the run number of the live process, or None
        self.signals = set()  # the signals that the process has received
        self.exits_left = exits
        self.disk = ExecutorRecord(epoch=SPEC.epoch, task_id=TASK)
        self.epoch = SPEC.epoch  # the highest epoch that has arrived
        self.order = None  # the last valid order
        self.order_unsaved = False  # whether a save has failed since it arrived
        self.last_report = None  # the generation and the state in the last report
        self.confirmed = False  # true from a report of a hold until a valid release
        self.releasing = False  # whether the current step has stored a valid release
        # If that save times out, the executor keeps its hold, and retries saving it.
        self.release_in_doubt = False

    # The scheduler

    def deliver(self, order):
        self.epoch = max(self.epoch, order.epoch)
        if order.epoch == self.epoch and (
            self.order is None or order_rank(order) >= order_rank(self.order)
        ):
            self.order, self.order_unsaved = order, False
            if isinstance(order, Release):
                self.confirmed = False
        return ev.MessageReceived(data=encode(order))

    def receive(self, report):
        self.last_report = (report.generation, report.standing)
        if report.standing is ExecutorState.HELD:
            assert self.disk.held or self.release_in_doubt, "a hold is confirmed but not stored"
            # If a later hold cannot be saved, the stored one still keeps etcd stopped.
            if self.disk.held and not self.order_unsaved:
                stored = self.disk.held.generation
                assert stored == report.generation, "only an earlier hold is stored"
            self.confirmed = True

    # The disk

    def record_saved(self, record):
        self.disk, self.release_in_doubt = record, False
        self.releasing = isinstance(self.order, Release) and not record.held

    def save_failed(self):
        self.order_unsaved = True
        self.release_in_doubt |= self.releasing

    # etcd

    @happens(times=math.inf, when=lambda host: host.signals)
    def etcd_stops(self):
        return self.reap(-SIGKILL if SIGKILL in self.signals else 0)

    @happens(times=math.inf, when=lambda host: host.etcd and host.exits_left)
    def etcd_exits_by_itself(self):
        self.exits_left -= 1
        return self.reap(1)

    def reap(self, status):
        run, self.etcd, self.signals = self.etcd, None, set()
        return ev.EtcdExited(run=run, wait_status=status, log_tail="")

    def carry_out(self, command):
        match command:
            case StartEtcd(run=run):
                assert self.etcd is None, "two etcds run"
                self.etcd = run
                return ev.EtcdStarted(run=run, pid=100 + run)
            case SignalEtcd(run=run) | ProbeMember(run=run) if run != self.etcd:
                return CommandFailed(command=command, reason="etcd has already exited")
            case SignalEtcd():
                self.signals.add(command.signal)
            case ProbeMember(run=run):
                return ev.MemberProbed(run=run, health=health())
            case ReadLog():
                assert self.etcd is None, "the log is read while etcd runs"
                return ev.LogRead(end=LOG_END)
            case SendMessage():
                self.receive(decode(command.data))
            case SendUpdate(update=update):
                acknowledged = ev.UpdateAcknowledged(task_id=TASK, uuid=update.uuid)
                return CommandDone(command=command), acknowledged
            case _:
                raise AssertionError(f"unexpected {command}")
        return None

    # Invariants

    def check(self, _model):
        self.releasing = False
        if self.confirmed:
            assert self.etcd is None, "etcd runs during a confirmed hold"
            stored = self.disk.held or self.release_in_doubt
            assert stored, "a confirmed hold was erased without a valid release"

    def settled(self, _model):
        """The last valid order is obeyed and answered, even if etcd hangs after SIGTERM.

        In two cases the next step is not the executor's.  Within its bounds, the search takes that
        step too, and the state after it must settle as well.
        """
        if SIGKILL in self.signals:
            return True  # the kernel ends the process
        serves = self.etcd is not None and not self.signals
        if self.order is None:
            return serves
        wanted = ExecutorState.HELD if isinstance(self.order, Hold) else ExecutorState.UNHELD
        if self.last_report != (self.order.generation, wanted):
            return self.order_unsaved  # the scheduler repeats the order
        return self.confirmed if isinstance(self.order, Hold) else serves


def order_rank(order):
    """Return an order's sort key.  A release is the last order of its generation."""
    return order.generation, isinstance(order, Release)


def serving_model(_record, now):
    world = World()
    world.now = now
    world.boot_and_launch()
    return world.model


def explore_orders(controller, orders, *, exits, faults, seconds):
    """Explore the states in which each of `orders` may arrive at any moment, any number of times.

    etcd exits by itself at most `exits` times.  With `seconds=0`, timers fire only in the check
    that the executor settles.
    """

    class Scenario(Host):
        pass

    for order in orders:
        name = f"{type(order).__name__}_{order.generation}_of_epoch_{order.epoch}_arrives"
        arrives = happens(times=math.inf)(lambda host, order=order: host.deliver(order))
        setattr(Scenario, name, arrives)
    return explore(
        controller,
        serving_model,
        environment=partial(Scenario, exits),
        faults=faults,
        crashes=False,
        seconds=seconds,
        max_states=200_000,
    )


GRACE = SPEC.grace_seconds
ONE_ATTEMPT = (hold(2), release(2))
TWO_ATTEMPTS = (*ONE_ATTEMPT, hold(3), release(3))
TWO_SCHEDULERS = (*ONE_ATTEMPT, hold(2, epoch=5), evolve(release(2), epoch=5))


@pytest.mark.parametrize(
    ("orders", "exits", "faults", "seconds"),
    [
        pytest.param(ONE_ATTEMPT, 1, 1, 0, id="without timers"),
        pytest.param(ONE_ATTEMPT, 1, 1, GRACE, id="one attempt", marks=pytest.mark.slow),
        pytest.param(ONE_ATTEMPT, 0, 2, GRACE, id="two faults", marks=pytest.mark.slow),
        pytest.param(TWO_ATTEMPTS, 1, 1, 0, id="stale generation", marks=pytest.mark.slow),
        pytest.param(TWO_SCHEDULERS, 1, 1, 0, id="stale epoch", marks=pytest.mark.slow),
        pytest.param(TWO_ATTEMPTS, 0, 1, GRACE, id="two slow attempts", marks=pytest.mark.long),
        pytest.param(TWO_SCHEDULERS, 0, 3, 0, id="three faults", marks=pytest.mark.long),
    ],
)
@pytest.mark.timeout(1200)  # a minute of CPU time, while the busiest clusters run
def test_commands_to_stop_and_resume_etcd_are_obeyed_in_every_interleaving(
    orders, exits, faults, seconds
):
    """Each of `orders` may arrive at any moment and repeatedly, within a limit of exits and faults.

    The search fails if two etcds run, if etcd runs after a stop was confirmed, or if the last valid
    order is never obeyed.  `seconds` limits the simulated time.
    """
    result = explore_orders(CONTROLLER, orders, exits=exits, faults=faults, seconds=seconds)
    assert result, str(result)
    # The search must have reached all of these phases.
    assert {"starting", "running", "restarting", "holding", "held"}.isdisjoint(result.unreached)


# Planted bugs


def ignores_the_epoch(context):
    return handle_message(context.with_record(epoch=0))


def ignores_the_generation(context):
    if isinstance(decode(context.event.data), Release):
        context = context.with_record(generation=0)
    return handle_message(context)


def ignores_a_failed_save(context):
    return context


def does_not_wait_for_the_exit(context):
    return context.model.record.held is not None and context.model.etcd.last_signal == SIGKILL


def assumes_that_a_hold_stopped_etcd(context):
    return end_hold(mark_etcd_exited(context))


def never_kills(context):
    return context.update(kill_at=math.inf)


def misses_an_early_release(context):
    return may_run(context) and context.model.phase != "holding"


@pytest.mark.parametrize(
    ("name", "bug", "orders", "seconds", "message"),
    [
        ("handle_message", ignores_the_epoch, TWO_SCHEDULERS, 0, "without a valid release"),
        ("handle_message", ignores_the_generation, TWO_ATTEMPTS, 0, "without a valid release"),
        ("roll_back_record", ignores_a_failed_save, ONE_ATTEMPT, 0, "confirmed but not stored"),
        (
            "hold_complete",
            does_not_wait_for_the_exit,
            ONE_ATTEMPT,
            GRACE,
            "runs during a confirmed",
        ),
        ("end_hold", assumes_that_a_hold_stopped_etcd, ONE_ATTEMPT, 0, "two etcds run"),
        ("begin_holding", never_kills, (hold(),), 0, "waits forever while holding"),
        ("may_run", misses_an_early_release, ONE_ATTEMPT, 0, "waits forever while holding"),
    ],
)
def test_exploring_all_interleavings_finds_a_deliberate_bug_in_the_executor(
    name, bug, orders, seconds, message
):
    """`bug` replaces the statechart's function `name`, and the search must fail with `message`.

    The executor's own invariant checks are off, so the search's checks must find the bug.
    """
    planted = CONTROLLER.without_invariants().variant(**{name: bug})
    result = explore_orders(planted, orders, exits=1, faults=1, seconds=seconds)
    assert result.counterexample is not None, result
    assert message in str(result.counterexample.error), result
