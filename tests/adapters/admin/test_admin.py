"""How the admin interface validates requests and passes them to the core.

`tests/cluster/test_report.py` tests the content of its reports.
"""

import json
import logging
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from threading import Semaphore
from urllib.parse import quote

import pytest
from attrs import evolve
from starlette.applications import Starlette

from etcdmesos.adapters.admin.event_log import EventLog
from etcdmesos.adapters.admin.operations import Operator
from etcdmesos.adapters.admin.posts import EVENT_TYPE_BY_PATH, MAX_BODY_BYTES
from etcdmesos.adapters.admin.routes import admin_app
from etcdmesos.adapters.http.server import HttpServer, Json, Text
from etcdmesos.backups.source import Source
from etcdmesos.cluster.state.commands import AnswerOperator
from etcdmesos.cluster.state.events import CommandDone, Event, UninstallAsked
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.restore import CompletedRestore, Restore, RestoreStage
from etcdmesos.cluster.status.entry import HistoryEntry, HistoryKind
from etcdmesos.errors import BadUsage
from tests.cluster import make
from tests.support.admin_stand import HOLDER, TOKEN, TOKENS, Scheduler, scheduler

BEARER = {"Authorization": f"Bearer {TOKEN}"}
CLUSTER_BODY = json.dumps({"cluster": "c"})
HANDLER_THREADS = 40
"""The size of starlette's thread pool for request handlers."""


@pytest.fixture(scope="module")
def active() -> Iterator[Scheduler]:
    with scheduler() as active:
        yield active


@contextmanager
def serve_admin_app(app: Starlette) -> Iterator[Scheduler]:
    """Serve only the admin interface, without a core to handle posted events."""
    server = HttpServer(app, "127.0.0.1", 0)
    server.start()
    with closing(server):
        yield Scheduler(None, f"127.0.0.1:{server.port}")  # type: ignore[arg-type]


@pytest.mark.parametrize("path", [*EVENT_TYPE_BY_PATH, "/reseed", "/stats", "/"])
def test_a_standby_rejects_posts_with_409_and_names_the_active_scheduler(path: str) -> None:
    """A tool can then retry at the active scheduler.  This also holds without a token.

    HOLDER is the name and address of the active scheduler, as the standby knows them.
    """
    with scheduler(standby=True) as standby:
        for headers in ({}, BEARER):
            status, message = standby.http_request("POST", path, CLUSTER_BODY, headers)
            assert (status, message.count(HOLDER)) == (409, 1)


def test_a_standby_is_live_and_reports_its_role_but_not_cluster_health() -> None:
    """The standby knows only that the scheduler on node-2 is active."""
    with scheduler(standby=True) as standby:
        assert standby.http_request("GET", "/livez")[0] == 200
        status, body = standby.http_request("GET", "/stats")
        assert (status, json.loads(body)["role"]) == (200, "standby")
        status, line = standby.http_request("GET", "/healthz")
        assert status == 500
        assert line.startswith("not known to this scheduler: standing by: node-2")


def test_livez_responds_while_all_handler_threads_are_busy() -> None:
    """Every request that reads the scheduler's state blocks in `snapshot` until the test ends.

    There are enough such requests to occupy the whole thread pool.
    """
    model, released, handler_started = (
        make.CONTROLLER.start(make.settings()),
        threading.Event(),
        Semaphore(0),
    )

    def snapshot() -> tuple[Model, float]:
        handler_started.release()
        assert released.wait(60)
        return model, 1.0

    app = admin_app(snapshot, Operator(lambda _: None), TOKENS, EventLog(), ("lost",))
    # Each path gets only a few of the threads.
    names = ("status", "members", "findings", "backups", "config", "targets", "incidents")
    paths = 5 * ("/members", "/backups", "/healthz", *(f"/v1/{name}" for name in names))
    with serve_admin_app(app) as admin, ThreadPoolExecutor(len(paths)) as pool:
        blocked_requests = [pool.submit(admin.http_request, "GET", path) for path in paths]
        try:
            assert all(handler_started.acquire(timeout=60) for _ in range(HANDLER_THREADS))
            assert admin.http_request("GET", "/livez")[0] == 200
            assert not any(request.done() for request in blocked_requests)
        finally:
            released.set()


