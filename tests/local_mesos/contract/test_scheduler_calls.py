"""The embedded master handles unusual and invalid scheduler calls as a real master does."""

import http.client
import json
from typing import Any

import pytest

from tests.local_mesos.contract.changes import LEFT_OUT, Change, apply_change, describe_change
from tests.local_mesos.contract.side_by_side import AssertSame, Side
from tests.local_mesos.embedded.scheduler import (
    RawScheduler,
    custom_task,
    executor_info,
    get_json,
    request,
)

Json = dict[str, Any]

UUID = "AAAAAAAAQACAAAAAAAAAAQ=="
UNKNOWN_ID: Json = {"value": "no-such-id"}
OFFER: Json = {"agent_id": UNKNOWN_ID}

TASK = custom_task(
    "t",
    OFFER,
    executor_info(
        "e",
        shutdown_grace_period={"nanoseconds": 1},
        labels={"labels": [{"key": "a", "value": "b"}]},
    ),
    labels={"labels": [{"key": "a", "value": "b"}]},
    discovery={
        "visibility": "EXTERNAL",
        "name": "d",
        "ports": {"ports": [{"number": 1000, "name": "p", "protocol": "tcp"}]},
    },
    kill_policy={"grace_period": {"nanoseconds": 1}},
)
PORTS = {"name": "ports", "type": "RANGES", "ranges": {"range": [{"begin": 1000, "end": 1001}]}}
TASK["resources"] = [*TASK["resources"], PORTS]

VALID_CALLS: dict[str, Json] = {
    # The offer does not exist, so a well-formed task is dropped and uses no resources.
    "ACCEPT": {
        "offer_ids": [UNKNOWN_ID],
        "operations": [{"type": "LAUNCH", "launch": {"task_infos": [TASK]}}],
        "filters": {"refuse_seconds": 1},
    },
    "DECLINE": {"offer_ids": [UNKNOWN_ID], "filters": {"refuse_seconds": 1}},
    "KILL": {"task_id": UNKNOWN_ID, "agent_id": UNKNOWN_ID},
    "SHUTDOWN": {"executor_id": UNKNOWN_ID, "agent_id": UNKNOWN_ID},
    "ACKNOWLEDGE": {"task_id": UNKNOWN_ID, "agent_id": UNKNOWN_ID, "uuid": UUID},
    "RECONCILE": {"tasks": [{"task_id": UNKNOWN_ID, "agent_id": UNKNOWN_ID}]},
    "MESSAGE": {"executor_id": UNKNOWN_ID, "agent_id": UNKNOWN_ID, "data": "AAAA"},
    "REVIVE": {"roles": ["*"]},
    "SUPPRESS": {"roles": ["*"]},
    "REQUEST": {"requests": []},
    "DECLINE_INVERSE_OFFERS": {"inverse_offer_ids": []},
}

IN_TASK = "accept.operations.0.launch.task_infos.0"
IN_EXECUTOR = f"{IN_TASK}.executor"
NUMBERS = [LEFT_OUT, None, "5", "x", "", True, [], {}, 1e300, -1]
TEXTS = [LEFT_OUT, None, 1, True, [], {}]
FLAGS = [None, "true", "no", 1]

