"""The contents of /stats, /members and /healthz."""

import json

import pytest
from attrs import evolve

from etcdmesos.cluster.state.events import TaskUpdated
from etcdmesos.cluster.status import report, v1
from etcdmesos.cluster.status.history import history_of
from etcdmesos.mesos.tasks import TaskState
from tests.cluster import make
from tests.cluster.setups import model_and_time_after
from tests.cluster.stage import Stage

STATS_OF_THE_ORIGINAL = (
    "running_servers",
    "launched_servers",
    "failed_servers",
    "cluster_livelocks",
    "cluster_reseeds",
    "healthy",
)
MEMBER_OF_THE_ORIGINAL = ("name", "host", "rpcPort", "clientPort", "httpPort", "type", "slaveID")


def test_stats_start_with_the_fields_of_the_original_etcd_mesos() -> None:
    """Tools written for the original depend on these fields.

    The values are the running, launched and failed servers, the livelocks, the reseeds, and 1 for
    healthy.
    """
    stats = report.stats(*model_and_time_after("given healthy"))
    assert tuple(stats)[: len(STATS_OF_THE_ORIGINAL)] == STATS_OF_THE_ORIGINAL
    assert [stats[name] for name in STATS_OF_THE_ORIGINAL] == [3, 3, 0, 0, 0, 1]


def test_members_start_with_the_fields_of_the_original_etcd_mesos() -> None:
    members = report.members(*model_and_time_after("given healthy"))
    assert [member["name"] for member in members] == ["etcd-1", "etcd-2", "etcd-3"]
    for member in members:
        assert tuple(member)[: len(MEMBER_OF_THE_ORIGINAL)] == MEMBER_OF_THE_ORIGINAL
    first = members[0]
    assert (first["rpcPort"], first["clientPort"], first["httpPort"]) == (31000, 31001, 31001)
    assert (first["type"], first["slaveID"]) == ("new", "a")


def test_the_status_of_an_idle_cluster_does_not_change_over_time() -> None:
    """Clients of /v1/watch get no update merely because time passes and members are probed."""
    stage = Stage()
    stage.play("given healthy")
    assert stage.model is not None
    before = v1.status(stage.model, stage.now)
    stage.play("tick 10")
    assert v1.status(stage.model, stage.now) == before


def test_a_member_reports_the_quota_that_it_was_launched_with() -> None:
    """A changed flag applies only to members that are launched afterwards."""
    model, now = model_and_time_after("given healthy")
    before = [member["dbQuota"] for member in report.members(model, now)]
    other = evolve(model.settings, quota_bytes=2 * model.settings.quota_bytes)
    members = report.members(evolve(model, settings=other), now)
    assert [member["dbQuota"] for member in members] == before == [model.settings.quota_bytes] * 3


def test_stats_and_members_report_the_same_single_leader() -> None:
    model, now = model_and_time_after("given healthy")
    assert report.stats(model, now)["leader"] == "etcd-1"
    assert [m["leader"] for m in report.members(model, now)] == [True, False, False]


def test_a_dead_member_is_listed_as_failed_and_not_serving() -> None:
    model, now = model_and_time_after("""\
        given healthy
        etcd etcd-1 etcd-3
        failed etcd-2 message="gone"
        tick 3""")
    stats = report.stats(model, now)
    assert (stats["running_servers"], stats["failed_servers"], stats["healthy"]) == (2, 1, 1)
    second = report.members(model, now)[1]
    assert (second["taskState"], second["serving"]) == ("TASK_FAILED", False)
    text = "etcd-2 is dead (TASK_FAILED: gone)"
    dead = {"name": "dead", "member": "etcd-2", "text": text, "reason": "member_dead"}
    assert stats["findings"] == [dead]


def test_quorum_loss_is_reported_first_and_with_the_planned_reseed() -> None:
    """Only etcd-1 responds, without a leader, and over 200 s of the reseed timeout are left."""
    lost = model_and_time_after("""\
        given healthy reseed_policy=timeout
        etcd etcd-1 leader=none progress=lost
        tick 20
        unreachable etcd-2 etcd-3
        running etcd-1 healthy=false
        tick 10""")
    stats = report.stats(*lost)
    assert stats["why"].startswith(
        "no quorum: the scheduler has been unable to write since 2026-11-18T11:06:4"
    )
    assert "a new cluster will be started from the best survivor in 2" in stats["why"]
    assert stats["findings"][0]["name"] == "no_quorum"
    assert [member["applyLag"] for member in report.members(*lost)] == [0, None, None]


