"""Reading members' logs through the admin port, and who may do so."""

from __future__ import annotations

import json
from contextlib import closing, contextmanager

import pytest
from attrs import evolve

from etcdmesos.adapters.admin.event_log import EventLog
from etcdmesos.adapters.admin.member_logs import MemberLogs
from etcdmesos.adapters.admin.operations import Operator
from etcdmesos.adapters.admin.routes import admin_app
from etcdmesos.adapters.http.client import Limits, request
from etcdmesos.adapters.http.server import HttpServer
from etcdmesos.cluster.migration.members import new_external_member
from etcdmesos.cluster.requests.declare_dead import with_placeholder_task
from tests.adapters.mesos.test_sandboxes import mesos
from tests.cluster import make

TOKEN = "a-token-for-the-admin-port-of-this-test"


@contextmanager
def admin(guarded=False, wrote=b"what it wrote\n"):
    """Yield the /v1/logs URL of a cluster with etcd-1 on Mesos and two external members.

    One of the external members was declared dead.
    """
    living, dead = (new_external_member(name, (f"http://{name}:2380",), 1) for name in "ab")
    record = make.record(
        make.member(1, "agent-1"), living, with_placeholder_task(evolve(dead, id="8e9e05c5"))
    )
    model = evolve(make.CONTROLLER.start(make.settings()), record=record)
    with mesos(wrote) as sandboxes:
        operator, logs = Operator(lambda _: None), MemberLogs(sandboxes, guarded)
        app = admin_app(
            lambda: (model, 1.0), operator, {"": TOKEN}, EventLog(), ("healthy",), logs=logs
        )
        server = HttpServer(app, "127.0.0.1", 0)
        server.start()
        with closing(server):
            yield f"http://127.0.0.1:{server.port}/v1/logs"


def asked(url, **headers):
    with request("GET", url, limits=Limits(total=60), headers=headers) as answer:
        return answer.status, json.loads(answer.body(10_000))


def test_a_members_log_is_read_from_its_agent():
    with admin() as url:
        told = {"task": "etcd-1-1", "text": "what it wrote\n", "end": 14}
        assert asked(f"{url}?member=etcd-1&of=etcd") == (200, told)
        assert asked(f"{url}?member=etcd-1&offset=5")[1]["text"] == "it wrote\n"


PROBE = (
    b'{"level":"warn","ts":"2026-12-22T14:56:55.773701Z","caller":"etcdserver/util.go:136","msg":'
    b'"failed to apply request","took":"37.05\xc2\xb5s","request":"header:<ID:2054946130224810 > '
    b'lease_revoke:<id:0000000000000000>","response":"size:26","error":"lease not found"}\n'
)


NOBODY = (
    b'{"level":"error","ts":"2026-12-23T01:45:45.581957Z","caller":"auth/store.go:867","msg":'
    b'"cannot find a user for permission check","user-name":"","stacktrace":"go.etcd.io/etcd/"}\n'
)


@pytest.mark.parametrize("probe", [PROBE, NOBODY])
def test_log_lines_caused_by_probes_are_filtered_out(probe):
    """etcd logs a probe every few seconds.  With authentication it also logs proxies' probes."""
    with admin(wrote=b"elected etcd-2\n" + 200 * probe + b"a slow disk\n" + 200 * probe) as url:
        told = asked(f"{url}?member=etcd-1&of=etcd")[1]
        assert told["text"] == "elected etcd-2\na slow disk\n"
        assert asked(f"{url}?member=etcd-1&of=etcd&offset={told['end'] - len(probe)}")[1] == {
            **told,
            "text": "",
        }


def test_the_plain_text_logs_endpoint_returns_both_log_files_of_a_member():
    with (
        admin() as url,
        request(
            "GET", url.replace("/v1/logs", "/logs?member=etcd-1"), limits=Limits(total=60)
        ) as answer,
    ):
        text = answer.body(10_000).decode()
    assert text.count("what it wrote\n") == 2


@pytest.mark.parametrize(
    ("query", "status", "why"),
    [
        ("", 400, "'member' is missing"),
        ("member=etcd-1&of=/etc/passwd", 400, "must be executor or etcd"),
        ("member=etcd-1&offset=-1", 400, "must be a number of bytes"),
        ("member=etcd-1&before=true", 404, "knows of no earlier task of 'etcd-1'"),
        ("member=../etcd-1", 404, "there is no member ../etcd-1; the members are: etcd-1"),
        ("member=a", 404, "a is an external member: read its logs on its machine"),
        ("member=b", 404, "b is an external member: read its logs on its machine"),
    ],
)
def test_an_invalid_log_query_is_rejected_with_a_reason(query, status, why):
    with admin() as url:
        answered, told = asked(f"{url}?{query}")
    assert answered == status
    assert why in told["detail"]


def test_logs_that_mesos_protects_need_the_admin_token():
    with admin(guarded=True) as url:
        assert asked(f"{url}?member=etcd-1")[0] == 401
        assert asked(f"{url}?member=etcd-1", Authorization=f"Bearer {TOKEN}")[0] == 200
