"""A bootstrap is not begun again, empty, if its members may have served without being seen."""

import pytest
from attrs import evolve

from etcdmesos.cluster.queries.unobserved_starts import (
    exited_before_start_was_saved,
    may_have_served_unobserved,
    quorum_may_have_served,
)
from etcdmesos.cluster.state.record import Role, Step
from etcdmesos.mesos.resources import Resource, as_volume
from etcdmesos.mesos.tasks import TaskState
from tests.cluster import make
from tests.cluster.setups import stage_after
from tests.cluster.volume_records import subscribed_model

GONE = {"state": TaskState.GONE}
MARKED_GONE = {"state": TaskState.GONE_BY_OPERATOR}
UNREACHABLE = {"state": TaskState.UNREACHABLE}
RUNNING = {"state": TaskState.RUNNING, "uuid": "u"}
FAILED_IN_EXECUTOR = {"state": TaskState.FAILED, "source": "SOURCE_EXECUTOR", "uuid": "u"}
FAILED_ON_AGENT = {"state": TaskState.FAILED, "source": "SOURCE_AGENT", "uuid": "u"}
EXECUTOR_DIED = {**FAILED_ON_AGENT, "reason": "REASON_EXECUTOR_TERMINATED"}
FAILED_AT_MASTER = {"state": TaskState.FAILED, "source": "SOURCE_MASTER"}
KILLED_AT_MASTER = {"state": TaskState.KILLED, "source": "SOURCE_MASTER"}


def bootstrap(*statuses, started=(), volume=0.0, inherited=True, master=None, **changes):
    """Return a model of three launched members, whose tasks have these statuses in turn.

    The record has saved the start of the members with the numbers `started`.
    """
    members = [
        make.member(n, agent, Step.JOINING if n in started else Step.LAUNCHING, volume_size=volume)
        for n, agent in enumerate("abc", 1)
    ]
    tasks = {
        member.tasks[0].id: make.status(member.tasks[0].id, **fields)
        for member, fields in zip(members, statuses, strict=False)
    }
    record = make.record(*members, **changes)
    model = subscribed_model(record, tasks=tasks, start_attempt_inherited=inherited)
    return evolve(model, mesos=evolve(model.mesos, master_state=master))


def first_may_have_served(model):
    return may_have_served_unobserved(model, model.record.members[0])


@pytest.mark.parametrize(
    ("status", "own_launch", "inherited_launch"),
    [
        (UNREACHABLE, True, True),
        ({**GONE, "uuid": "u"}, False, True),
        (GONE, True, True),
        (MARKED_GONE, False, True),
        (FAILED_ON_AGENT, False, True),
        (FAILED_AT_MASTER, False, True),
        (KILLED_AT_MASTER, False, False),
        (FAILED_IN_EXECUTOR, False, False),
        (RUNNING, False, False),
    ],
)
def test_a_started_member_may_have_served_unless_its_executor_was_heard(
    status, own_launch, inherited_launch
):
    assert first_may_have_served(bootstrap(status, started=[1], inherited=False)) == own_launch
    assert first_may_have_served(bootstrap(status, started=[1])) == inherited_launch


@pytest.mark.parametrize(
    ("status", "volume", "expected"),
    [
        (UNREACHABLE, 0, True),
        (EXECUTOR_DIED, 0, True),
        (FAILED_ON_AGENT, 512, True),
        (FAILED_ON_AGENT, 0, False),
        (FAILED_IN_EXECUTOR, 512, False),
        (GONE, 512, False),
    ],
)
def test_only_an_earlier_schedulers_launch_may_have_served_without_a_saved_start(
    status, volume, expected
):
    assert first_may_have_served(bootstrap(status, volume=volume)) == expected
    assert not first_may_have_served(bootstrap(status, volume=volume, inherited=False))


def test_a_forgotten_task_may_have_run_if_mesos_has_also_forgotten_one_that_started():
    assert first_may_have_served(bootstrap(GONE, GONE, started=[2]))
    assert not first_may_have_served(bootstrap(GONE, GONE))
    assert not first_may_have_served(bootstrap(GONE, RUNNING, started=[2]))