CHANGES: dict[str, list[Change]] = {
    "ACCEPT": [
        *[("accept.filters.refuse_seconds", value) for value in NUMBERS],
        *[("accept.offer_ids", value) for value in (LEFT_OUT, [], ["x"], UNKNOWN_ID, None, 1)],
        *[("accept.operations.0.type", value) for value in (LEFT_OUT, "ZORK", "launch", 1)],
        ("accept.operations.0.launch", LEFT_OUT),
        ("accept.operations.0.launch.task_infos", TASK),
        ("accept.filters", None),
        ("accept.filters", []),
        *[(f"{IN_TASK}.name", value) for value in TEXTS],
        *[
            (f"{IN_TASK}.{name}", value)
            for name in ("task_id", "agent_id", "executor.executor_id")
            for value in (LEFT_OUT, "t", {}, {"value": 1})
        ],
        *[
            (f"{IN_TASK}.data", value)
            for value in (None, "%%%", "AA-_", "AAA", "A", "AA\nAA", 1, {})
        ],
        *[(f"{IN_TASK}.resources.0.type", value) for value in (LEFT_OUT, "ZORK", "scalar", 1)],
        *[(f"{IN_TASK}.resources.0.scalar", value) for value in (1, {}, {"value": "x"}, [])],
        *[(f"{IN_TASK}.resources.0.name", value) for value in TEXTS],
        *[
            (f"{IN_TASK}.resources.2.ranges.range.0.{name}", value)
            for name in ("begin", "end")
            for value in (LEFT_OUT, "1000", 1000.5, "x")
        ],
        (f"{IN_TASK}.labels", [{"key": "a"}]),
        (f"{IN_TASK}.labels.labels.0.key", LEFT_OUT),
        (f"{IN_TASK}.labels.labels.0.value", 1),
        (f"{IN_TASK}.discovery.visibility", LEFT_OUT),
        (f"{IN_TASK}.discovery.visibility", "ZORK"),
        (f"{IN_TASK}.discovery.ports.ports.0.number", LEFT_OUT),
        (f"{IN_TASK}.discovery.ports.ports.0.protocol", 1),
        (f"{IN_TASK}.kill_policy.grace_period.nanoseconds", LEFT_OUT),
        (f"{IN_EXECUTOR}.shutdown_grace_period", {}),
        (f"{IN_EXECUTOR}.shutdown_grace_period", 3),
        (f"{IN_EXECUTOR}.name", 1),
        (f"{IN_EXECUTOR}.type", 1),
        *[(f"{IN_EXECUTOR}.command.shell", value) for value in FLAGS],
        *[(f"{IN_EXECUTOR}.command.uris.0.executable", value) for value in FLAGS],
        (f"{IN_EXECUTOR}.command.uris.0.value", LEFT_OUT),
        (f"{IN_EXECUTOR}.command.environment.variables.0.name", LEFT_OUT),
        (f"{IN_EXECUTOR}.command.environment.variables.0.value", 1),
        ("accept.unknown", 1),
    ],
    "DECLINE": [
        ("decline", LEFT_OUT),
        ("decline", None),
        ("decline", []),
        ("decline", "x"),
        ("decline.offer_ids", LEFT_OUT),
    ],
    "KILL": [
        ("kill.task_id", LEFT_OUT),
        ("kill.agent_id", {"value": ""}),
        ("kill.kill_policy", {"grace_period": {}}),
    ],
    "SHUTDOWN": [("shutdown.agent_id", LEFT_OUT), ("shutdown.executor_id", LEFT_OUT)],
    "ACKNOWLEDGE": [
        *[("acknowledge.uuid", value) for value in (LEFT_OUT, "", "AAAA", UUID.replace("Q", "c"))],
        ("acknowledge.agent_id", LEFT_OUT),
        ("acknowledge", {}),
    ],
    "RECONCILE": [
        ("reconcile.tasks", LEFT_OUT),
        ("reconcile.tasks.0.task_id", LEFT_OUT),
        ("reconcile.tasks.0.task_id", "t"),
        ("reconcile", LEFT_OUT),
    ],
    "MESSAGE": [
        ("message.data", LEFT_OUT),
        ("message.data", "%"),
        ("message.executor_id", LEFT_OUT),
    ],
    "REVIVE": [("revive", LEFT_OUT), ("revive.roles", ["other"]), ("revive.roles", "*")],
    "SUPPRESS": [("suppress", LEFT_OUT), ("suppress.roles", ["other"])],
    "REQUEST": [("request", LEFT_OUT)],
    "DECLINE_INVERSE_OFFERS": [("decline_inverse_offers", LEFT_OUT)],
}
ANY_CALL: list[Change] = [
    ("type", LEFT_OUT),
    ("type", "kill"),
    ("type", "ZORK"),
    ("type", 1),
    ("framework_id", LEFT_OUT),
    ("framework_id", {}),
    ("framework_id", "x"),
    ("framework_id", UNKNOWN_ID),
    ("", []),
    ("", "x"),
]


def post(side: Side, stream_id: str, call: Any, **headers: str) -> tuple[int, bytes]:
    sent = {"Content_Type": "application/json", "Accept": "application/json", **headers}
    if stream_id:
        sent["Mesos_Stream_Id"] = stream_id
    body = call if isinstance(call, bytes) else json.dumps(call).encode()
    status, _, response = request(side.master, "POST", "/api/v1/scheduler", body, **sent)
    return status, response


@pytest.mark.parametrize("kind", VALID_CALLS)
def test_calls_with_one_changed_field_are_answered_as_on_mesos(
    assert_same_on_both: AssertSame, kind: str
) -> None:
    """Apache and the embedded Mesos must return the same status and body for each variant.

    A change is (path, value), and sets or removes one field of a valid call.  ANY_CALL changes the
    fields that all calls share, so one kind of call is enough for it.
    """

    def scenario(side: Side) -> Json:
        with RawScheduler(side.master) as scheduler:
            valid_call = {
                "type": kind,
                "framework_id": {"value": scheduler.framework_id},
                kind.lower(): VALID_CALLS[kind],
            }
            return {
                describe_change(change): post(
                    side, scheduler.stream_id, apply_change(valid_call, change)
                )
                for change in [
                    ("unknown", 1),
                    *CHANGES[kind],
                    *(ANY_CALL if kind == "KILL" else ()),
                ]
            }

    assert_same_on_both(scenario)


