"""Operations complete and lose no write, although the scheduler is killed at every step."""

import re
import signal
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from tests.end_to_end.clusters import RealCluster, running_cluster
from tests.end_to_end.killing import kill_scheduler_at_each_step
from tests.end_to_end.operators import (
    assert_writes_continue,
    drain,
    drained_agents,
    executor_with_new_hash,
    maintenance_responses,
    schedule_maintenance,
)
from tests.end_to_end.proxies import running_proxy
from tests.end_to_end.schedulers import VERSION
from tests.end_to_end.stand import until
from tests.support import real_mesos

# Some of these tests start a dozen schedulers, one after the other.
pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]


@contextmanager
def cluster_under_load(tmp_path: Path) -> Iterator[RealCluster]:
    """Start three members on five agents of Apache Mesos, and a client that writes to them."""
    with (
        running_cluster(tmp_path, mesos=("-mesos=real",)) as cluster,
        running_proxy(cluster.stand.master, VERSION, "-cluster-name=mycluster") as proxy,
        assert_writes_continue(proxy),
    ):
        yield cluster


def restart_with_flags(cluster: RealCluster, *flags: str) -> None:
    """Restart the scheduler with these flags, which all later ones get too, and store them."""
    cluster.scheduler.daemon.end(signal.SIGTERM)
    cluster.flags += flags
    cluster.start().ctl("config", "reset")


def kill_schedulers_until(
    cluster: RealCluster, is_done: Callable[[Any], bool]
) -> list[dict[str, Any]]:
    """Kill the scheduler at each step until `is_done(record)`, and return the healthy members."""
    kill_scheduler_at_each_step(cluster, is_done)
    return cluster.wait_until_healthy()["members"]


def leader(cluster: RealCluster) -> dict[str, Any]:
    return next(member for member in cluster.scheduler.stats()["members"] if member["leader"])


def voters(record: Any) -> list[str]:
    """Return the voters' names, or [] while any member is joining or leaving."""
    members = record["members"]
    settled = all(member["step"] == "voter" and not member["leaving"] for member in members)
    return [member["name"] for member in members] if settled else []


@real_mesos.needed
def test_a_resize_completes_despite_scheduler_kills(tmp_path: Path) -> None:
    """Three members grow to five, and the scheduler is killed whenever a member makes progress.

    `cluster_under_load` asserts that a client keeps writing and loses no write.
    """
    with cluster_under_load(tmp_path) as cluster:
        cluster.ctl("resize", "5")
        assert len(kill_schedulers_until(cluster, lambda record: len(voters(record)) == 5)) == 5
        cluster.ctl("resize", "3", "-wait")


@real_mesos.needed
def test_the_leader_is_replaced_despite_scheduler_kills(tmp_path: Path) -> None:
    """The scheduler is killed whenever a member makes progress, until three other members vote.

    `cluster_under_load` asserts that a client keeps writing and loses no write.
    """
    with cluster_under_load(tmp_path) as cluster:
        former = leader(cluster)["name"]
        cluster.ctl("replace", former)
        members = kill_schedulers_until(
            cluster, lambda record: len(set(voters(record)) - {former}) == 3
        )
        assert former not in [member["name"] for member in members]


@real_mesos.needed
def test_an_agent_is_drained_despite_scheduler_kills(tmp_path: Path) -> None:
    """The scheduler is killed whenever a member makes progress, until no member is on the agent.

    `cluster_under_load` asserts that a client keeps writing and loses no write.
    """
    with cluster_under_load(tmp_path) as cluster:
        agent = leader(cluster)["slaveID"]
        drain(cluster.stand.master, agent)
        members = kill_schedulers_until(
            cluster, lambda record: agent not in [m["agent_id"] for m in record["members"]]
        )
        assert len(members) == 3
        until(lambda: drained_agents(cluster.stand.master) == [agent], "the agent is drained")


@real_mesos.needed
def test_a_machine_is_freed_for_maintenance_despite_scheduler_kills(tmp_path: Path) -> None:
    """The scheduler is killed whenever a member makes progress, until the machine has no member.

    The scheduler then accepts Mesos' inverse offer for the maintenance.
    """
    with cluster_under_load(tmp_path) as cluster:
        moved = leader(cluster)
        machine = {"hostname": moved["hostname"], "ip": moved["host"]}
        schedule_maintenance(cluster.stand.master, machine)
        members = kill_schedulers_until(
            cluster, lambda record: moved["host"] not in [m["host"] for m in record["members"]]
        )
        assert len(members) == 3
        until(
            lambda: maintenance_responses(cluster.stand.master) == ["ACCEPT"],
            "the machine may go down",
        )


@real_mesos.needed
def test_new_resources_and_constraints_roll_out_despite_scheduler_kills(tmp_path: Path) -> None:
    """The scheduler is killed whenever a member makes progress, until the rollout is complete.

    A task's `given` holds the settings with which it was launched.
    """
    with cluster_under_load(tmp_path) as cluster:
        excluded_host = leader(cluster)["hostname"]
        restart_with_flags(
            cluster,
            "-sandbox-cpu-limit=0.5",
            f"-executor-bin={executor_with_new_hash(cluster.folder)}",
            f"-constraints=hostname:UNLIKE:{re.escape(excluded_host)}",
        )
        cluster.ctl("rollout", "start")
        members = kill_schedulers_until(cluster, lambda record: not record["rollout"])
        assert excluded_host not in [member["hostname"] for member in members]
        assert {task["given"]["cpus"] for task in cluster.stand.last_tasks()} == {"0.5"}


@real_mesos.needed
def test_a_rollout_is_undone_despite_scheduler_kills(tmp_path: Path) -> None:
    """The rollout of a new CPU limit is undone after it has changed one member.

    The scheduler is then killed whenever a member makes progress, until the undo is complete.
    """
    with cluster_under_load(tmp_path) as cluster:

        def cpus() -> list[str]:
            return sorted(task["given"]["cpus"] for task in cluster.stand.last_tasks())

        original_cpus = cpus()
        restart_with_flags(cluster, "-sandbox-cpu-limit=0.5")
        cluster.ctl("rollout", "start")
        until(lambda: "0.5" in cpus(), "one member is changed")
        cluster.ctl("rollout", "undo")
        kill_schedulers_until(cluster, lambda record: bool(record["rollout"]["stopped"]))
        assert cpus() == original_cpus


@real_mesos.needed
def test_pausing_the_scheduler_during_a_resize_adds_no_further_members_until_resumed(
    tmp_path: Path,
) -> None:

    def members() -> list[dict[str, Any]]:
        saved_members: list[dict[str, Any]] = cluster.stand.record()["members"]
        return saved_members

    with cluster_under_load(tmp_path) as cluster:
        cluster.ctl("resize", "5")
        until(
            lambda: "joining" in [member["step"] for member in members()],
            "a member joins",
            pause=0.0,
        )
        cluster.ctl("pause")
        count_at_pause = len(members())
        # Kill schedulers until no member is joining or leaving.  `voters` is empty before that.
        kill_scheduler_at_each_step(cluster, voters, min_kills=0)
        until(lambda: cluster.stats()["phase"] == "paused", "the scheduler is paused")
        assert len(voters(cluster.stand.record())) <= count_at_pause
        cluster.ctl("resume")
        until(lambda: len(voters(cluster.stand.record())) == 5, "there are five members")
