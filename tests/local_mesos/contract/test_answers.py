"""The embedded Mesos' HTTP endpoints and operator API respond as those of Apache Mesos do."""

import http.client
import json
import re
from contextlib import closing
from pathlib import Path
from typing import Any

from etcdmesos.mesos import json_text
from tests.local_mesos.contract.side_by_side import AssertSame, Side, leaves, side_by_side
from tests.local_mesos.embedded.scheduler import (
    RawScheduler,
    custom_task,
    executor_info,
    get_json,
    request,
)

Json = dict[str, Any]

MASTER_PATHS = (
    *("/", "/health", "/master/health", "/version", "/redirect", "/master/redirect"),
    *("/redirect/x", "/master/redirect/state", "/state.json", "/master/state.json", "/tasks.json"),
    *("/quota", "/weights", "/maintenance/schedule", "/maintenance/status", "/nope"),
    *("/master/nope", "/master/api/v1/scheduler", "/api/v1", "/api/v1/scheduler"),
)
AGENT_PATHS = (
    *("/", "/health", "/version", "/state.json", "/nope", "/api/v1/executor", "/api/v1"),
    *("/files/browse", "/files/browse?path=/nope", "/files/read?path=/nope"),
    "/files/download?path=/nope",
)


def fetch(
    address: str, path: str, body: str = "", content_type: str = "application/json"
) -> list[Any]:
    """Send a GET, or a POST if there is a body.  Return the status, main headers and body."""
    headers = {"Content_Type": content_type} if body else {}
    method = "POST" if body else "GET"
    status, response_headers, response_body = request(
        address, method, path, body.encode() or None, **headers
    )
    compared_headers = ("content-type", "allow", "location", "content-length")
    return [status, {name: response_headers.get(name) for name in compared_headers}, response_body]


def test_simple_endpoints_respond_as_on_mesos(assert_same_on_both: AssertSame) -> None:
    """Apache Mesos and the embedded Mesos return the same status, main headers and body.

    The paths include /health, /version, redirects and paths that do not exist.
    """

    def scenario(side: Side) -> Json:
        master = {f"master {path}": fetch(side.master, path) for path in MASTER_PATHS}
        agent = {f"agent {path}": fetch(side.agent, path) for path in AGENT_PATHS}
        return master | agent

    assert_same_on_both(scenario)


GET_CALLS = (
    *("HEALTH", "VERSION", "LOGGING_LEVEL", "WEIGHTS", "QUOTA", "OPERATIONS"),
    *("MAINTENANCE_SCHEDULE", "MAINTENANCE_STATUS"),
)
OPERATOR_CALLS = [
    *("{", "[]", "{}", '{"type": "NOPE"}', '{"type": "TEARDOWN"}'),
    '{"type": "TEARDOWN", "teardown": {"framework_id": {"value": "nope"}}}',
    *(json.dumps({"type": f"GET_{name}"}) for name in GET_CALLS),
]


def test_the_operator_api_responds_as_on_mesos(assert_same_on_both: AssertSame) -> None:
    """Apache Mesos and the embedded Mesos return the same status, main headers and body.

    OPERATOR_CALLS has simple GET_* calls, malformed calls and invalid teardowns.
    """

    def scenario(side: Side) -> Json:
        responses = {call: fetch(side.master, "/api/v1", call) for call in OPERATOR_CALLS}
        for body in ("frameworkId=nope", "x=1"):
            form = "application/x-www-form-urlencoded"
            responses[f"teardown {body}"] = fetch(side.master, "/master/teardown", body, form)
        return responses

    assert_same_on_both(scenario)


def field_types(body: bytes) -> Json:
    """Return the type of each field in a JSON body, by path."""
    return {
        re.sub(r"/\d+", "", path): "number" if type(value) is int else type(value).__name__
        for path, value in leaves(json.loads(body, parse_float=truncate_to_int))
        if not path.startswith("flags/")
    }


