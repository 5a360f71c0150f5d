"""`faulty_world` calls a subclass's `recover` when docs/library/testing.md says so."""

import pytest
from hypothesis.stateful import precondition, rule

from etcdmesos.statemachine.testing import faulty_world
from tests.statemachine.testers import bell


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
