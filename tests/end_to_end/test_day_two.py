"""Operators resize, roll out and drain a running cluster while a client writes through the
proxy."""

from __future__ import annotations

import re
import signal
from pathlib import Path
from typing import Any

import pytest

from tests.end_to_end.clusters import Cluster, local_cluster
from tests.end_to_end.commands import CTL, ctl, execute
from tests.end_to_end.credentials import token_flag
from tests.end_to_end.killing import kill_scheduler_at_each_step
from tests.end_to_end.operators import (
    another_executor,
    answers_to_maintenance,
    broken_etcd,
    drain,
    drained,
    schedule_maintenance,
    writing,
)
from tests.end_to_end.proxies import proxy
from tests.end_to_end.schedulers import OLD, VERSION, healthy, listed_voters, names, stand
from tests.end_to_end.stand import until
from tests.end_to_end.writer import Writer
from tests.support import real_mesos
from tests.support.real_etcd import PATIENCE, binary


def last_line(output: str) -> str:
    return output.strip().splitlines()[-1]


@pytest.mark.long
def test_planned_removals_and_a_defragmentation_fail_no_write(tmp_path: Path) -> None:
    """The tcp front moves its clients first.  A leader transfer is left out, as etcd drops the
    writes that arrive during it."""
    with (
        local_cluster(tmp_path, "-agents=4") as here,
        proxy(here.stand.master, VERSION, "-front=tcp") as through,
    ):
        through.put("key", "ready")
        follower = next(m["name"] for m in here.stats()["members"] if not m["leader"])
        with Writer([through.url], rate=100, threads=6, timeout=PATIENCE) as writer:
            here.ctl("replace", follower, "-wait")
            here.ctl("defrag")
            here.ctl("resize", "1", "-wait")
            writer.wait_for(100)
        assert writer.failures == []


@pytest.mark.long
def test_resizing_and_replacing_the_leader_lose_no_write(tmp_path: Path) -> None:
    """A new scheduler with the old -cluster-size does not undo the resize."""
    given = token_flag(tmp_path)
    with stand(tmp_path, "-agents=6") as here:
        first = here.scheduler(given, "-cluster-size=3")
        healthy(first)
        with (
            proxy(here.master, VERSION, "-cluster-name=mycluster") as through,
            writing(through),
        ):
            assert last_line(first.ctl("resize", "5", "-wait")) == "there are 5 members"
            leader = first.stats()["leader"]
            assert last_line(first.ctl("replace", leader, "-wait")) == f"{leader} has been replaced"
            assert len(names(first)) == 5
            first.kill()
            second = here.scheduler(given, "-cluster-size=3")
            assert len(healthy(second)["members"]) == 5
            assert last_line(second.ctl("resize", "3", "-wait")) == "there are 3 members"
            assert listed_voters(here, second) == sorted(names(second))


@pytest.mark.long
@pytest.mark.timeout(900)
def test_a_rollout_upgrades_etcd_in_place_despite_scheduler_kills(tmp_path: Path) -> None:
    """Members restart with their data and the new options, but only after `rollout start`."""
    given = token_flag(tmp_path)
    with stand(tmp_path) as here:
        first = here.scheduler(given, f"-etcd-bin={binary(OLD)}")
        before = healthy(first)["members"]
        with (
            proxy(here.master, VERSION, "-cluster-name=mycluster") as through,
            writing(through),
        ):
            first.daemon.end(signal.SIGTERM)
            second = Cluster(here, "-etcd-option=snapshot-count=5000").start()
            assert [one["version"] for one in second.healthy()["members"]] == [OLD] * 3
            assert f"etcd {OLD}" in last_line(second.ctl("rollout", "status"))
            second.ctl("rollout", "start")
            second.ctl("rollout", "pause")
            second.ctl("rollout", "resume")
            kill_scheduler_at_each_step(second, lambda now: not now["rollout"])
            after = second.healthy()["members"]
            assert [one["version"] for one in after] == [VERSION] * 3
            assert [one["id"] for one in after] == [one["id"] for one in before]


