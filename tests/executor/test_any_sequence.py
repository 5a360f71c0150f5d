"""In any sequence of events the executor's invariants hold, and a shutdown makes it exit."""

import hypothesis.strategies as st
from attrs import evolve
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, precondition, rule

from etcdmesos.executor import events as ev
from etcdmesos.executor.commands import (
    Prepare,
    ProbeMember,
    SendUpdate,
    StartEtcd,
    Subscribe,
)
from etcdmesos.executor.crashes import MEMBER_REMOVED_MESSAGE
from tests.executor.world import (
    MEMBER_ID,
    SETTINGS,
    TASK,
    World,
    health,
    launch_event,
)

EXIT_ROUNDS = 2000
"""The number of one-second rounds within which an executor must exit after a shutdown."""


MAY_FAIL = (Subscribe, SendUpdate, Prepare, StartEtcd, ProbeMember)


class AnySequence(RuleBasedStateMachine):
    """Feeds random events to the executor.  `World` checks the invariants after every step."""

    def __init__(self) -> None:
        super().__init__()
        self.world = World()
        self.killed = False

    @initialize(checkpoint=st.booleans())
    def boot(self, checkpoint: bool) -> None:
        self.world = World(evolve(SETTINGS, checkpoint=checkpoint))
        self.world.feed(ev.TimerFired())

    @property
    def alive(self) -> bool:
        return self.world.exit is None

    @precondition(lambda self: self.alive and self.world.pending)
    @rule(data=st.data())
    def complete_a_command(self, data: st.DataObject) -> None:
        world = self.world
        command = data.draw(st.sampled_from(world.pending), label="command")
        world.complete(command)

    @precondition(lambda self: self.alive and self.world.pending)
    @rule(data=st.data())
    def fail_a_command(self, data: st.DataObject) -> None:
        commands = [c for c in self.world.pending if isinstance(c, MAY_FAIL)]
        if commands:
            self.world.fail(data.draw(st.sampled_from(commands), label="command"))

    @precondition(lambda self: self.alive and self.world.pending_of(SendUpdate))
    @rule(arrived=st.booleans())
    def lose_an_answer(self, arrived: bool) -> None:
        self.world.lose_answer(
            self.world.pending_of(SendUpdate)[0], arrived=arrived and self.world.subscribed
        )

    @precondition(
        lambda self: self.alive and self.world.pending_of(SendUpdate) and self.world.subscribed
    )
    @rule()
    def refuse_an_update(self) -> None:
        self.world.refuse(self.world.pending_of(SendUpdate)[0])

    @precondition(lambda self: self.alive)
    @rule(seconds=st.sampled_from([0.01, 0.1, 1.0, 5.0, 31.0, 70.0]))
    def pass_time(self, seconds: float) -> None:
        self.world.pass_time(seconds)

    @precondition(lambda self: self.alive)
    @rule()
    def acknowledge(self) -> None:
        self.world.acknowledge()

    @precondition(lambda self: self.alive and self.world.subscribed)
    @rule()
    def disconnect(self) -> None:
        self.world.disconnect()

    @precondition(lambda self: self.alive and self.world.subscribed)
    @rule(good=st.booleans(), task_id=st.sampled_from([TASK, TASK, "another"]))
    def launch(self, good: bool, task_id: str) -> None:
        task = launch_event(task_id=task_id)
        self.world.feed(task if good else evolve(task, data=b"{"))

    @precondition(lambda self: self.alive and self.world.etcd_run is not None)
    @rule(status=st.sampled_from([0, 1, 2, -9, -15]), removed=st.booleans(), full=st.booleans())
    def etcd_exits(self, status: int, removed: bool, full: bool) -> None:
        self.world.etcd_exits(
            status, MEMBER_REMOVED_MESSAGE if removed else "panic", disk_full=full
        )

    @invariant()
    def a_task_with_data_never_fails(self) -> None:
        ending = self.world.model.final_status
        assert not (self.world.started and ending and ending.state == "TASK_FAILED")

    @rule(leader=st.sampled_from([MEMBER_ID, ""]), learner=st.booleans())
    def health_changes(self, leader: str, learner: bool) -> None:
        self.world.health = health(leader=leader, learner=learner)

    @precondition(lambda self: self.alive and self.world.subscribed)
    @rule(grace=st.sampled_from([None, 0.0, 1.0, 900.0]), task_id=st.sampled_from([TASK, "other"]))
    def kill(self, grace: float | None, task_id: str) -> None:
        self.world.feed(ev.KillAsked(task_id=task_id, grace_seconds=grace))

    @precondition(lambda self: self.alive)
    @rule()
    def shut_down(self) -> None:
        self.world.feed(ev.ShutdownAsked(by="SIGTERM"))

    @precondition(lambda self: self.alive and self.world.subscribed)
    @rule(data=st.sampled_from([b"?", b'{"epoch": 1}']))
    def message(self, data: bytes) -> None:
        self.world.feed(ev.MessageReceived(data=data))

    @precondition(lambda self: self.alive)
    @rule()
    def save_fails(self) -> None:
        """Launch the task and fail the save of that step, which drops its commands."""
        world = self.world
        if world.subscribed and world.model.phase == "waiting":
            world.feed_unsaved(launch_event())

    def teardown(self) -> None:
        """Check that a shutdown makes the executor report its task's final status and exit."""
        world = self.world
        if self.alive:
            world.feed(ev.ShutdownAsked(by="the test"))
        for _ in range(EXIT_ROUNDS):
            if not self.alive:
                break
            world.settle()
            world.pass_time(1.0)
        assert world.exit is not None, f"still {world.model.phase}"
        task, exit_deadline = world.model.task, world.model.exit_deadline
        if world.refused_final_update:
            return  # the agent reports the final status itself in this case
        if (
            task is not None
            and world.subscribed
            and exit_deadline is not None
            and world.now < exit_deadline
        ):
            last_state = [u.state for u in world.stored_updates.values() if u.task_id == task.id][
                -1
            ]
            assert last_state in ("TASK_KILLED", "TASK_FAILED")


TestAnySequence = AnySequence.TestCase
