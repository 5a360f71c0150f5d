"""Agents on which members fail are chosen last, for longer after each failure."""

import pytest

from etcdmesos.cluster.placement.selection import avoided_at, back_off_from, backed_off_at
from etcdmesos.cluster.state.placement import AgentFailures, Failure
from tests.cluster import make

SETTINGS = make.settings(agent_backoff=300.0, agent_backoff_max=1000.0)


def agent_a_after(*failures: tuple[float, Failure]) -> dict[str, AgentFailures]:
    agent_failures: dict[str, AgentFailures] = {}
    for at, failure in failures:
        agent_failures = back_off_from(agent_failures, {"a": frozenset()}, failure, SETTINGS, at)
    return agent_failures


@pytest.mark.parametrize(
    ("failures", "backoff_ends_at", "avoided"),
    [
        ([(0.0, Failure.MEMBER)], 300.0, False),
        ([(0.0, Failure.LAUNCH)], 300.0, True),
        ([(0.0, Failure.ADDITION)], 300.0, False),
        # Each consecutive failure doubles the backoff, up to the maximum.
        ([(0.0, Failure.MEMBER), (10.0, Failure.MEMBER)], 610.0, True),
        ([(0.0, Failure.LAUNCH), (10.0, Failure.MEMBER)], 610.0, True),
        ([(0.0, Failure.LAUNCH)] * 3, 1000.0, True),
        # An addition that etcd rejects does not count as the agent's failure.
        ([(0.0, Failure.MEMBER), (10.0, Failure.ADDITION)], 310.0, False),
        ([(0.0, Failure.ADDITION)] * 5, 300.0, False),
        # Old failures are forgotten.
        ([(0.0, Failure.MEMBER), (1299.0, Failure.MEMBER)], 1899.0, True),
        ([(0.0, Failure.MEMBER), (1300.0, Failure.MEMBER)], 1600.0, False),
    ],
)
def test_the_backoff_depends_on_the_kind_and_number_of_failures(
    failures: list[tuple[float, Failure]], backoff_ends_at: float, avoided: bool
) -> None:
    """Agent a has these (time, kind) failures, and its backoff starts at 300 s, up to 1000 s.

    An agent in backoff is chosen last.  It is also `avoided`, as probably broken, after a failed
    launch or after two failures in a row.
    """
    agent_failures = agent_a_after(*failures)
    for moment, in_backoff in ((backoff_ends_at - 0.5, True), (backoff_ends_at, False)):
        assert ("a" in backed_off_at(agent_failures, moment)) is in_backoff
        assert ("a" in avoided_at(agent_failures, moment)) is (in_backoff and avoided)


def test_a_failure_does_not_change_the_backoff_of_other_agents() -> None:
    """A member fails on agent a at 0 s, and a launch fails on agent b at 10 s.

    Both agents are then in backoff, but only a failed launch gets an agent avoided at once.
    """
    agent_failures = back_off_from(
        agent_a_after((0.0, Failure.MEMBER)), {"b": frozenset()}, Failure.LAUNCH, SETTINGS, 10.0
    )
    assert backed_off_at(agent_failures, 20.0) == {"a", "b"}
    assert avoided_at(agent_failures, 20.0) == {"b"}
