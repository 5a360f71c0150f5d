"""Schedulers that are killed on the way: whatever an operator ordered goes on with the next one."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from tests.end_to_end.clusters import Cluster
from tests.end_to_end.stand import until


def killed_at_each_step(here: Cluster, done: Callable[[Any], Any], least: int = 5) -> None:
    """Kills the scheduler, and those after it, whenever the record says that a member has come
    further, until it is `done`.  The last one keeps running.

    `least`: so many must have been killed.  Steps that take milliseconds may be over before seen.
    """
    steps: list[str] = []

    def further() -> str:
        record = here.stand.record()
        now = "done" if done(record) else str([_standing(one) for one in record["members"]])
        return now if now not in steps else ""

    while (step := until(further, "it goes on", pause=0.0)) != "done":
        steps.append(step)
        here.restart_scheduler()
    print(f"{len(steps)} schedulers were killed")
    assert len(steps) >= least, steps


def _standing(member: dict[str, Any]) -> tuple[Any, ...]:
    """Without names and numbers: another try of the same is no step further."""
    tasks = [(bool(task["ended"]), str(task["given"])) for task in member["tasks"][-1:]]
    return (member["step"], member["leaving"], member["renewal"], tasks)
