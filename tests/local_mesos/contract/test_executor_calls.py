"""The embedded agent handles unusual and invalid executor calls as a real agent does."""

import base64
import http.client
import itertools
import json
import socket
import threading
from contextlib import ExitStack, closing, suppress
from typing import Any

from etcdmesos.mesos import json_text
from tests.local_mesos.contract.changes import LEFT_OUT, Change, apply_change, describe_change
from tests.local_mesos.contract.side_by_side import AssertSame, Side
from tests.local_mesos.embedded.scheduler import (
    RawScheduler,
    custom_task,
    executor_info,
    get_json,
    request,
)
from tests.support.waiting import until

Json = dict[str, Any]

JSON = {"Content-Type": "application/json", "Accept": "application/json"}


def uuid(number: int, version: int = 4, length: int = 16, variant: int = 2) -> str:
    raw = bytearray(number.to_bytes(16, "big"))
    raw[6], raw[8] = version << 4, variant << 6
    return base64.b64encode(bytes(raw * 2)[:length]).decode()


UPDATES: list[Change] = [
    *[("update.status.uuid", uuid(1000 + version, version)) for version in range(16)],
    *[("update.status.uuid", uuid(2000 + length, length=length)) for length in (0, 1, 15, 17, 32)],
    *[("update.status.uuid", uuid(3000 + variant, variant=variant)) for variant in (0, 1, 3)],
    *[("update.status.uuid", value) for value in (LEFT_OUT, None, "AA-_", 1, {"value": "AAAA"})],
    ("update.status.uuid", uuid(4000).rstrip("=")),
    *[("executor_id", value) for value in (LEFT_OUT, "e", {}, {"value": "other"}, {"value": ""})],
    *[("framework_id", value) for value in (LEFT_OUT, "f", {}, {"value": "other"}, {"value": ""})],
    ("update.status.executor_id", LEFT_OUT),
    ("update.status.executor_id", {"value": "other"}),
    ("update.status.executor_id", {"value": ""}),
    ("update.status.agent_id", {"value": "other"}),
    *[("update.status.task_id", value) for value in (LEFT_OUT, "t", {"value": "unknown"})],
    *[("update.status.state", value) for value in (LEFT_OUT, "TASK_NOPE", "task_running", 2)],
    *[("update.status.state", f"TASK_{state}") for state in ("STAGING", "STARTING", "KILLING")],
    *[("update.status.reason", value) for value in ("REASON_NOPE", "REASON_RECONCILIATION", 1)],
    *[("update.status.source", value) for value in (LEFT_OUT, "SOURCE_AGENT", "SOURCE_NOPE")],
    *[("update.status.timestamp", value) for value in (LEFT_OUT, "1.5", "abc", True, -1)],
    *[("update.status.message", value) for value in (1, "", "ü", "x" * 100_000)],
    *[("update.status.data", value) for value in ("%", "", "AAA", "AA==\r\n")],
    *[("update.status.healthy", value) for value in ("true", 1, False)],
    ("update.status.labels", [{"key": "a"}]),
    ("update.status.labels", {"labels": {"key": "a"}}),
    ("update.status.labels", {"labels": [{"value": "a"}]}),
    ("update.status.container_status", {"executor_pid": "12"}),
    ("update.status.unknown", 1),
    *[("update", value) for value in (LEFT_OUT, {}, [])],
    *[("type", value) for value in (LEFT_OUT, "update", 1)],
    ("type", "HEARTBEAT"),
    ("type", "MESSAGE"),
    ("message", {}),
]


class ExecutorStandIn:
    """Makes API calls on behalf of a silent executor process that has one task, `t`."""

    def __init__(self, side: Side, scheduler: RawScheduler) -> None:
        self.ids: Json = {
            "executor_id": {"value": "e"},
            "framework_id": {"value": scheduler.framework_id},
        }
        self._agent = side.agent
        self._scheduler = scheduler
        self._streams = ExitStack()
        self._updates = itertools.count(10_000)
        self.events: list[Json] = []

    def __enter__(self) -> ExecutorStandIn:
        offer = self._scheduler.wait_for_unused_offer()
        self._scheduler.accept(offer, custom_task("t", offer, executor_info("e", "silent")))
        until(self._process_runs, "the executor's process")
        assert self.subscribe({})[0] == 200
        # An agent crashes on an update for a task that it has not delivered yet.
        self.wait_for_event("LAUNCH")
        return self

    def _process_runs(self) -> bool:
        for framework in get_json(self._agent, "/state")["frameworks"]:
            if framework["id"] == self._scheduler.framework_id and framework["executors"]:
                sandbox = framework["executors"][0]["directory"]
                entries = get_json(self._agent, f"/files/browse?path={sandbox}")
                return any(entry["path"].endswith("/events.log") for entry in entries)
        return False

    def subscribe(self, body: Json) -> tuple[int, str]:
        connection = self._streams.enter_context(
            closing(http.client.HTTPConnection(self._agent, timeout=60))
        )
        call = json.dumps({**self.ids, "type": "SUBSCRIBE", "subscribe": body})
        connection.request("POST", "/api/v1/executor", call, JSON)
        stream = connection.sock
        response = self._streams.enter_context(connection.getresponse())
        if response.status != 200:
            return response.status, response.read().decode()
        reader = threading.Thread(target=self._read, args=(response,))
        reader.start()
        self._streams.callback(reader.join)
        self._streams.callback(stream.shutdown, socket.SHUT_RDWR)
        self.wait_for_event("SUBSCRIBED")
        return response.status, ""

    def _read(self, response: http.client.HTTPResponse) -> None:
        decoder = json_text.RecordIoDecoder()
        with suppress(OSError, http.client.HTTPException):
            while data := response.read1(65536):
                self.events += map(json.loads, decoder.feed(data))

    def wait_for_event(self, kind: str) -> None:
        """Wait for an event of type `kind`."""
        until(lambda: kind in [event["type"] for event in self.events], kind)

    def flush_events(self) -> None:
        """Wait for all outstanding events, by sending an update and awaiting its ACKNOWLEDGED."""
        last = next(self._updates)
        assert self.post(self.update_call(last))[0] == 202
        until(lambda: uuid(last) in json.dumps(self.events[-1:]), "the last update is acknowledged")
        del self.events[-1]

    def __exit__(self, *_: object) -> None:
        self._scheduler.call("TEARDOWN")
        self._streams.close()

    def post(self, call: Any) -> tuple[int, bytes]:
        body = json.dumps(call).encode()
        status, _, response = request(
            self._agent, "POST", "/api/v1/executor", body, Content_Type="application/json"
        )
        return status, response

    def update_call(self, number: int, state: str = "TASK_RUNNING") -> Json:
        """Return a valid UPDATE call."""
        status = {
            "task_id": {"value": "t"},
            "state": state,
            "source": "SOURCE_EXECUTOR",
            "executor_id": {"value": "e"},
            "uuid": uuid(number),
            "timestamp": 1.5,
        }
        return {**self.ids, "type": "UPDATE", "update": {"status": status}}


