"""Limits on planned work: when no voter is stopped or removed, and when a rollout goes on."""

import pytest

from etcdmesos.cluster.safety.budget import disruption_blocker
from tests.cluster.setups import ALL_SERVE, stage_after
from tests.cluster.test_rollouts import start_rollout


def test_no_voter_stops_while_a_corrupt_alarm_names_another() -> None:
    """The comparison that follows may show that etcd-3 has to be replaced."""
    stage = stage_after("given healthy compare_interval=600")
    stage.play(f"{ALL_SERVE} corrupt=etcd-3 hashes=wait\ntick 3")
    assert disruption_blocker(stage.model, stage.now, "etcd-2") is not None


@pytest.mark.parametrize(("offers", "restarts"), [("b", True), ("a c d", False)])
def test_only_room_on_its_own_agent_lets_a_member_restart_for_more_memory(
    offers: str, restarts: bool
) -> None:
    stage = start_rollout("", "memory=3072")
    assert ("kill etcd-2-1" in stage.play(f"offers {offers}")) is restarts


def test_a_member_is_not_restarted_once_its_replacement_has_begun() -> None:
    stage = start_rollout("", "memory=3072")
    assert "add learner etcd-4" in stage.play("offers d")
    assert "to restart" not in stage.play("offers b\ntick 1")


def test_a_member_is_not_restarted_for_more_memory_while_another_is_silent() -> None:
    stage = start_rollout("", "memory=3072")
    stage.play("etcd etcd-1 etcd-2\ntick 10")
    assert "to restart" not in stage.play("offers b\ntick 1")


def test_a_rollout_does_not_turn_the_operators_replacement_into_a_restart() -> None:
    """The rollout is updating etcd-2, and the agent of etcd-3 has room too."""
    stage = start_rollout("", "memory=3072")
    assert "to restart" not in stage.play("replace etcd-3\noffers c:ports=\ntick 1")


def test_a_rollout_goes_on_if_a_member_fails_with_the_options_that_it_is_to_correct() -> None:
    """etcd-3 exits, restarts with its old options, and exits again."""
    stage = start_rollout("""'etcd_options=["--x=1"]'""", """'etcd_options=["--x=2"]'""")
    assert "launch etcd-3-2" in stage.play("failed etcd-3\noffers c\nstate\ntick 1")
    stage.play("starting etcd-3-2\nfailed etcd-3-2\ntick 1")
    assert not stage.model.record.rollout.stop_reason


def test_a_paused_rollout_is_undone_without_being_resumed() -> None:
    stage = start_rollout("", """'etcd_options=["--x=2"]'""")
    stage.play("killed etcd-2\noffers b\nrollout pause\nrunning etcd-2-2 sandbox=/2\ntick 2")
    assert "kill etcd-2-2" in stage.play("rollout undo\ntick 15")


def test_a_scheduler_without_a_size_flag_keeps_the_size() -> None:
    """Its default of three members would otherwise remove two."""
    stage = stage_after("given healthy size=5", "start cluster_size_given=false", "record stored")
    assert stage.model.record.target_size == 5


@pytest.mark.parametrize("flag", [1, 3, 7])
def test_no_size_flag_undoes_a_resize(flag: int) -> None:
    stage = stage_after("given healthy", "resize 5", f"start size={flag}", "record stored")
    assert stage.model.record.target_size == 5


@pytest.mark.parametrize("next_request", ["offers e", "move-out x=http://x:2380"])
def test_no_second_learner_is_added_beside_one_that_responds(next_request: str) -> None:
    stage = stage_after("given healthy", "resize 5", "offers d", "outcome done add learner")
    stage.play(f"starting etcd-4\n{ALL_SERVE} etcd-4 behind=etcd-4\ntick 2")
    assert "add learner" not in stage.play(f"{next_request}\ntick 2")
