"""A program's own names keep their meaning when a later release uses the same names."""

import pytest
from attrs import frozen
from hypothesis.stateful import precondition, rule

from etcdmesos.statemachine.step import Command, CommandDone, TimerFired
from etcdmesos.statemachine.testing import faulty_world
from tests.statemachine.testers import bell


@frozen
class Knock(Command):
    order_key = "door"
    times: int


KNOCKING = bell.controller.variant(
    count=lambda context: context.ask(Knock(1), Knock(2)), ring=bell.rest
)


@pytest.mark.parametrize("slots", [False, True])
def test_a_model_can_define_its_own_field_named_command_queue(slots):
    """The library keeps ordered commands in a field of that name, and both uses must work together.

    On a press, KNOCKING requests Knock(1) and Knock(2), which must be sent one at a time.
    """

    @frozen(kw_only=True, slots=slots)
    class Jobs(bell.Bell):
        on_record = ("command_queue",)
        command_queue: tuple[str, ...] = ()

    class Inherited(Jobs): ...

    first = KNOCKING.step(Inherited(phase="quiet", command_queue=("job",)), bell.Pressed(), 0.0)
    second = KNOCKING.step(first.model, CommandDone(command=Knock(1)), 1.0)
    assert (first.commands, second.commands) == ((Knock(1),), (Knock(2),))
    resumed = KNOCKING.step(Jobs(phase="quiet").resumed(second.save), TimerFired(), 2.0)
    assert resumed.model.command_queue == ("job",)


def test_a_model_without_its_own_command_queue_field_gets_the_librarys_queue():
    """On a press, KNOCKING requests Knock(1) and Knock(2), which have the same order key."""
    step = KNOCKING.step(bell.Bell(phase="quiet", command_queue=()), bell.Pressed(), 0.0)
    assert [entry.command for entry in step.model.command_queue] == [Knock(1), Knock(2)]


def press(world):
    world.hear(bell.Pressed())


@pytest.mark.parametrize(
    ("member", "state"),
    [
        pytest.param(press, "rung", id="the hook"),
        pytest.param(rule()(press), "rung", id="a rule"),
        pytest.param(lambda world, _name: press(world), "quiet", id="needs an argument"),
        pytest.param(precondition(lambda _: False)(rule()(press)), "quiet", id="a disabled rule"),
        pytest.param(True, "quiet", id="not a method"),
    ],
)
def test_a_subclass_may_define_an_unrelated_attribute_named_recover(member, state):
    """`faults_stop` calls the hook `recover` only if it is a method that can be called as it is.

    `press` rings the bell, so the state is "rung" if the hook was called, and "quiet" otherwise.
    """

    class World(faulty_world(bell.controller, bell.start)):
        recover = member

    world = World()
    world.faults_stop()
    assert world.state == state
