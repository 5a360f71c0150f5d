"""Tests of parsing task statuses, and of which states prove that a task is dead."""

import pytest
from attrs import evolve

from etcdmesos.mesos.tasks import (
    ALIVE,
    DEAD,
    MAY_RUN,
    PRESUMED_GONE,
    TaskState,
    TaskStatus,
)


def test_every_mesos_task_state_belongs_to_exactly_one_category() -> None:
    """The categories are alive, possibly alive, and dead."""
    kinds = (ALIVE, MAY_RUN, DEAD)
    assert all(sum(state in kind for kind in kinds) == 1 for state in TaskState)


@pytest.mark.parametrize("state", TaskState)
def test_mesos_task_states_are_correctly_classified_as_dead_or_unreachable(
    state: TaskState,
) -> None:
    """A task is dead if it has ended or was never accepted (`DEAD`).

    The two GONE states (`PRESUMED_GONE`) are an exception: no exit was observed, so they count as
    unreachable, like UNREACHABLE, LOST and UNKNOWN (`MAY_RUN`).
    """
    status = TaskStatus(task_id="t", state=state)
    assert (status.dead, status.unreachable) == (
        state in DEAD and state not in PRESUMED_GONE,
        state in (*MAY_RUN, *PRESUMED_GONE),
    )


@pytest.mark.parametrize("state", PRESUMED_GONE)
def test_a_task_reported_gone_counts_as_dead_only_once_confirmed(
    state: TaskState,
) -> None:
    """The master may report GONE or GONE_BY_OPERATOR while the task still runs.

    A uuid shows that the agent sent the status.  `confirmed` means that the member does not respond
    either.
    """
    status = TaskStatus(task_id="t", state=state)
    assert status.terminal
    assert not status.dead
    assert evolve(status, uuid="u").dead
    assert evolve(status, confirmed=True).dead


def test_an_unknown_unreachable_or_lost_task_does_not_count_as_dead() -> None:
    """A task that the master cannot confirm may still run."""
    for state in (TaskState.UNKNOWN, TaskState.UNREACHABLE, TaskState.LOST):
        assert not TaskStatus(task_id="t", state=state).dead


def test_the_summary_of_an_out_of_memory_kill_names_the_memory_limit_flag() -> None:
    """The summary omits the pages of statistics that agents append."""
    status = TaskStatus(
        task_id="etcd-1-1",
        state=TaskState.FAILED,
        reason="REASON_CONTAINER_LIMITATION_MEMORY",
        message="Memory limit exceeded: Requested: 2080MB Maximum Used: 2080MB\n\n"
        "MEMORY STATISTICS: \ncache 12288\nrss 2181021696\nmapped_file 0\n",
    )
    assert status.summary == (
        "etcd-1-1 TASK_FAILED: Memory limit exceeded: Requested: 2080MB Maximum Used: 2080MB "
        "(raise -sandbox-mem-limit for more memory)"
    )


def test_parsing_a_task_status_keeps_only_the_fields_that_the_scheduler_uses() -> None:
    """Only the fields that the scheduler uses are kept."""
    status = TaskStatus.from_json(
        {
            "task_id": {"value": "etcd-1-1"},
            "state": "TASK_RUNNING",
            "agent_id": {"value": "S0"},
            "executor_id": {"value": "etcd-1-1"},
            "source": "SOURCE_EXECUTOR",
            "uuid": "dXVpZA==",
            "data": "e30=",
            "timestamp": 1.5,
            "container_status": {},
        }
    )
    assert status == TaskStatus(
        task_id="etcd-1-1",
        state=TaskState.RUNNING,
        agent_id="S0",
        executor_id="etcd-1-1",
        source="SOURCE_EXECUTOR",
        uuid="dXVpZA==",
        data="e30=",
    )


def test_a_reconciliation_status_needs_no_uuid_or_agent_id() -> None:
    status = TaskStatus.from_json(
        {"task_id": {"value": "t"}, "state": "TASK_UNKNOWN", "reason": "REASON_RECONCILIATION"}
    )
    assert (status.uuid, status.agent_id, status.reason) == ("", "", "REASON_RECONCILIATION")


@pytest.mark.parametrize(
    "data", [{}, {"task_id": {"value": "t"}}, {"task_id": {"value": "t"}, "state": "TASK_ODD"}]
)
def test_a_status_without_task_or_state_is_refused(data: dict[str, object]) -> None:
    """An unknown state from a newer Mesos raises an error.  The parser does not guess."""
    with pytest.raises((KeyError, ValueError)):
        TaskStatus.from_json(data)


FETCHING = "Failed to launch container: Failed to fetch all URIs for container 'c': "


@pytest.mark.parametrize(
    ("message", "remedy"),
    [
        (FETCHING + "terminated with signal Killed; Abnormal", "--executor_registration_timeout"),
        (FETCHING + "exited with status 1", "-address"),
        ("Failed to chown directory to 'nosuch': No such user 'nosuch'", "-mesos-user"),
    ],
)
def test_the_summary_of_a_launch_failure_names_the_flag_to_check(message: str, remedy: str) -> None:
    """The agent's own message names no flag."""
    status = TaskStatus(task_id="t", state=TaskState.FAILED, message=message)
    assert message in status.summary
    assert remedy in status.summary
