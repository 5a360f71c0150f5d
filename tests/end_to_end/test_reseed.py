"""After the loss of a majority, the best survivor seeds a new cluster.

Acknowledged writes may be missing only as the reseed's report says.  In every test, a client writes
until the quorum is lost, and remembers what was acknowledged.
"""

from __future__ import annotations

import time
from contextlib import suppress
from pathlib import Path

import pytest

from tests.end_to_end.clusters import cluster
from tests.end_to_end.commands import ctl
from tests.end_to_end.json_api import call, keys, put
from tests.end_to_end.reseeds import (
    QUICK_RESEED,
    SHORT_AGENT_TIMEOUT,
    TIMEOUT,
    check_reseed_guarantees,
    highest_acknowledged,
    reseed_stage,
    stopped,
    wait_for_reseed,
)
from tests.end_to_end.schedulers import listed_voters, poll_without_pause
from tests.end_to_end.stand import get, processes_below, running, until
from tests.end_to_end.writer import lost_revisions
from tests.support.waiting import LIMIT


@pytest.mark.parametrize("version", ["3.4.23", pytest.param("3.5.30", marks=pytest.mark.long)])
def test_losing_two_of_three_members_reseeds_from_the_survivor(
    tmp_path: Path, version: str
) -> None:
    """The deaths prove the quorum loss, so the reseed starts at once.

    The cluster gets a new ID, the history has the reseed, and the survivor's old data is kept
    aside.
    """
    with cluster(tmp_path, QUICK_RESEED, version=version) as here:
        before = here.stats()
        assert "quorum is not lost" in ctl(
            f"-admin={here.scheduler.admin}", "reseed", "-dry-run=true"
        )
        with here.writing():
            here.destroy("etcd-1", "etcd-2")
        told = wait_for_reseed(here)
        assert (told["member"], told["proven"], told["by_operator"]) == ("etcd-3", True, False)
        # Only newer tools can raise revisions.
        assert told["bump"] >= 10**9 if version != "3.4.23" else told["bump"] == 0
        check_reseed_guarantees(here, told)
        after = here.stats()
        assert after["cluster_id"] != before["cluster_id"]
        assert after["cluster_reseeds"] == 1
        assert f"aside/etcd-3-{told['generation']}" in after["kept"]["etcd-3"]
        assert "reseeded from etcd-3" in here.ctl("events")
        assert get(here.scheduler.admin, "/healthz")[0] == 200


@pytest.mark.long
@pytest.mark.parametrize("version", ["3.4.23", "3.5.30"])
def test_losing_four_of_five_members_reseeds_and_regrows_to_five(
    tmp_path: Path, version: str
) -> None:
    """The cluster keeps the survivor's data, and the writes that arrive while it regrows."""
    with cluster(tmp_path, QUICK_RESEED, size=5, version=version) as here:
        gone = ["etcd-1", "etcd-2", "etcd-4", "etcd-5"]
        with here.writing():
            here.destroy(*gone)
            told = wait_for_reseed(here)
            assert (told["member"], told["proven"]) == ("etcd-3", True)
            said = here.healthy()
        check_reseed_guarantees(here, told)
        assert said["cluster_reseeds"] == 1
        assert len(said["members"]) == 5
        assert not set(gone) & set(here.members())
        assert listed_voters(here.stand, here.scheduler) == sorted(here.members())


@pytest.mark.long
def test_a_reseed_works_from_a_survivor_that_was_restarted_without_quorum(tmp_path: Path) -> None:
    """The survivor serves no client, so it gives no live snapshot.  Its data is not changed."""
    with cluster(tmp_path, QUICK_RESEED) as here:
        scheduler = here.scheduler.daemon.process.pid
        with here.writing(), stopped(scheduler):
            here.destroy("etcd-1", "etcd-2")
            first = here.etcd("etcd-3")
            here.kill_etcds("etcd-3")
            until(lambda: here.restarted("etcd-3", first), "restarted in place")
        told = wait_for_reseed(here)
        assert told["member"] == "etcd-3"
        check_reseed_guarantees(here, told)


@pytest.mark.long
def test_a_reseed_works_from_a_survivor_whose_database_is_full(tmp_path: Path) -> None:
    """With NOSPACE, the survivor rejects writes but still gives a snapshot.

    The new cluster inherits the alarm, which the operator must disarm.
    """
    with cluster(tmp_path, QUICK_RESEED, "-etcd-option=quota-backend-bytes=2000000") as here:
        with here.writing():
            fill(here.urls["etcd-3"])
        until(lambda: any(f["name"] == "nospace" for f in here.stats()["findings"]), "it is found")
        here.destroy("etcd-1", "etcd-2")
        told = wait_for_reseed(here)
        url = here.members()["etcd-3"]["clientURL"]
        with pytest.raises(OSError, match="space exceeded"):
            put(url, "more", "than there is")
        until(lambda: "NOSPACE" in get(here.scheduler.admin, "/healthz")[1], "it is said")
        make_room(url)
        check_reseed_guarantees(here, told)


def fill(client_url: str) -> None:
    """Write until etcd rejects a write."""
    with suppress(ConnectionError):
        for _ in range(100):
            put(client_url, "big", "x" * 100_000)
        raise AssertionError("the store takes everything")


def make_room(client_url: str) -> None:
    """Defragment and disarm all alarms.  The revision bump has already compacted the history."""
    call(client_url, "/v3/maintenance/defragment", {})
    for alarm in call(client_url, "/v3/maintenance/alarm", {}).get("alarms", ()):
        call(client_url, "/v3/maintenance/alarm", {"action": "DEACTIVATE", **alarm})