def test_livez_fails_when_the_scheduler_is_stuck() -> None:
    """The admin port has its own threads, so it responds while the scheduler's loop is stuck.

    `stalled_seconds` is how long that loop has not run: 59 s is tolerated, and 75 s is not.
    """
    model, stalled_seconds = make.CONTROLLER.start(make.settings()), [59.0]
    operator = Operator(lambda _: None)
    app = admin_app(
        lambda: (model, 1.0),
        operator,
        TOKENS,
        EventLog(),
        ("lost",),
        stalled_seconds=lambda: stalled_seconds[0],
    )
    with serve_admin_app(app) as admin:
        assert admin.http_request("GET", "/livez")[0] == 200
        stalled_seconds[0] = 75.0
        assert admin.http_request("GET", "/livez") == (
            503,
            "the scheduler has been stuck for 75 s: restart it; the members keep serving\n",
        )


def test_endpoints_tolerate_a_restore_path_that_is_not_utf8() -> None:
    """A file name is arbitrary bytes, for example in Latin-1.

    The path is in a completed restore, a failed restore and an event.  Responses show U+FFFD for
    the invalid byte.
    """
    path = b"/srv/caf\xe9.db".decode("utf-8", "surrogateescape")
    completed = CompletedRestore(
        generation=2,
        at=1.0,
        source=path,
        taken_at=0.0,
        revision=7,
        bump=0,
        highest_revision=9,
        why=f"the operator named {path}",
        by_operator=True,
        member="etcd-4",
        former_data_locations=(),
    )
    model = make.CONTROLLER.start(make.settings())
    restore = Restore(
        source=Source(path=path),
        stage=RestoreStage.FAILED,
        began=0.0,
        why="x",
        failure=f"{path} is bad",
    )
    model = evolve(
        model, phase="lost", record=evolve(model.record, restores=(completed,), restore=restore)
    )
    events = EventLog()
    events.add(HistoryEntry(kind=HistoryKind.RESTORE, text=f"{path} is bad", warning=True), 0.0)
    operator = Operator(lambda _: None)
    app = admin_app(lambda: (model, 1.0), operator, TOKENS, events, ("lost",))
    with serve_admin_app(app) as admin:
        for endpoint in (
            "/",
            "/stats",
            "/events",
            "/restore/dry-run?source=file:///srv/caf%E9.db",
        ):
            assert "/srv/caf\ufffd.db" in admin.http_request("GET", endpoint)[1], endpoint
        assert admin.http_request("GET", "/metrics")[0] == 200
        assert "/srv/caf\ufffd.db is bad" in admin.http_request("GET", "/healthz")[1]


def test_responses_escape_terminal_control_characters() -> None:
    """Otherwise a terminal would execute them in curl's output."""
    text = "no leader\x1b[2K\x9b1A\u202e"
    assert Text(f"{text}\n").body == rb"no leader\x1b[2K\x9b1A\u202e" + b"\n"
    assert Json({"caf\xe9": text}).body.decode().isprintable()
    assert json.loads(Json({"caf\xe9": text}).body) == {"caf\xe9": text}


def test_read_only_paths_reject_writes_with_405_despite_a_token(active: Scheduler) -> None:
    assert active.http_request("POST", "/stats", CLUSTER_BODY, BEARER)[0] == 405
    assert active.http_request("DELETE", "/", "", BEARER)[0] == 405


@pytest.mark.parametrize("path", EVENT_TYPE_BY_PATH)
def test_command_paths_reject_get_with_405_despite_a_token(active: Scheduler, path: str) -> None:
    assert active.http_request("GET", path, CLUSTER_BODY, BEARER)[0] == 405


def test_a_reseed_dry_run_needs_no_token_and_says_why_a_reseed_would_be_refused(
    active: Scheduler,
) -> None:
    """The scheduler has no Mesos master, so it stays in the phase `recovering` and cannot reseed.

    The result has fields for programs and lines for people.
    """
    status, body = active.http_request("GET", "/reseed/dry-run?member=etcd-1")
    dry_run = json.loads(body)
    assert status == 200
    assert dry_run["refused"].startswith("not now: the phase is recovering")
    assert dry_run["lines"][-1] == f"nothing would be done: {dry_run['refused']}"
    assert active.http_request("GET", "/reseed/dry-run")[1] == body


