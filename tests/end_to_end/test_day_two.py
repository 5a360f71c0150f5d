"""Operators resize, roll out and drain a running cluster while a client writes through the
proxy."""

import re
import signal
from pathlib import Path
from typing import Any

import pytest

from tests.end_to_end.clusters import RealCluster, local_cluster
from tests.end_to_end.commands import CTL, ctl, execute
from tests.end_to_end.credentials import token_flag
from tests.end_to_end.killing import kill_scheduler_at_each_step
from tests.end_to_end.operators import (
    assert_writes_continue,
    broken_etcd,
    drain,
    drained_agents,
    executor_with_new_hash,
    maintenance_responses,
    schedule_maintenance,
)
from tests.end_to_end.proxies import running_proxy
from tests.end_to_end.schedulers import (
    OLD_VERSION,
    VERSION,
    listed_voters,
    member_names,
    running_stand,
    wait_until_healthy,
)
from tests.end_to_end.stand import until
from tests.end_to_end.writer import Writer
from tests.support import real_mesos
from tests.support.real_etcd import REQUEST_TIMEOUT, binary


def last_line(output: str) -> str:
    return output.strip().splitlines()[-1]


@pytest.mark.long
def test_planned_removals_and_a_defragmentation_fail_no_write(tmp_path: Path) -> None:
    """A proxy with -front=tcp moves its clients off a member before that member is affected.

    The test transfers no leadership on purpose, because etcd drops the writes that arrive
    meanwhile.
    """
    with (
        local_cluster(tmp_path, "-agents=4") as cluster,
        running_proxy(cluster.stand.master, VERSION, "-front=tcp") as proxy,
    ):
        proxy.put("key", "ready")
        follower = next(m["name"] for m in cluster.stats()["members"] if not m["leader"])
        with Writer([proxy.url], rate=100, threads=6, timeout=REQUEST_TIMEOUT) as writer:
            cluster.ctl("replace", follower, "-wait")
            cluster.ctl("defrag")
            cluster.ctl("resize", "1", "-wait")
            writer.wait_for(100)
        assert writer.failures == []


@pytest.mark.long
def test_resizing_and_replacing_the_leader_lose_no_write(tmp_path: Path) -> None:
    """A new scheduler with the old -cluster-size does not undo the resize."""
    token = token_flag(tmp_path)
    with running_stand(tmp_path, "-agents=6") as stand:
        first = stand.start_scheduler(token, "-cluster-size=3")
        wait_until_healthy(first)
        with (
            running_proxy(stand.master, VERSION, "-cluster-name=mycluster") as proxy,
            assert_writes_continue(proxy),
        ):
            assert last_line(first.ctl("resize", "5", "-wait")) == "there are 5 members"
            leader = first.stats()["leader"]
            assert last_line(first.ctl("replace", leader, "-wait")) == f"{leader} has been replaced"
            assert len(member_names(first)) == 5
            first.kill()
            second = stand.start_scheduler(token, "-cluster-size=3")
            assert len(wait_until_healthy(second)["members"]) == 5
            assert last_line(second.ctl("resize", "3", "-wait")) == "there are 3 members"
            assert listed_voters(stand, second) == sorted(member_names(second))


@pytest.mark.long
@pytest.mark.timeout(900)
def test_a_rollout_upgrades_etcd_in_place_despite_scheduler_kills(tmp_path: Path) -> None:
    """Members restart with their data and the new options, but only after `rollout start`."""
    token = token_flag(tmp_path)
    with running_stand(tmp_path) as stand:
        first = stand.start_scheduler(token, f"-etcd-bin={binary(OLD_VERSION)}")
        before = wait_until_healthy(first)["members"]
        with (
            running_proxy(stand.master, VERSION, "-cluster-name=mycluster") as proxy,
            assert_writes_continue(proxy),
        ):
            first.daemon.end(signal.SIGTERM)
            # This scheduler has the newer etcd (VERSION), which is the tests' default.
            cluster = RealCluster(stand).start()
            cluster.ctl("config", "set", "etcd-option=snapshot-count=5000")
            assert [member["version"] for member in cluster.wait_until_healthy()["members"]] == [
                OLD_VERSION
            ] * 3
            assert f"etcd {OLD_VERSION}" in last_line(cluster.ctl("rollout", "status"))
            cluster.ctl("rollout", "start")
            cluster.ctl("rollout", "pause")
            cluster.ctl("rollout", "resume")
            kill_scheduler_at_each_step(cluster, lambda record: not record["rollout"])
            after = cluster.wait_until_healthy()["members"]
            assert [member["version"] for member in after] == [VERSION] * 3
            assert [member["id"] for member in after] == [member["id"] for member in before]


