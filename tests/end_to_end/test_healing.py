"""What is lost is replaced: N voters again, all data there, every survivor's process untouched.
A member whose data is there is not lost.

One cluster of five goes through most of it, one thing after the other, as a cluster does in its
life: etcd lets nobody join one whose members were not connected for 5 s, so a new cluster for every
story would mostly wait.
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
from tests.end_to_end.reseeds import QUICK_TO_LOSE, lead, stopped
from tests.end_to_end.schedulers import PROBES
from tests.end_to_end.stand import get, until
from tests.end_to_end.writer import lost_revisions
from tests.support.waiting import LIMIT, TimedOut


@contextmanager
def cluster_with_key(folder: Path, *flags: str, size: int = 3, spare: int = 2) -> Iterator[Cluster]:
    """One that is healthy, with so many spare agents; `flags` are for etcd-mesos-local."""
    flags = (f"-agents={size + spare}", "-member-timeout=10", PROBES, *flags)
    with local_cluster(folder, *flags, size=size) as here:
        here.etcdctl("put", "key", "kept")
        yield here


def oldest(here: Cluster, count: int = 1) -> list[str]:
    """The names of the members that were added first."""
    return list(here.members())[:count]


def heals_without(here: Cluster, *gone: str) -> None:
    """Waits until all is well again without these members, and looks at what survived."""
    here.healthy(without=gone)
    assert here.value("key") == "kept"
    listed = here.etcdctl("member", "list").splitlines()
    assert len(listed) == here.size
    assert all("started" in line and line.endswith("false") for line in listed)


@pytest.fixture(scope="module")
def shared(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    folder = tmp_path_factory.mktemp("five")
    with cluster_with_key(folder, *QUICK_TO_LOSE, size=5, spare=4) as made:
        yield made


@pytest.fixture
def here(shared: Cluster) -> Cluster:
    """The cluster of five, as well as it was left by the story before."""
    heals_without(shared)
    return shared


def test_an_executor_killed(tmp_path: Path) -> None:
    """An etcd that is killed restarts in the same task.

    Where only the executor ends, the member stays: the same one, on its own data, in the same
    place, in another task.  Where the data is gone, too, a fresh name takes another place.  The
    survivors' processes are the same as before."""
    with cluster_with_key(tmp_path, "-member-timeout=60") as here:
        _etcd_restarts_in_place(here, "etcd-1")
        before, others = here.members()["etcd-2"], here.etcds(without=["etcd-2"])
        os.kill(here.executor("etcd-2"), signal.SIGKILL)
        until(lambda: here.members()["etcd-2"]["task"] != before["task"], "it is launched again")
        heals_without(here)
        after = here.members()["etcd-2"]
        same = ("id", "hostname", "clientURL")
        assert [after[key] for key in same] == [before[key] for key in same]
        lead(here, "etcd-3")  # a leader's sandbox is not listed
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
    """The most that a quorum of five survives."""
    gone = oldest(here, 2)
    before = here.etcds(without=gone)
    for name in gone:
        here.destroy(name)
    heals_without(here, *gone)
    assert here.stand.etcds(*before) == before


def test_the_leader_killed_is_replaced(here: Cluster) -> None:
    """The others elect another one first."""
    leader = here.stats()["leader"]
    before = here.etcds(without=[leader])
    here.destroy(leader)
    heals_without(here, leader)
    assert here.stand.etcds(*before) == before


def test_a_member_whose_data_is_destroyed_is_replaced(here: Cluster) -> None:
    """It never starts empty under its old name; and who takes its place joins, though an operator
    has given others an address more."""
    name, other = oldest(here, 2)
    there = here.members()[other]
    urls = f"{there['peerURL']},http://localhost:{there['rpcPort']}"
    here.etcdctl("member", "update", there["id"], f"--peer-urls={urls}")
    pid = here.etcd(name)
    shutil.rmtree(Path(os.readlink(f"/proc/{pid}/cwd")) / "data")
    os.kill(pid, signal.SIGKILL)
    heals_without(here, name)


