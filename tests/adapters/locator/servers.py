"""Stubs of a Mesos master and of schedulers, whose responses describe real etcd clusters."""

import json
from collections.abc import Mapping
from typing import Any

from etcdmesos.cluster.tasks.labels import labels_of
from tests.adapters.mesos.scripted_master import Peer, ScriptedMaster
from tests.cluster import make
from tests.locator.make import stats
from tests.support.real_etcd import EtcdCluster

SUMMARY, STATE, OLD_STATE = "/state-summary", "/state", "/state.json"
TASKS = "/tasks?framework_id=fw-1&limit=10000"
FRAMEWORK = "/frameworks?framework_id=fw-1"


class Server(ScriptedMaster):
    """An HTTP server that returns `bodies[path]` as JSON, and 404 for other paths."""

    def __init__(self, bodies: Mapping[str, Any]) -> None:
        super().__init__()
        self.bodies = dict(bodies)
        self.on_get = self._answer

    def _answer(self, peer: Peer) -> None:
        # Without this header, a client may reuse the connection just before it is closed.
        closing = "Connection: close"
        if peer.request.path in self.bodies:
            body = json.dumps(self.bodies[peer.request.path]).encode()
            peer.answer("200 OK", body, "Content-Type: application/json", closing)
        else:
            peer.answer("404 Not Found", b"404 Not Found.", closing)

    @property
    def asked(self) -> list[str]:
        """Return the paths requested so far."""
        return [request.path for request in self.requests]


def url_of(cluster: EtcdCluster) -> str:
    return cluster.members[0].client_url


def id_of(cluster: EtcdCluster) -> str:
    return cluster.members[0].status().cluster_id


def task(number: int, client_url: str, **changes: Any) -> dict[str, Any]:
    """Return a member's task as the master lists it."""
    scheme, host, port = client_url.replace("//", "").split(":")
    member = make.member(number, "a", scheme=scheme, host=host, client_port=int(port))
    labels = [{"key": k, "value": v} for k, v in labels_of(member, make.record(member))]
    return {
        "id": f"etcd-{number}-1",
        "framework_id": "fw-1",
        "state": "TASK_RUNNING",
        "labels": labels,
        **changes,
    }


def master(
    servers: list[Server],
    *clusters: EtcdCluster,
    webui: str = "",
    others: Mapping[str, Any] | None = None,
) -> Server:
    """Start a master that lists framework `etcd-c`, with one task for each of `clusters`.

    `others` overrides response bodies by path.  A body of None makes the path return 404.
    """
    framework = {"id": "fw-1", "name": "etcd-c", "active": True, "webui_url": webui}
    tasks = [task(n, url_of(cluster)) for n, cluster in enumerate(clusters, 1)]
    bodies = {
        SUMMARY: {"slaves": [], "frameworks": [framework]},
        TASKS: {"tasks": tasks},
        FRAMEWORK: {"frameworks": [{**framework, "tasks": tasks}]},
        **(others or {}),
    }
    servers.append(Server({path: body for path, body in bodies.items() if body is not None}))
    return servers[-1]


def scheduler(servers: list[Server], cluster: EtcdCluster, **changes: Any) -> Server:
    """Start a scheduler of cluster `c` that announces `cluster` in /stats."""
    members = [{"clientURL": url_of(cluster)}]
    body = stats(**{"cluster_id": id_of(cluster), "members": members, **changes})
    servers.append(Server({"/stats": body}))
    return servers[-1]