def test_an_operator_teardown_has_the_same_effects_as_on_mesos(
    assert_same_on_both: AssertSame,
) -> None:
    """On Apache and the embedded Mesos, the scheduler's stream ends and its task is killed."""

    def scenario(side: Side) -> Json:
        with RawScheduler(side.master) as scheduler:
            offer = scheduler.wait_for_unused_offer()
            scheduler.accept(offer, custom_task("t", offer, executor_info("e"), "TASK_RUNNING"))
            scheduler.wait_for_task_status("t", "TASK_RUNNING")
            form = "application/x-www-form-urlencoded"
            body = f"frameworkId={scheduler.framework_id}"
            response = fetch(side.master, "/master/teardown", body, form)
            end = scheduler.wait_end()
        completed = get_json(side.master, "/state")["completed_frameworks"]
        [own] = [entry for entry in completed if entry["id"] == scheduler.framework_id]
        tasks = [(task["id"], task["state"]) for task in own["completed_tasks"]]
        return {"answer": response, "end": end, "tasks": tasks}

    assert_same_on_both(scenario)


def truncate_to_int(text: str) -> int:
    return int(float(text))


STATE_PATHS = {
    "master": ["/state", "/slaves", "/frameworks", "/tasks", "/state-summary"],
    "agent": ["/state", "/containers", "/monitor/statistics"],
}
STATE_CALLS = {
    "master": ["TASKS", "EXECUTORS", "MASTER"],
    "agent": ["STATE", "AGENT", "FRAMEWORKS", "TASKS", "EXECUTORS", "CONTAINERS"],
}


def test_state_endpoints_have_the_same_fields_as_on_mesos(tmp_path: Path) -> None:
    """Apache and the embedded Mesos are both fresh, and each runs one executor with one task.

    Only the paths and types of the JSON fields are compared, not their values.
    """

    def scenario(side: Side) -> Json:
        with RawScheduler(side.master) as scheduler:
            offer = scheduler.wait_for_unused_offer()
            labels = {"labels": [{"key": "a", "value": "b"}]}
            info = executor_info("e", labels=labels)
            info["command"]["shell"] = True
            task = custom_task("t", offer, info, "TASK_STARTING", "TASK_RUNNING", labels=labels)
            scheduler.accept(offer, task, refuse=0)
            scheduler.wait_for_task_status("t", "TASK_RUNNING")
            scheduler.wait_for_unused_offer()
            responses = {}
            for daemon, address in (("master", side.master), ("agent", side.agent)):
                for path in STATE_PATHS[daemon]:
                    responses[f"{daemon} {path}"] = field_types(fetch(address, path)[-1])
                for name in STATE_CALLS[daemon]:
                    body = fetch(address, "/api/v1", json.dumps({"type": f"GET_{name}"}))[-1]
                    responses[f"{daemon} {name}"] = field_types(body)
            scheduler.call("TEARDOWN")
            return responses

    with side_by_side(tmp_path) as assert_same_on_both:
        assert_same_on_both(scenario)


def test_operator_events_have_the_same_order_and_fields_as_on_mesos(
    assert_same_on_both: AssertSame,
) -> None:
    """An operator subscribes to Apache and to the embedded Mesos, and a framework runs a task.

    The test compares the order in which the event types first appear, and the field types of the
    framework's and the task's events.
    """

    def scenario(side: Side) -> Json:
        connection = http.client.HTTPConnection(side.master, timeout=60)
        headers = {"Content-Type": "application/json", "Accept": "application/json"}
        connection.request("POST", "/api/v1", '{"type": "SUBSCRIBE"}', headers)
        decoder = json_text.RecordIoDecoder()
        seen: dict[str, Json] = {}
        with (
            closing(connection),
            connection.getresponse() as response,
            RawScheduler(side.master) as scheduler,
        ):
            offer = scheduler.wait_for_unused_offer()
            scheduler.accept(offer, custom_task("t", offer, executor_info("e"), "TASK_RUNNING"))
            while "TASK_UPDATED" not in seen:
                for record in decoder.feed(response.read1(65536)):
                    kind = json.loads(record)["type"]
                    seen.setdefault(kind, field_types(record))
        return {"order": list(seen), **{kind: seen[kind] for kind in EVENTS}}

    assert_same_on_both(scenario)


EVENTS = ("FRAMEWORK_ADDED", "TASK_ADDED", "TASK_UPDATED")
