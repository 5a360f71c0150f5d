"""With authentication enabled, etcd 3.5 joins members with 3.4 only if the operator confirms."""

import pytest

from etcdmesos.cluster.state.events import MemberProbed
from tests.cluster import make
from tests.cluster.setups import ALL_SERVE
from tests.cluster.stage import Stage

ALLOW_MIXED = "allow_mixed_versions=true"
RUNS_3_4 = "runs=3.4.23 version=3.4.0"


def old_cluster_with_new_scheduler(flags: str = "", auth: str = "token=t") -> Stage:
    """Return a cluster of etcd 3.4 that a scheduler with etcd 3.5 has taken over."""
    stage = Stage()
    stage.play(f"given healthy etcd=3.4.23 {flags}\nstart etcd=3.5.30 {flags}\nrecord stored")
    stage.play(f"""\
        subscribed fw-1
        running etcd-1 etcd-2 etcd-3
        {ALL_SERVE} {RUNS_3_4} {auth}
        tick 5""")
    return stage


def test_a_rollout_that_mixes_etcd_versions_is_refused_without_the_allow_flag() -> None:
    """A scheduler with etcd 3.5 manages a 3.4 cluster that has authentication enabled.

    The answer names the danger and the setting.
    """
    output = old_cluster_with_new_scheduler().play("rollout start")
    (answer,) = (line for line in output.splitlines() if "answer refused" in line)
    assert "store new passwords as empty" in answer
    assert "config set allow-mixed-versions=true" in answer


@pytest.mark.parametrize(("flags", "auth"), [(ALLOW_MIXED, "token=t"), ("", "")])
def test_a_rollout_may_mix_etcd_versions_if_that_is_allowed_or_authentication_is_off(
    flags: str, auth: str
) -> None:
    """The rollout from 3.4 to 3.5 starts, and marks its first member as `(leaving)`.

    `token=t` enables authentication.
    """
    assert "(leaving)" in old_cluster_with_new_scheduler(flags, auth).play("rollout start\ntick 30")


@pytest.mark.parametrize("confirmed", [False, True])
def test_an_automatic_rollout_waits_until_mixed_etcd_versions_are_allowed(confirmed: bool) -> None:
    """A scheduler with etcd 3.5 manages a 3.4 cluster that has authentication enabled.

    `(leaving)` marks the first member of the rollout.  Until then the status gives the reason.
    """
    output = old_cluster_with_new_scheduler(f"rolling_update=auto {ALLOW_MIXED * confirmed}").play(
        "tick 30"
    )
    assert ("(leaving)" in output) is confirmed
    assert ("etcd_mix_unconfirmed" in output) is not confirmed


@pytest.mark.parametrize("confirmed", [False, True])
def test_replacing_a_member_waits_until_mixed_etcd_versions_are_allowed(confirmed: bool) -> None:
    """The cluster has etcd 3.4 and authentication, and the new member etcd-4 would run 3.5."""
    stage = old_cluster_with_new_scheduler(ALLOW_MIXED * confirmed)
    output = stage.play("""\
        replace etcd-3
        tick 5
        offers d
        tick 5""")
    assert ("etcd-4" in output) is confirmed


@pytest.mark.parametrize(
    ("flags", "auth", "adopted"),
    [("", "token=t", False), (ALLOW_MIXED, "token=t", True), ("", "", True)],
)
def test_adopting_a_cluster_waits_until_mixed_etcd_versions_are_allowed(
    flags: str, auth: str, adopted: bool
) -> None:
    """The external cluster (`outside`) runs etcd 3.4, and `token=t` enables its authentication.

    Its members are saved in the record only when the adoption begins.
    """
    stage = Stage()
    stage.play(f"""\
        start adopt=http://a:2379 etcd=3.5.30 {flags}
        record none
        subscribed fw-1
        state""")
    output = stage.play(f"outside a b c runs=3.4.23 {auth}")
    assert stage.model is not None
    assert bool(stage.model.record.members) is adopted
    assert ("etcd_mix_unconfirmed" in output) is not adopted


@pytest.mark.parametrize("flags", ["", ALLOW_MIXED])
def test_status_warns_while_members_run_different_etcd_versions(flags: str) -> None:
    """The cluster has etcd 3.4 and authentication, and then etcd-2 reports version 3.5.

    The scheduler then refuses nothing, so that the upgrade can be finished.
    """
    stage = old_cluster_with_new_scheduler(flags)
    assert "etcd_versions_mixed" not in stage.play("")
    stage.feed(MemberProbed(member="etcd-2", health=make.health("etcd-2", version="3.5.30")))
    output = stage.play("findings")
    assert "finding mixed_versions: etcd_versions_mixed(old=etcd-1+etcd-3, new=etcd-2)" in output
    assert "etcd_mix_unconfirmed" not in output
    stage.play(f"{ALL_SERVE} runs=3.5.30 token=t\ntick 5")
    assert "mixed" not in stage.play("findings")