def test_a_host_that_is_lost_is_replaced_after_the_time_out(here: Cluster) -> None:
    """Agent, executor and etcd end at once, and Mesos takes its time to say so."""
    (name,) = oldest(here)
    here.stand.inject("agent/gone", agent=here.members()[name]["hostname"])
    heals_without(here, name)


def test_a_member_added_by_hand_and_never_started_is_removed(here: Cluster) -> None:
    """It would raise the quorum, and nobody will ever start it."""
    add = ("member", "add", "by-hand", "--peer-urls=http://127.0.0.99:1")
    # etcd refuses while its members have not been connected for 5 s.
    until(lambda: " added to cluster" in _said(here, *add), "the member is added")
    until(lambda: _all_have_started(_said(here, "member", "list")), "it is removed")
    heals_without(here)


def _all_have_started(listed: str) -> bool:
    return ", started," in listed and "unstarted" not in listed


def _said(here: Cluster, *arguments: str) -> str:
    """What etcdctl prints, also where it fails."""
    try:
        return here.etcdctl(*arguments)
    except (TimedOut, pytest.fail.Exception) as error:
        return str(error)


def test_a_member_paused_for_too_long_is_replaced_and_never_let_in_again(here: Cluster) -> None:
    """SIGSTOP for longer than the time-out, then continued."""
    (name,) = oldest(here)
    pid = here.etcd(name)
    os.kill(pid, signal.SIGSTOP)
    try:
        heals_without(here, name)
    finally:
        os.kill(pid, signal.SIGCONT)
    until(lambda: not Path(f"/proc/{pid}").exists(), "the old etcd ends")
    heals_without(here, name)


def test_a_member_out_of_reach_is_replaced_and_killed_when_it_comes_back(here: Cluster) -> None:
    """Its agent was cut off, and comes back with the task, which is never let in again."""
    (name,) = oldest(here)
    before = here.etcds(without=[name])
    agent, pid = here.members()[name]["hostname"], here.etcd(name)
    # Paused, it cannot find out by itself that it was removed, and end.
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
        until(lambda: _is_asked_to_end(pid), "it is asked to end")
    finally:
        os.kill(pid, signal.SIGCONT)
    until(lambda: not Path(f"/proc/{pid}").exists(), "the old etcd ends")
    heals_without(here, name)
    assert here.stand.etcds(*before) == before


def _is_asked_to_end(pid: int) -> bool:
    """Whether SIGTERM waits for the process, which is stopped."""
    status = Path(f"/proc/{pid}/status").read_text()
    pending = next(line for line in status.splitlines() if line.startswith("ShdPnd"))
    return bool(int(pending.split()[1], 16) & 1 << signal.SIGTERM - 1)


def test_a_replacement_killed_while_joining_is_replaced(here: Cluster) -> None:
    """It is taken off the list again, and another one joins elsewhere."""
    (gone,) = oldest(here)
    before = here.etcds(without=[gone])
    here.destroy(gone)
    name, pid = until(lambda: _joining(here), "the replacement starts", 0.005)
    # An executor that stands still starts no etcd, so nobody can promote it before it is killed.
    os.kill(pid, signal.SIGSTOP)
    assert here.members()[name]["role"] == "learner"
    os.kill(pid, signal.SIGKILL)
    heals_without(here, gone, name)
    assert here.stand.etcds(*before) == before


def _joining(here: Cluster) -> tuple[str, int] | None:
    """The member that joins, and its executor once that runs."""
    for member in here.members().values():
        if member["role"] == "learner":
            with suppress(AssertionError):
                return member["name"], here.executor(member["name"])
    return None


def test_a_corrupt_member_is_replaced(here: Cluster) -> None:
    """As etcd's own check would say it; its alarm is disarmed afterwards."""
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
def test_ports_that_somebody_else_took_are_left_to_him(tmp_path: Path) -> None:
    """Those of a member that died, and the first one of the only other agent: others are tried."""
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
        # Two more are in vain on its own data.
        assert here.stats()["launched_servers"] <= 7


@pytest.mark.long
def test_a_majority_whose_ports_are_taken_is_not_reseeded(tmp_path: Path) -> None:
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
    """From here on somebody else has that port."""
    listener = foreign.enter_context(socket.socket())
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    listener.bind((host, port))
    listener.listen()