@pytest.mark.long
def test_a_reseed_uses_a_survivor_with_older_data_only_if_the_operator_names_it(
    tmp_path: Path,
) -> None:
    """The best survivor's disk is unwritable.  Writes that only it had are reported as missing."""
    with cluster(tmp_path, QUICK_RESEED, size=5) as here:
        (here.sandbox("etcd-4") / "reseed").write_text("where a folder has to be")
        with here.writing("etcd-1", "etcd-2", "etcd-3", "etcd-4") as writer:
            # The others keep a quorum without etcd-5, which is suspended until it is held.
            with stopped(here.etcd("etcd-5")):
                least = highest_acknowledged(here) + 20
                until(lambda: here.stats()["highest_revision"] > least, "etcd-5 is behind")
                here.destroy("etcd-1", "etcd-2", "etcd-3")
                writer.stop()
                until(lambda: "etcd-4 has revision" in here.stats()["why"], "the gate refuses")
        assert here.stats()["cluster_reseeds"] == 0
        here.ctl("reseed", "-member=etcd-5", "-yes")
        told = wait_for_reseed(here)
        assert told["member"] == "etcd-5"
        assert "etcd-4 could not be copied" in here.ctl("events")
        assert check_reseed_guarantees(here, told)
        assert told["highest_revision"] > told["revision"]
        until(lambda: "etcd-4" not in here.members(), "etcd-4 is of the past")


def test_a_reseed_is_cancelled_if_the_unreachable_majority_reconnects_in_time(
    tmp_path: Path,
) -> None:
    """The holds are released, and the same members serve the same cluster again."""
    with cluster(tmp_path, QUICK_RESEED, size=5, mesos=SHORT_AGENT_TIMEOUT) as here:
        before, lost = here.members(), ["etcd-1", "etcd-2", "etcd-3"]
        agents = [before[name]["hostname"] for name in lost]
        away = [here.etcd(name) for name in lost]
        held = here.etcd("etcd-5")
        with here.writing() as writer:
            # While its executor is suspended, etcd-4 cannot confirm the hold.
            with stopped(here.etcd("etcd-4"), here.executor("etcd-4")):
                with stopped(*away):
                    for agent in agents:
                        here.stand.inject("agent/lose", agent=agent)
                    until(lambda: not running(held), "etcd-5 is held", 0.01)
                    writer.stop()
                    assert reseed_stage(here) == "holding"
                for agent in agents:
                    here.stand.inject("agent/return", agent=agent)
                poll_without_pause(
                    lambda: reseed_stage(here) in ("releasing", ""), "the hold is released"
                )
        here.healthy()
        assert here.stats()["cluster_reseeds"] == 0
        kept = [(m["name"], m["id"], m["task"]) for m in here.members().values()]
        assert kept == [(m["name"], m["id"], m["task"]) for m in before.values()]
        assert lost_revisions(here.writers, here.urls["etcd-5"]) == []


@pytest.mark.long
def test_an_unreachable_majority_that_returns_after_a_reseed_is_stopped(tmp_path: Path) -> None:
    """The reseed starts after the timeout, once Mesos has marked the agents unreachable.

    No later write to the old members reaches the new cluster.
    """
    with cluster(tmp_path, QUICK_RESEED, mesos=SHORT_AGENT_TIMEOUT) as here:
        hosts = {name: here.members()[name]["hostname"] for name in ("etcd-1", "etcd-2")}
        etcds = [here.etcd(name) for name in hosts]
        with here.writing() as writer:
            with stopped(*etcds, *(here.executor(name) for name in hosts)):
                began = time.monotonic()
                # One host is cut off, and the other is suspended.
                here.stand.inject("agent/lose", agent=hosts["etcd-1"])
                here.stand.inject("agent/pause", agent=hosts["etcd-2"])
                writer.stop()
                told = wait_for_reseed(here)
                assert time.monotonic() - began >= TIMEOUT
                assert not told["proven"]
                assert "A second cluster may have served" in told["text"]
            with here.writing(*hosts, name="old") as at_the_old_one:
                for agent in hosts.values():
                    here.stand.inject("agent/return", agent=agent)
                until(lambda: not any(map(running, etcds)), "the old members are stopped")
        assert not set(hosts) & set(here.members())
        here.writers.remove(at_the_old_one)
        check_reseed_guarantees(here, told)
        url = here.members()["etcd-3"]["clientURL"]
        assert keys(url, at_the_old_one.prefix) == {}


def test_a_cluster_is_lost_only_when_all_its_data_is_gone(tmp_path: Path) -> None:
    """Killed etcds restart in place, and killed executors restart in new tasks with their data.

    Only the loss of all disks makes the cluster `lost`, and no empty cluster is bootstrapped.
    """
    with cluster(tmp_path, f"-reseed-timeout={LIMIT:g}") as here:
        before = here.stats()
        with here.writing():
            here.kill_etcds("etcd-1", "etcd-2", "etcd-3")
            # The outage may end before the next poll, so look for it in the events.
            until(lambda: "healthy -> degraded" in here.ctl("events"), "it is noticed")
            here.healthy()
            here.kill_executors("etcd-1", "etcd-2", "etcd-3")
            until(lambda: "etcd-3-2 on agent" in here.ctl("events"), "all are launched again")
            here.healthy()
        after = here.stats()
        assert (after["cluster_id"], after["cluster_reseeds"]) == (before["cluster_id"], 0)
        assert lost_revisions(here.writers, after["members"][0]["clientURL"]) == []
        here.destroy(*here.members())
        until(lambda: here.stats()["phase"] == "lost", "lost")
        time.sleep(2.0)
        assert here.stats()["phase"] == "lost"
        assert sorted(here.about("data_gone")) == sorted(here.members())
        assert here.stats()["generation"] == before["generation"]
        assert not [line for line in processes_below(tmp_path) if "--name=etcd-" in line]
