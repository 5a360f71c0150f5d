"""-container-image: the image and the mounts that Mesos is asked for."""

import base64
import json

import pytest

from etcdmesos.cluster.rollout.running import outdated_voters
from etcdmesos.cluster.state.commands import Launch
from etcdmesos.cluster.state.events import TaskUpdated
from etcdmesos.mesos.containers import Container, mounts_for_old_sandbox, validate_image_name
from etcdmesos.mesos.tasks import TaskState
from tests.cluster import make
from tests.cluster.stage import Stage

FRAMEWORK_DIR = "slaves/a/frameworks/fw-1"
RUN_DIR = f"{FRAMEWORK_DIR}/executors/etcd-1-1/runs/latest"


def cluster_with_old_image(sandbox: str, configured: str = "old") -> Stage:
    """Return a cluster that runs the image `old`, while its settings have the `configured` one."""
    stage = Stage()
    stage.play(f"given healthy 'container_image=\"old\"'\nrunning etcd-1 sandbox={sandbox}")
    stage.play(f"config set container_image={configured}\nstart\nrecord stored\nsubscribed fw-1")
    stage.play("running etcd-1 etcd-2 etcd-3\netcd etcd-1 etcd-2 etcd-3\ntick 5")
    return stage


def container_after_failure(stage: Stage, task: str, **status_data: str) -> Container:
    """Fail `task`, and return the container of the next task."""
    data = base64.b64encode(json.dumps(status_data).encode()).decode()
    stage.play("etcd etcd-2 etcd-3")
    stage.feed(TaskUpdated(status=make.status(task, TaskState.FAILED, uuid="u", data=data)))
    stage.play("tick 5\noffers a")
    (launched,) = [command for command in stage.issued_commands if isinstance(command, Launch)][
        -1
    ].tasks
    assert launched.id > task
    return launched.container


def test_a_failed_member_first_restarts_in_the_image_that_it_had():
    """The members run the image `old`, and the operator sets the image `new`.

    The first restart keeps the old image, and the second gets the new one.  Both mount the
    directory that has the old sandbox.
    """
    stage = cluster_with_old_image(f"/mesos/{RUN_DIR}", "new")
    assert outdated_voters(stage.model)["etcd-1"] == ("image old -> new",)
    mounts = (f"/mesos/{FRAMEWORK_DIR}",)
    assert container_after_failure(stage, "etcd-1-1") == Container(image="old", mounts=mounts)
    assert container_after_failure(stage, "etcd-1-2") == Container(image="new", mounts=mounts)


def test_the_scheduler_learns_an_agents_unknown_work_directory_from_a_failed_task():
    """The recorded sandbox is a relative path, so the first restart can mount nothing.

    That task fails and reports its absolute sandbox, which reveals the work directory /mesos.
    """
    stage = cluster_with_old_image(RUN_DIR)
    assert container_after_failure(stage, "etcd-1-1").mounts == ()
    failed_in = f"/mesos/{FRAMEWORK_DIR}/executors/etcd-1-2/runs/c"
    assert container_after_failure(stage, "etcd-1-2", sandbox=failed_in).mounts == (
        f"/mesos/{FRAMEWORK_DIR}",
    )
    assert stage.model.record.member("etcd-1").sandbox == f"/mesos/{RUN_DIR}"


@pytest.mark.parametrize("work_dir", ["/", "/mesos/", "/srv/slaves/1/"])
def test_old_sandboxes_are_still_mounted_after_an_agent_id_change(work_dir):
    """Agent a now has the ID `other`, so only `slaves` contains the old and the new sandbox."""
    assert mounts_for_old_sandbox(work_dir + RUN_DIR, "other", "fw-1") == (f"{work_dir}slaves",)


@pytest.mark.parametrize(
    "name", ["busybox", "a/b:1.36", "registry.example:5000/a/b:v1", f"a:1@sha256:{'0' * 64}"]
)
def test_image_names_are_accepted(name):
    assert validate_image_name(name) == name


@pytest.mark.parametrize("name", ["a b", "docker://a", "a:", "/a", "a\n", "a" * 513])
def test_invalid_image_names_are_refused(name):
    with pytest.raises(ValueError, match="expected an image name"):
        validate_image_name(name)
