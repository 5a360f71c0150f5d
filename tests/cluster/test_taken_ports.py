"""A member whose ports are taken gives them up only if a reseed can then use its data."""

from attrs import evolve

from etcdmesos.cluster.state.commands import Launch
from etcdmesos.protocol.member_spec import MemberSpec
from tests.cluster import make
from tests.cluster.setups import stage_after
from tests.cluster.stage import Stage

OTHER_PORTS = "offers b:ports=32000-32999"
ON_OTHER_PORTS = "launch etcd-2-2@b:32000+32001"
ON_OWN_PORTS = "launch etcd-2-2@b:31000+31001"
LOSS_OF_QUORUM = """\
    running etcd-1 etcd-2 etcd-3 sandbox=/1
    etcd etcd-1 leader=none
    tick 3
    failed etcd-2 etcd-3"""


def assert_waits_for_own_ports(stage: Stage) -> None:
    """Offer other ports for more than half of -reseed-timeout, and then those of etcd-2."""
    assert "launch" not in stage.play(f"{OTHER_PORTS}\ntick 25\n{OTHER_PORTS}")
    assert ON_OWN_PORTS in stage.play("offers b")


def last_spec(stage: Stage) -> MemberSpec:
    *_, launch = (command for command in stage.issued_commands if isinstance(command, Launch))
    return MemberSpec.from_json(launch.tasks[-1].data)


def test_other_ports_are_used_after_half_of_the_reseed_timeout() -> None:
    stage = stage_after("given healthy reseed_timeout=40", LOSS_OF_QUORUM)
    assert "launch" not in stage.play(f"{OTHER_PORTS}\ntick 15\n{OTHER_PORTS}")
    assert ON_OTHER_PORTS in stage.play(f"tick 10\n{OTHER_PORTS}")


def test_a_member_that_has_left_its_ports_does_not_wait_for_them_again() -> None:
    stage = stage_after("given healthy reseed_timeout=40", LOSS_OF_QUORUM)
    assert ON_OTHER_PORTS in stage.play(f"{OTHER_PORTS}\ntick 25\n{OTHER_PORTS}")
    output = stage.play(f"failed etcd-2-2\ntick 10\n{OTHER_PORTS}")
    assert "launch etcd-2-3@b:32000+32001" in output


def test_the_ports_are_kept_if_only_the_operator_may_reseed() -> None:
    stage = stage_after("given healthy reseed_timeout=40 auto_reseed=false", LOSS_OF_QUORUM)
    assert_waits_for_own_ports(stage)


def test_the_ports_are_kept_if_the_scheduler_has_no_tool_for_a_reseed() -> None:
    stage = Stage()
    without_tool = evolve(make.artifacts(), restorer=None)
    stage.settings = make.settings(reseed_timeout=40, artifacts=without_tool)
    stage.play(f"given healthy\n{LOSS_OF_QUORUM}")
    assert_waits_for_own_ports(stage)


def test_the_ports_are_kept_while_the_cluster_is_closed() -> None:
    stage = stage_after("given-logged reseed_timeout=40", "close", "stopped", "tick 3")
    assert stage.model.phase == "closed"
    stage.play(LOSS_OF_QUORUM)
    assert_waits_for_own_ports(stage)


def test_the_ports_are_kept_while_a_quorum_serves() -> None:
    stage = stage_after("given healthy reseed_timeout=40", "running etcd-2 sandbox=/2")
    stage.play("etcd etcd-1 etcd-3\nfailed etcd-2")
    assert_waits_for_own_ports(stage)


def test_a_member_on_other_ports_starts_etcd_only_as_the_seed() -> None:
    """Its peers could not reach it there.  A seed has no peers, and keeps the ports of its task."""
    stage = stage_after("given healthy reseed_timeout=40", LOSS_OF_QUORUM)
    stage.play(f"{OTHER_PORTS}\ntick 25\n{OTHER_PORTS}")
    assert last_spec(stage).restores
    stage.play("""\
        running etcd-2-2 sandbox=/1
        etcd
        failed etcd-1
        reseed etcd-2
        report etcd-2-2 unheld snapshot=10
        tick 0.01
        report etcd-2-2 held commit=10 snapshot=10
        tick 0.01
        report etcd-2-2 seeded
        failed etcd-2-2
        tick 10""")
    assert "launch etcd-2-3@b:32000+32001" in stage.play(f"{OTHER_PORTS}\ntick 12")
    assert not last_spec(stage).restores
