"""Launch a member on a Mesos cluster as a scheduler does, and read its status updates."""

import json
import sys
from base64 import b64decode
from typing import Any

from etcdmesos.mesos.resources import Resource
from etcdmesos.mesos.tasks import Task, task_info
from etcdmesos.protocol.member_spec import MemberSpec
from tests.local_mesos.embedded.scheduler import Json, RawScheduler
from tests.support.free_ports import free_port
from tests.support.real_etcd import VERSIONS, binary

TASK = "etcd-1-1"


def launch_member(
    scheduler: RawScheduler,
    task_id: str = TASK,
    program: str = "-m etcdmesos.cli.executor",
    disk: float = 1024.0,
) -> MemberSpec:
    """Launch a single-member cluster.  `program` is passed to Python, and `disk` is in MiB."""
    offer = scheduler.wait_for_unused_offer()
    peer_port = free_port()
    host = offer["hostname"]
    spec = MemberSpec(
        name="etcd-1",
        generation=1,
        epoch=1,
        token="test",
        initial_cluster=f"etcd-1=http://{host}:{peer_port}",
        initial_cluster_state="new",
        scheme="http",
        host=host,
        peer_port=peer_port,
        client_port=free_port(),
        quota_bytes=16 << 20,
        grace_seconds=5.0,
    )
    small = (
        Resource(name="cpus", amount=0.1, tags={}),
        Resource(name="mem", amount=32.0, tags={}),
    )
    task = Task(
        id=task_id,
        name="etcd-server",
        agent_id=offer["agent_id"]["value"],
        executor_id=task_id,
        command=f"exec {sys.executable} {program} -etcd-bin={binary(VERSIONS[-1])}",
        uris=(),
        resources=(*small, Resource(name="disk", amount=disk, tags={})),
        executor_resources=small,
        labels=(),
        discovery_name="etcd-server",
        ports=(),
        data=spec.to_json(),
        grace_seconds=5.0,
    )
    scheduler.accept(offer, task_info(task, scheduler.framework_id))
    return spec


def wait_for_update(scheduler: RawScheduler, state: str, since: int = 0, **wanted: Any) -> Json:
    """Wait for a status update with this state and these fields, and return it."""

    def matches(event: Json) -> bool:
        status = event.get("update", {}).get("status", {})
        return status.get("state") == state and all(status.get(k) == v for k, v in wanted.items())

    status: Json = scheduler.wait(matches, since, 90.0)["update"]["status"]
    return status


def etcd_pid(status: Json) -> int:
    return int(json.loads(b64decode(status["data"])).get("pid", 0))
