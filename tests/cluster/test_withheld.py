"""Agents that Mesos does not offer are among those that status counts."""

from __future__ import annotations

from attrs import evolve

from etcdmesos.cluster.state.events import MasterStateRead
from tests.cluster import make
from tests.cluster.stage import Stage


def test_status_says_why_an_agent_is_not_offered() -> None:
    """Unless it is offered after all."""
    stage = Stage()
    stage.play("given connected")
    assert stage.model is not None
    mesos = stage.model.mesos
    assert mesos.master_state is not None
    state = evolve(mesos.master_state, withheld={"a": "GPUs", "b": "deactivation"})
    stage.model = evolve(stage.model, mesos=evolve(mesos, master_state=state))
    stage.play("")
    both = "1 agent excluded by GPUs, 1 by deactivation"
    assert stage.lines[-1] == f"why: waiting_for_offers(placed=0, size=3, excluded={both})"
    stage.play("offers b")
    one = "1 agent excluded by GPUs"
    assert stage.lines[-1] == f"why: waiting_for_offers(placed=1, size=3, excluded={one})"


def test_status_says_when_a_quota_keeps_a_new_cluster_on_one_agent() -> None:
    """It would wait for ever.  One that has nothing to do with it is not blamed."""
    for left, blamed in ((4.0, True), (6.0, False)):
        stage = Stage()
        stage.play("given connected")
        assert stage.model is not None
        mesos = stage.model.mesos
        assert mesos.master_state is not None
        state = evolve(mesos.master_state, quota_left={"cpus": left})
        stage.model = evolve(stage.model, mesos=evolve(mesos, master_state=state))
        stage.play("offers a:cpus=4\ntick 0.5")
        told = "quota_ends(role=*, amount=cpus 4, size=3)"
        assert "too_few_offers" in stage.lines[-1]
        assert (told in stage.lines[-1]) is blamed


def lacks_a_member() -> Stage:
    """A cluster on the agents a, b and c that is to get a fourth member."""
    stage = Stage()
    stage.play("given healthy\nresize 4")
    return stage


def test_a_living_cluster_that_gets_no_offers_finds_out_why() -> None:
    """Agents were drained since it began.  The master's state is large, so it is read seldom."""
    stage = lacks_a_member()
    read = "read the master's state"
    assert read not in stage.play("tick 20")
    assert read in stage.play("tick 20")
    assert stage.model is not None
    state = evolve(make.master_state(), withheld={"d": "deactivation"})
    stage.feed(MasterStateRead(state=state, subscription=stage.model.mesos.subscription_number))
    assert read not in stage.play("tick 200")
    assert "waiting_for_room(excluded=1 agent excluded by deactivation)" in stage.lines[-1]
    assert read in stage.play("tick 200")


def test_an_agent_that_has_a_member_is_not_said_to_be_too_small() -> None:
    """No room there would help."""
    stage = lacks_a_member()
    stage.play("offers a:cpus=0.1 b:cpus=0.1 d:cpus=0.1")
    assert "waiting_for_room(excluded=1 agent excluded by cpus < 1)" in stage.lines[-1]