@pytest.mark.parametrize(
    ("frameworks", "expected"),
    [
        ({"fw-1": ("-etcd-2-1", "-other")}, True),
        ({"fw-1": ("etcd-2-1",)}, False),
        ({"fw-1": ("-other",)}, False),
        ({"fw-0": ("-etcd-2-1",)}, False),
    ],
)
def test_the_masters_list_shows_that_a_forgotten_task_has_run(frameworks, expected):
    master = make.master_state(others=frameworks)
    assert first_may_have_served(bootstrap(GONE, GONE, master=master)) == expected


@pytest.mark.parametrize(
    ("volume", "owner", "hidden", "expected"),
    [
        (512, "etcd-1", False, True),
        (512, "etcd-2", True, True),
        (512, "etcd-2", False, False),
        (0, "etcd-2", True, False),
    ],
)
def test_a_forgotten_task_may_have_run_if_its_volume_may_exist(volume, owner, hidden, expected):
    """The master lists the volume of `owner`.  ACLs may have `hidden` others."""
    disk = Resource(name="disk", amount=512, tags={"role": "etcd"})
    agent = evolve(make.offer("a"), resources=(as_volume(disk, make.record().claim_of(owner), ""),))
    master = evolve(make.master_state(), idle_volumes=(agent,), may_hide_volumes=hidden)
    assert first_may_have_served(bootstrap(GONE, volume=volume, master=master)) == expected


def test_two_of_three_members_may_have_served_but_one_cannot():
    assert quorum_may_have_served(bootstrap(UNREACHABLE, UNREACHABLE))
    assert not quorum_may_have_served(bootstrap(UNREACHABLE))


@pytest.mark.parametrize(
    ("statuses", "expected"),
    [
        ((EXECUTOR_DIED, RUNNING, RUNNING), True),
        ((FAILED_IN_EXECUTOR, RUNNING, RUNNING), False),
        ((FAILED_IN_EXECUTOR, FAILED_IN_EXECUTOR, RUNNING), False),
        ((UNREACHABLE, RUNNING, RUNNING), False),
    ],
)
def test_a_first_member_of_a_served_cluster_is_restarted_if_it_may_have_data(statuses, expected):
    model = bootstrap(*statuses, served=True)
    assert exited_before_start_was_saved(model, model.record.members[0]) == expected


@pytest.mark.parametrize(
    ("served", "changes"),
    [(False, {}), (True, {"role": Role.LEARNER}), (True, {"step": Step.REMOVING})],
)
def test_other_members_that_exit_unobserved_are_not_assumed_to_have_started(served, changes):
    model = bootstrap(EXECUTOR_DIED, served=served)
    assert not exited_before_start_was_saved(model, evolve(model.record.members[0], **changes))


@pytest.mark.parametrize(("other", "expected"), [(FAILED_IN_EXECUTOR, True), (RUNNING, False)])
def test_a_failure_from_the_record_is_looked_into_only_if_the_quorum_needs_it(other, expected):
    """The record does not say who reported that failure."""
    model = bootstrap({"state": TaskState.FAILED, "confirmed": True}, other, RUNNING, served=True)
    assert exited_before_start_was_saved(model, model.record.members[0]) == expected


def test_a_member_that_only_the_master_reports_as_running_gets_its_sandbox_saved():
    """The executor's update, which names the sandbox, went to an earlier scheduler."""
    stage = stage_after("given launched\nstart\nrecord stored\nsubscribed fw-1")
    stage.play("running etcd-1 reconciled")
    assert stage.stored.member("etcd-1").sandbox


def test_the_member_of_a_restore_is_not_restarted_on_what_it_left():
    model = bootstrap(EXECUTOR_DIED, served=True)
    restore = stage_after("given connected backups=yes restore-from=latest").stored.restore
    model = evolve(model, record=evolve(model.record, restore=restore))
    assert not exited_before_start_was_saved(model, model.record.members[0])
