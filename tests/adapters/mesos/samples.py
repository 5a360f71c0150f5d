"""A sample task, and the folder of captures from a real Mesos."""

from pathlib import Path

from etcdmesos.mesos.resources import Resource
from etcdmesos.mesos.tasks import Task

TASK = Task(
    id="etcd-1.1",
    name="etcd-server",
    agent_id="agent-1",
    executor_id="etcd-1",
    command="./etcd-mesos-executor",
    uris=(),
    resources=(Resource(name="cpus", amount=1.0, tags={"role": "*"}),),
    executor_resources=(),
    labels=(),
    discovery_name="etcd-server",
    ports=(),
    data=b"spec",
    grace_seconds=15.0,
)
CAPTURES = Path(__file__).parents[2] / "data" / "mesos-captures"
