"""Lost members are replaced without losing data or restarting the surviving members.

A member whose data still exists is restarted instead.

Most tests share one cluster of five.  etcd rejects a new member until the others have been
connected for 5 s, so a new cluster for each test would mostly wait.
"""

import os
import shutil
import signal
import socket
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest

from tests.end_to_end.clusters import RealCluster, local_cluster, running_cluster
from tests.end_to_end.json_api import call, keys
from tests.end_to_end.reseeds import SHORT_AGENT_TIMEOUT, suspended, transfer_leadership
from tests.end_to_end.schedulers import FAST_PROBES
from tests.end_to_end.stand import get, until
from tests.end_to_end.writer import lost_revisions
from tests.support.waiting import LIMIT, TimedOut


@contextmanager
def cluster_with_key(
    folder: Path, *flags: str, size: int = 3, spare: int = 2
) -> Iterator[RealCluster]:
    """Start a cluster with one key, sandboxes and `spare` extra agents, by `local_cluster`."""
    flags = (f"-agents={size + spare}", "-volume-size=0", "-member-timeout=10", FAST_PROBES, *flags)
    with local_cluster(folder, *flags, size=size) as cluster:
        cluster.etcdctl("put", "key", "kept")
        yield cluster


def oldest_members(cluster: RealCluster, count: int = 1) -> list[str]:
    """Return the names of the `count` members that were added first."""
    return list(cluster.members())[:count]


def assert_heals_without(cluster: RealCluster, *gone: str) -> None:
    """Wait until the cluster is healthy without `gone`, and check its key and its member list."""
    cluster.wait_until_healthy(without=gone)
    assert cluster.value("key") == "kept"
    listed = cluster.etcdctl("member", "list").splitlines()
    assert len(listed) == cluster.size
    assert all("started" in line and line.endswith("false") for line in listed)


@pytest.fixture(scope="module")
def shared_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RealCluster]:
    folder = tmp_path_factory.mktemp("five")
    with cluster_with_key(folder, *SHORT_AGENT_TIMEOUT, size=5, spare=4) as cluster:
        yield cluster


@pytest.fixture
def cluster(shared_cluster: RealCluster) -> RealCluster:
    """Return the shared cluster of five, once it has recovered from the previous test."""
    assert_heals_without(shared_cluster)
    return shared_cluster


def test_a_killed_member_restarts_in_place_unless_its_data_is_gone(tmp_path: Path) -> None:
    """A killed etcd restarts in the same task.

    If the executor is killed, the member restarts with its data in a new task on the same agent.
    If the data is gone too, a new member replaces it.  The other members are not restarted.
    """
    with cluster_with_key(tmp_path, "-member-timeout=60") as cluster:
        _assert_etcd_restarts_in_place(cluster, "etcd-1")
        before, others = cluster.members()["etcd-2"], cluster.etcd_pids(without=["etcd-2"])
        os.kill(cluster.executor_pid("etcd-2"), signal.SIGKILL)
        until(
            lambda: cluster.members()["etcd-2"]["task"] != before["task"],
            "the member is launched again",
        )
        assert_heals_without(cluster)
        after = cluster.members()["etcd-2"]
        unchanged_fields = ("id", "hostname", "clientURL")
        assert [after[key] for key in unchanged_fields] == [before[key] for key in unchanged_fields]
        transfer_leadership(cluster, "etcd-3")  # a leader's sandbox is not listed
        until(
            lambda: cluster.wait_until_healthy()["leader"] == "etcd-3",
            "the scheduler knows the leader",
        )
        cluster.destroy("etcd-2")
        assert_heals_without(cluster, "etcd-2")
        assert cluster.stand.etcd_pids(*others) == others
        events = get(cluster.scheduler.admin, "/events")[1]
        # etcd-2-2 is the member's second task.
        assert "the sandbox of etcd-2-2 has no data" in str(events)


def _assert_etcd_restarts_in_place(cluster: RealCluster, name: str) -> None:
    before = {m["name"]: (m["id"], m["task"]) for m in cluster.members().values()}
    pid = cluster.etcd_pid(name)
    cluster.kill_etcds(name)
    until(lambda: cluster.has_restarted(name, pid), "there is a new etcd process")
    assert until(lambda: keys(cluster.urls[name], "key"), "the member serves again") == {
        "key": "kept"
    }
    assert {
        m["name"]: (m["id"], m["task"]) for m in cluster.wait_until_healthy()["members"]
    } == before


def test_two_of_five_killed_at_once_are_replaced(cluster: RealCluster) -> None:
    """Two is the most that a cluster of five can lose without losing its quorum.

    The three survivors keep their etcd processes.
    """
    gone = oldest_members(cluster, 2)
    pids = cluster.etcd_pids(without=gone)
    for name in gone:
        cluster.destroy(name)
    assert_heals_without(cluster, *gone)
    assert cluster.stand.etcd_pids(*pids) == pids


