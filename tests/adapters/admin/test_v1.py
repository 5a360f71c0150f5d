"""The HTTP API under /v1, as its clients see it."""

import http.client
import json
from contextlib import ExitStack, contextmanager

import pytest

from etcdmesos.adapters.admin import watch
from etcdmesos.adapters.admin.watch import MAX_STREAMS
from etcdmesos.cluster.state.events import Disconnected
from etcdmesos.cluster.status import v1 as v1_bodies
from tests.cluster.setups import model_and_time_after
from tests.support.admin_stand import HOLDER, TOKEN, scheduler
from tests.support.waiting import until


@pytest.fixture(scope="module")
def active():
    with scheduler() as running:
        yield running


@contextmanager
def open_watch(active, query="", headers=None):
    """Yield the streaming response of /v1/watch."""
    connection = http.client.HTTPConnection(active.address, timeout=60)
    try:
        connection.request("GET", f"/v1/watch{query}", headers=headers or {})
        yield connection.getresponse()
    finally:
        connection.close()


def read_messages(response):
    """Yield the fields of each server-sent event.  A comment is a field with an empty name."""
    fields = {}
    while line := response.readline().decode():
        if line == "\n":
            yield fields
            fields = {}
        else:
            name, _, value = line.rstrip("\n").partition(": ")
            fields[name] = value


def next_event_with(response, text):
    """Return the next event that contains `text`."""
    return next(
        message
        for message in read_messages(response)
        if message.get("event") == "event" and text in message["data"]
    )


def test_watch_sends_the_status_and_then_live_events(active):
    with open_watch(active) as response:
        assert response.getheader("Content-Type").startswith("text/event-stream")
        stream = read_messages(response)
        status = next(message for message in stream if message.get("event") == "status")
        assert json.loads(status["data"]) == json.loads(active.http_request("GET", "/v1/status")[1])
        # Losing the connection to the Mesos master creates an event with this reason.
        active.runtime.post(Disconnected(reason="the cable is out"))
        event = json.loads(next_event_with(response, "the cable is out")["data"])
        assert (event["kind"], event["warning"]) == ("master", True)


def test_a_new_watch_starts_with_the_current_status_instead_of_a_cached_one(monkeypatch):
    """A new watcher must not get a status that was cached for an earlier one.

    The status is normally refreshed every TICK seconds, so a cached one would be stale here.
    """
    monkeypatch.setattr(watch, "TICK", 30.0)

    def phase():
        with open_watch(running, "?only=status") as response:
            status = next(
                message for message in read_messages(response) if message.get("event") == "status"
            )
            return json.loads(status["data"])["phase"]

    with scheduler() as running:
        assert phase() == "recovering"
        token = {"Authorization": f"Bearer {TOKEN}"}
        body = json.dumps({"cluster": "c"})
        assert running.http_request("POST", "/v1/operations/uninstall", body, token)[0] == 202
        assert phase() == "uninstalling"


def test_a_resumed_watch_starts_after_the_last_event_id(active):
    """An ID from another scheduler, or from before a restart, selects all events."""
    for reason in ("the first", "the second"):
        active.runtime.post(Disconnected(reason=reason))
    with open_watch(active, "?only=event") as response:
        first = next_event_with(response, "the first")["id"]
    for query, headers in ((f"?only=event&after={first}", {}), ("", {"Last-Event-ID": first})):
        with open_watch(active, query, headers) as response:
            event = next(
                message for message in read_messages(response) if message.get("event") == "event"
            )
            assert "the second" in event["data"]
    events = json.loads(active.http_request("GET", f"/v1/events?after={first}")[1])["events"]
    assert "the second" in events[0]["text"]
    everything = active.http_request("GET", "/v1/events")[1]
    assert active.http_request("GET", "/v1/events?after=00000000-7")[1] == everything


