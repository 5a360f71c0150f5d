"""A member that does not start: what `status` says about the cause."""

import pytest

from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.state.events import TaskUpdated
from etcdmesos.cluster.status.findings import FindingKind, findings
from etcdmesos.cluster.status.why import why
from etcdmesos.mesos.tasks import TaskState, TaskStatus
from tests.cluster import make
from tests.cluster.stage import Stage

UNKNOWN_FLAG = "etcd exited with status 2 (flag provided but not defined: -x)"
MEMORY = "REASON_CONTAINER_LIMITATION_MEMORY"


def update_task(stage: Stage, task: str, state: TaskState, **details) -> None:
    stage.feed(TaskUpdated(status=make.status(task, state, **{"uuid": "u", **details})))


def status_line(stage: Stage) -> str:
    return why(stage.model, stage.now)


def launched_cluster() -> Stage:
    """Return a new cluster whose tasks have just been launched."""
    stage = Stage()
    stage.play("""\
        start
        record none
        subscribed fw-1
        tick 1
        state
        offers a b c""")
    assert "Mesos has not reported on etcd-1 yet" in status_line(stage)
    return stage


def cluster_after_failure(**details) -> Stage:
    """Return a cluster in which etcd-1 has failed and was relaunched with its data."""
    stage = Stage()
    stage.play("given healthy\nrunning etcd-1 sandbox=/1\netcd etcd-2 etcd-3")
    update_task(stage, "etcd-1-1", TaskState.FAILED, **details)
    stage.play("offers a:mem=8192")
    return stage


@pytest.mark.parametrize(
    ("details", "cause"),
    [
        ({"reason": MEMORY}, "-sandbox-mem-limit"),
        ({"reason": "REASON_CONTAINER_LIMITATION_DISK"}, "-sandbox-disk-limit"),
        ({"message": UNKNOWN_FLAG}, UNKNOWN_FLAG),
        ({"last_words": "its stderr ends with: not subscribed: EOF"}, "LIBPROCESS_SSL_ENABLED"),
    ],
)
def test_status_shows_why_a_members_previous_task_failed_while_the_next_one_starts(
    details, cause: str
) -> None:
    """The task of etcd-1 has failed with these `details`, and its second task is launched.

    `cause` is the error or the advice that the status must show.
    """
    stage = cluster_after_failure(**details)
    assert "not reported on etcd-1 yet: its previous task failed" in status_line(stage)
    assert cause in status_line(stage)
    stage.play("starting etcd-1-2")
    assert "etcd-1 is starting: its previous task failed" in status_line(stage)
    assert cause in status_line(stage)


@pytest.mark.parametrize(
    "reason",
    ["the agent at a ended the event stream", "could not connect to a: connection refused"],
)
def test_a_stopped_agent_is_not_blamed_on_tls(reason: str) -> None:
    stage = cluster_after_failure(last_words=f"its stderr ends with: not subscribed: {reason}")
    assert reason in status_line(stage)
    assert "LIBPROCESS_SSL" not in status_line(stage)


def test_the_cause_of_a_failed_bootstrap_is_shown_during_the_next_one() -> None:
    """All members fail with the same error, and the next attempt launches etcd-4 to etcd-6."""
    stage = launched_cluster()
    for number in (1, 2, 3):
        update_task(stage, f"etcd-{number}-1", TaskState.FAILED, message=UNKNOWN_FLAG)
    stage.play("tick 120\nstate\noffers d e f")
    assert "not reported on etcd-6 yet; the previous attempt failed" in status_line(stage)
    assert status_line(stage).count(UNKNOWN_FLAG) == 1


def test_status_shows_why_the_previous_learner_failed_while_the_next_one_starts() -> None:
    stage = Stage()
    stage.play("""\
        given healthy
        etcd etcd-1 etcd-3
        failed etcd-2
        outcome done remove etcd-2""")
    stage.play("offers d\noutcome done add etcd-4")
    update_task(stage, "etcd-4-1", TaskState.FAILED, message=UNKNOWN_FLAG)
    stage.play("outcome done remove etcd-4\noffers e\noutcome done add etcd-5")
    assert "not reported on etcd-5 yet: the previous attempt failed" in status_line(stage)
    assert UNKNOWN_FLAG in status_line(stage)


def test_a_reconciliation_update_does_not_hide_why_a_member_fails_to_start() -> None:
    """An update without a UUID is a reconciliation response, and lacks the executor's message."""
    stage = launched_cluster()
    update_task(stage, "etcd-1-1", TaskState.STARTING, healthy=False, message=UNKNOWN_FLAG)
    update_task(
        stage, "etcd-1-1", TaskState.STARTING, healthy=False, uuid="", message="Reconciliation"
    )
    assert f"etcd-1 is starting: {UNKNOWN_FLAG}" in status_line(stage)


def test_status_suggests_likely_causes_once_a_member_has_been_starting_for_a_minute() -> None:
    """Of three launched members, etcd-1 and etcd-2 are starting, and Mesos is silent about etcd-3.

    The hints, which mention the logs, appear only after 60 s.
    """
    stage = launched_cluster()
    stage.play("starting etcd-1 etcd-2\ntick 50")
    assert "logs" not in status_line(stage)
    stage.play("tick 15")
    assert "etcd-1 is starting: its etcd has not served for over a minute" in status_line(stage)
    assert "etcd-3 yet: its executor has not registered with the agent" in status_line(stage)


def test_status_reports_that_a_tasks_cni_network_is_not_supported() -> None:
    """Only the first update names the network."""
    stage = launched_cluster()
    network = {"name": "net1", "ip_addresses": [{"protocol": "IPv4", "ip_address": "10.9.0.2"}]}
    update = {
        "task_id": {"value": "etcd-1-1"},
        "agent_id": {"value": "a"},
        "state": "TASK_STARTING",
        "uuid": "u",
        "container_status": {"network_infos": [network]},
    }
    stage.feed(TaskUpdated(status=TaskStatus.from_json(update)))
    assert "CNI network net1, which is not supported" in status_line(stage)
    update_task(stage, "etcd-1-1", TaskState.FAILED)
    assert "CNI network net1, which is not supported" in status_line(stage)


def test_status_advises_raising_the_memory_limit_after_an_oom_kill() -> None:
    """The member etcd-1 was killed at 2048 MiB, and has been restarted with twice as much.

    The kill is saved in the record, so the next scheduler shows the advice until the flag is
    raised.
    """

    def memory_warnings() -> list[str]:
        all_findings = findings(stage.model, assess(stage.model, stage.now), stage.now)
        return [finding.text for finding in all_findings if finding.kind is FindingKind.MEMORY]

    stage = cluster_after_failure(reason=MEMORY)
    # `sandbox=` reports where a member's data is, so that it can restart with that data.
    stage.play("""\
        starting etcd-1-2
        running etcd-1-2 sandbox=/1
        tick 600
        start
        record stored""")
    (text,) = memory_warnings()
    assert "etcd-1 was killed" in text
    assert "4096 MiB instead of 2048 MiB: raise sandbox-mem-limit with" in text
    stage.play("start memory=4096\nrecord stored")
    assert memory_warnings() == []
