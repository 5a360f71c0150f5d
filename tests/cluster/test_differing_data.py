"""While members have different data, none is added or removed, and no volume is destroyed."""

from etcdmesos.cluster.safety import acts, gate
from etcdmesos.cluster.state.record import FormerMemberVolume
from tests.cluster.setups import ALL_SERVE, stage_after
from tests.cluster.stage import Stage

AGREE_AGAIN = f"{ALL_SERVE}\ntick 70"


def cluster_without_a_majority() -> Stage:
    """Return a cluster in which each member has other data than the other two."""
    stage = stage_after("given healthy compare_interval=60 probe_interval=10")
    assert "no_majority_agrees" in stage.play(f"{ALL_SERVE} differs=etcd-2,etcd-3\ntick 70")
    return stage


def test_no_member_is_removed_for_a_smaller_size() -> None:
    """The member that would leave may be the one with the correct data."""
    stage = cluster_without_a_majority()
    assert "remove etcd" not in stage.play("resize 2\ntick 10")
    assert "remove etcd-3" in stage.play(AGREE_AGAIN)


def test_no_member_is_added_and_no_offer_is_held_for_one() -> None:
    stage = cluster_without_a_majority()
    output = stage.play("resize 4\noffers d")
    assert "waiting_for_equal_data" in output
    assert "decline d-1" in output
    assert "add learner" not in output
    assert "add learner etcd-4" in stage.play(f"{AGREE_AGAIN}\noffers d\ntick 1")


def test_no_external_member_is_added() -> None:
    stage = cluster_without_a_majority()
    output = stage.play("move-out x=http://x:2380\ntick 10")
    assert "waiting_for_equal_data" in output
    assert "add learner" not in output
    assert "add learner x" in stage.play(AGREE_AGAIN)


def test_the_volume_of_a_former_member_is_kept() -> None:
    """It may have the last correct copy."""
    stage = cluster_without_a_majority()
    volume = FormerMemberVolume(
        member="etcd-9", framework_id="fw-1", size=1, agent_id="z", hostname="z", since=0
    )
    assert not gate.allows(stage.model, acts.DestroyVolume(volume), stage.now)
    stage.play(AGREE_AGAIN)
    assert gate.allows(stage.model, acts.DestroyVolume(volume), stage.now)


def test_the_data_of_a_member_that_the_operator_removes_to_end_a_tie_is_kept() -> None:
    """The operator may have chosen wrongly."""
    stage = cluster_without_a_majority()
    output = stage.play("by-hand remove etcd-2\netcd etcd-1 etcd-3 differs=etcd-3\ntick 40")
    assert [leftover.name for leftover in stage.stored.leftovers] == ["etcd-2"]
    assert "kill etcd-2" not in output