@pytest.mark.parametrize("path", EVENT_TYPE_BY_PATH)
@pytest.mark.parametrize(
    "authorization",
    [
        "",
        TOKEN,
        f"Basic {TOKEN}",
        "Bearer",
        "Bearer ",
        f"Bearer {TOKEN[:-1]}",
        f"Bearer {TOKEN}x",
        f"Bearer {TOKEN.upper()}",
        "Bearer \xe9",
    ],
)
def test_a_command_without_a_valid_token_gets_401(
    active: Scheduler, path: str, authorization: str, caplog: pytest.LogCaptureFixture
) -> None:
    """The error is one line, and neither it nor the log contains the token."""
    with caplog.at_level(logging.DEBUG):
        headers = {"Authorization": authorization} if authorization else {}
        status, message = active.http_request("POST", path, CLUSTER_BODY, headers)
    assert (status, message.count("\n")) == (401, 1)
    assert TOKEN not in message + caplog.text
    assert not active.runtime.model.record.uninstalling


def test_each_command_is_recorded_with_the_name_of_its_token(active: Scheduler) -> None:
    """The client may send `name:token`, as in the token file.

    TOKEN is alice's.  This scheduler refuses every backup, but records the request as an event of
    the kind "order".
    """
    for name, token in (("bob", TOKENS["bob"]), ("bob", f"bob:{TOKENS['bob']}"), ("alice", TOKEN)):
        active.http_request("POST", "/backup", "", {"Authorization": f"Bearer {token}"})
        events = json.loads(active.http_request("GET", "/v1/events")[1])["events"]
        (last,) = [event for event in events if event["kind"] == "order"][-1:]
        assert last["text"].startswith(f"{name} requested backup, which was refused: ")
        assert (last["about"]["by"], last["about"]["accepted"]) == (name, False)


@pytest.mark.parametrize("authorization", ["", "Bearer", "Bearer "])
def test_an_empty_token_is_refused_while_the_token_file_has_none(authorization: str) -> None:
    with scheduler(tokens={}) as active:
        status, _ = active.http_request(
            "POST", "/uninstall", CLUSTER_BODY, {"Authorization": authorization}
        )
        assert status == 401


@pytest.mark.parametrize(
    ("body", "reason"),
    [
        ("", "'cluster' is missing"),
        ("{}", "'cluster' is missing"),
        ("[]", "must be a JSON object"),
        ("{", "must be a JSON object"),
        ("[" * 50_000, "must be a JSON object"),
        ('{"cluster": 1}', "'cluster' must be a string"),
        ('{"cluster": "c", "number": 1}', "'number' is unknown"),
        ('{"cluster": "c", "force\\n": true}', "is unknown"),
    ],
)
def test_an_invalid_body_gets_400_with_a_one_line_reason(
    active: Scheduler, body: str, reason: str
) -> None:
    status, message = active.http_request("POST", "/uninstall", body, BEARER)
    assert (status, reason in message, message.count("\n")) == (400, True, 1)


@pytest.mark.parametrize("names", ['"etcd-1"', "[1]", '{"a": 1}', "null"])
def test_declare_dead_requires_a_nonempty_list_of_strings(active: Scheduler, names: str) -> None:
    status, message = active.http_request(
        "POST", "/declare-dead", f'{{"members": {names}}}', BEARER
    )
    assert (status, message) == (400, "'members' must be a list of strings\n")
    status, message = active.http_request("POST", "/declare-dead", '{"members": []}', BEARER)
    assert (status, message) == (409, "name the members that are dead\n")


def test_an_oversized_body_gets_413(active: Scheduler) -> None:
    status, _message = active.http_request("POST", "/uninstall", " " * (MAX_BODY_BYTES + 1), BEARER)
    assert status == 413


