"""What the scheduler concludes from a task that the master lists, in every state of Mesos."""

import re

import pytest
from attrs import evolve

from etcdmesos.cluster.lost_record.remains import (
    find_mesos_inventory,
    possible_data_copies,
    recorded_task,
)
from etcdmesos.cluster.queries.new_cluster import name_conflict_blocker
from etcdmesos.cluster.state import events as e
from etcdmesos.mesos.tasks import TaskState
from tests.cluster.setups import stage_after
from tests.support import real_mesos
from tests.support.task_states import STATES

LISTED = "state fw-1=etcd-1-1,etcd-2-1,-etcd-3-1"


def test_the_table_has_every_state_that_we_know():
    assert STATES.keys() == {state.value for state in TaskState}


@real_mesos.needed
def test_the_table_has_every_state_of_mesos_own_definition():
    """The library contains mesos.proto in protobuf's encoding: the enum's name, then its values."""
    library = (real_mesos.LIBRARY / "libmesos.so").read_bytes()
    values = re.search(rb"(?s)\n\x09TaskState((?:\x12.\n.TASK_[A-Z_]+\x10.)+)", library)[1]
    assert STATES.keys() == set(re.findall(r"TASK_[A-Z_]+", values.decode()))


def with_second_task(state, task_state):
    """Return the master's `state` with a current task etcd-3-2, which follows a failed one."""
    (framework,) = state.frameworks
    (failed,) = framework.completed
    second = evolve(failed, id="etcd-3-2", executor_id="etcd-3-2", state=TaskState(task_state))
    return evolve(state, frameworks=(evolve(framework, tasks=(*framework.tasks, second)),))


@pytest.mark.parametrize("state", STATES)
def test_a_listed_task_counts_only_if_it_may_run(state):
    """An ended task stays among the current ones until a scheduler acknowledges its end."""
    meaning = STATES[state]
    model = stage_after("given healthy", LISTED).model
    listed = with_second_task(model.mesos.master_state, state)
    model = evolve(model, mesos=evolve(model.mesos, master_state=listed))
    task = listed.frameworks[0].tasks[-1]

    newcomer = evolve(model, record=evolve(model.record, framework_id="fw-2"))
    assert (task.id in name_conflict_blocker(newcomer).about["tasks"]) == meaning.may_run

    inventory = find_mesos_inventory(model)
    assert (task.id in inventory.newest_task_ids) == meaning.may_run
    assert bool(recorded_task(task).final_state) == meaning.exit_is_proven
    copy = possible_data_copies(model, inventory, model.record, 0.0)["etcd-3"]
    assert f"/{task.id if meaning.has_sandbox else 'etcd-3-1'}/" in copy.member.sandbox


@pytest.mark.parametrize("state", ["TASK_DROPPED", "TASK_ERROR"])
def test_a_rebuild_finds_the_data_of_a_member_whose_restart_was_refused(state):
    stage = stage_after("given healthy", LISTED)
    listed = with_second_task(stage.model.mesos.master_state, state)
    stage.play("etcd etcd-1 etcd-2\nwiped\nstart\nrecord none\nrebuild")
    for directive in ("subscribed fw-1", "running etcd-1 etcd-2 reconciled"):
        subscription = stage.model.mesos.subscription_number
        stage.feed(e.MasterStateRead(state=listed, subscription=subscription))
        stage.play(directive)
    stage.play("copies\ntick 40")
    assert "/etcd-3-1/" in stage.stored.member("etcd-3").sandbox