def test_a_killed_leader_is_replaced(cluster: RealCluster) -> None:
    """The leader loses its process and its data.  The other members keep their etcd processes."""
    leader = cluster.stats()["leader"]
    pids = cluster.etcd_pids(without=[leader])
    cluster.destroy(leader)
    assert_heals_without(cluster, leader)
    assert cluster.stand.etcd_pids(*pids) == pids


def test_a_member_whose_data_is_destroyed_is_replaced(cluster: RealCluster) -> None:
    """The member never starts empty under its old name.

    Its replacement joins although an operator has given another member a second peer URL.
    """
    name, other = oldest_members(cluster, 2)
    other_member = cluster.members()[other]
    urls = f"{other_member['peerURL']},http://localhost:{other_member['rpcPort']}"
    cluster.etcdctl("member", "update", other_member["id"], f"--peer-urls={urls}")
    pid = cluster.etcd_pid(name)
    shutil.rmtree(Path(os.readlink(f"/proc/{pid}/cwd")) / "data")
    os.kill(pid, signal.SIGKILL)
    assert_heals_without(cluster, name)


def test_a_member_on_a_lost_host_is_replaced_after_the_timeout(cluster: RealCluster) -> None:
    """`agent/gone` stops the agent, the executor and etcd at once, and Mesos reports that later.

    The shared cluster has -member-timeout=10 and spare agents.
    """
    (name,) = oldest_members(cluster)
    cluster.stand.inject("agent/gone", agent=cluster.members()[name]["hostname"])
    assert_heals_without(cluster, name)


def test_a_member_added_by_hand_and_never_started_is_removed(cluster: RealCluster) -> None:
    """A member that never starts would raise the quorum without ever voting."""
    add = ("member", "add", "by-hand", "--peer-urls=http://127.0.0.99:1")
    # etcd refuses while its members have not been connected for 5 s.
    until(lambda: " added to cluster" in _etcdctl_output(cluster, *add), "the member is added")
    until(
        lambda: _all_have_started(_etcdctl_output(cluster, "member", "list")),
        "the member is removed",
    )
    assert_heals_without(cluster)


def _all_have_started(listed: str) -> bool:
    return ", started," in listed and "unstarted" not in listed


def _etcdctl_output(cluster: RealCluster, *arguments: str) -> str:
    """Return the output of etcdctl, or the error text if it fails."""
    try:
        return cluster.etcdctl(*arguments)
    except (TimedOut, pytest.fail.Exception) as error:
        return str(error)


def test_a_member_paused_for_too_long_is_replaced_and_never_let_in_again(
    cluster: RealCluster,
) -> None:
    """etcd is suspended with SIGSTOP for longer than -member-timeout, and then resumed."""
    (name,) = oldest_members(cluster)
    pid = cluster.etcd_pid(name)
    os.kill(pid, signal.SIGSTOP)
    try:
        assert_heals_without(cluster, name)
    finally:
        os.kill(pid, signal.SIGCONT)
    until(lambda: not Path(f"/proc/{pid}").exists(), "the old etcd exits")
    assert_heals_without(cluster, name)


def test_an_unreachable_member_is_replaced_and_killed_when_it_returns(cluster: RealCluster) -> None:
    """`agent/lose` cuts the member's agent off from the master.

    The agent returns after the replacement, with the old task still running.
    """
    (name,) = oldest_members(cluster)
    pids = cluster.etcd_pids(without=[name])
    agent, pid = cluster.members()[name]["hostname"], cluster.etcd_pid(name)
    # Suspend etcd, or it would notice its removal and exit by itself.
    os.kill(pid, signal.SIGSTOP)
    try:
        cluster.stand.inject("agent/lose", agent=agent)
        until(
            lambda: cluster.scheduler.members_with_finding("out_of_reach") == [name],
            "the task is unreachable",
        )
        assert_heals_without(cluster, name)
        assert Path(f"/proc/{pid}").exists()
        cluster.stand.inject("agent/return", agent=agent)
        until(lambda: _has_pending_sigterm(pid), "the old etcd gets SIGTERM")
    finally:
        os.kill(pid, signal.SIGCONT)
    until(lambda: not Path(f"/proc/{pid}").exists(), "the old etcd exits")
    assert_heals_without(cluster, name)
    assert cluster.stand.etcd_pids(*pids) == pids


def _has_pending_sigterm(pid: int) -> bool:
    """Return whether a SIGTERM is pending for the suspended process."""
    status = Path(f"/proc/{pid}/status").read_text()
    pending = next(line for line in status.splitlines() if line.startswith("ShdPnd"))
    return bool(int(pending.split()[1], 16) & 1 << signal.SIGTERM - 1)


