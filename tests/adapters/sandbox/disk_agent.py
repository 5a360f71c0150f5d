"""A scripted Mesos agent, and the flags with which it enforces disk limits."""

import pytest

from tests.executor.scripted_agent import ScriptedAgent

ENFORCED_QUOTA_FLAGS = {"enforce_container_disk_quota": "true", "isolation": "posix/cpu,disk/du"}


@pytest.fixture
def agent(monkeypatch):
    agent = ScriptedAgent()
    monkeypatch.setenv("MESOS_AGENT_ENDPOINT", agent.endpoint)
    agent.start()
    yield agent
    agent.stop()
