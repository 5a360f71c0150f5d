"""Rollouts that give members more resources, and the advice for one that cannot be undone."""

import pytest
from attrs import evolve

from etcdmesos.cluster.rollout.running import outdated_voters
from etcdmesos.cluster.state.commands import Launch
from etcdmesos.cluster.state.events import OffersReceived
from etcdmesos.mesos.resources import Resource
from tests.cluster import make
from tests.cluster.stage import Stage

ALL_MEMBERS = "etcd-1 etcd-2 etcd-3"
with_and_without_volumes = pytest.mark.parametrize("storage", ["size=3", "role=etcd volume=512"])


def start_rollout(before: str, after: str) -> Stage:
    stage = Stage()
    stage.play(f"given healthy {before}\nrunning {ALL_MEMBERS} sandbox=/1\nstart {before} {after}")
    stage.play(f"""\
        record stored
        subscribed fw-1
        running {ALL_MEMBERS} reconciled
        state
        tick 12""")
    stage.play("rollout start")
    return stage


def resources_of(stage: Stage, task_id: str) -> tuple[Resource, ...]:
    tasks = {
        task.id: task
        for command in stage.issued_commands
        if isinstance(command, Launch)
        for task in command.tasks
    }
    return (*tasks[task_id].resources, *tasks[task_id].executor_resources)


def stop_second_member(stage: Stage, end: str = "killed etcd-2", spare_memory: float = 0) -> None:
    """End the task of etcd-2, and offer the resources that it had."""
    stage.play(end)
    freed = tuple(Resource.from_json(r.to_json()) for r in resources_of(stage, "etcd-2-1"))
    freed += (Resource(name="mem", amount=spare_memory, tags={"role": "*"}),)
    stage.feed(OffersReceived(offers=(evolve(make.offer("freed", "b"), resources=freed),)))


@with_and_without_volumes
@pytest.mark.parametrize(
    ("setting", "name", "amount"),
    [("memory", "mem", 3072), ("cpus", "cpus", 2), ("disk", "disk", 5000)],
)
def test_a_member_gets_more_resources_in_place_if_its_agent_offers_the_difference(
    storage: str, setting: str, name: str, amount: int
) -> None:
    """A rollout raises one resource, and agent b, which runs etcd-2, has enough to spare.

    So etcd-2 restarts there, although agent d has room for a new member.  Resources with a `disk`
    tag are its volume, which does not count.
    """
    spare = "b:cpus=1:mem=1024:disk=1000:ports="
    stage = start_rollout(storage, f"{setting}={amount}")
    assert "kill etcd-2-1" in stage.play(f"offers d {spare}")
    stop_second_member(stage)
    stage.play(f"tick 2\noffers {spare}")
    resources = [r for r in resources_of(stage, "etcd-2-2") if "disk" not in r.tags]
    assert sum(r.amount for r in resources if r.name == name) == amount
    assert list(outdated_voters(stage.model)) == ["etcd-1", "etcd-3"]


@pytest.mark.parametrize(("change", "offer"), [("", "b:mem=1000"), ("task_user='\"new\"'", "b")])
def test_a_member_is_replaced_if_a_restart_cannot_update_it(change: str, offer: str) -> None:
    """A rollout needs 1024 MiB more for etcd-2, on agent b.

    Either b offers only 1000 MiB, or the user changes too, and the new user could not read the
    data.
    """
    stage = start_rollout("", f"memory=3072 {change}")
    assert "kill" not in stage.play(f"offers a {offer} c\ntick 5")
    assert "add learner etcd-4" in stage.play("offers d")


@with_and_without_volumes
def test_a_member_is_restarted_only_once_if_another_framework_takes_the_room(storage: str) -> None:
    """Agent b offers the extra memory, but once etcd-2 has stopped, only its old resources.

    The member restarts with those, and is then replaced instead of restarted again.
    """
    stage = start_rollout(storage, "memory=3072")
    assert "kill etcd-2-1" in stage.play("offers b")
    stop_second_member(stage)
    assert "launch etcd-2-2" in stage.play("tick 8")
    assert outdated_voters(stage.model)["etcd-2"] == ("mem 2048 -> 3072",)
    # `sandbox=` reports where a member's data is, so that it can restart with that data.
    stage.play("starting etcd-2-2\nrunning etcd-2-2 sandbox=/2\ntick 15")
    assert "add learner etcd-4" in stage.play("offers b d")


def test_an_oom_killed_member_gets_its_setting_if_twice_as_much_does_not_fit() -> None:
    """The setting is now 3072 MiB, and etcd-2 is killed for exceeding its 2048 MiB.

    Its agent offers those and 1024 MiB more.
    """
    stage = start_rollout("role=etcd volume=512", "memory=3072")
    stage.play("rollout stop")
    stop_second_member(stage, "failed etcd-2 reason=REASON_CONTAINER_LIMITATION_MEMORY", 1024)
    assert sum(r.amount for r in resources_of(stage, "etcd-2-2") if r.name == "mem") == 3072


def test_undo_does_not_advise_an_etcd_that_the_cluster_would_refuse() -> None:
    """A rollout upgrades from etcd 3.4 to 3.5, and `version` is the cluster version.

    While that is 3.4, an undo lacks only the old binary.  Once it is 3.5, no undo is possible.
    """
    stage = start_rollout("etcd=3.4.23", "etcd=3.5.30")
    stage.play(f"etcd {ALL_MEMBERS} version=3.4.0\ntick 12")
    assert "has not kept etcd 3.4.23" in stage.play("rollout undo")
    stage.play(f"etcd {ALL_MEMBERS} version=3.5.0\ntick 12")
    assert "etcd 3.4.23 can no longer join it" in stage.play("rollout undo")
    assert "cannot return to an earlier minor version" in stage.play("rollout stop\nrollout undo")