def test_a_replacement_killed_while_joining_is_replaced(cluster: RealCluster) -> None:
    """The learner is removed from the member list, and another member joins."""
    (gone,) = oldest_members(cluster)
    pids = cluster.etcd_pids(without=[gone])
    cluster.destroy(gone)
    name, pid = until(lambda: _joining_learner(cluster), "the replacement starts", 0.005)
    # A suspended executor starts no etcd, so the learner cannot be promoted before the kill.
    os.kill(pid, signal.SIGSTOP)
    assert cluster.members()[name]["role"] == "learner"
    os.kill(pid, signal.SIGKILL)
    assert_heals_without(cluster, gone, name)
    assert cluster.stand.etcd_pids(*pids) == pids


def _joining_learner(cluster: RealCluster) -> tuple[str, int] | None:
    """Return the learner's name and its executor's PID, or None if that is not running yet."""
    for member in cluster.members().values():
        if member["role"] == "learner":
            with suppress(AssertionError):
                return member["name"], cluster.executor_pid(member["name"])
    return None


def test_a_corrupt_member_is_replaced(cluster: RealCluster) -> None:
    """The test raises CORRUPT as etcd's own check would.  The alarm is disarmed afterwards."""
    (name,) = oldest_members(cluster)
    pids = cluster.etcd_pids(without=[name])
    bad = cluster.members()[name]
    alarm = {"action": "ACTIVATE", "memberID": str(int(bad["id"], 16)), "alarm": "CORRUPT"}
    call(bad["clientURL"], "/v3/maintenance/alarm", alarm, LIMIT)
    assert_heals_without(cluster, name)
    until(lambda: get(cluster.scheduler.admin, "/healthz")[0] == 200, "writes are accepted again")
    assert cluster.scheduler.members_with_finding("corrupt") == []
    cluster.etcdctl("put", "after", "all")
    assert cluster.stand.etcd_pids(*pids) == pids


@pytest.mark.long
def test_a_replacement_avoids_ports_that_another_process_holds(tmp_path: Path) -> None:
    """The dead member's peer port and the first port of the only spare agent are both in use."""
    with cluster_with_key(tmp_path, spare=1) as cluster, ExitStack() as listeners:
        taken = {(m["hostname"], m["rpcPort"]) for m in cluster.members().values()}
        host, port = min(taken)
        # Agent n is 127.0.0.(11 + n), and its ports start 100 * n above the first agent's.
        first = port - 100 * (int(host.rpartition(".")[2]) - 11)
        offered = {(f"127.0.0.{11 + n}", first + 100 * n) for n in range(4)}
        (spare,) = offered - taken
        _occupy_port(listeners, *spare)
        dead = cluster.members()["etcd-2"]
        pid = cluster.etcd_pid("etcd-2")
        cluster.destroy("etcd-2")
        until(lambda: not Path(f"/proc/{pid}").exists(), "the old etcd exits", 0)
        _occupy_port(listeners, dead["hostname"], dead["rpcPort"])
        assert_heals_without(cluster, "etcd-2")
        # This includes two failed attempts to restart the member with its data.
        assert cluster.stats()["launched_servers"] <= 7


@pytest.mark.long
def test_port_conflicts_do_not_trigger_a_reseed(
    tmp_path: Path,
) -> None:
    """Two of three members cannot restart, because the test occupies their peer ports.

    Their data is intact, so the scheduler waits beyond -reseed-timeout, and says why.
    """
    blocked, timeout = ("etcd-1", "etcd-2"), 15
    with running_cluster(tmp_path, f"-reseed-timeout={timeout}") as cluster:
        before, members = cluster.stats(), cluster.members()
        with ExitStack() as listeners:
            with cluster.writing(), suspended(cluster.scheduler.daemon.process.pid):
                cluster.kill_executors(*blocked)
                for name in blocked:
                    address = members[name]["host"], members[name]["rpcPort"]
                    until(
                        lambda at=address: _occupy_port(listeners, *at) or True, "the port is free"
                    )
            cluster.wait_for_phase("degraded")
            until(lambda: cluster.stats()["phase_seconds"] > 2 * timeout, "the timeout has passed")
            until(
                lambda: cluster.members_with_reason("restart_fails"), "the status names the cause"
            )
        assert cluster.wait_until_healthy()["cluster_id"] == before["cluster_id"]
        assert lost_revisions(cluster.writers, *cluster.endpoints()) == []


def _occupy_port(listeners: ExitStack, host: str, port: int) -> None:
    """Occupy the port, as an unrelated process would, until `listeners` is closed."""
    listener = listeners.enter_context(socket.socket())
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    listener.bind((host, port))
    listener.listen()
