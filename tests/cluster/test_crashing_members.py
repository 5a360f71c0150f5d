"""Without a quorum, a crashing member's task is killed only if a new one may do better.

Mesos may delete a sandbox that has no task, so each kill puts a needed copy at risk.
"""

import pytest
from attrs import evolve

from etcdmesos.cluster.membership.restartable import earliest_restart_time, members_to_restart
from etcdmesos.cluster.state.observations import RestartView
from etcdmesos.cluster.state.record import BY_DAMAGE
from tests.cluster.setups import stage_after
from tests.cluster.stage import Stage

CRASHES = "sandbox=/1 healthy=false down=crashing"
MORE_MEMORY = "memory=3072"


def cluster_without_quorum() -> Stage:
    """Return a cluster in which no member responds, and only the operator may reseed."""
    return stage_after(
        "given healthy auto_reseed=false",
        "running etcd-1 etcd-2 etcd-3 sandbox=/1",
        "etcd",
        "tick 10",
    )


def take_over(stage: Stage, flags: str) -> None:
    stage.play(f"start auto_reseed=false {flags}\nrecord stored\nsubscribed fw-1")
    stage.play("running etcd-1 etcd-2 etcd-3 reconciled\ntick 10")


def test_a_crashing_member_keeps_its_task_until_the_operator_requests_a_restart() -> None:
    stage = cluster_without_quorum()
    assert "kill" not in stage.play(f"running etcd-2 {CRASHES}\ntick 10")
    assert "kill etcd-2-1" in stage.play("restart etcd-2\ntick 1")


def test_with_other_flags_the_crashing_members_are_killed_one_at_a_time() -> None:
    stage = cluster_without_quorum()
    take_over(stage, MORE_MEMORY)
    output = stage.play(f"running etcd-2 etcd-3 {CRASHES}\ntick 1")
    assert "kill etcd-2-1" in output
    assert "kill etcd-3-1" not in output + stage.play("killed etcd-2\ntick 1")
    assert "kill etcd-3-1" in stage.play("offers b\ntick 12")


def test_a_crashing_member_keeps_its_task_if_its_flags_are_unknown() -> None:
    """An old release did not record them, so nothing shows that a new task would differ."""
    stage = cluster_without_quorum()
    member = stage.stored.member("etcd-2")
    tasks = (evolve(member.tasks[-1], launch_config={}),)
    stage.stored = stage.stored.with_member(evolve(member, tasks=tasks))
    take_over(stage, MORE_MEMORY)
    assert "kill" not in stage.play(f"running etcd-2 {CRASHES}\ntick 10")


def test_a_crashing_member_is_restarted_only_twice_for_flags_that_never_fit() -> None:
    """The flags ask for more memory than agent b has, so each new task is like the last."""
    stage = cluster_without_quorum()
    take_over(stage, MORE_MEMORY)
    for number in (1, 2):
        assert "kill" in stage.play(f"running etcd-2-{number} {CRASHES}\ntick 1")
        output = stage.play(f"killed etcd-2-{number}\ntick 20\noffers b:mem=2048\ntick 12")
        assert f"launch etcd-2-{number + 1}" in output
    assert "kill" not in stage.play(f"running etcd-2-3 {CRASHES}\ntick 10")


def test_other_flags_do_not_end_the_task_of_a_member_that_etcd_has_removed() -> None:
    stage = cluster_without_quorum()
    take_over(stage, MORE_MEMORY)
    assert "kill" not in stage.play("running etcd-2 sandbox=/1 healthy=false down=removed\ntick 10")


def test_new_etcd_options_do_not_end_a_task_because_a_restart_would_not_use_them() -> None:
    stage = cluster_without_quorum()
    take_over(stage, """'etcd_options=["--x=2"]'""")
    assert "kill" not in stage.play(f"running etcd-2 {CRASHES}\ntick 10")


def test_a_crashing_member_of_two_is_restarted_on_request_and_not_replaced() -> None:
    """Without its vote no member could be added, and its restart cannot cost the quorum."""
    stage = stage_after("given healthy size=2", "etcd etcd-1 leader=none", "tick 10")
    output = stage.play(f"running etcd-2 {CRASHES}\nrestart etcd-2\ntick 1")
    assert "kill etcd-2-1" in output
    assert "(leaving)" not in output + stage.play("killed etcd-2\ntick 1")


@pytest.mark.parametrize(("quorum_served", "due_at"), [(False, 120.0), (True, 20.0)])
def test_the_backoff_of_an_earlier_outage_ends_before_a_reseed_stops_waiting(
    quorum_served: bool, due_at: float
) -> None:
    model = stage_after("given healthy reseed_timeout=40").model
    restart = RestartView(tries=7, restarted_at=0.0, retry_at=120.0, quorum_served=quorum_served)
    view = evolve(model.member_view("etcd-1"), restart=restart)
    model = evolve(model, member_views={**model.member_views, "etcd-1": view})
    assert earliest_restart_time(model, model.record.member("etcd-1")) == due_at


def test_a_member_that_a_restore_has_given_up_is_not_restarted_to_look_for_its_data() -> None:
    stage = cluster_without_quorum()
    stage.play("failed etcd-1 etcd-2 etcd-3")
    record = stage.model.record
    given_up = evolve(record.member("etcd-1"), data_gone=True, replace_reason=BY_DAMAGE)
    model = evolve(stage.model, record=record.with_member(given_up))
    assert [member.name for member in members_to_restart(model, stage.now)] == ["etcd-2", "etcd-3"]