def test_members_that_have_not_responded_yet_are_not_an_outage() -> None:
    """Mesos reports a running task, but no probe has finished yet."""
    story = """\
        given launched reseed_timeout=10
        starting etcd-1 etcd-2 etcd-3
        tick 70
        running etcd-1"""
    stats = report.stats(*model_and_time_after(story))
    assert stats["why"].startswith("checking whether the members are serving")
    assert "writes have stopped" not in stats["why"]


def test_members_yet_to_be_added_are_not_reported_as_missing() -> None:
    """The cluster is to grow to five members, and the three that exist all serve."""
    assert (
        "3 of 3 members are serving; the target size is 5"
        in report.stats(*model_and_time_after("given healthy\nresize 5\ntick 1"))["why"]
    )


def test_a_planned_member_removal_causes_no_warning_in_events_or_status() -> None:
    """The cluster shrinks, and etcd-5 exits before the response to its removal arrives.

    That is expected.  In the last step etcd-4 goes silent unexpectedly, which does cause a finding.
    """
    stage = Stage()
    stage.play("""\
        given healthy size=5
        etcd etcd-1 etcd-2 etcd-3 etcd-4 etcd-5
        tick 3
        resize 3""")
    assert stage.model is not None
    finished = TaskUpdated(status=make.status("etcd-5-1", TaskState.FINISHED))
    step = make.CONTROLLER.step(stage.model, finished, stage.now)
    entries = [
        (entry.text, entry.warning) for entry in history_of(finished, stage.model, step, stage.now)
    ]
    assert entries == [("etcd-5-1 is TASK_FINISHED", False)]
    stats = report.stats(step.model, stage.now)
    assert stats["why"] == (
        "removing etcd-5; 4 of 5 members are serving; the cluster is shrinking to 3 members"
    )
    assert stats["findings"] == []
    assert stats["under_way"]["what"] == "shrinking the cluster"
    stage.play("""\
        finished etcd-5
        outcome done remove
        etcd etcd-1 etcd-2
        tick 10""")
    assert "etcd-4" in str(report.stats(stage.model, stage.now)["findings"])


@pytest.mark.parametrize(
    ("story", "expected_healthy", "line_start"),
    [
        ("start", False, "not serving, recovering: waiting for the record"),
        ("given connected", False, "not serving, bootstrapping: waiting for offers"),
        ("given started", False, "not serving, bootstrapping: waiting for the members"),
        ("given healthy", True, "healthy: 3 of 3 members"),
        ("given healthy size=1", True, "healthy: 1 of 1 members"),
        ("given healthy\nfailed etcd-2", True, "serving, reconfiguring: removing etcd-2; 2 of 3"),
        ("given healthy\nfailed etcd-1", True, "serving, degraded: 2 of 3 members are serving"),
        (
            "given healthy\netcd etcd-1 etcd-2 etcd-3 nospace=etcd-1\ntick 3",
            False,
            "refuses writes, DOWN: etcd-1 has raised NOSPACE",
        ),
        ("given healthy\nfailed etcd-2 etcd-3", False, "not serving, reconfiguring: removing"),
        ("given healthy\nfailed etcd-1 etcd-2 etcd-3", False, "not serving, lost: every member"),
        ("given healthy\ndisconnected x", True, "healthy: 3 of 3 members"),
    ],
)
def test_healthz_reports_the_health_of_the_cluster_in_one_line(
    story: str, expected_healthy: bool, line_start: str
) -> None:
    """The scheduler's own health, such as its connection to Mesos, does not count."""
    is_healthy, line = report.health(*model_and_time_after(story))
    assert is_healthy is expected_healthy
    assert report.stats(*model_and_time_after(story))["healthy"] == expected_healthy
    assert line.startswith(line_start)
    assert "\n" not in line


@pytest.mark.parametrize(
    "story",
    ["start", "given connected\noffers a", "given launched", "given healthy", "given started"],
)
def test_stats_and_members_serialize_to_json_and_agree(story: str) -> None:
    model, now = model_and_time_after(story)
    stats = json.loads(json.dumps(report.stats(model, now)))
    assert stats["members"] == json.loads(json.dumps(report.members(model, now)))
    assert stats["phase"] == model.phase