def test_a_refused_command_gets_409_an_accepted_one_gets_202_and_both_are_logged(
    caplog: pytest.LogCaptureFixture,
) -> None:
    """The scheduler manages the cluster "c", which CLUSTER_BODY names."""
    with scheduler() as active, caplog.at_level(logging.WARNING, "etcdmesos.admin"):
        wrong_cluster = json.dumps({"cluster": "another"})
        assert active.http_request("POST", "/uninstall", wrong_cluster, BEARER) == (
            409,
            "this scheduler manages cluster c, not another\n",
        )
        status, message = active.http_request("POST", "/uninstall", CLUSTER_BODY, BEARER)
        assert (status, message.startswith("uninstalling cluster c: ")) == (202, True)
        assert active.runtime.model.record.uninstalling
    logged = [vars(record) for record in caplog.records if record.name == "etcdmesos.admin"]
    assert [(record["what"], record["by"], record["accepted"]) for record in logged] == [
        ("UninstallAsked", "127.0.0.1", False),
        ("UninstallAsked", "127.0.0.1", True),
    ]
    assert TOKEN not in caplog.text


def test_a_password_in_the_address_of_a_backup_is_not_logged(
    active: Scheduler, caplog: pytest.LogCaptureFixture
) -> None:
    source = "https://backup:s3cr3t@store.example/etcd/c/latest"
    with caplog.at_level(logging.DEBUG):
        _, message = active.http_request("POST", "/restore", json.dumps({"source": source}), BEARER)
    logged = [str(vars(record)) for record in caplog.records]
    assert any("store.example" in line for line in logged)
    assert "s3cr3t" not in message + "".join(logged)


def test_shutdown_leaves_a_pending_request_unknown_and_refuses_new_ones() -> None:
    """The Operator is closed just after it posts the first request, so that gets no answer.

    The second request is refused without being posted.
    """
    events: list[Event] = []

    def post(event: Event) -> None:
        events.append(event)
        operator.close()

    operator = Operator(post)
    with pytest.raises(TimeoutError, match="shut down before it could answer"):
        operator.ask(UninstallAsked, {"cluster": "c"})
    answer = operator.ask(UninstallAsked, {"cluster": "c"})
    assert (answer.accepted, answer.text) == (False, "this scheduler is shutting down")
    assert events == [UninstallAsked(number=1, cluster="c")]


def test_replying_to_an_admin_request_that_is_no_longer_waiting_is_not_an_error() -> None:
    """No client waits for the answer to request 7, but the command still completes."""
    events: list[Event] = []
    answer = AnswerOperator(number=7, accepted=True, text="x")
    Operator(events.append).submit(answer)
    assert events == [CommandDone(command=answer)]


def test_an_admin_request_that_sets_its_own_request_number_is_rejected() -> None:
    """A client must not choose the request number, which could belong to another request."""
    events: list[Event] = []
    with pytest.raises(BadUsage):
        Operator(events.append).ask(UninstallAsked, {"cluster": "c", "number": 2})
    assert events == []


def test_events_after_an_id_are_returned_oldest_first() -> None:
    """Even a standby logs events, such as which scheduler is active (HOLDER).  IDs start at 1."""
    with scheduler(standby=True) as standby:
        events = json.loads(standby.http_request("GET", "/events")[1])
        leadership = next(entry for entry in events if entry["kind"] == "leadership")
        assert HOLDER in leadership["text"]
        later = json.loads(standby.http_request("GET", f"/events?after={leadership['id']}")[1])
        assert [entry["id"] for entry in later] == list(
            range(leadership["id"] + 1, len(events) + 1)
        )


@pytest.mark.parametrize("after", ["-1", "x", "%0a", "1" * 30, "٣"])
def test_an_invalid_event_id_gets_a_one_line_400(active: Scheduler, after: str) -> None:
    status, message = active.http_request("GET", f"/events?after={quote(after, safe='%')}")
    assert (status, message.count("\n")) == (400, 1)


def test_the_metrics_format_follows_the_accept_header(active: Scheduler) -> None:
    assert 'etcd_mesos_role{role="leader"} 1.0' in active.http_request("GET", "/metrics")[1]
    openmetrics = {"Accept": "application/openmetrics-text; version=1.0.0"}
    assert active.http_request("GET", "/metrics", "", openmetrics)[1].endswith("# EOF\n")
