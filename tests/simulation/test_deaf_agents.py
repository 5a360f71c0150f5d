"""The scheduler aborts no Mesos daemon while an agent repeats its registration."""

import pytest

from etcdmesos.cluster.reason import Code
from etcdmesos.simulation.schedule import healthy, settle, uninstall
from tests.simulation.scenarios.deaf_agents import (
    a_release_arrives_after_the_agent_was_unreachable,
    a_release_arrives_late,
)


@pytest.mark.parametrize("lost", [False, True], ids=["late", "lost"])
def test_only_a_late_release_needs_a_restart_of_the_agent(lost):
    world = a_release_arrives_late(lost=lost)
    assert healthy(world)
    assert (Code.AGENT_NEEDS_RESTART in world.operator.reason_codes()) is not lost
    settle(world)
    uninstall(world)


def test_a_release_that_the_master_forgot_is_not_sent_twice():
    world = a_release_arrives_after_the_agent_was_unreachable()
    settle(world)
    uninstall(world)