def test_an_idle_watch_sends_heartbeats(active, monkeypatch):
    """Otherwise a client could not tell it from a broken connection."""
    monkeypatch.setattr(watch, "HEARTBEAT", 0.5)
    with open_watch(active, "?only=status") as response:
        # A heartbeat is an SSE comment, which `read_messages` yields as a field with an empty name.
        assert any("" in message for message in read_messages(response))


def test_watchers_over_the_limit_get_503_until_others_leave(active):
    with ExitStack() as stack:
        for _ in range(MAX_STREAMS):
            assert stack.enter_context(open_watch(active)).status == 200
        status, body = active.http_request("GET", "/v1/watch")
        assert (status, json.loads(body)["status"]) == (503, 503)

    def accepts_a_watcher():
        with open_watch(active) as response:
            return response.status == 200

    until(accepts_a_watcher, "the port accepts a watcher again")


@pytest.mark.parametrize(
    ("method", "path", "status", "detail"),
    [
        ("GET", "/v1/nothing", 404, ""),
        ("POST", "/v1/status", 405, ""),
        ("DELETE", "/v1/events", 405, ""),
        ("GET", "/v1/events?after=7", 400, "'7' is not the id of an event"),
        ("GET", "/v1/watch?only=all", 400, "must be status or event"),
    ],
)
def test_errors_are_json(active, method, path, status, detail):
    actual_status, body = active.http_request(method, path)
    error = json.loads(body)
    assert (actual_status, error["status"]) == (status, status)
    assert detail in error["detail"]


def test_an_operation_needs_the_active_scheduler_a_token_and_the_right_cluster():
    """The scheduler manages the cluster "c".  A standby names the active scheduler, HOLDER."""

    def post_operation(running, name, arguments, token=TOKEN):
        headers = {"Authorization": f"Bearer {token}"}
        path = f"/v1/operations/{name}"
        status, body = running.http_request("POST", path, json.dumps(arguments), headers)
        return status, json.loads(body)

    with scheduler(standby=True) as standby:
        status, result = post_operation(standby, "backup", {})
        assert (status, HOLDER in result["detail"]) == (409, True)
    with scheduler() as running:
        names = [
            operation["name"]
            for operation in json.loads(running.http_request("GET", "/v1/operations")[1])[
                "operations"
            ]
        ]
        assert "uninstall" in names
        assert post_operation(running, "uninstall", {"cluster": "c"}, "wrong")[0] == 401
        status, result = post_operation(running, "uninstall", {"cluster": "another"})
        assert (status, result["detail"]) == (
            409,
            "this scheduler manages cluster c, not another",
        )
        status, result = post_operation(running, "uninstall", {"cluster": "c"})
        assert (status, result["text"].startswith("uninstalling cluster c: ")) == (202, True)


def test_a_dry_run_takes_the_operations_arguments_in_the_query(active):
    """This cluster has no members, so the refusal names the first member in the query."""
    path = "/v1/operations/declare-dead/dry-run"
    dry_run = json.loads(active.http_request("GET", f"{path}?members=etcd-1&members=etcd-2")[1])
    assert dry_run["refused"] == "there is no member etcd-1; the members are: none"
    status, body = active.http_request("GET", path)
    assert (status, "'members' is missing" in json.loads(body)["detail"]) == (400, True)


def test_a_head_request_to_the_watch_endpoint_returns_200_without_streaming(active):
    assert active.http_request("HEAD", "/v1/watch") == (200, "")


def test_prometheus_targets_list_the_live_members():
    """The format is that of http_sd_configs.

    etcd-2 has failed, so it is not a target.  The story puts etcd-1 on host-a, with the client
    address 10.0.0.97:31001.
    """
    model, now = model_and_time_after("given healthy\nfailed etcd-2")
    first, *_ = targets = v1_bodies.targets(model, now)
    assert first == {
        "targets": ["10.0.0.97:31001"],
        "labels": {
            "__scheme__": "http",
            "cluster": "c",
            "member": "etcd-1",
            "hostname": "host-a",
        },
    }
    assert [target["labels"]["member"] for target in targets] == ["etcd-1", "etcd-3"]
