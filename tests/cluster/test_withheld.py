"""The status explains why Mesos does not offer some agents."""

from attrs import evolve

from etcdmesos.cluster.state.events import MasterStateRead
from tests.cluster import make
from tests.cluster.stage import Stage


def test_status_says_why_an_agent_is_not_offered() -> None:
    """The explanation is dropped once the agent is offered."""
    stage = Stage()
    stage.play("given connected")
    assert stage.model is not None
    mesos = stage.model.mesos
    assert mesos.master_state is not None
    state = evolve(mesos.master_state, withheld={"a": "GPUs", "b": "deactivation"})
    stage.feed(MasterStateRead(state=state, subscription=mesos.subscription_number))
    stage.play("")
    both = "1 agent excluded by GPUs, 1 by deactivation"
    assert stage.lines[-1] == f"why: waiting_for_offers(placed=0, size=3, excluded={both})"
    stage.play("offers b")
    only_gpus = "1 agent excluded by GPUs"
    assert stage.lines[-1] == f"why: waiting_for_offers(placed=1, size=3, excluded={only_gpus})"


def test_status_says_when_the_mesos_role_quota_blocks_the_offers_needed_to_bootstrap() -> None:
    """Agent a offers 4 CPUs, and the quota is blamed only if that is all that is left of it.

    Mesos would then never offer a second agent, so the bootstrap would wait forever.
    """
    for cpus_left, blamed in ((4.0, True), (6.0, False)):
        stage = Stage()
        stage.play("given connected")
        assert stage.model is not None
        mesos = stage.model.mesos
        assert mesos.master_state is not None
        state = evolve(mesos.master_state, quota_left={"cpus": cpus_left})
        stage.model = evolve(stage.model, mesos=evolve(mesos, master_state=state))
        stage.play("offers a:cpus=4\ntick 0.5")
        reason = "quota_ends(role=*, amount=cpus 4, size=3)"
        assert "too_few_offers" in stage.lines[-1]
        assert (reason in stage.lines[-1]) is blamed


def cluster_lacking_a_member() -> Stage:
    """Return a cluster on the agents a, b and c that needs a fourth member."""
    stage = Stage()
    stage.play("given healthy\nresize 4")
    return stage


def test_the_scheduler_reads_the_masters_agents_to_explain_why_it_gets_no_offers() -> None:
    """The first read comes after 30 s without an offer, and the next after about 300 s more.

    Agents may have been drained since the start, but their list is large, so reads are rare.
    """
    stage = cluster_lacking_a_member()
    read = "read the master's agents"
    assert read not in stage.play("tick 20")
    assert read in stage.play("tick 20")
    assert stage.model is not None
    state = evolve(make.master_state(), withheld={"d": "deactivation"})
    mesos = stage.model.mesos
    stage.feed(
        MasterStateRead(state=state, subscription=mesos.subscription_number, agents_only=True)
    )
    assert stage.model.mesos.master_state is mesos.master_state
    assert read not in stage.play("tick 200")
    assert "waiting_for_room(excluded=1 agent excluded by deactivation)" in stage.lines[-1]
    assert read in stage.play("tick 200")


def test_an_agent_that_has_a_member_is_not_reported_as_too_small() -> None:
    """Only agent d counts, because a and b already have members, and more CPUs would not help."""
    stage = cluster_lacking_a_member()
    stage.play("offers a:cpus=0.1 b:cpus=0.1 d:cpus=0.1")
    assert "waiting_for_room(excluded=1 agent excluded by cpus < 1)" in stage.lines[-1]
