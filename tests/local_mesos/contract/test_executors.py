"""Executors start and exit on the embedded Mesos as they do on Apache Mesos."""

import base64
import json
from pathlib import Path
from typing import Any

from tests.local_mesos.contract.side_by_side import AssertSame, Side, side_by_side
from tests.local_mesos.embedded.scheduler import RawScheduler, custom_task, executor_info

Json = dict[str, Any]

RUNNING = "TASK_RUNNING"
EXIT_CASES: dict[str, tuple[str, tuple[str, ...]]] = {
    "exits while its task runs": ("", (RUNNING, "exit:0")),
    "fails while its task runs": ("", (RUNNING, "exit:3")),
    "is killed while its task runs": ("", (RUNNING, "signal:9")),
    "fails while its task starts": ("", ("TASK_STARTING", "exit:3")),
    "exits without a status update": ("", ("exit:0",)),
    "fails after its task": ("", (RUNNING, "TASK_FINISHED", "exit:3")),
    "leaves a child behind": ("", (RUNNING, "child", "exit:0")),
    "exits at once": ("exit0", ()),
    "fails at once": ("exit5", ()),
}
BAD_COMMANDS: dict[str, Json] = {
    "can not be run": {"value": "./stdout"},
    "is not there": {"value": "/no/such/program"},
    "has no command": {"value": ""},
    "can not be fetched": {"value": "true", "uris": [{"value": "/no/such/file"}]},
    "is refused": {"value": "true", "uris": [{"value": "http://127.0.0.1:1/x"}]},
    "has no account": {"value": "true", "user": "no-such-user"},
    "has an empty account": {"value": "true", "user": ""},
}


def test_executor_exits_and_launch_failures_are_reported_as_on_mesos(
    assert_same_on_both: AssertSame,
) -> None:
    """Executors exit at various stages (EXIT_CASES), or cannot be started (BAD_COMMANDS).

    Apache and the embedded Mesos must send the same FAILURE event and task updates for each.
    """

    def scenario(side: Side) -> Json:
        # A busy Apache agent may forget a container that exits at once, before it reads the status.
        attempts = (launch_all(side) for _ in range(5))
        return next(endings for endings in attempts if "unknown container" not in str(endings))

    def launch_all(side: Side) -> Json:
        with RawScheduler(side.master) as scheduler:
            offer = scheduler.wait_for_unused_offer()
            tasks = [
                custom_task(name, offer, executor_info(name, mode), *steps)
                for name, (mode, steps) in EXIT_CASES.items()
            ] + [
                custom_task(name, offer, executor_info(name, command=command))
                for name, command in BAD_COMMANDS.items()
            ]
            scheduler.accept(offer, *tasks)
            endings = {
                name: wait_for_exit(scheduler, name) for name in (*EXIT_CASES, *BAD_COMMANDS)
            }
        for name in ("can not be fetched", "is refused"):
            # This status belongs to the fetcher's parent, which is not Mesos' own program here.
            del endings[name]["failure"]["status"]
        return endings

    assert_same_on_both(scenario)


def wait_for_exit(scheduler: RawScheduler, name: str) -> Json:
    """Return an executor's FAILURE event and the updates of its task, which has the same name."""
    failure = scheduler.wait_for_executor_failure(name)
    updates: list[Json] = []

    def is_final(event: Json) -> bool:
        status = event.get("update", {}).get("status", {})
        if status.get("task_id") == {"value": name}:
            updates.append(
                {part: status.get(part) for part in ("state", "source", "reason", "message")}
            )
        return bool(updates) and updates[-1]["state"] not in ("TASK_STARTING", RUNNING)

    scheduler.wait(is_final)
    return {"failure": failure, "updates": updates}


def test_an_executor_that_never_subscribes_fails_as_on_mesos(tmp_path: Path) -> None:
    """A "silent" executor runs, but misses the registration timeout of 1 s.

    Apache and the embedded Mesos must send the same FAILURE event and task updates.
    """

    def scenario(side: Side) -> Json:
        with RawScheduler(side.master) as scheduler:
            offer = scheduler.wait_for_unused_offer()
            scheduler.accept(offer, custom_task("t", offer, executor_info("t", "silent")))
            return wait_for_exit(scheduler, "t")

    with side_by_side(tmp_path, registration_seconds=1) as assert_same_on_both:
        assert_same_on_both(scenario)


def test_a_kill_before_the_task_is_delivered_is_reported_as_on_mesos(
    assert_same_on_both: AssertSame,
) -> None:
    """A "silent" executor never subscribes, so the agent cannot deliver the task to it."""

    def scenario(side: Side) -> Json:
        with RawScheduler(side.master) as scheduler:
            offer = scheduler.wait_for_unused_offer()
            scheduler.accept(offer, custom_task("k", offer, executor_info("k", "silent")))
            scheduler.call("KILL", task_id={"value": "k"})
            status = scheduler.wait_for_task_status("k")
            return {part: status.get(part) for part in ("state", "source", "reason")}

    assert_same_on_both(scenario)


def test_an_executor_gets_the_same_environment_as_on_mesos(assert_same_on_both: AssertSame) -> None:
    """The step "environment" makes the executor send its environment variables as a message."""

    def scenario(side: Side) -> Json:
        with RawScheduler(side.master) as scheduler:
            offer = scheduler.wait_for_unused_offer()
            scheduler.accept(offer, custom_task("t", offer, executor_info("e"), "environment"))
            event = scheduler.wait(lambda received: received["type"] == "MESSAGE")
            environment: Json = json.loads(base64.b64decode(event["message"]["data"]))
            sandbox = environment["MESOS_SANDBOX"]
            environment.pop("LC_CTYPE", None)  # Python sets this itself.
            return {
                name: value.replace(sandbox, "<sandbox>") for name, value in environment.items()
            }

    assert_same_on_both(scenario)