@pytest.mark.long
def test_a_rollout_can_be_undone_midway_and_a_later_rollout_completes(tmp_path: Path) -> None:
    """The upgraded member returns to the old etcd, which -artifact-dir has kept.

    The second rollout changes etcd, the CPU limit and the executor in place, and moves a member off
    an agent that a new constraint excludes.
    """
    flags = (token_flag(tmp_path), f"-artifact-dir={tmp_path}/programs")
    with running_stand(tmp_path) as stand:
        first = stand.start_scheduler(*flags, f"-etcd-bin={binary(OLD_VERSION)}")
        before = wait_until_healthy(first)["members"]
        # `given` is what a task was launched with.  `executor` identifies the old executor.
        excluded, executor = before[0], stand.last_tasks()[0]["given"]["executor"]

        def versions() -> list[str]:
            return sorted(
                member["version"] for member in wait_until_healthy(stand.schedulers[-1])["members"]
            )

        with (
            running_proxy(stand.master, VERSION, "-cluster-name=mycluster") as proxy,
            assert_writes_continue(proxy),
        ):
            first.daemon.end(signal.SIGTERM)
            # Without -etcd-bin, the scheduler has the newer etcd (VERSION).
            second = stand.start_scheduler(*flags)
            wait_until_healthy(second)
            second.ctl("rollout", "start")
            # The next member restarts only after all members have been healthy for ten seconds.
            until(
                lambda: versions() == [OLD_VERSION, OLD_VERSION, VERSION],
                "one member has the new etcd",
            )
            outcome = last_line(second.ctl("rollout", "undo", "-wait"))
            assert outcome == "all members have been rolled back"
            assert versions() == [OLD_VERSION] * 3

            second.daemon.end(signal.SIGTERM)
            new_executor = f"-executor-bin={executor_with_new_hash(tmp_path)}"
            third = stand.start_scheduler(*flags, new_executor)
            wait_until_healthy(third)
            constraint = f"constraints=hostname:UNLIKE:{re.escape(excluded['hostname'])}"
            third.ctl("config", "set", "sandbox-cpu-limit=0.5", constraint)
            third.ctl("rollout", "start", "-wait")
            after = wait_until_healthy(third)["members"]
            assert versions() == [VERSION] * 3
            assert excluded["hostname"] not in [member["hostname"] for member in after]
            # Two members were updated in place, and the one on the excluded agent was replaced.
            assert (
                len({member["id"] for member in before} & {member["id"] for member in after}) == 2
            )
            launch_configs = [task["given"] for task in stand.last_tasks()]
            assert {config["cpus"] for config in launch_configs} == {"0.5"}
            assert executor not in [config["executor"] for config in launch_configs]
            with pytest.raises(AssertionError, match="there is no rollout"):
                third.ctl("rollout", "undo")


@pytest.mark.long
@real_mesos.needed
def test_a_member_leaves_a_machine_before_its_maintenance(tmp_path: Path) -> None:
    """The scheduler accepts the maintenance once a replacement serves on another machine."""
    with running_stand(tmp_path, "-mesos=real") as stand:
        scheduler = stand.start_scheduler()
        moved = next(m for m in wait_until_healthy(scheduler)["members"] if m["leader"])
        machine = {"hostname": moved["hostname"], "ip": moved["host"]}
        with (
            running_proxy(stand.master, VERSION, "-cluster-name=mycluster") as proxy,
            assert_writes_continue(proxy),
        ):
            check_machine = ("clusters", f"-master={stand.master}", f"-machine={moved['hostname']}")
            assert "is not free" in ctl(*check_machine, status=1)
            schedule_maintenance(stand.master, machine)
            until(
                lambda: maintenance_responses(stand.master) == ["ACCEPT"], "the machine may go down"
            )
            members = wait_until_healthy(scheduler)["members"]
            assert len(members) == 3
            assert moved["host"] not in [member["host"] for member in members]
            until(
                lambda: execute(CTL, *check_machine).returncode == 0,
                "the machine is free",
                pause=1.0,
            )


@real_mesos.needed
def test_a_member_on_a_draining_agent_serves_until_it_is_replaced(tmp_path: Path) -> None:
    """The drained member is the leader.

    While the scheduler is paused, DRAIN_AGENT stops no member.
    """
    with running_stand(tmp_path, "-mesos=real") as stand:
        scheduler = stand.start_scheduler(token_flag(tmp_path))
        moved = next(m for m in wait_until_healthy(scheduler)["members"] if m["leader"])

        def drained_member() -> dict[str, Any]:
            members = scheduler.stats()["members"]
            return next((m for m in members if m["name"] == moved["name"]), {})

        with (
            running_proxy(stand.master, VERSION, "-cluster-name=mycluster") as proxy,
            assert_writes_continue(proxy),
        ):
            scheduler.ctl("pause", "-wait")
            drain(stand.master, moved["slaveID"])
            until(lambda: drained_member()["leaving"] == "drain", "the member is leaving")
            assert (drained_member()["task"], drained_member()["leader"]) == (moved["task"], True)
            scheduler.ctl("resume")
            until(
                lambda: drained_agents(stand.master) == [moved["slaveID"]], "the agent is drained"
            )
            assert len(wait_until_healthy(scheduler)["members"]) == 3
            assert drained_member() == {}


@real_mesos.needed
@pytest.mark.long
def test_a_rollout_stops_when_the_new_etcd_does_not_start(tmp_path: Path) -> None:
    """The first member returns to its previous etcd, and the other members are not changed."""
    flags = (token_flag(tmp_path), f"-artifact-dir={tmp_path}/programs")
    with running_stand(tmp_path, "-mesos=real") as stand:
        first = stand.start_scheduler(*flags)
        before = wait_until_healthy(first)["members"]
        launch_configs = [task["given"] for task in stand.last_tasks()]
        with (
            running_proxy(stand.master, VERSION, "-cluster-name=mycluster") as proxy,
            assert_writes_continue(proxy),
        ):
            first.daemon.end(signal.SIGTERM)
            # This etcd prints its version, but fails to start with the message "out of order".
            second = stand.start_scheduler(*flags, f"-etcd-bin={broken_etcd(tmp_path)}")
            wait_until_healthy(second)
            second.ctl("rollout", "start")
            until(lambda: "rollout_stopped" in second.reasons(), "the rollout stops")
            assert "out of order" in second.stats()["why"]
            assert [member["id"] for member in wait_until_healthy(second)["members"]] == [
                m["id"] for m in before
            ]
            assert [task["given"] for task in stand.last_tasks()] == launch_configs
            outcome = last_line(second.ctl("rollout", "undo", "-wait"))
            assert outcome == "all members have been rolled back"
