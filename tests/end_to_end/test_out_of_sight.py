"""Members whom a real Mesos has lost sight of: who serves stays; and the dead can be named."""

from __future__ import annotations

import signal
import time
from collections.abc import Iterator

import pytest

from etcdmesos.local_mesos.apache import ApacheMesos
from tests.end_to_end.commands import CTL, execute
from tests.end_to_end.credentials import token_flag
from tests.end_to_end.schedulers import Scheduler, Stand, healthy, on
from tests.end_to_end.stand import until
from tests.support.real_mesos import mesos, needed

pytestmark = needed

GANG = ("etcd-1", "etcd-2", "etcd-3")
TIMEOUT = 5
"""-member-timeout, as short as it may be."""
PINGS = 7
"""Seconds after which master and agents give each other up: later than a member that is missed."""


@pytest.fixture(scope="module")
def real(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ApacheMesos]:
    pings = {"agent_ping_timeout": "1secs", "max_agent_ping_timeouts": str(PINGS)}
    # Executors of other frameworks end themselves when their agent is away for that long.
    agent = {"recovery_timeout": "1secs"}
    with mesos(tmp_path_factory.mktemp("mesos"), master=pings, agent=agent) as running:
        yield running


@pytest.fixture(scope="module")
def here(real: ApacheMesos) -> Iterator[Stand]:
    """With one scheduler, whose cluster is healthy; there is no agent for a fourth member."""
    with on(real.master.folder.parent, real.master.address) as made:
        healthy(made.scheduler(f"-member-timeout={TIMEOUT}", token_flag(made.folder)))
        yield made


def out_of_sight(scheduler: Scheduler) -> list[str]:
    return scheduler.members_with("out_of_reach")


def all_serve(scheduler: Scheduler) -> None:
    """All members stay for longer than it takes to replace a missing one, and then they serve.
    A busy machine may delay their answers in between."""
    end = time.monotonic() + TIMEOUT + 2

    def kept_and_serving() -> bool:
        now = scheduler.stats()
        assert sorted(m["name"] for m in now["members"] if not m["leaving"]) == list(GANG)
        serving = now["phase"] == "healthy" and all(m["serving"] for m in now["members"])
        return serving and time.monotonic() > end

    until(kept_and_serving, "all members serve", pause=0.2)


def test_the_processes_of_agents_die(real: ApacheMesos, here: Stand) -> None:
    """Of one, with nowhere to put another member, and then of all.  Executors and members live on,
    and are taken back."""
    (scheduler,) = here.started
    etcds = here.etcds(*GANG)
    first, *others = real.agents
    first.kill()
    until(lambda: len(out_of_sight(scheduler)) == 1, "Mesos has lost sight of one")
    all_serve(scheduler)
    for agent in others:
        agent.kill()
    until(lambda: out_of_sight(scheduler) == list(GANG), "Mesos has lost sight of all")
    all_serve(scheduler)
    for agent in real.agents:
        agent.start()
    until(lambda: not out_of_sight(scheduler), "the agents are back")
    assert (healthy(scheduler)["failed_servers"], here.etcds(*GANG)) == (0, etcds)


def test_the_master_is_restarted(real: ApacheMesos, here: Stand) -> None:
    """It remembers nobody, and agents that nobody tells of it miss its pings first."""
    (scheduler,) = here.started
    etcds = here.etcds(*GANG)
    real.master.restart()
    until(lambda: out_of_sight(scheduler) == list(GANG), "the new master knows no task")
    until(lambda: not out_of_sight(scheduler), "the agents are back")
    assert (healthy(scheduler)["failed_servers"], here.etcds(*GANG)) == (0, etcds)


def test_agents_unregister(real: ApacheMesos, here: Stand) -> None:
    """Then they end their executors, and tell nobody: somebody has to say that the members are
    dead.  This comes last, as it ends the cluster."""
    (scheduler,) = here.started

    def declare_dead(*names: str) -> str:
        done = execute(CTL, *scheduler.access, "declare-dead", *names)
        return done.stdout + done.stderr

    assert "etcd-1 is running, according to its agent" in declare_dead("etcd-1")
    for agent in real.agents:
        assert agent.process is not None
        agent.process.send_signal(signal.SIGUSR1)
    until(
        lambda: "declare-dead etcd-1 etcd-2 etcd-3" in scheduler.stats()["why"], "it is asked for"
    )
    until(lambda: "the cluster lost" in declare_dead("-dry-run", *GANG), "none answers")
    assert scheduler.stats()["phase"] == "degraded"
    assert declare_dead(*GANG) == "declared etcd-1, etcd-2, etcd-3 dead\n"
    assert scheduler.stats()["phase"] == "lost"
