"""An agent gets operations only when it has settled, and only when the last ones are agreed on."""

import pytest
from attrs import evolve

from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.status.verdict import verdict
from etcdmesos.cluster.status.why import why
from etcdmesos.cluster.storage.agent_operations import MAX_REGISTERING
from tests.cluster.setups import stage_after

HEALTHY = "given healthy role=etcd volume=4000"
ADVICE = "restart the Mesos agent on host-d"
TAKEOVER = "start\nrecord stored\nsubscribed fw-1\nrunning etcd-1 etcd-2 etcd-3\ntick 1"


def sent(stage, kind):
    return [command for command in stage.issued_commands if isinstance(command, kind)]


def launched_on(stage):
    return [task.agent_id for launch in sent(stage, c.Launch) for task in launch.tasks]


def reserving_on_d(options=""):
    """Return a stage whose new member's RESERVE and CREATE are on their way to agent d."""
    stage = stage_after(f"{HEALTHY}\noperations-wait {options}\nresize 4\noffers d")
    stage.play("outcome done add")
    assert launched_on(stage)[-1] == "d"
    return stage


def uninstalling(before=""):
    """Return a stage that needs offers to destroy the volumes of its killed members."""
    stage = stage_after(f"{HEALTHY}\noperations-wait")
    stage.play(f"{before}operator uninstall\ntick 0.1\nstate")
    stage.play("killed etcd-1 etcd-2 etcd-3\ntick 0.1")
    return stage


def releases_after(stage, script):
    """Play `script`, offer etcd-1's volume, and return how often it was destroyed so far."""
    stage.play(f"{script}offers a:volume=etcd-1")
    return len(sent(stage, c.DestroyVolumes))


def test_a_volume_is_destroyed_only_70_s_after_the_last_registration():
    stage = uninstalling("registers a\n")
    assert releases_after(stage, "") == 0
    assert "finish registering host-a" in why(stage.model, stage.now)
    assert releases_after(stage, "tick 51\nregisters a\ntick 20\n") == 0
    assert releases_after(stage, "tick 49\n") == 0
    assert releases_after(stage, "tick 2\n") == 1
    assert not sent(stage, c.Teardown)


def test_an_agent_that_registered_again_long_ago_causes_no_wait():
    assert releases_after(uninstalling("registers a\ntick 71\n"), "") == 1


def test_without_the_masters_time_the_scheduler_watches_the_registration_itself():
    stage = uninstalling("operations-wait no-date\nregisters a\ntick 80\n")
    assert releases_after(stage, "") == 0
    assert releases_after(stage, "tick 71\n") == 1


def test_an_uninstall_does_not_wait_for_ever_for_an_agent_that_keeps_registering():
    stage = uninstalling()
    for _ in range(7):
        assert releases_after(stage, "registers a\n") == 0
        stage.play("tick 30")
    assert sent(stage, c.Teardown)


def test_an_agent_that_the_master_does_not_list_is_not_read_in_a_loop():
    stage = uninstalling("unlisted a\n")
    reads = len(sent(stage, c.ReadAgents))
    assert releases_after(stage, "") == 0
    assert len(sent(stage, c.ReadAgents)) == reads + 1


@pytest.mark.parametrize("takeover", ["", "start\nrecord stored\nsubscribed fw-1\n"])
def test_a_volume_is_not_destroyed_again_while_the_first_result_is_missing(takeover):
    """The master offers the volume again, because the agent's registration has reset its list."""
    stage = uninstalling()
    assert releases_after(stage, "") == 1
    assert releases_after(stage, f"registers a\n{takeover}tick 75\noperations pending a\n") == 1
    assert "etcd-1" in [volume.member for volume in stage.model.record.former_volumes]
    assert releases_after(stage, "tick 11\noperations dropped a\n") == 2
    first, second = sent(stage, c.DestroyVolumes)
    assert {each.id for each in first.operations}.isdisjoint(each.id for each in second.operations)


@pytest.mark.parametrize("result", ["dropped", "error", "unknown"])
def test_a_volume_whose_destruction_had_no_effect_is_not_forgotten(result):
    stage = uninstalling()
    releases_after(stage, "")
    stage.play(f"tick 20\noperations {result} a\ntick 20")
    assert "etcd-1" in [volume.member for volume in stage.stored.former_volumes]


def test_an_offer_that_comes_before_the_last_result_is_used_right_after_it():
    """Mesos offers an executor's resources a moment after those of its task."""
    stage = uninstalling()
    releases_after(stage, "")
    assert releases_after(stage, "tick 1\n") == 1
    stage.play("tick 1\napplies a")
    assert len(sent(stage, c.DestroyVolumes)) == 2


def test_what_was_offered_during_a_long_wait_for_a_result_is_not_forgotten():
    stage = uninstalling()
    releases_after(stage, "")
    releases_after(stage, "tick 1\n")
    stage.play("tick 11\napplies a\ntick 10")
    assert "etcd-1" in [volume.member for volume in stage.stored.former_volumes]


def test_the_master_is_asked_about_a_result_only_once_the_agent_has_settled():
    """Before that, the master may not know an operation that the agent will yet apply."""
    stage = reserving_on_d()
    stage.play("registers d\ntick 65")
    assert not sent(stage, c.ReconcileOperations)
    stage.play("tick 16")
    assert [agent for _, agent in sent(stage, c.ReconcileOperations)[0].operations] == ["d", "d"]
    stage.play("operations unknown d")
    assert not stage.stored.operations


