"""The status and the history say why members come and go."""

import pytest

from etcdmesos.cluster.state.commands import SendMessage
from etcdmesos.cluster.state.events import ExecutorSaid
from etcdmesos.protocol.orders import CopyReport, encode
from tests.cluster.stage import Stage
from tests.cluster.stage_history import StageWithHistory

ADD_LEARNER = """\
    replace etcd-3
    offers d
    outcome done add learner
    starting etcd-4"""


@pytest.mark.parametrize(
    ("story", "reason"),
    [
        ("by-hand remove etcd-2", "etcd-2 was removed from etcd by another client"),
        ("by-hand add x", "member id-x was added but never started"),
        (f"{ADD_LEARNER}\nreplace etcd-3 undo", "etcd-4 is no longer needed"),
        (f"{ADD_LEARNER}\netcd etcd-1 etcd-2 etcd-3 etcd-4", "etcd-4 has caught up"),
    ],
)
def test_the_history_gives_the_reason_for_a_change_once(story: str, reason: str) -> None:
    """`by-hand` changes etcd's members directly.  ADD_LEARNER starts etcd-4 to replace etcd-3."""
    stage = StageWithHistory()
    stage.play(f"given healthy\n{story}\ntick 15")
    assert [entry.event.text for entry in stage.events.since(None)[0]].count(reason) == 1


def test_a_voter_that_was_added_by_hand_to_a_cluster_of_one_is_named() -> None:
    """The added voter x never starts, so etcd-1 has no quorum, and cannot list the members.

    The scheduler asks the executor for the stored member list (`with_members`), names x in the
    status, and accepts a reseed.
    """
    stage = Stage()
    stage.play("""\
        given healthy size=1
        by-hand add x
        etcd etcd-1 leader=none progress=no
        tick 10""")
    assert any(
        isinstance(command, SendMessage) and b"with_members" in command.data
        for command in stage.issued_commands
    )
    assert stage.etcd is not None
    report = CopyReport(task_id="etcd-1-1", epoch=1, generation=1, members=stage.etcd.members)
    stage.feed(ExecutorSaid(agent_id="a", executor_id="etcd-1-1", data=encode(report)))
    output = stage.play("running etcd-1 healthy=false\ntick 30")
    assert "foreign_voter_missing(member=etcd-1, members=id-x (http://10.0.0.99:31000))" in output
    assert "answer accepted" in stage.play("reseed")
