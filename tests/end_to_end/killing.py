"""Kills schedulers during an operation, to test that the next scheduler resumes it."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from tests.end_to_end.clusters import Cluster
from tests.end_to_end.stand import until


def kill_scheduler_at_each_step(here: Cluster, done: Callable[[Any], Any], least: int = 5) -> None:
    """Kill and restart the scheduler whenever a member makes progress, until `done(record)`.

    The last scheduler keeps running.  `least` is the minimum number of kills: the exact number
    varies, because polling can miss a step that takes only milliseconds.
    """
    steps: list[str] = []

    def new_step() -> str:
        record = here.stand.record()
        state = "done" if done(record) else str([_progress(member) for member in record["members"]])
        return state if state not in steps else ""

    while (step := until(new_step, "it goes on", pause=0.0)) != "done":
        steps.append(step)
        here.restart_scheduler()
    print(f"{len(steps)} schedulers were killed")
    assert len(steps) >= least, steps


def _progress(member: dict[str, Any]) -> tuple[Any, ...]:
    """Return the member's state without names and IDs, so that a retry is not a new step."""
    tasks = [(bool(task["ended"]), str(task["given"])) for task in member["tasks"][-1:]]
    return (member["step"], member["leaving"], member["renewal"], tasks)