@pytest.mark.long
def test_a_rollout_can_be_undone_midway_and_a_later_rollout_completes(tmp_path: Path) -> None:
    """The upgraded member returns to the old etcd, which -artifact-dir has kept.

    The second rollout changes etcd, the CPU limit and the executor in place, and moves a member off
    an agent that a new constraint excludes.
    """
    given = (token_flag(tmp_path), f"-artifact-dir={tmp_path}/programs")
    with stand(tmp_path) as here:
        first = here.scheduler(*given, f"-etcd-bin={binary(OLD)}")
        before = healthy(first)["members"]
        barred, executor = before[0], here.last_tasks()[0]["given"]["executor"]

        def versions() -> list[str]:
            return sorted(one["version"] for one in healthy(here.started[-1])["members"])

        with (
            proxy(here.master, VERSION, "-cluster-name=mycluster") as through,
            writing(through),
        ):
            first.daemon.end(signal.SIGTERM)
            second = here.scheduler(*given)
            healthy(second)
            second.ctl("rollout", "start")
            # The next member restarts only after all members have been healthy for ten seconds.
            until(lambda: versions() == [OLD, OLD, VERSION], "one member has the new etcd")
            said = last_line(second.ctl("rollout", "undo", "-wait"))
            assert said == "all members have been rolled back"
            assert versions() == [OLD] * 3

            second.daemon.end(signal.SIGTERM)
            third = here.scheduler(
                *given,
                "-sandbox-cpu-limit=0.5",
                f"-executor-bin={another_executor(tmp_path)}",
                f"-constraints=hostname:UNLIKE:{re.escape(barred['hostname'])}",
            )
            healthy(third)
            third.ctl("rollout", "start", "-wait")
            after = healthy(third)["members"]
            assert versions() == [VERSION] * 3
            assert barred["hostname"] not in [one["hostname"] for one in after]
            assert len({one["id"] for one in before} & {one["id"] for one in after}) == 2
            now = [one["given"] for one in here.last_tasks()]
            assert {one["cpus"] for one in now} == {"0.5"}
            assert executor not in [one["executor"] for one in now]
            with pytest.raises(AssertionError, match="there is no rollout"):
                third.ctl("rollout", "undo")


@pytest.mark.long
@real_mesos.needed
def test_a_member_leaves_a_machine_before_its_maintenance(tmp_path: Path) -> None:
    """The scheduler accepts the maintenance once a replacement serves on another machine."""
    with stand(tmp_path, "-mesos=real") as here:
        scheduler = here.scheduler()
        moved = next(m for m in healthy(scheduler)["members"] if m["leader"])
        machine = {"hostname": moved["hostname"], "ip": moved["host"]}
        with (
            proxy(here.master, VERSION, "-cluster-name=mycluster") as through,
            writing(through),
        ):
            check = ("clusters", f"-master={here.master}", f"-machine={moved['hostname']}")
            assert "is not free" in ctl(*check, status=1)
            schedule_maintenance(here.master, machine)
            until(
                lambda: answers_to_maintenance(here.master) == ["ACCEPT"], "the machine may go down"
            )
            members = healthy(scheduler)["members"]
            assert len(members) == 3
            assert moved["host"] not in [member["host"] for member in members]
            until(lambda: execute(CTL, *check).returncode == 0, "the machine is free", pause=1.0)


@real_mesos.needed
def test_a_member_on_a_draining_agent_serves_until_it_is_replaced(tmp_path: Path) -> None:
    """This also holds for the leader.

    While the scheduler is paused, DRAIN_AGENT stops no member.
    """
    with stand(tmp_path, "-mesos=real") as here:
        scheduler = here.scheduler(token_flag(tmp_path))
        moved = next(m for m in healthy(scheduler)["members"] if m["leader"])

        def now() -> dict[str, Any]:
            members = scheduler.stats()["members"]
            return next((m for m in members if m["name"] == moved["name"]), {})

        with (
            proxy(here.master, VERSION, "-cluster-name=mycluster") as through,
            writing(through),
        ):
            scheduler.ctl("pause", "-wait")
            drain(here.master, moved["slaveID"])
            until(lambda: now()["leaving"] == "drain", "the scheduler knows")
            assert (now()["task"], now()["leader"]) == (moved["task"], True)
            scheduler.ctl("resume")
            until(lambda: drained(here.master) == [moved["slaveID"]], "the agent is drained")
            assert len(healthy(scheduler)["members"]) == 3
            assert now() == {}


@real_mesos.needed
@pytest.mark.long
def test_a_rollout_stops_when_the_new_etcd_does_not_start(tmp_path: Path) -> None:
    """The first member returns to its previous etcd, and the other members are not changed."""
    given = (token_flag(tmp_path), f"-artifact-dir={tmp_path}/programs")
    with stand(tmp_path, "-mesos=real") as here:
        first = here.scheduler(*given)
        before = healthy(first)["members"]
        had = [one["given"] for one in here.last_tasks()]
        with (
            proxy(here.master, VERSION, "-cluster-name=mycluster") as through,
            writing(through),
        ):
            first.daemon.end(signal.SIGTERM)
            second = here.scheduler(*given, f"-etcd-bin={broken_etcd(tmp_path)}")
            healthy(second)
            second.ctl("rollout", "start")
            until(lambda: "rollout_stopped" in second.reasons(), "it stops")
            assert "out of order" in second.stats()["why"]
            assert [one["id"] for one in healthy(second)["members"]] == [m["id"] for m in before]
            assert [one["given"] for one in here.last_tasks()] == had
            said = last_line(second.ctl("rollout", "undo", "-wait"))
            assert said == "all members have been rolled back"
