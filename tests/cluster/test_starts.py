"""A member that does not start: what `status` says about the cause."""

from __future__ import annotations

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


def report(stage: Stage, task: str, state: TaskState, **details) -> None:
    stage.feed(TaskUpdated(status=make.status(task, state, **{"uuid": "u", **details})))


def says(stage: Stage) -> str:
    return why(stage.model, stage.now)


def launched() -> Stage:
    """Return a new cluster whose tasks have just been launched."""
    stage = Stage()
    stage.play("start\nrecord none\nsubscribed fw-1\ntick 1\nstate\noffers a b c")
    assert "Mesos has not reported on etcd-1 yet" in says(stage)
    return stage


def restarted_after(**details) -> Stage:
    """Return a cluster in which etcd-1 has failed and was relaunched with its data."""
    stage = Stage()
    stage.play("given healthy\nrunning etcd-1 sandbox=/1\netcd etcd-2 etcd-3")
    report(stage, "etcd-1-1", TaskState.FAILED, **details)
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
    stage = restarted_after(**details)
    assert "not reported on etcd-1 yet: its previous task failed" in says(stage)
    assert cause in says(stage)
    stage.play("starting etcd-1-2")
    assert "etcd-1 is starting: its previous task failed" in says(stage)
    assert cause in says(stage)


def test_the_cause_of_a_failed_bootstrap_is_shown_during_the_next_one() -> None:
    stage = launched()
    for number in (1, 2, 3):
        report(stage, f"etcd-{number}-1", TaskState.FAILED, message=UNKNOWN_FLAG)
    stage.play("tick 120\nstate\noffers d e f")
    assert "not reported on etcd-6 yet; the previous attempt failed" in says(stage)
    assert says(stage).count(UNKNOWN_FLAG) == 1


def test_status_shows_why_the_previous_learner_failed_while_the_next_one_starts() -> None:
    stage = Stage()
    stage.play("given healthy\netcd etcd-1 etcd-3\nfailed etcd-2\noutcome done remove etcd-2")
    stage.play("offers d\noutcome done add etcd-4")
    report(stage, "etcd-4-1", TaskState.FAILED, message=UNKNOWN_FLAG)
    stage.play("outcome done remove etcd-4\noffers e\noutcome done add etcd-5")
    assert "not reported on etcd-5 yet: the previous attempt failed" in says(stage)
    assert UNKNOWN_FLAG in says(stage)


def test_a_reconciliation_update_does_not_hide_why_a_member_fails_to_start() -> None:
    stage = launched()
    report(stage, "etcd-1-1", TaskState.STARTING, healthy=False, message=UNKNOWN_FLAG)
    report(stage, "etcd-1-1", TaskState.STARTING, healthy=False, uuid="", message="Reconciliation")
    assert f"etcd-1 is starting: {UNKNOWN_FLAG}" in says(stage)


def test_status_suggests_likely_causes_once_a_member_has_been_starting_for_a_minute() -> None:
    stage = launched()
    stage.play("starting etcd-1 etcd-2\ntick 50")
    assert "logs" not in says(stage)
    stage.play("tick 15")
    assert "etcd-1 is starting: its etcd has not served for over a minute" in says(stage)
    assert "etcd-3 yet: its executor has not registered with the agent" in says(stage)


def test_status_reports_that_a_tasks_cni_network_is_not_supported() -> None:
    """Only the first update names the network."""
    stage = launched()
    network = {"name": "net1", "ip_addresses": [{"protocol": "IPv4", "ip_address": "10.9.0.2"}]}
    update = {
        "task_id": {"value": "etcd-1-1"},
        "agent_id": {"value": "a"},
        "state": "TASK_STARTING",
        "uuid": "u",
        "container_status": {"network_infos": [network]},
    }
    stage.feed(TaskUpdated(status=TaskStatus.from_json(update)))
    assert "CNI network net1, which is not supported" in says(stage)
    report(stage, "etcd-1-1", TaskState.FAILED)
    assert "CNI network net1, which is not supported" in says(stage)


def test_status_advises_raising_the_memory_limit_after_an_oom_kill() -> None:
    """It is in the record, so the next scheduler shows it, too."""

    def found() -> list[str]:
        listed = findings(stage.model, assess(stage.model, stage.now), stage.now)
        return [one.text for one in listed if one.kind is FindingKind.MEMORY]

    stage = restarted_after(reason=MEMORY)
    stage.play("starting etcd-1-2\nrunning etcd-1-2 sandbox=/1\ntick 600\nstart\nrecord stored")
    (text,) = found()
    assert "etcd-1 was killed" in text
    assert "4096 MiB instead of 2048 MiB: raise -sandbox-mem-limit" in text
    stage.play("start memory=4096\nrecord stored")
    assert found() == []
