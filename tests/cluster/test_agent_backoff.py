"""Agents on which members fail come last, each time for longer, and none if nothing works."""

from __future__ import annotations

import pytest

from etcdmesos.cluster.placement.selection import avoided_at, back_off_from, backed_off_at
from etcdmesos.cluster.state.placement import AgentFailures, Failure
from tests.cluster import make

SETTINGS = make.settings(agent_backoff=300.0, agent_backoff_max=1000.0)


def after(*failures: tuple[float, Failure]) -> dict[str, AgentFailures]:
    agent_failures: dict[str, AgentFailures] = {}
    for at, failure in failures:
        agent_failures = back_off_from(agent_failures, {"a": frozenset()}, failure, SETTINGS, at)
    return agent_failures


@pytest.mark.parametrize(
    ("failures", "until", "avoided"),
    [
        ([(0.0, Failure.MEMBER)], 300.0, False),
        ([(0.0, Failure.LAUNCH)], 300.0, True),
        ([(0.0, Failure.ADDITION)], 300.0, False),
        # In a row: twice as long each time, up to the most.
        ([(0.0, Failure.MEMBER), (10.0, Failure.MEMBER)], 610.0, True),
        ([(0.0, Failure.LAUNCH), (10.0, Failure.MEMBER)], 610.0, True),
        ([(0.0, Failure.LAUNCH)] * 3, 1000.0, True),
        # What etcd would not take is not held against the agent.
        ([(0.0, Failure.MEMBER), (10.0, Failure.ADDITION)], 310.0, False),
        ([(0.0, Failure.ADDITION)] * 5, 300.0, False),
        # What was long ago is forgotten.
        ([(0.0, Failure.MEMBER), (1299.0, Failure.MEMBER)], 1899.0, True),
        ([(0.0, Failure.MEMBER), (1300.0, Failure.MEMBER)], 1600.0, False),
    ],
)
def test_how_long_and_how_strongly(
    failures: list[tuple[float, Failure]], until: float, avoided: bool
) -> None:
    agent_failures = after(*failures)
    for moment, still in ((until - 0.5, True), (until, False)):
        assert ("a" in backed_off_at(agent_failures, moment)) is still
        assert ("a" in avoided_at(agent_failures, moment)) is (still and avoided)


def test_only_the_agents_that_failed() -> None:
    """Others keep what they have."""
    agent_failures = back_off_from(
        after((0.0, Failure.MEMBER)), {"b": frozenset()}, Failure.LAUNCH, SETTINGS, 10.0
    )
    assert backed_off_at(agent_failures, 20.0) == {"a", "b"}
    assert avoided_at(agent_failures, 20.0) == {"b"}
