"""For which agents the status suggests MARK_AGENT_GONE."""

import json
import shlex

import pytest
from attrs import evolve

from etcdmesos.cluster.state.events import Subscribed
from etcdmesos.cluster.status import v1
from tests.cluster.stage import Stage

TWO_SILENT = "etcd etcd-3 leader=none"


def suggested_commands(stage: Stage) -> list[list[str]]:
    advice = v1.status(stage.model, stage.now)["mark_gone"]
    return [shlex.split(command) for command in advice["commands"]] if advice else []


def suggested_agents(stage: Stage) -> list[str]:
    calls = (json.loads(words[-1]) for words in suggested_commands(stage))
    return [call["mark_agent_gone"]["agent_id"]["value"] for call in calls]


def cluster_15_seconds_after(story: str) -> Stage:
    stage = Stage()
    stage.play(f"given healthy\n{story}\ntick 15")
    return stage


@pytest.mark.parametrize(
    ("story", "suggested"),
    [
        (TWO_SILENT, ["a", "b"]),
        (f"{TWO_SILENT}\nunreachable etcd-1 etcd-2", ["a", "b"]),
        (f"{TWO_SILENT}\nrunning etcd-1 healthy=false", ["b"]),
        (f"{TWO_SILENT}\nfailed etcd-1", ["b"]),
        (f"{TWO_SILENT}\ngone_by_operator etcd-1", ["b"]),
        (f"{TWO_SILENT}\nlost etcd-1 etcd-2", []),
        (f"{TWO_SILENT}\nrunning etcd-1 etcd-2 healthy=true\ntick 200", []),
        ("etcd etcd-2 etcd-3 leader=none\nunreachable etcd-1 etcd-2", ["a"]),
        ("etcd etcd-1 etcd-2\nunreachable etcd-3", []),
        ("etcd leader=none", []),
    ],
)
def test_status_suggests_marking_agents_gone_only_if_quorum_is_lost_and_a_member_survives(
    story, suggested
):
    """The members etcd-1 to etcd-3 run on the agents a to c, and `etcd` names those that respond.

    With TWO_SILENT only etcd-3 responds, without a leader.  An agent is not suggested if its task
    has ended or is lost, or if its executor still reports.
    """
    assert suggested_agents(cluster_15_seconds_after(story)) == suggested


def test_status_does_not_suggest_marking_an_agent_gone_if_a_member_on_it_responds():
    """The members on agents a and b are silent, and the responding etcd-3 is then moved to b."""
    stage = cluster_15_seconds_after(TWO_SILENT)
    record = stage.model.record
    survivor = evolve(record.member("etcd-3"), agent_id="b")
    stage.model = evolve(stage.model, record=record.with_member(survivor))
    assert suggested_agents(stage) == ["a"]


def test_the_suggested_command_to_mark_agents_gone_has_the_current_masters_url():
    stage = cluster_15_seconds_after("disconnected closed")
    stage.feed(Subscribed(framework_id="fw-1", master="other:5050", secure=True))
    stage.play(f"""\
        record stored
        running etcd-1 etcd-2 etcd-3 reconciled
        {TWO_SILENT}
        tick 15""")
    assert "https://other:5050/api/v1" in suggested_commands(stage)[0]


@pytest.mark.parametrize("reports", ["tick 1", "unreachable etcd-2 reconciled"])
def test_status_suggests_declare_dead_for_members_that_a_new_master_has_not_reported(
    reports,
):
    """A new master would ignore MARK_AGENT_GONE for their agents."""
    stage = cluster_15_seconds_after("disconnected closed")
    stage.play(f"subscribed fw-1\nrunning etcd-3 reconciled\n{reports}\n{TWO_SILENT}\ntick 30")
    assert suggested_commands(stage) == [["etcd-mesos-ctl", "declare-dead", "etcd-1", "etcd-2"]]
    assert "answer accepted" in stage.play("declare-dead etcd-1 etcd-2")
