"""Executors start and exit on the embedded Mesos as they do on Apache Mesos."""

from __future__ import annotations

import base64
import json
from pathlib import Path
from typing import Any

from tests.local_mesos.contract.side_by_side import Compare, Side, side_by_side
from tests.local_mesos.embedded.scheduler import Scheduler, custom_task, executor_info

Json = dict[str, Any]

RUNS = "TASK_RUNNING"
ENDS: dict[str, tuple[str, tuple[str, ...]]] = {
    "exits while its task runs": ("", (RUNS, "exit:0")),
    "fails while its task runs": ("", (RUNS, "exit:3")),
    "is killed while its task runs": ("", (RUNS, "signal:9")),
    "fails while its task starts": ("", ("TASK_STARTING", "exit:3")),
    "exits without a word of its task": ("", ("exit:0",)),
    "fails after its task": ("", (RUNS, "TASK_FINISHED", "exit:3")),
    "leaves a child behind": ("", (RUNS, "child", "exit:0")),
    "exits at once": ("exit0", ()),
    "fails at once": ("exit5", ()),
}
COMMANDS: dict[str, Json] = {
    "can not be run": {"value": "./stdout"},
    "is not there": {"value": "/no/such/program"},
    "has no command": {"value": ""},
    "can not be fetched": {"value": "true", "uris": [{"value": "/no/such/file"}]},
    "is refused": {"value": "true", "uris": [{"value": "http://127.0.0.1:1/x"}]},
    "has no account": {"value": "true", "user": "no-such-user"},
    "has an empty account": {"value": "true", "user": ""},
}


def test_executor_exits_and_launch_failures_are_reported_as_on_mesos(compare: Compare) -> None:

    def talk(side: Side) -> Json:
        with Scheduler(side.master) as scheduler:
            offer = scheduler.offer()
            tasks = [
                custom_task(name, offer, executor_info(name, mode), *steps)
                for name, (mode, steps) in ENDS.items()
            ] + [
                custom_task(name, offer, executor_info(name, command=command))
                for name, command in COMMANDS.items()
            ]
            scheduler.accept(offer, *tasks)
            endings = {name: ending(scheduler, name) for name in (*ENDS, *COMMANDS)}
        for name in ("can not be fetched", "is refused"):
            # This status belongs to the fetcher's parent, which is not Mesos' own program here.
            del endings[name]["failure"]["status"]
        return endings

    compare(talk)


def ending(scheduler: Scheduler, name: str) -> Json:
    """Return an executor's FAILURE event and the updates of its task, which has the same name."""
    failure = scheduler.failure(name)
    told: list[Json] = []

    def is_over(event: Json) -> bool:
        status = event.get("update", {}).get("status", {})
        if status.get("task_id") == {"value": name}:
            told.append(
                {part: status.get(part) for part in ("state", "source", "reason", "message")}
            )
        return bool(told) and told[-1]["state"] not in ("TASK_STARTING", RUNS)

    scheduler.wait(is_over)
    return {"failure": failure, "told": told}


def test_an_executor_that_never_subscribes_fails_as_on_mesos(tmp_path: Path) -> None:
    def talk(side: Side) -> Json:
        with Scheduler(side.master) as scheduler:
            offer = scheduler.offer()
            scheduler.accept(offer, custom_task("t", offer, executor_info("t", "silent")))
            return ending(scheduler, "t")

    with side_by_side(tmp_path, registration_seconds=1) as compare:
        compare(talk)


def test_a_kill_before_the_task_is_delivered_is_reported_as_on_mesos(compare: Compare) -> None:
    def talk(side: Side) -> Json:
        with Scheduler(side.master) as scheduler:
            offer = scheduler.offer()
            scheduler.accept(offer, custom_task("k", offer, executor_info("k", "silent")))
            scheduler.call("KILL", task_id={"value": "k"})
            status = scheduler.update("k")
            return {part: status.get(part) for part in ("state", "source", "reason")}

    compare(talk)


def test_an_executor_gets_the_same_environment_as_on_mesos(compare: Compare) -> None:

    def talk(side: Side) -> Json:
        with Scheduler(side.master) as scheduler:
            offer = scheduler.offer()
            scheduler.accept(offer, custom_task("t", offer, executor_info("e"), "environment"))
            event = scheduler.wait(lambda one: one["type"] == "MESSAGE")
            found: Json = json.loads(base64.b64decode(event["message"]["data"]))
            sandbox = found["MESOS_SANDBOX"]
            found.pop("LC_CTYPE", None)  # Python's own.
            return {name: value.replace(sandbox, "<sandbox>") for name, value in found.items()}

    compare(talk)
