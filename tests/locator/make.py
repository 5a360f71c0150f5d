"""Member lists, tasks and answers for the tests of finding a cluster."""

from typing import Any

from etcdmesos.cluster.tasks.labels import labels_of
from etcdmesos.etcd.members import ListedMember, MemberList
from etcdmesos.locator.choice import Cluster
from etcdmesos.mesos.master_state import ListedFramework, ListedTask
from etcdmesos.mesos.tasks import TaskState
from tests.cluster import make

ID, OTHER_ID = f"{1:016x}", f"{2:016x}"


def listed(number: int, **changes: Any) -> ListedMember:
    """Return a member list's entry for a voter that has started."""
    fields: dict[str, Any] = {
        "id": f"{number:016x}",
        "name": f"etcd-{number}",
        "peer_urls": (f"http://10.0.0.{number}:31000",),
        "client_urls": (f"http://10.0.0.{number}:31001",),
        "learner": False,
    }
    return ListedMember(**{**fields, **changes})


def listing(*members: ListedMember, cluster_id: str = ID) -> MemberList:
    return MemberList(cluster_id=cluster_id, members=members)


def cluster(*numbers: int, cluster_id: str = ID) -> Cluster:
    """Return a cluster with one voter for each of `numbers`."""
    return Cluster.of(listing(*map(listed, numbers), cluster_id=cluster_id))


def framework(*tasks: ListedTask, **changes: Any) -> ListedFramework:
    """Return the framework of cluster `c`, consistent with `tests.cluster.make`."""
    fields: dict[str, Any] = {
        "id": "fw-1",
        "name": "etcd-c",
        "active": True,
        "connected": True,
        "webui_url": "http://10.0.0.9:23400",
        "tasks": tasks,
    }
    return ListedFramework(**{**fields, **changes})


def task(number: int, state: TaskState = TaskState.RUNNING, **labels: str) -> ListedTask:
    """Return the task of a member of cluster `c`.  `labels` override its default labels."""
    member = make.member(number, "a")
    all_labels = dict(labels_of(member, make.record(member)))
    all_labels.update({f"etcd-mesos/{key}": text for key, text in labels.items()})
    return ListedTask(
        id=f"etcd-{number}-1", agent_id="a", executor_id="", state=state, labels=all_labels
    )


def stats(**changes: Any) -> dict[str, Any]:
    """Return the body of the active scheduler's /stats."""
    body = {
        "cluster_name": "c",
        "framework_name": "etcd-c",
        "framework_id": "",
        "generation": 0,
        "knows_cluster": True,
        "role": "leader",
        "cluster_id": ID,
        "phase": "healthy",
        "why": "nothing",
        "members": [{"clientURL": "http://10.0.0.1:31001"}],
    }
    return {**body, **changes}
