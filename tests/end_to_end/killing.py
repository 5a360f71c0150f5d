"""Kills schedulers during an operation, to test that the next scheduler resumes it."""

from collections.abc import Callable
from typing import Any

from tests.end_to_end.clusters import RealCluster
from tests.end_to_end.stand import until


def kill_scheduler_at_each_step(
    cluster: RealCluster, is_done: Callable[[Any], Any], min_kills: int = 5
) -> None:
    """Kill and restart the scheduler whenever a member makes progress, until `is_done(record)`.

    The last scheduler keeps running.  Assert at least `min_kills` kills: the exact number varies,
    because polling can miss a step that takes only milliseconds.
    """
    steps: list[str] = []

    def new_step() -> str:
        record = cluster.stand.record()
        state = (
            "done" if is_done(record) else str([_progress(member) for member in record["members"]])
        )
        return state if state not in steps else ""

    while (step := until(new_step, "a member makes progress", pause=0.0)) != "done":
        steps.append(step)
        cluster.restart_scheduler()
    print(f"{len(steps)} schedulers were killed")
    assert len(steps) >= min_kills, steps


def _progress(member: dict[str, Any]) -> tuple[Any, ...]:
    """Return the member's state without names and IDs, so that a retry is not a new step."""
    tasks = [(bool(task["ended"]), str(task["given"])) for task in member["tasks"][-1:]]
    return (member["step"], member["leaving"], member["renewal"], tasks)
