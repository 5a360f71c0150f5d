"""A minimal scheduler for tests, which uses the raw HTTP API, and builders of its tasks."""

import base64
import contextlib
import http.client
import json
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path
from types import TracebackType
from typing import Any

from etcdmesos.mesos import json_text
from tests.support.waiting import TimedOut

Json = dict[str, Any]

TINY_EXECUTOR = Path(__file__).with_name("tiny_executor.py")
CAPABILITIES = ("MULTI_ROLE", "PARTITION_AWARE", "TASK_KILLING_STATE")
WAIT_SECONDS = 60.0


def request(
    address: str, method: str, path: str, body: bytes | None = None, **headers: str
) -> tuple[int, dict[str, str], bytes]:
    """Send a request on a new connection, and return the status, lower-case headers and body."""
    connection = http.client.HTTPConnection(address, timeout=WAIT_SECONDS)
    try:
        request_headers = {name.replace("_", "-"): value for name, value in headers.items()}
        connection.request(method, path, body, request_headers)
        response = connection.getresponse()
        response_headers = {name.lower(): value for name, value in response.getheaders()}
        return response.status, response_headers, response.read()
    finally:
        connection.close()


def get_json(address: str, path: str) -> Any:
    """GET `path`, assert that it succeeds, and return the parsed JSON."""
    status, _, body = request(address, "GET", path)
    assert status == 200, (path, status, body)
    return json.loads(body)


def post_json(address: str, path: str, value: Any) -> tuple[int, bytes]:
    """POST `value` as JSON, and return the status and the body."""
    body = json.dumps(value).encode()
    status, _, response_body = request(
        address, "POST", path, body, Content_Type="application/json", Accept="application/json"
    )
    return status, response_body


def control(mesos: Any, path: str, **body: Any) -> Json:
    """Call the embedded Mesos' control API, assert that it succeeds, and return the result."""
    address = mesos.control.removeprefix("http://")
    status, response_body = post_json(address, f"/control/{path}", body)
    assert status == 200, (path, status, response_body)
    result: Json = json.loads(response_body)
    return result


