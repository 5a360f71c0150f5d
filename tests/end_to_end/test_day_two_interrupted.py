"""Operations complete and lose no write, although the scheduler is killed at every step."""

from __future__ import annotations

import re
import signal
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from tests.end_to_end.clusters import Cluster, cluster
from tests.end_to_end.killing import kill_scheduler_at_each_step
from tests.end_to_end.operators import (
    another_executor,
    answers_to_maintenance,
    drain,
    drained,
    schedule_maintenance,
    writing,
)
from tests.end_to_end.proxies import proxy
from tests.end_to_end.schedulers import VERSION
from tests.end_to_end.stand import until
from tests.support import real_mesos

# Some of these tests start a dozen schedulers, one after the other.
pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]


@contextmanager
def served(tmp_path: Path) -> Iterator[Cluster]:
    """Start three members on five agents of Apache Mesos, and a client that writes to them."""
    with (
        cluster(tmp_path, mesos=("-mesos=real",)) as here,
        proxy(here.stand.master, VERSION, "-cluster-name=mycluster") as through,
        writing(through),
    ):
        yield here


def add_flags(here: Cluster, *flags: str) -> None:
    """Restart the scheduler with these flags, which all later ones get too."""
    here.scheduler.daemon.end(signal.SIGTERM)
    here.flags += flags
    here.start()


def final_members(here: Cluster, done: Callable[[Any], bool]) -> list[dict[str, Any]]:
    kill_scheduler_at_each_step(here, done)
    return here.healthy()["members"]


def leader(here: Cluster) -> dict[str, Any]:
    return next(one for one in here.scheduler.stats()["members"] if one["leader"])


def voters(record: Any) -> list[str]:
    """Return the voters' names, or [] while any member is joining or leaving."""
    members = record["members"]
    settled = all(one["step"] == "voter" and not one["leaving"] for one in members)
    return [one["name"] for one in members] if settled else []


@real_mesos.needed
def test_a_resize_completes_despite_scheduler_kills(tmp_path: Path) -> None:
    with served(tmp_path) as here:
        here.ctl("resize", "5")
        assert len(final_members(here, lambda record: len(voters(record)) == 5)) == 5
        here.ctl("resize", "3", "-wait")


@real_mesos.needed
def test_the_leader_is_replaced_despite_scheduler_kills(tmp_path: Path) -> None:
    with served(tmp_path) as here:
        former = leader(here)["name"]
        here.ctl("replace", former)
        members = final_members(here, lambda record: len(set(voters(record)) - {former}) == 3)
        assert former not in [one["name"] for one in members]


@real_mesos.needed
def test_an_agent_is_drained_despite_scheduler_kills(tmp_path: Path) -> None:
    with served(tmp_path) as here:
        agent = leader(here)["slaveID"]
        drain(here.stand.master, agent)
        members = final_members(
            here, lambda record: agent not in [m["agent_id"] for m in record["members"]]
        )
        assert len(members) == 3
        until(lambda: drained(here.stand.master) == [agent], "no task is left there")


@real_mesos.needed
def test_a_machine_is_freed_for_maintenance_despite_scheduler_kills(tmp_path: Path) -> None:
    with served(tmp_path) as here:
        moved = leader(here)
        machine = {"hostname": moved["hostname"], "ip": moved["host"]}
        schedule_maintenance(here.stand.master, machine)
        members = final_members(
            here, lambda record: moved["host"] not in [m["host"] for m in record["members"]]
        )
        assert len(members) == 3
        until(lambda: answers_to_maintenance(here.stand.master) == ["ACCEPT"], "it may go down")


@real_mesos.needed
def test_new_resources_and_constraints_roll_out_despite_scheduler_kills(tmp_path: Path) -> None:
    with served(tmp_path) as here:
        barred = leader(here)["hostname"]
        add_flags(
            here,
            "-sandbox-cpu-limit=0.5",
            f"-executor-bin={another_executor(here.folder)}",
            f"-constraints=hostname:UNLIKE:{re.escape(barred)}",
        )
        here.ctl("rollout", "start")
        members = final_members(here, lambda record: not record["rollout"])
        assert barred not in [one["hostname"] for one in members]
        assert {one["given"]["cpus"] for one in here.stand.last_tasks()} == {"0.5"}


@real_mesos.needed
def test_a_rollout_is_undone_despite_scheduler_kills(tmp_path: Path) -> None:
    with served(tmp_path) as here:

        def cpus() -> list[str]:
            return sorted(one["given"]["cpus"] for one in here.stand.last_tasks())

        had = cpus()
        add_flags(here, "-sandbox-cpu-limit=0.5")
        here.ctl("rollout", "start")
        until(lambda: "0.5" in cpus(), "one member is changed")
        here.ctl("rollout", "undo")
        final_members(here, lambda record: bool(record["rollout"]["stopped"]))
        assert cpus() == had


@real_mesos.needed
def test_pausing_the_scheduler_during_a_resize_adds_no_further_members_until_resumed(
    tmp_path: Path,
) -> None:

    def members() -> list[dict[str, Any]]:
        found: list[dict[str, Any]] = here.stand.record()["members"]
        return found

    with served(tmp_path) as here:
        here.ctl("resize", "5")
        until(lambda: "joining" in [one["step"] for one in members()], "a member joins", pause=0.0)
        here.ctl("pause")
        begun = len(members())
        kill_scheduler_at_each_step(here, voters, least=0)
        until(lambda: here.stats()["phase"] == "paused", "nothing is changed any more")
        assert len(voters(here.stand.record())) <= begun
        here.ctl("resume")
        until(lambda: len(voters(here.stand.record())) == 5, "there are five members")
