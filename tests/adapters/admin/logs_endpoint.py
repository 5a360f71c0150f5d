"""Serves /v1/logs for a member whose agent is a stand-in."""

import json
from contextlib import closing, contextmanager

from attrs import evolve

from etcdmesos.adapters.admin.event_log import EventLog
from etcdmesos.adapters.admin.member_logs import MemberLogs
from etcdmesos.adapters.admin.operations import Operator
from etcdmesos.adapters.admin.routes import admin_app
from etcdmesos.adapters.http.client import Limits, request
from etcdmesos.adapters.http.server import HttpServer
from etcdmesos.cluster.migration.members import new_external_member
from etcdmesos.cluster.requests.declare_dead import with_placeholder_task
from etcdmesos.etcd.members import MemberList
from tests.adapters.mesos.sandbox_server import stub_sandboxes
from tests.cluster import make

TOKEN = "a-token-for-the-admin-port-of-this-test"
LISTED = MemberList(cluster_id="c1", members=())


@contextmanager
def serve_logs(guarded=False, log=b"what it wrote\n", change=lambda model: model):
    """Yield the /v1/logs URL of a cluster with etcd-1 on Mesos and two external members.

    One of the external members was declared dead.  The cluster is known to have neither TLS nor
    users, unless `change` alters the scheduler's model.
    """
    alive, dead = (new_external_member(name, (f"http://{name}:2380",), 1) for name in "ab")
    record = make.record(
        make.member(1, "agent-1"), alive, with_placeholder_task(evolve(dead, id="8e9e05c5"))
    )
    model = evolve(make.CONTROLLER.start(make.settings()), record=record)
    model = evolve(
        model,
        write_probe=evolve(model.write_probe, committed_at=1.0),
        membership=evolve(model.membership, member_list=LISTED),
    )
    model = change(model)
    with stub_sandboxes(log) as sandboxes:
        operator, logs = Operator(lambda _: None), MemberLogs(sandboxes, guarded)
        app = admin_app(
            lambda: (model, 1.0), operator, {"": TOKEN}, EventLog(), ("healthy",), logs=logs
        )
        server = HttpServer(app, "127.0.0.1", 0)
        server.start()
        with closing(server):
            yield f"http://127.0.0.1:{server.port}/v1/logs"


def get_json(url, **headers):
    """Send a GET, and return the status and the parsed body."""
    with request("GET", url, limits=Limits(total=60), headers=headers) as response:
        return response.status, json.loads(response.body(10_000))


PROBE_LOG_LINE = (
    b'{"level":"warn","ts":"2026-12-22T14:56:55.773701Z","caller":"etcdserver/util.go:136","msg":'
    b'"failed to apply request","took":"37.05\xc2\xb5s","request":"header:<ID:2054946130224810 > '
    b'lease_revoke:<id:0000000000000000>","response":"size:26","error":"lease not found"}\n'
)