BODIES: dict[str, bytes] = {
    "nothing": b"",
    "a number": b"1",
    "a comma at the end": b'{"type": "KILL",}',
    "single quotes": b"{'type': 'KILL'}",
    "a comment": b'/* */{"type": "KILL"}',
    "more behind it": b'{"type": "KILL"} x',
    "line breaks": b'\n{"type":\n"KILL"}\n',
    "a byte order mark": b'\xef\xbb\xbf{"type": "KILL"}',
    "a tab in a text": b'{"type": "KI\tLL"}',
    "not a number": b'{"type": NaN}',
    "half a character": b'{"type": "KILL", "x": "\\ud800"}',
    "the other half": b'{"type": "KILL", "x": "a\\udc00b"}',
    "both halves": b'{"type": "KILL", "x": "\\ud83d\\ude00"}',
    "no UTF-8": b'{"type": "KILL", "x": "M\xfcnchen"}',
    "a key twice": b'{"type": "KILL", "type": "ZORK"}',
}


def test_unusual_json_bodies_are_answered_as_on_mesos(assert_same_on_both: AssertSame) -> None:
    """Apache and the embedded Mesos return the same status and body for each of BODIES.

    These include syntax errors, invalid Unicode and duplicate keys.  No stream ID is sent.
    """
    assert_same_on_both(lambda side: {name: post(side, "", body) for name, body in BODIES.items()})


HEADERS: dict[str, dict[str, str]] = {
    "no accept": {"Content_Type": "application/json"},
    "any": {"Content_Type": "application/json", "Accept": "*/*"},
    "html": {"Content_Type": "application/json", "Accept": "text/html"},
    "charset": {"Content_Type": "application/json; charset=utf-8"},
    "form": {"Content_Type": "application/x-www-form-urlencoded"},
    "no type": {},
}


def test_unusual_headers_and_methods_are_answered_as_on_mesos(
    assert_same_on_both: AssertSame,
) -> None:
    """Apache and the embedded Mesos agree on missing or unusual Content-Type and Accept headers."""

    def scenario(side: Side) -> Json:
        path = "/api/v1/scheduler"
        responses = {
            name: request(side.master, "POST", path, b"{}", **headers)
            for name, headers in HEADERS.items()
        }
        responses["GET"] = request(side.master, "GET", path)
        responses["PUT"] = request(side.master, "PUT", path, b"{}", Content_Type="application/json")
        return {name: (status, body) for name, (status, _, body) in responses.items()}

    assert_same_on_both(scenario)


def test_calls_without_a_valid_subscription_are_refused_as_on_mesos(
    assert_same_on_both: AssertSame,
) -> None:
    """The second argument of `post` is the Mesos-Stream-Id header, which "" leaves out."""

    def scenario(side: Side) -> Json:
        with RawScheduler(side.master) as scheduler:
            revive = {"type": "REVIVE", "framework_id": {"value": scheduler.framework_id}}
            responses = {
                "no stream": post(side, "", revive),
                "another stream": post(side, "nope", revive),
                "another framework": post(
                    side, scheduler.stream_id, {**revive, "framework_id": UNKNOWN_ID}
                ),
                "teardown": post(side, scheduler.stream_id, {**revive, "type": "TEARDOWN"}),
            }
            scheduler.wait_end()
            responses["torn down"] = post(side, scheduler.stream_id, revive)
            return responses

    assert_same_on_both(scenario)


FRAMEWORK: Json = {
    "user": "root",
    "name": "odd",
    "failover_timeout": 0.0,
    "checkpoint": True,
    "roles": ["a"],
    "capabilities": [{"type": "MULTI_ROLE"}],
    "labels": {"labels": [{"key": "a", "value": "b"}]},
}
SUBSCRIPTIONS: list[Change] = [
    ("name", "odd"),
    *[("name", value) for value in (LEFT_OUT, "", 1)],
    *[("user", value) for value in (LEFT_OUT, "", "no-such-user")],
    *[("failover_timeout", value) for value in (-1, "60", "x", 1e20, None)],
    *[("checkpoint", value) for value in ("true", 1)],
    *[("roles", value) for value in ("a", [], ["a b"], ["a/b"], ["."], [".."], ["a/../b"])],
    *[("roles", [value]) for value in ("-a", "a/-b", "", "*", "a/*", "/a", "a/", "a//b", "\\")],
    ("roles", ["a", "a"]),
    ("roles", ["a", "*"]),
    ("role", "a"),
    *[("capabilities", value) for value in (["MULTI_ROLE"], [], LEFT_OUT, [{}])],
    *[("capabilities.0.type", value) for value in ("ZORK", "multi_role")],
    ("hostname", 1),
    ("webui_url", "no URL"),
    ("labels.labels.0.key", LEFT_OUT),
    *[("id", value) for value in (None, {}, {"value": ""}, {"value": "a/b"}, {"value": ".."})],
    ("unknown", 1),
]


