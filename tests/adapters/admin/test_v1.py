"""The HTTP API under /v1, as its clients see it."""

import http.client
import json
from contextlib import ExitStack, contextmanager

import pytest

from etcdmesos.adapters.admin import watch
from etcdmesos.adapters.admin.watch import MAX_STREAMS
from etcdmesos.cluster.state.events import Disconnected
from etcdmesos.cluster.status import v1 as v1_bodies
from tests.cluster.test_report import staged
from tests.support.admin_stand import HOLDER, TOKEN, scheduler
from tests.support.waiting import until


@pytest.fixture(scope="module")
def leader():
    with scheduler() as running:
        yield running


@contextmanager
def followed(leader, query="", headers=None):
    """Yield the streaming response of /v1/watch."""
    connection = http.client.HTTPConnection(leader.address, timeout=60)
    try:
        connection.request("GET", f"/v1/watch{query}", headers=headers or {})
        yield connection.getresponse()
    finally:
        connection.close()


def messages(answer):
    """Yield the fields of each server-sent event.  A comment is a field with an empty name."""
    fields = {}
    while line := answer.readline().decode():
        if line == "\n":
            yield fields
            fields = {}
        else:
            name, _, value = line.rstrip("\n").partition(": ")
            fields[name] = value


def the_event(answer, text):
    """Return the next event that contains `text`."""
    return next(m for m in messages(answer) if m.get("event") == "event" and text in m["data"])


def test_watch_sends_the_status_and_then_live_events(leader):
    with followed(leader) as answer:
        assert answer.getheader("Content-Type").startswith("text/event-stream")
        told = messages(answer)
        status = next(m for m in told if m.get("event") == "status")
        assert json.loads(status["data"]) == json.loads(leader.asked("GET", "/v1/status")[1])
        leader.runtime.post(Disconnected(reason="the cable is out"))
        event = json.loads(the_event(answer, "the cable is out")["data"])
        assert (event["kind"], event["warning"]) == ("master", True)


def test_a_new_watch_starts_with_the_current_status_instead_of_a_cached_one(monkeypatch):
    """It must not get a status that was cached for an earlier watcher."""
    monkeypatch.setattr(watch, "TICK", 30.0)

    def phase():
        with followed(running, "?only=status") as answer:
            status = next(m for m in messages(answer) if m.get("event") == "status")
            return json.loads(status["data"])["phase"]

    with scheduler() as running:
        assert phase() == "recovering"
        token = {"Authorization": f"Bearer {TOKEN}"}
        told = json.dumps({"cluster": "c"})
        assert running.asked("POST", "/v1/operations/uninstall", told, token)[0] == 202
        assert phase() == "uninstalling"


def test_a_resumed_watch_starts_after_the_last_event_id(leader):
    """An ID from another scheduler, or from before a restart, selects all events."""
    for reason in ("the first", "the second"):
        leader.runtime.post(Disconnected(reason=reason))
    with followed(leader, "?only=event") as answer:
        first = the_event(answer, "the first")["id"]
    for query, headers in ((f"?only=event&after={first}", {}), ("", {"Last-Event-ID": first})):
        with followed(leader, query, headers) as answer:
            event = next(m for m in messages(answer) if m.get("event") == "event")
            assert "the second" in event["data"]
    events = json.loads(leader.asked("GET", f"/v1/events?after={first}")[1])["events"]
    assert "the second" in events[0]["text"]
    everything = leader.asked("GET", "/v1/events")[1]
    assert leader.asked("GET", "/v1/events?after=00000000-7")[1] == everything


def test_an_idle_watch_sends_heartbeats(leader, monkeypatch):
    """Otherwise a client could not tell it from a broken connection."""
    monkeypatch.setattr(watch, "HEARTBEAT", 0.5)
    with followed(leader, "?only=status") as answer:
        assert any("" in message for message in messages(answer))


def test_watchers_over_the_limit_get_503_until_others_leave(leader):
    with ExitStack() as crowd:
        for _ in range(MAX_STREAMS):
            assert crowd.enter_context(followed(leader)).status == 200
        status, body = leader.asked("GET", "/v1/watch")
        assert (status, json.loads(body)["status"]) == (503, 503)

    def room():
        with followed(leader) as answer:
            return answer.status == 200

    until(room, "there is room again")


@pytest.mark.parametrize(
    ("method", "path", "status", "says"),
    [
        ("GET", "/v1/nothing", 404, ""),
        ("POST", "/v1/status", 405, ""),
        ("DELETE", "/v1/events", 405, ""),
        ("GET", "/v1/events?after=7", 400, "'7' is not the id of an event"),
        ("GET", "/v1/watch?only=all", 400, "must be status or event"),
    ],
)
def test_errors_are_json(leader, method, path, status, says):
    answered, body = leader.asked(method, path)
    told = json.loads(body)
    assert (answered, told["status"]) == (status, status)
    assert says in told["detail"]


def test_an_operation_needs_the_active_scheduler_a_token_and_the_right_cluster():

    def asked(running, name, told, token=TOKEN):
        headers = {"Authorization": f"Bearer {token}"}
        path = f"/v1/operations/{name}"
        status, body = running.asked("POST", path, json.dumps(told), headers)
        return status, json.loads(body)

    with scheduler(standby=True) as standby:
        status, said = asked(standby, "backup", {})
        assert (status, HOLDER in said["detail"]) == (409, True)
    with scheduler() as running:
        names = [
            one["name"]
            for one in json.loads(running.asked("GET", "/v1/operations")[1])["operations"]
        ]
        assert "uninstall" in names
        assert asked(running, "uninstall", {"cluster": "c"}, "wrong")[0] == 401
        status, said = asked(running, "uninstall", {"cluster": "another"})
        assert (status, said["detail"]) == (
            409,
            "this scheduler manages cluster c, not another",
        )
        status, said = asked(running, "uninstall", {"cluster": "c"})
        assert (status, said["text"].startswith("uninstalling cluster c: ")) == (202, True)


def test_a_dry_run_takes_the_operations_arguments_in_the_query(leader):
    path = "/v1/operations/declare-dead/dry-run"
    told = json.loads(leader.asked("GET", f"{path}?members=etcd-1&members=etcd-2")[1])
    assert told["refused"] == "there is no member etcd-1; the members are: none"
    status, body = leader.asked("GET", path)
    assert (status, "'members' is missing" in json.loads(body)["detail"]) == (400, True)


def test_a_head_request_to_the_watch_endpoint_returns_200_without_streaming(leader):
    assert leader.asked("HEAD", "/v1/watch") == (200, "")


def test_prometheus_targets_list_the_live_members():
    """The format is that of http_sd_configs.  A member that has not joined has no metrics."""
    model, now = staged("given healthy\nfailed etcd-2")
    first, *_ = told = v1_bodies.targets(model, now)
    assert first == {
        "targets": ["10.0.0.97:31001"],
        "labels": {
            "__scheme__": "http",
            "cluster": "c",
            "member": "etcd-1",
            "hostname": "host-a",
        },
    }
    assert [one["labels"]["member"] for one in told] == ["etcd-1", "etcd-3"]
