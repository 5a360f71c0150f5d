"""The embedded Mesos' HTTP endpoints and operator API respond as those of Apache Mesos do."""

from __future__ import annotations

import http.client
import json
import re
from contextlib import closing
from pathlib import Path
from typing import Any

from etcdmesos.mesos import json_text
from tests.local_mesos.contract.side_by_side import Compare, Side, leaves, side_by_side
from tests.local_mesos.embedded.scheduler import (
    Scheduler,
    custom_task,
    executor_info,
    get_json,
    request,
)

Json = dict[str, Any]

OF_MASTERS = (
    *("/", "/health", "/master/health", "/version", "/redirect", "/master/redirect"),
    *("/redirect/x", "/master/redirect/state", "/state.json", "/master/state.json", "/tasks.json"),
    *("/quota", "/weights", "/maintenance/schedule", "/maintenance/status", "/nope"),
    *("/master/nope", "/master/api/v1/scheduler", "/api/v1", "/api/v1/scheduler"),
)
OF_AGENTS = (
    *("/", "/health", "/version", "/state.json", "/nope", "/api/v1/executor", "/api/v1"),
    *("/files/browse", "/files/browse?path=/nope", "/files/read?path=/nope"),
    "/files/download?path=/nope",
)


def asked(address: str, path: str, body: str = "", kind: str = "application/json") -> list[Any]:
    """Send a GET, or a POST if there is a body.  Return the status, main headers and body."""
    headers = {"Content_Type": kind} if body else {}
    method = "POST" if body else "GET"
    status, heads, answer = request(address, method, path, body.encode() or None, **headers)
    named = ("content-type", "allow", "location", "content-length")
    return [status, {name: heads.get(name) for name in named}, answer]


def test_simple_endpoints_respond_as_on_mesos(compare: Compare) -> None:
    def talk(side: Side) -> Json:
        master = {f"master {path}": asked(side.master, path) for path in OF_MASTERS}
        agent = {f"agent {path}": asked(side.agent, path) for path in OF_AGENTS}
        return master | agent

    compare(talk)


READINGS = (
    *("HEALTH", "VERSION", "LOGGING_LEVEL", "WEIGHTS", "QUOTA", "OPERATIONS"),
    *("MAINTENANCE_SCHEDULE", "MAINTENANCE_STATUS"),
)
OPERATOR_CALLS = [
    *("{", "[]", "{}", '{"type": "NOPE"}', '{"type": "TEARDOWN"}'),
    '{"type": "TEARDOWN", "teardown": {"framework_id": {"value": "nope"}}}',
    *(json.dumps({"type": f"GET_{name}"}) for name in READINGS),
]


def test_the_operator_api_responds_as_on_mesos(compare: Compare) -> None:
    def talk(side: Side) -> Json:
        answers = {call: asked(side.master, "/api/v1", call) for call in OPERATOR_CALLS}
        for body in ("frameworkId=nope", "x=1"):
            form = "application/x-www-form-urlencoded"
            answers[f"teardown {body}"] = asked(side.master, "/master/teardown", body, form)
        return answers

    compare(talk)


def shape(body: bytes) -> Json:
    """Return the type of each field in a JSON body, by path."""
    return {
        re.sub(r"/\d+", "", place): "number" if type(value) is int else type(value).__name__
        for place, value in leaves(json.loads(body, parse_float=int_of))
        if not place.startswith("flags/")
    }


def test_an_operator_teardown_has_the_same_effects_as_on_mesos(compare: Compare) -> None:
    """The scheduler's stream ends, and its tasks are killed."""

    def talk(side: Side) -> Json:
        with Scheduler(side.master) as scheduler:
            offer = scheduler.offer()
            scheduler.accept(offer, custom_task("t", offer, executor_info("e"), "TASK_RUNNING"))
            scheduler.update("t", "TASK_RUNNING")
            form = "application/x-www-form-urlencoded"
            body = f"frameworkId={scheduler.framework_id}"
            answer = asked(side.master, "/master/teardown", body, form)
            end = scheduler.wait_end()
        completed = get_json(side.master, "/state")["completed_frameworks"]
        [ours] = [one for one in completed if one["id"] == scheduler.framework_id]
        tasks = [(one["id"], one["state"]) for one in ours["completed_tasks"]]
        return {"answer": answer, "end": end, "tasks": tasks}

    compare(talk)


def int_of(text: str) -> int:
    return int(float(text))


LONG = {
    "master": ["/state", "/slaves", "/frameworks", "/tasks", "/state-summary"],
    "agent": ["/state", "/containers", "/monitor/statistics"],
}
LONG_READINGS = {
    "master": ["TASKS", "EXECUTORS", "MASTER"],
    "agent": ["STATE", "AGENT", "FRAMEWORKS", "TASKS", "EXECUTORS", "CONTAINERS"],
}


def test_state_endpoints_have_the_same_fields_as_on_mesos(tmp_path: Path) -> None:
    """The clusters are fresh, and each runs one executor with one task."""

    def talk(side: Side) -> Json:
        with Scheduler(side.master) as scheduler:
            offer = scheduler.offer()
            labels = {"labels": [{"key": "a", "value": "b"}]}
            info = executor_info("e", labels=labels)
            info["command"]["shell"] = True
            task = custom_task("t", offer, info, "TASK_STARTING", "TASK_RUNNING", labels=labels)
            scheduler.accept(offer, task, refuse=0)
            scheduler.update("t", "TASK_RUNNING")
            scheduler.offer()
            answers = {}
            for where, address in (("master", side.master), ("agent", side.agent)):
                for path in LONG[where]:
                    answers[f"{where} {path}"] = shape(asked(address, path)[-1])
                for name in LONG_READINGS[where]:
                    body = asked(address, "/api/v1", json.dumps({"type": f"GET_{name}"}))[-1]
                    answers[f"{where} {name}"] = shape(body)
            scheduler.call("TEARDOWN")
            return answers

    with side_by_side(tmp_path) as compare:
        compare(talk)


def test_operator_events_have_the_same_order_and_fields_as_on_mesos(compare: Compare) -> None:

    def talk(side: Side) -> Json:
        connection = http.client.HTTPConnection(side.master, timeout=60)
        headers = {"Content-Type": "application/json", "Accept": "application/json"}
        connection.request("POST", "/api/v1", '{"type": "SUBSCRIBE"}', headers)
        decoder = json_text.RecordIoDecoder()
        seen: dict[str, Json] = {}
        with (
            closing(connection),
            connection.getresponse() as answer,
            Scheduler(side.master) as scheduler,
        ):
            offer = scheduler.offer()
            scheduler.accept(offer, custom_task("t", offer, executor_info("e"), "TASK_RUNNING"))
            while "TASK_UPDATED" not in seen:
                for record in decoder.feed(answer.read1(65536)):
                    kind = json.loads(record)["type"]
                    seen.setdefault(kind, shape(record))
        return {"order": list(seen), **{kind: seen[kind] for kind in EVENTS}}

    compare(talk)


EVENTS = ("FRAMEWORK_ADDED", "TASK_ADDED", "TASK_UPDATED")