class RawScheduler:
    """Subscribes on entry, collects events in a thread, and by default acknowledges updates."""

    def __init__(self, master: str, *, acknowledging: bool = True, **info: Any) -> None:
        self.master = master
        self.acknowledging = acknowledging
        self.info: Json = {
            "user": "root",
            "name": "test",
            "failover_timeout": 60.0,
            "checkpoint": True,
            "roles": ["*"],
            "capabilities": [{"type": name} for name in CAPABILITIES],
            **info,
        }
        self.info = {name: value for name, value in self.info.items() if value is not None}
        self.events: list[Json] = []
        self.times: list[float] = []
        self.ended = ""
        self.stream_id = ""
        self.framework_id = ""
        self.suppressed: list[str] | None = None
        self._changed = threading.Condition()
        self._taken_offers: set[str] = set()

    def __enter__(self) -> RawScheduler:
        self.subscribe()
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.disconnect()

    def subscribe(self) -> None:
        """Subscribe, with the existing framework ID if there is one."""
        if self.stream_id:
            self.disconnect()
        self.ended = ""
        subscribe: Json = {"framework_info": self.info}
        call: Json = {"type": "SUBSCRIBE", "subscribe": subscribe}
        if self.framework_id:
            self.info["id"] = call["framework_id"] = {"value": self.framework_id}
        if self.suppressed is not None:
            subscribe["suppressed_roles"] = self.suppressed
        self._connection = http.client.HTTPConnection(self.master, timeout=60)
        headers = {"Content-Type": "application/json", "Accept": "application/json"}
        self._connection.request("POST", "/api/v1/scheduler", json.dumps(call), headers)
        self._socket = self._connection.sock
        response = self._connection.getresponse()
        if response.status != 200:
            refused = (response.status, response.read())
            self._connection.close()
            raise AssertionError(refused)
        self._response = response
        self.stream_id = response.headers["Mesos-Stream-Id"]
        event_count = len(self.events)
        self._thread = threading.Thread(target=self._read_events, args=(response,), daemon=True)
        self._thread.start()
        event = self.wait(
            lambda received: received["type"] in ("SUBSCRIBED", "ERROR"), since=event_count
        )
        if event["type"] == "SUBSCRIBED":
            self.framework_id = event["subscribed"]["framework_id"]["value"]

    def _read_events(self, response: http.client.HTTPResponse) -> None:
        decoder = json_text.RecordIoDecoder()
        end = "last chunk"
        try:
            while data := response.read1(65536):
                for record in decoder.feed(data):
                    self._handle_event(json.loads(record))
        except (OSError, http.client.HTTPException, ValueError, AttributeError) as error:
            end = f"EOF {type(error).__name__}"
        with self._changed:
            self.ended = end
            self._changed.notify_all()

    def _handle_event(self, event: Json) -> None:
        """Record an event.

        Acknowledge an update first, so a waiting test will not see it resent.
        """
        try:
            if event["type"] == "UPDATE" and self.acknowledging:
                self.acknowledge(event["update"]["status"])
        finally:
            with self._changed:
                self.events.append(event)
                self.times.append(time.monotonic())
                self._changed.notify_all()

    def disconnect(self) -> None:
        """Close the event stream without sending a call."""
        with contextlib.suppress(OSError):
            self._socket.shutdown(2)
        self._thread.join()
        self._response.close()
        self._socket.close()
        self._connection.close()

    def call(self, kind: str, **body: Any) -> tuple[int, bytes]:
        """Send a call on this subscription, and return the status and the body."""
        call: Json = {"type": kind, "framework_id": {"value": self.framework_id}}
        if body:
            call[kind.lower()] = body
        data = json.dumps(call).encode()
        status, _, response_body = request(
            self.master,
            "POST",
            "/api/v1/scheduler",
            data,
            Content_Type="application/json",
            Accept="application/json",
            Mesos_Stream_Id=self.stream_id,
        )
        return status, response_body

    def acknowledge(self, status: Json) -> None:
        """Acknowledge an update that has a uuid."""
        if "uuid" in status:
            self.call(
                "ACKNOWLEDGE",
                agent_id=status["agent_id"],
                task_id=status["task_id"],
                uuid=status["uuid"],
            )

    def wait(
        self, matches: Callable[[Json], bool], since: int = 0, seconds: float = WAIT_SECONDS
    ) -> Json:
        """Wait for the first matching event at index `since` or later, and return it."""
        position = since
        deadline = time.monotonic() + seconds
        with self._changed:
            while True:
                while position < len(self.events):
                    event = self.events[position]
                    position += 1
                    if matches(event):
                        return event
                remaining = deadline - time.monotonic()
                if remaining <= 0 or (self.ended and position >= len(self.events)):
                    kinds = [received["type"] for received in self.events[since:]]
                    failure = AssertionError if self.ended else TimedOut
                    raise failure(f"no such event; there were {kinds}, {self.ended}")
                self._changed.wait(remaining)

    def wait_end(self) -> str:
        """Wait until the stream ends, and return how it ended."""
        with self._changed:
            assert self._changed.wait_for(lambda: self.ended, WAIT_SECONDS), "still open"
        return self.ended

    def wait_for_unused_offer(self, agent: str | None = None) -> Json:
        """Wait for an offer that is neither used nor rescinded, from the host `agent` if set."""

        def unused_offer(received: Json) -> Json | None:
            rescinded = {
                e["rescind"]["offer_id"]["value"] for e in self.events if e["type"] == "RESCIND"
            }
            for offer in received["offers"]["offers"] if received["type"] == "OFFERS" else []:
                used = offer["id"]["value"] in self._taken_offers | rescinded
                if not used and agent in (None, offer["hostname"]):
                    unused: Json = offer
                    return unused
            return None

        event = self.wait(lambda received: unused_offer(received) is not None)
        offer = unused_offer(event)
        assert offer is not None
        self._taken_offers.add(offer["id"]["value"])
        return offer

    def accept(self, offer: Json | list[Json], *tasks: Json, refuse: float = 1) -> None:
        """Launch tasks on offers."""
        offers = offer if isinstance(offer, list) else [offer]
        launch = {"type": "LAUNCH", "launch": {"task_infos": list(tasks)}}
        status, response_body = self.call(
            "ACCEPT",
            offer_ids=[accepted["id"] for accepted in offers],
            operations=[launch],
            filters={"refuse_seconds": refuse},
        )
        assert status == 202, response_body

    def wait_for_task_status(self, task_id: str, state: str | None = None, since: int = 0) -> Json:
        """Wait for a task's first update, with `state` if that is set, and return its status."""

        def matches(event: Json) -> bool:
            if event["type"] != "UPDATE":
                return False
            status = event["update"]["status"]
            same_task = status["task_id"]["value"] == task_id
            return bool(same_task and state in (None, status["state"]))

        status: Json = self.wait(matches, since)["update"]["status"]
        return status

    def wait_for_executor_failure(self, executor_id: str) -> Json:
        """Wait for an executor's FAILURE event, and return its content."""

        def matches(event: Json) -> bool:
            failed_id = event.get("failure", {}).get("executor_id", {}).get("value")
            return event["type"] == "FAILURE" and bool(failed_id == executor_id)

        failure: Json = self.wait(matches)["failure"]
        return failure

    def types(self, since: int = 0) -> list[str]:
        """Return the types of the events from index `since` on."""
        return [event["type"] for event in self.events[since:]]


def scalar(name: str, value: float) -> Json:
    """Build a scalar resource."""
    return {"name": name, "type": "SCALAR", "scalar": {"value": value}}


def command_task(task_id: str, offer: Json, command: str, **overrides: Any) -> Json:
    """Build a task that runs a shell command."""
    return {
        "name": task_id,
        "task_id": {"value": task_id},
        "agent_id": offer["agent_id"],
        "command": {"value": command, "shell": True},
        "resources": [scalar("cpus", 0.1), scalar("mem", 32)],
        **overrides,
    }


def executor_info(executor_id: str, mode: str = "", **overrides: Any) -> Json:
    """Build an ExecutorInfo that fetches tiny_executor.py and runs it in `mode`."""
    variables = [{"name": "TINY_MODE", "type": "VALUE", "value": mode}]
    uri = {"value": str(TINY_EXECUTOR), "executable": True, "extract": False}
    return {
        "type": "CUSTOM",
        "executor_id": {"value": executor_id},
        "name": f"name of {executor_id}",
        "source": "tests",
        "command": {
            "value": f"exec {sys.executable} -S ./tiny_executor.py",
            "uris": [uri],
            "environment": {"variables": variables},
        },
        "resources": [scalar("cpus", 0.1), scalar("mem", 32)],
        **overrides,
    }


def custom_task(task_id: str, offer: Json, executor: Json, *steps: str, **overrides: Any) -> Json:
    """Build a task for which the tiny executor runs the script `steps`."""
    data = base64.b64encode(json.dumps({"steps": steps}).encode()).decode()
    task = command_task(task_id, offer, "", data=data, executor=executor, **overrides)
    del task["command"]
    return task
