"""A scheduler can be killed at any moment without disturbing the cluster or losing its state."""

from __future__ import annotations

import json
import signal
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import pytest

from etcdmesos.adapters.stores.history import FileHistory
from tests.end_to_end.schedulers import (
    catch_replacement_at,
    healthy,
    listed_voters,
    names,
    poll_without_pause,
    stand,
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
    with stand(tmp_path) as here:
        first = here.scheduler()
        poll_without_pause(lambda: bool(here.record()["members"]), "the gang is on record")
        first.kill()
        second = here.scheduler()
        poll_without_pause(
            lambda: any(m["step"] == "joining" for m in here.record()["members"]), "a task runs"
        )
        second.kill()
        before = here.record()
        third = here.scheduler()
        healthy(third)
        gang = names(third)
        pids = here.etcds(*gang)
        kept = FileHistory(here.file.parent.parent, here.file.parent.name)
        until(lambda: any(b"-> healthy" in kept.read(n) for n in kept.names()), "that is kept")
        third.kill()
        fourth = here.scheduler()
        healthy(fourth)
        told = json.loads(get(fourth.admin, "/v1/events")[1])["events"]
        phases = [event["about"]["phase"] for event in told if "phase" in event["about"]]
        assert phases[0] == "bootstrapping"
        assert phases.count("healthy") == 2  # from the third and the fourth scheduler
        after = here.record()
        assert here.etcds(*gang) == pids
        assert here.frameworks() == [before["framework_id"]] == [after["framework_id"]]
        assert gang == [member["name"] for member in before["members"]] == names(fourth)
        assert (after["generation"], after["next_member"]) == (
            before["generation"],
            before["next_member"],
        )
        assert [before["epoch"], after["epoch"]] == [2, 4]


def _change(kind: str) -> Callable[[Record], bool]:
    return lambda record: (record["change"] or {}).get("kind") == kind


def _step(step: str) -> Callable[[Record], bool]:
    return lambda record: (
        record["change"] is None and any(m["step"] == step for m in record["members"])
    )


MISSES = 5

STEPS: Mapping[str, Callable[[Record], bool]] = {
    "removing": _change("remove"),
    "removed": lambda record: len(record["members"]) == 2,
    "adding": _change("add"),
    "launching": _step("launching"),
    "joining": _step("joining"),
    "promoting": _change("promote"),
}
"""The steps of a replacement in order, each with a condition that detects it in the record."""


@pytest.mark.long
def test_a_member_replacement_completes_after_a_scheduler_kill_at_any_step(tmp_path: Path) -> None:
    """The next scheduler finishes or undoes each change once, and restarts no other member."""
    with stand(tmp_path) as here:
        scheduler = here.scheduler()
        healthy(scheduler)
        framework = here.record()["framework_id"]
        for step, reached in STEPS.items():
            for _ in range(MISSES):
                lost, *stay = names(scheduler)
                pids, number = here.etcds(*stay), here.record()["next_member"]
                here.end_member(lost)
                if catch_replacement_at(here, lost, reached):
                    break
                healthy(scheduler)
            else:
                raise AssertionError(f"{step} was over before it was seen, {MISSES} times")
            scheduler.kill()
            scheduler = here.scheduler()
            until(lambda: lost not in names(scheduler), f"{lost} is removed")  # noqa: B023
            healthy(scheduler)
            assert here.etcds(*stay) == pids, step
            new = f"etcd-{here.record()['next_member'] - 1}"
            assert listed_voters(here, scheduler) == sorted([*stay, new]), step
            # A member that was added but not launched loses its offer when the scheduler dies.
            skipped = here.record()["next_member"] - 1 - number
            assert skipped == 0 or (skipped == 1 and step in ("adding", "launching")), step
        assert here.frameworks() == [framework]


@pytest.mark.long
def test_an_interrupted_uninstall_resumes_and_leaves_nothing_behind(tmp_path: Path) -> None:
    """No task, framework or record remains."""
    with stand(tmp_path) as here:
        first = here.scheduler()
        healthy(first)
        first.daemon.end(signal.SIGTERM)
        wrong = here.scheduler("-uninstall=yourcluster")
        assert wrong.ended() == 2
        here.etcds("etcd-1", "etcd-2", "etcd-3")
        framework = here.record()["framework_id"]
        second = here.scheduler("-uninstall=mycluster")
        poll_without_pause(lambda: bool(here.record()["uninstalling"]), "the word is on record")
        second.kill()
        third = here.scheduler("-uninstall=mycluster")
        assert third.ended() == 0
        assert "cluster mycluster is uninstalled" in third.daemon.lines[-1]
        assert not here.file.exists()
        assert here.frameworks() == []
        assert here.frameworks("completed_frameworks") == [framework]
        assert not [line for line in processes_below(tmp_path) if "--name=etcd-" in line]
        assert get(here.master, "/state")[0] == 200
        nothing = here.scheduler("-uninstall=mycluster")
        assert nothing.ended() == 2
