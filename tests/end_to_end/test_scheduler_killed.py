"""A scheduler can be killed at any moment without disturbing the cluster or losing its state."""

import json
import subprocess
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import pytest

from etcdmesos.adapters.stores.history import FileHistory
from tests.end_to_end.commands import CTL
from tests.end_to_end.credentials import token_flag
from tests.end_to_end.schedulers import (
    catch_replacement_at,
    listed_voters,
    member_names,
    poll_without_pause,
    running_stand,
    wait_until_healthy,
)
from tests.end_to_end.stand import get, processes_below, until

Record = Mapping[str, Any]


def test_the_framework_and_members_survive_scheduler_kills_during_and_after_bootstrap(
    tmp_path: Path,
) -> None:
    """Tasks that were launched keep their processes.

    If the kill comes between saving the record and the launch, that attempt is abandoned and the
    next scheduler tries again.
    """
    with running_stand(tmp_path) as stand:
        first = stand.start_scheduler()
        poll_without_pause(lambda: bool(stand.record()["members"]), "the members are saved")
        first.kill()
        second = stand.start_scheduler()
        poll_without_pause(
            lambda: any(m["step"] == "joining" for m in stand.record()["members"]), "a task runs"
        )
        second.kill()
        before = stand.record()
        third = stand.start_scheduler()
        wait_until_healthy(third)
        members = member_names(third)
        pids = stand.etcd_pids(*members)
        history = FileHistory(stand.record_file.parent.parent, stand.record_file.parent.name)
        until(
            lambda: any(b"-> healthy" in history.read(n) for n in history.names()),
            "the history is saved",
        )
        third.kill()
        fourth = stand.start_scheduler()
        wait_until_healthy(fourth)
        events = json.loads(get(fourth.admin, "/v1/events")[1])["events"]
        phases = [event["about"]["phase"] for event in events if "phase" in event["about"]]
        assert phases[0] == "bootstrapping"
        assert phases.count("healthy") == 2  # from the third and the fourth scheduler
        after = stand.record()
        assert stand.etcd_pids(*members) == pids
        assert stand.framework_ids() == [before["framework_id"]] == [after["framework_id"]]
        assert members == [member["name"] for member in before["members"]] == member_names(fourth)
        assert (after["generation"], after["next_member"]) == (
            before["generation"],
            before["next_member"],
        )
        # Each scheduler raises the epoch by one, so these are the second and the fourth.
        assert [before["epoch"], after["epoch"]] == [2, 4]


def _change_in_progress(kind: str) -> Callable[[Record], bool]:
    return lambda record: (record["change"] or {}).get("kind") == kind


def _member_at_step(step: str) -> Callable[[Record], bool]:
    return lambda record: (
        record["change"] is None and any(m["step"] == step for m in record["members"])
    )


MAX_MISSES = 5

STEPS: Mapping[str, Callable[[Record], bool]] = {
    "removing": _change_in_progress("remove"),
    "removed": lambda record: len(record["members"]) == 2,
    "adding": _change_in_progress("add"),
    "launching": _member_at_step("launching"),
    "joining": _member_at_step("joining"),
    "promoting": _change_in_progress("promote"),
}
"""The steps of a replacement in order, each with a condition that detects it in the record."""


@pytest.mark.long
def test_a_member_replacement_completes_after_a_scheduler_kill_at_any_step(tmp_path: Path) -> None:
    """For each step of a replacement, a member is destroyed and the scheduler is killed at that
    step.  If polling misses the step, the test destroys another member.  The next scheduler
    finishes or undoes each change once, and restarts no other member.
    """
    with running_stand(tmp_path) as stand:
        scheduler = stand.start_scheduler()
        wait_until_healthy(scheduler)
        framework = stand.record()["framework_id"]
        for step, reached in STEPS.items():
            for _ in range(MAX_MISSES):
                lost, *survivors = member_names(scheduler)
                pids, number = stand.etcd_pids(*survivors), stand.record()["next_member"]
                stand.destroy_member(lost)
                if catch_replacement_at(stand, lost, reached):
                    break
                wait_until_healthy(scheduler)
            else:
                raise AssertionError(f"{step} was missed by polling {MAX_MISSES} times")
            scheduler.kill()
            scheduler = stand.start_scheduler()
            until(lambda: lost not in member_names(scheduler), f"{lost} is removed")  # noqa: B023
            wait_until_healthy(scheduler)
            assert stand.etcd_pids(*survivors) == pids, step
            new = f"etcd-{stand.record()['next_member'] - 1}"
            assert listed_voters(stand, scheduler) == sorted([*survivors, new]), step
            # A member that was added but not launched loses its offer when the scheduler dies.
            skipped = stand.record()["next_member"] - 1 - number
            assert skipped == 0 or (skipped == 1 and step in ("adding", "launching")), step
        assert stand.framework_ids() == [framework]


@pytest.mark.long
def test_an_interrupted_uninstall_resumes_and_leaves_nothing_behind(tmp_path: Path) -> None:
    """No task or framework remains, and after `forget` no record."""
    token = token_flag(tmp_path)
    with running_stand(tmp_path) as stand:
        first = stand.start_scheduler(token)
        wait_until_healthy(first)
        assert "manages cluster mycluster" in first.ctl("uninstall", "yourcluster", status=1)
        # `etcd_pids` asserts that the members still run.
        stand.etcd_pids("etcd-1", "etcd-2", "etcd-3")
        framework = stand.record()["framework_id"]
        with subprocess.Popen([CTL, *first.access, "uninstall", "mycluster", "-yes"]) as command:
            poll_without_pause(
                lambda: bool(stand.record()["uninstalling"]), "the uninstall request is saved"
            )
            first.kill()
            command.kill()
        second = stand.start_scheduler(token)
        until(lambda: "uninstalled" in second.reasons(), "the cluster is uninstalled")
        assert stand.framework_ids() == []
        assert stand.framework_ids("completed_frameworks") == [framework]
        assert not [line for line in processes_below(tmp_path) if "--name=etcd-" in line]
        assert get(stand.master, "/state")[0] == 200
        # A job may repeat the command.
        second.uninstall_and_forget()
        assert not stand.record_file.exists()