def send_subscribe(side: Side, call: Json) -> Any:
    """Send SUBSCRIBE, and return the status with the first event or the error text."""
    connection = http.client.HTTPConnection(side.master, timeout=60)
    headers = {"Content-Type": "application/json", "Accept": "application/json"}
    connection.request("POST", "/api/v1/scheduler", json.dumps(call), headers)
    response = connection.getresponse()
    if response.status == 200:
        event = json.loads(response.read(int(response.readline())))
        # The master's address and its version-dependent capabilities may differ.
        event.get("subscribed", {}).pop("master_info", None)
        result: Any = event
    else:
        result = response.read()
    response.close()
    connection.close()
    return response.status, result


def test_unusual_subscriptions_are_answered_as_on_mesos(assert_same_on_both: AssertSame) -> None:
    """Each change sets or removes one field of a valid FrameworkInfo.

    Apache and the embedded Mesos must return the same status, and the same first event or error.
    """

    def scenario(side: Side) -> Json:
        responses = {}
        for change in SUBSCRIPTIONS:
            info = apply_change(FRAMEWORK, change)
            call = {"type": "SUBSCRIBE", "subscribe": {"framework_info": info}}
            if isinstance(info.get("id"), dict) and "value" in info["id"]:
                call["framework_id"] = info["id"]
            responses[describe_change(change)] = send_subscribe(side, call)
        call = {"type": "SUBSCRIBE", "subscribe": {"framework_info": FRAMEWORK}}
        call["subscribe"]["suppressed_roles"] = ["b"]
        responses["suppressed"] = send_subscribe(side, call)
        responses["another id"] = send_subscribe(side, {**call, "framework_id": UNKNOWN_ID})
        return responses

    assert_same_on_both(scenario)


def test_subscribed_heartbeat_and_offers_events_are_the_same_as_on_mesos(
    assert_same_on_both: AssertSame,
) -> None:
    """The heartbeat and the offer may arrive in either order."""

    def scenario(side: Side) -> Json:
        with RawScheduler(side.master) as scheduler:
            heartbeat = scheduler.wait(lambda event: event["type"] == "HEARTBEAT")
            offers = scheduler.wait(lambda event: event["type"] == "OFFERS")
            return {"events": [scheduler.events[0], heartbeat, offers]}

    assert_same_on_both(scenario)


RESUBSCRIBE_CHANGES: list[Change] = [
    ("name", "other"),
    *[("user", value) for value in ("other", "")],
    *[("principal", value) for value in ("other", LEFT_OUT)],
    *[("hostname", value) for value in ("other", LEFT_OUT)],
    *[("webui_url", value) for value in ("http://127.0.0.1:9", LEFT_OUT)],
    *[("roles", value) for value in (["b"], ["a", "b"], [])],
    ("checkpoint", False),
    ("failover_timeout", 999),
    ("capabilities", [{"type": "MULTI_ROLE"}, {"type": "PARTITION_AWARE"}, {"type": "ZORK"}]),
    ("capabilities", []),
    ("labels", {"labels": [{"key": "b"}]}),
]


def test_resubscribing_with_changed_framework_info_works_as_on_mesos(
    assert_same_on_both: AssertSame,
) -> None:
    """A second scheduler subscribes with the first one's ID and one changed FrameworkInfo field.

    Apache and the embedded Mesos must agree on the answer, on what /frameworks lists, and on the
    effect on the first scheduler.
    """

    def scenario(side: Side) -> Json:
        return {
            describe_change(change): resubscribe_with(side, change)
            for change in RESUBSCRIBE_CHANGES
        }

    assert_same_on_both(scenario)


def resubscribe_with(side: Side, change: Change) -> Json:
    """Subscribe, then subscribe again with `change` applied.  Return the effects."""
    info = {
        **FRAMEWORK,
        "principal": "p",
        "hostname": "h",
        "webui_url": "u",
        "failover_timeout": 60,
    }
    with RawScheduler(side.master, **info) as first:
        second = RawScheduler(side.master, **apply_change(info, change))
        second.framework_id = first.framework_id
        with second:
            [listed] = [
                framework
                for framework in get_json(side.master, "/frameworks")["frameworks"]
                if framework["id"] == first.framework_id
            ]
            refused = second.events[0]["type"] == "ERROR"
            result = {
                "answer": second.events[0].get("error"),
                "first": "" if refused else first.wait_end() and first.events[-1],
                **{name: listed.get(name) for name in (*FRAMEWORK, "principal", "hostname")},
                "webui_url": listed["webui_url"],
                "tasks": first.call("REVIVE")[0],
            }
            (first if refused else second).call("TEARDOWN")
    return result
