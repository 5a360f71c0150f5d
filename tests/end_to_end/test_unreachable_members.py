"""Members that Mesos cannot reach are kept while they serve, and can be declared dead otherwise."""

import signal
import time
from collections.abc import Iterator

import pytest

from etcdmesos.local_mesos.apache import ApacheMesos
from tests.end_to_end.commands import CTL, execute
from tests.end_to_end.credentials import token_flag
from tests.end_to_end.schedulers import SchedulerProcess, Stand, stand_on_master, wait_until_healthy
from tests.end_to_end.stand import until
from tests.support.real_mesos import mesos, needed

pytestmark = needed

MEMBERS = ("etcd-1", "etcd-2", "etcd-3")
MEMBER_TIMEOUT = 5
"""The shortest allowed -member-timeout."""
PINGS = 7
"""Seconds until the master and an agent consider each other lost.  This exceeds MEMBER_TIMEOUT."""


@pytest.fixture(scope="module")
def apache_mesos(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ApacheMesos]:
    pings = {"agent_ping_timeout": "1secs", "max_agent_ping_timeouts": str(PINGS)}
    # Other frameworks' executors exit when their agent is down for this long.
    agent = {"recovery_timeout": "1secs"}
    with mesos(tmp_path_factory.mktemp("mesos"), master=pings, agent=agent) as started_mesos:
        yield started_mesos


@pytest.fixture(scope="module")
def stand(apache_mesos: ApacheMesos) -> Iterator[Stand]:
    """Yield a stand with one scheduler, a healthy cluster, and no agent for a fourth member."""
    with stand_on_master(
        apache_mesos.master.folder.parent, apache_mesos.master.address
    ) as started_stand:
        wait_until_healthy(
            started_stand.start_scheduler(
                f"-member-timeout={MEMBER_TIMEOUT}", token_flag(started_stand.folder)
            )
        )
        yield started_stand


def unreachable_members(scheduler: SchedulerProcess) -> list[str]:
    return scheduler.members_with_finding("out_of_reach")


def assert_all_kept_and_serving(scheduler: SchedulerProcess) -> None:
    """Assert that all members are kept for longer than -member-timeout, and then serve.

    A busy machine may delay their responses in between.
    """
    deadline = time.monotonic() + MEMBER_TIMEOUT + 2

    def kept_and_serving() -> bool:
        stats = scheduler.stats()
        assert sorted(m["name"] for m in stats["members"] if not m["leaving"]) == list(MEMBERS)
        serving = stats["phase"] == "healthy" and all(m["serving"] for m in stats["members"])
        return serving and time.monotonic() > deadline

    until(kept_and_serving, "all members serve", pause=0.2)


def test_members_keep_serving_when_agent_processes_die(
    apache_mesos: ApacheMesos, stand: Stand
) -> None:
    """First one agent process dies, and then all, each time for longer than -member-timeout.

    etcd still serves, so no member is replaced.  The restarted agents recover their executors.
    """
    (scheduler,) = stand.schedulers
    etcd_pids = stand.etcd_pids(*MEMBERS)
    first, *others = apache_mesos.agents
    first.kill()
    until(lambda: len(unreachable_members(scheduler)) == 1, "one member is unreachable")
    assert_all_kept_and_serving(scheduler)
    for agent in others:
        agent.kill()
    until(lambda: unreachable_members(scheduler) == list(MEMBERS), "all members are unreachable")
    assert_all_kept_and_serving(scheduler)
    for agent in apache_mesos.agents:
        agent.start()
    until(lambda: not unreachable_members(scheduler), "the agents are back")
    # No task has failed, and the etcd processes are the same.
    assert (wait_until_healthy(scheduler)["failed_servers"], stand.etcd_pids(*MEMBERS)) == (
        0,
        etcd_pids,
    )


def test_members_keep_running_when_the_master_restarts(
    apache_mesos: ApacheMesos, stand: Stand
) -> None:
    """The new master knows no agent, and the agents register again only after missing its pings."""
    (scheduler,) = stand.schedulers
    etcd_pids = stand.etcd_pids(*MEMBERS)
    apache_mesos.master.restart()
    until(lambda: unreachable_members(scheduler) == list(MEMBERS), "the new master knows no task")
    until(lambda: not unreachable_members(scheduler), "the agents are back")
    # No task has failed, and the etcd processes are the same.
    assert (wait_until_healthy(scheduler)["failed_servers"], stand.etcd_pids(*MEMBERS)) == (
        0,
        etcd_pids,
    )


def test_the_operator_can_declare_members_dead_after_their_agents_shut_down(
    apache_mesos: ApacheMesos, stand: Stand
) -> None:
    """On SIGUSR1, an agent unregisters and kills its executors without reporting that.

    This test must run last, because it destroys the shared cluster.
    """
    (scheduler,) = stand.schedulers

    def declare_dead(*names: str) -> str:
        result = execute(CTL, *scheduler.access, "declare-dead", *names)
        return result.stdout + result.stderr

    assert "etcd-1 is running, according to its agent" in declare_dead("etcd-1")
    for agent in apache_mesos.agents:
        assert agent.process is not None
        agent.process.send_signal(signal.SIGUSR1)
    until(
        lambda: "declare-dead etcd-1 etcd-2 etcd-3" in scheduler.stats()["why"],
        "the status suggests declare-dead",
    )
    until(lambda: "the cluster lost" in declare_dead("-dry-run", *MEMBERS), "no member responds")
    assert scheduler.stats()["phase"] == "degraded"
    assert declare_dead(*MEMBERS) == "cluster mycluster:\ndeclared etcd-1, etcd-2, etcd-3 dead\n"
    assert scheduler.stats()["phase"] == "lost"
