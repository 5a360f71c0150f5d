"""Lost members are replaced without losing data or restarting the surviving members.

A member whose data still exists is restarted instead.

Most tests share one cluster of five.  etcd rejects a new member until the others have been
connected for 5 s, so a new cluster for each test would mostly wait.
"""

from __future__ import annotations

import os
import shutil
import signal
import socket
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest

from tests.end_to_end.clusters import Cluster, cluster, local_cluster
from tests.end_to_end.json_api import call, keys
from tests.end_to_end.reseeds import SHORT_AGENT_TIMEOUT, stopped, transfer_leadership
from tests.end_to_end.schedulers import PROBES
from tests.end_to_end.stand import get, until
from tests.end_to_end.writer import lost_revisions
from tests.support.waiting import LIMIT, TimedOut


@contextmanager
def cluster_with_key(folder: Path, *flags: str, size: int = 3, spare: int = 2) -> Iterator[Cluster]:
    """Start a healthy cluster with one key and `spare` extra agents.  `flags` go to `local`."""
    flags = (f"-agents={size + spare}", "-member-timeout=10", PROBES, *flags)
    with local_cluster(folder, *flags, size=size) as here:
        here.etcdctl("put", "key", "kept")
        yield here


def oldest(here: Cluster, count: int = 1) -> list[str]:
    """Return the names of the `count` members that were added first."""
    return list(here.members())[:count]


def heals_without(here: Cluster, *gone: str) -> None:
    """Wait until the cluster is healthy without `gone`, and check its key and its member list."""
    here.healthy(without=gone)
    assert here.value("key") == "kept"
    listed = here.etcdctl("member", "list").splitlines()
    assert len(listed) == here.size
    assert all("started" in line and line.endswith("false") for line in listed)