@pytest.mark.parametrize("state", ["pending", "unreachable", "recovering"])
def test_a_state_that_is_no_result_keeps_the_operations_open(state):
    stage = reserving_on_d()
    stage.play(f"unlisted d\ntick 11\noperations {state} d")
    assert len(stage.stored.operations) == 2


@pytest.mark.parametrize("options", ["", "hidden"])
def test_an_agent_is_left_alone_until_its_restart_if_the_master_forgot_its_operations(
    options,
):
    stage = reserving_on_d(options)
    stage.play(f"tick 1\nregisters d\napplies d\n{TAKEOVER}\nfailed etcd-4\ntick 100\noffers d")
    assert ADVICE in why(stage.model, stage.now)
    assert not stage.model.placements
    assert not stage.model.offers
    stage.play("registers d\ntick 11")
    assert ADVICE not in why(stage.model, stage.now)
    assert not stage.stored.operations


def test_a_registration_after_the_agent_has_applied_the_operations_is_harmless():
    """A master fails over while the results are on their way."""
    stage = reserving_on_d()
    stage.play("tick 1\nregisters d")
    stage.master.books["d"] = stage.master.on_agent["d"]
    stage.play("applies d")
    assert not stage.stored.operations


def forget_operations(stage):
    """Let a scheduler take over whose record lacks the open operations, as a rebuilt one does."""
    stage.stored = evolve(stage.stored, operations=())
    stage.play("start\nrecord stored\nsubscribed fw-1\n")
    assert not stage.model.record.operations


def test_a_volume_is_not_destroyed_twice_although_the_record_has_lost_the_first_time():
    stage = uninstalling()
    releases_after(stage, "")
    stage.play("registers a\napplies a\ntick 71")
    forget_operations(stage)
    assert releases_after(stage, "tick 1\n") == 1
    assert "restart the Mesos agent on host-a" in why(stage.model, stage.now)
    stage.play("registers a\ntick 11")
    assert not stage.stored.operations


def test_a_volume_that_master_and_record_have_both_forgotten_is_found_on_its_agent():
    stage = uninstalling("registers a\ntick 71\n")
    stage.master.books["a"] = []
    stage.play("offers a\ntick 65\noffers a")
    assert "restart the Mesos agent on host-a" in why(stage.model, stage.now)
    assert "etcd-1" in [volume.member for volume in stage.stored.former_volumes]


def test_the_result_of_an_operation_that_the_record_has_lost_makes_it_check_the_agent():
    stage = reserving_on_d()
    forget_operations(stage)
    stage.play("registers d\napplies d\ntick 1")
    assert [operation.forgotten for operation in stage.stored.operations] == [True]


def test_hidden_reservations_are_no_sign_of_a_wrong_list():
    stage = reserving_on_d("hidden")
    stage.play("applies d")
    assert not stage.stored.operations


def test_a_result_is_acknowledged_only_after_it_is_saved():
    stage = reserving_on_d()
    acknowledged = len(sent(stage, c.AcknowledgeOperation))
    stage.play("store unavailable\napplies d")
    assert len(sent(stage, c.AcknowledgeOperation)) == acknowledged


def test_a_learner_is_not_launched_on_an_agent_that_began_to_register_meanwhile():
    stage = stage_after(f"{HEALTHY}\nresize 4\noffers d\ntick 2\nregisters d\noutcome done add")
    assert "d" not in launched_on(stage)
    assert sent(stage, c.RemoveMember)


def test_a_restart_on_an_existing_volume_does_not_wait():
    stage = stage_after(f"{HEALTHY}\nregisters b\netcd etcd-1 etcd-3\nfailed etcd-2")
    reads = len(sent(stage, c.ReadAgents))
    stage.play("offers b:volume=etcd-2")
    assert launched_on(stage) == ["a", "b", "c", "b"]
    assert len(sent(stage, c.ReadAgents)) == reads


def test_a_cluster_without_volumes_reads_no_agent():
    stage = stage_after("given healthy\nregisters d\nresize 4\noffers d\noutcome done add")
    assert launched_on(stage)[-1] == "d"
    assert not sent(stage, c.ReadAgents)


def test_few_agents_are_read_when_all_have_just_registered():
    agents = " ".join("defghijklmnopqrstuvwxyz")
    stage = stage_after(f"{HEALTHY}\nregisters {agents}\nresize 4")
    reads = len(sent(stage, c.ReadAgents))
    stage.play(f"offers {agents}")
    assert len(sent(stage, c.ReadAgents)) - reads == MAX_REGISTERING
    stage.play(f"tick 71\noffers {agents}\noutcome done add")
    assert len(launched_on(stage)) == 4


def test_the_headline_says_whether_the_uninstall_has_finished():
    stage = uninstalling()
    assert "keep a scheduler running" in verdict(stage.model, stage.now)["text"]
    stage.play("state\ntick 200\noutcome done tear")
    assert "no longer manages" in verdict(stage.model, stage.now)["text"]


def test_a_member_that_restarts_under_a_new_agent_id_gets_the_whole_member_timeout():
    """Its former agent has unregistered, which says nothing about the new task."""
    stage = stage_after(f"{HEALTHY}\netcd etcd-1 leader=none\nlost etcd-2 etcd-3\ntick 20")
    stage.play("state\noffers b:id=b2:volume=etcd-2 c:id=c2:volume=etcd-3")
    assert launched_on(stage)[-2:] == ["b2", "c2"]
    stage.play("running etcd-2\netcd etcd-1 etcd-2\ntick 30")
    assert not sent(stage, c.RemoveMember)
    stage.play("tick 40")
    assert sent(stage, c.RemoveMember)