def test_unusual_updates_are_handled_as_on_mesos(assert_same_on_both: AssertSame) -> None:
    """The test acts as an executor, and sends UPDATE calls that each have one changed field.

    Apache and the embedded Mesos must agree on the response, the status that the scheduler gets,
    and whether the update is acknowledged.
    """

    def scenario(side: Side) -> Json:
        with RawScheduler(side.master) as scheduler, ExecutorStandIn(side, scheduler) as executor:
            sent = []
            # A change is (path, value).  The first only adds an unknown field.
            for number, change in enumerate([("unknown", 1), *UPDATES]):
                call = apply_change(executor.update_call(number), change)
                sent.append((describe_change(change), call, executor.post(call)))
            executor.flush_events()
            # This update comes last, so the scheduler then has all forwarded updates.
            assert executor.post(executor.update_call(999, "TASK_FINISHED"))[0] == 202
            scheduler.wait_for_task_status("t", "TASK_FINISHED")
            forwarded = {
                event["update"]["status"].get("uuid"): event["update"]["status"]
                for event in scheduler.events
                if event["type"] == "UPDATE"
            }
            stored = [
                event["acknowledged"]["uuid"]
                for event in executor.events
                if "acknowledged" in event
            ]
            # The first two events are SUBSCRIBED and LAUNCH.
            result: Json = {"events": executor.events[:2]}
            for name, call, response in sent:
                raw_uuid = call.get("update") and call["update"].get("status", {}).get("uuid")
                update_uuid = raw_uuid if isinstance(raw_uuid, str) else None
                status = forwarded.get(update_uuid, {})
                status.get("container_status", {}).pop("executor_pid", None)
                if "timestamp" in name:
                    status.pop("timestamp", None)
                result[name] = [response, status, update_uuid in stored]
            return result

    assert_same_on_both(scenario)


def test_the_executor_receives_kill_message_and_shutdown_events_as_on_mesos(
    assert_same_on_both: AssertSame,
) -> None:
    """The test acts as the executor `e` of task `t`, on Apache and on the embedded Mesos."""

    def scenario(side: Side) -> Json:
        with RawScheduler(side.master) as scheduler, ExecutorStandIn(side, scheduler) as executor:
            agent_id = executor.events[0]["subscribed"]["agent_info"]["id"]
            recipient = {"executor_id": {"value": "e"}, "agent_id": agent_id}
            scheduler.call("KILL", task_id={"value": "t"})
            policy = {"grace_period": {"nanoseconds": 1500000000}}
            scheduler.call("KILL", task_id={"value": "t"}, kill_policy=policy)
            scheduler.call("MESSAGE", **recipient, data="AP8=")
            scheduler.call("SHUTDOWN", **recipient)
            executor.wait_for_event("SHUTDOWN")
            # Skip SUBSCRIBED and LAUNCH.
            return {"events": executor.events[2:]}

    assert_same_on_both(scenario)


SUBSCRIPTIONS: dict[str, Json] = {
    "nothing": {},
    "null": {"unacknowledged_tasks": None, "unacknowledged_updates": None},
    "a task without agent": {"unacknowledged_tasks": [{"name": "t", "task_id": {"value": "t"}}]},
    "a status in place of an update": {"unacknowledged_updates": [{"state": "TASK_RUNNING"}]},
}


def test_an_executor_resubscribes_as_on_mesos(assert_same_on_both: AssertSame) -> None:
    """The test acts as an executor, and subscribes again with valid and malformed bodies.

    Apache and the embedded Mesos must send the same response and the same types of events.
    """

    def scenario(side: Side) -> Json:
        with RawScheduler(side.master) as scheduler, ExecutorStandIn(side, scheduler) as executor:
            executor.flush_events()  # An agent drops tasks that have no update and are not listed.
            update = executor.update_call(1)["update"]
            bodies = SUBSCRIPTIONS | {
                "an update": {"unacknowledged_updates": update},
                "the same twice": {"unacknowledged_updates": [update, update]},
                "without uuid": {
                    "unacknowledged_updates": [apply_change(update, ("status.uuid", LEFT_OUT))]
                },
            }
            responses = {}
            for name, body in bodies.items():
                executor.events.clear()
                response = executor.subscribe(body)
                executor.flush_events()
                responses[name] = [response, [event["type"] for event in executor.events]]
            return responses

    assert_same_on_both(scenario)