@pytest.fixture(scope="module")
def shared(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    folder = tmp_path_factory.mktemp("five")
    with cluster_with_key(folder, *SHORT_AGENT_TIMEOUT, size=5, spare=4) as made:
        yield made


@pytest.fixture
def here(shared: Cluster) -> Cluster:
    """Return the shared cluster of five, once it has recovered from the previous test."""
    heals_without(shared)
    return shared


def test_a_killed_member_restarts_in_place_unless_its_data_is_gone(tmp_path: Path) -> None:
    """A killed etcd restarts in the same task.

    If the executor is killed, the member restarts with its data in a new task on the same agent.
    If the data is gone too, a new member replaces it.  The other members are not restarted.
    """
    with cluster_with_key(tmp_path, "-member-timeout=60") as here:
        _etcd_restarts_in_place(here, "etcd-1")
        before, others = here.members()["etcd-2"], here.etcds(without=["etcd-2"])
        os.kill(here.executor("etcd-2"), signal.SIGKILL)
        until(lambda: here.members()["etcd-2"]["task"] != before["task"], "it is launched again")
        heals_without(here)
        after = here.members()["etcd-2"]
        same = ("id", "hostname", "clientURL")
        assert [after[key] for key in same] == [before[key] for key in same]
        transfer_leadership(here, "etcd-3")  # a leader's sandbox is not listed
        until(lambda: here.healthy()["leader"] == "etcd-3", "the scheduler knows the leader")
        here.destroy("etcd-2")
        heals_without(here, "etcd-2")
        assert here.stand.etcds(*others) == others
        events = get(here.scheduler.admin, "/events")[1]
        assert "the sandbox of etcd-2-2 has no data" in str(events)


def _etcd_restarts_in_place(here: Cluster, name: str) -> None:
    before = {m["name"]: (m["id"], m["task"]) for m in here.members().values()}
    pid = here.etcd(name)
    here.kill_etcds(name)
    until(lambda: here.restarted(name, pid), "there is a new etcd process")
    assert until(lambda: keys(here.urls[name], "key"), "it serves again") == {"key": "kept"}
    assert {m["name"]: (m["id"], m["task"]) for m in here.healthy()["members"]} == before


def test_two_of_five_killed_at_once_are_replaced(here: Cluster) -> None:
    """Two is the most that a cluster of five can lose without losing its quorum."""
    gone = oldest(here, 2)
    before = here.etcds(without=gone)
    for name in gone:
        here.destroy(name)
    heals_without(here, *gone)
    assert here.stand.etcds(*before) == before


def test_a_killed_leader_is_replaced(here: Cluster) -> None:
    """The other members elect a new leader first."""
    leader = here.stats()["leader"]
    before = here.etcds(without=[leader])
    here.destroy(leader)
    heals_without(here, leader)
    assert here.stand.etcds(*before) == before


def test_a_member_whose_data_is_destroyed_is_replaced(here: Cluster) -> None:
    """The member never starts empty under its old name.

    Its replacement joins although an operator has given another member a second peer URL.
    """
    name, other = oldest(here, 2)
    there = here.members()[other]
    urls = f"{there['peerURL']},http://localhost:{there['rpcPort']}"
    here.etcdctl("member", "update", there["id"], f"--peer-urls={urls}")
    pid = here.etcd(name)
    shutil.rmtree(Path(os.readlink(f"/proc/{pid}/cwd")) / "data")
    os.kill(pid, signal.SIGKILL)
    heals_without(here, name)


def test_a_member_on_a_lost_host_is_replaced_after_the_timeout(here: Cluster) -> None:
    """The agent, the executor and etcd stop at once, and Mesos reports that only later."""
    (name,) = oldest(here)
    here.stand.inject("agent/gone", agent=here.members()[name]["hostname"])
    heals_without(here, name)


def test_a_member_added_by_hand_and_never_started_is_removed(here: Cluster) -> None:
    """Such a member would raise the quorum without ever voting."""
    add = ("member", "add", "by-hand", "--peer-urls=http://127.0.0.99:1")
    # etcd refuses while its members have not been connected for 5 s.
    until(lambda: " added to cluster" in _etcdctl_output(here, *add), "the member is added")
    until(lambda: _all_have_started(_etcdctl_output(here, "member", "list")), "it is removed")
    heals_without(here)


def _all_have_started(listed: str) -> bool:
    return ", started," in listed and "unstarted" not in listed


def _etcdctl_output(here: Cluster, *arguments: str) -> str:
    """Return the output of etcdctl, or the error text if it fails."""
    try:
        return here.etcdctl(*arguments)
    except (TimedOut, pytest.fail.Exception) as error:
        return str(error)


def test_a_member_paused_for_too_long_is_replaced_and_never_let_in_again(here: Cluster) -> None:
    """etcd is suspended with SIGSTOP for longer than -member-timeout, and then resumed."""
    (name,) = oldest(here)
    pid = here.etcd(name)
    os.kill(pid, signal.SIGSTOP)
    try:
        heals_without(here, name)
    finally:
        os.kill(pid, signal.SIGCONT)
    until(lambda: not Path(f"/proc/{pid}").exists(), "the old etcd ends")
    heals_without(here, name)


def test_an_unreachable_member_is_replaced_and_killed_when_it_returns(here: Cluster) -> None:
    """Its agent is cut off, and returns with the task still running."""
    (name,) = oldest(here)
    before = here.etcds(without=[name])
    agent, pid = here.members()[name]["hostname"], here.etcd(name)
    # Suspend etcd, or it would notice its removal and exit by itself.
    os.kill(pid, signal.SIGSTOP)
    try:
        here.stand.inject("agent/lose", agent=agent)
        until(
            lambda: here.scheduler.members_with("out_of_reach") == [name],
            "the task is out of reach",
        )
        heals_without(here, name)
        assert Path(f"/proc/{pid}").exists()
        here.stand.inject("agent/return", agent=agent)
        until(lambda: _has_pending_sigterm(pid), "it is asked to end")
    finally:
        os.kill(pid, signal.SIGCONT)
    until(lambda: not Path(f"/proc/{pid}").exists(), "the old etcd ends")
    heals_without(here, name)
    assert here.stand.etcds(*before) == before


def _has_pending_sigterm(pid: int) -> bool:
    """Return whether a SIGTERM is pending for the suspended process."""
    status = Path(f"/proc/{pid}/status").read_text()
    pending = next(line for line in status.splitlines() if line.startswith("ShdPnd"))
    return bool(int(pending.split()[1], 16) & 1 << signal.SIGTERM - 1)


def test_a_replacement_killed_while_joining_is_replaced(here: Cluster) -> None:
    """The learner is removed from the member list, and another member joins."""
    (gone,) = oldest(here)
    before = here.etcds(without=[gone])
    here.destroy(gone)
    name, pid = until(lambda: _joining(here), "the replacement starts", 0.005)
    # A suspended executor starts no etcd, so the learner cannot be promoted before the kill.
    os.kill(pid, signal.SIGSTOP)
    assert here.members()[name]["role"] == "learner"
    os.kill(pid, signal.SIGKILL)
    heals_without(here, gone, name)
    assert here.stand.etcds(*before) == before


def _joining(here: Cluster) -> tuple[str, int] | None:
    """Return the learner's name and its executor's PID, or None if that is not running yet."""
    for member in here.members().values():
        if member["role"] == "learner":
            with suppress(AssertionError):
                return member["name"], here.executor(member["name"])
    return None


def test_a_corrupt_member_is_replaced(here: Cluster) -> None:
    """The test raises CORRUPT as etcd's own check would.  The alarm is disarmed afterwards."""
    (name,) = oldest(here)
    before = here.etcds(without=[name])
    bad = here.members()[name]
    alarm = {"action": "ACTIVATE", "memberID": str(int(bad["id"], 16)), "alarm": "CORRUPT"}
    call(bad["clientURL"], "/v3/maintenance/alarm", alarm, LIMIT)
    heals_without(here, name)
    until(lambda: get(here.scheduler.admin, "/healthz")[0] == 200, "writes are taken again")
    assert here.scheduler.members_with("corrupt") == []
    here.etcdctl("put", "after", "all")
    assert here.stand.etcds(*before) == before


@pytest.mark.long
def test_a_replacement_avoids_ports_that_another_process_holds(tmp_path: Path) -> None:
    """The dead member's peer port and the first port of the only spare agent are both in use."""
    with cluster_with_key(tmp_path, spare=1) as here, ExitStack() as foreign:
        taken = {(m["hostname"], m["rpcPort"]) for m in here.members().values()}
        host, port = min(taken)
        first = port - 100 * (int(host.rpartition(".")[2]) - 11)
        offered = {(f"127.0.0.{11 + n}", first + 100 * n) for n in range(4)}
        (spare,) = offered - taken
        _listen(foreign, *spare)
        dead = here.members()["etcd-2"]
        pid = here.etcd("etcd-2")
        here.destroy("etcd-2")
        until(lambda: not Path(f"/proc/{pid}").exists(), "the old etcd ends", 0)
        _listen(foreign, dead["hostname"], dead["rpcPort"])
        heals_without(here, "etcd-2")
        # This includes two failed attempts to restart the member with its data.
        assert here.stats()["launched_servers"] <= 7


@pytest.mark.long
def test_port_conflicts_do_not_trigger_a_reseed(
    tmp_path: Path,
) -> None:
    """Its data is intact, so the scheduler waits beyond -reseed-timeout, and says why."""
    blocked, timeout = ("etcd-1", "etcd-2"), 15
    with cluster(tmp_path, f"-reseed-timeout={timeout}") as here:
        before, members = here.stats(), here.members()
        with ExitStack() as foreign:
            with here.writing(), stopped(here.scheduler.daemon.process.pid):
                here.kill_executors(*blocked)
                for name in blocked:
                    place = members[name]["host"], members[name]["rpcPort"]
                    until(lambda at=place: _listen(foreign, *at) or True, "the port is free")
            here.wait_for_phase("degraded")
            until(lambda: here.stats()["phase_seconds"] > 2 * timeout, "the timeout has passed")
            until(lambda: here.about("restart_fails"), "the status names the cause")
        assert here.healthy()["cluster_id"] == before["cluster_id"]
        assert lost_revisions(here.writers, *here.endpoints()) == []


def _listen(foreign: ExitStack, host: str, port: int) -> None:
    """Occupy the port, as an unrelated process would, until `foreign` is closed."""
    listener = foreign.enter_context(socket.socket())
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    listener.bind((host, port))
    listener.listen()
