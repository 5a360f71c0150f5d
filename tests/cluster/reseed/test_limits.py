"""How long the stages of a reseed may take."""

from etcdmesos.cluster.state.reseed import ReseedStage
from tests.cluster.stage import Stage

LARGE = 8 * 1024**3


def test_a_reseed_waits_longer_for_the_snapshot_of_a_large_database() -> None:
    """The survivor has 8 GiB, so the reseed still waits for its snapshot after the usual 60 s.

    Otherwise etcd would be stopped during the snapshot, and all its data would be copied.
    """
    stage = Stage()
    stage.play(f"given healthy\netcd etcd-1 leader=none progress=lost db={LARGE}\ntick 2")
    stage.play("failed etcd-2 etcd-3\ntick 80")
    assert stage.model is not None
    assert stage.model.record.reseed is not None
    assert stage.model.record.reseed.stage is ReseedStage.MEASURING


def test_a_reseed_waits_longer_for_the_restore_of_a_large_database() -> None:
    """The survivor etcd-1 reports an 8 GiB snapshot, stops etcd (`held`), and starts restoring.

    The usual timeout is 180 s.  With this size, the scheduler gives up only after 600 to 1200 s.
    """
    stage = Stage()
    stage.play("""\
        given healthy
        etcd etcd-1 leader=none progress=lost
        failed etcd-2 etcd-3
        tick 2""")
    for standing in ("unheld", "held commit=20"):
        stage.play(f"report etcd-1 {standing} snapshot=20 size={LARGE}\ntick 0.01")
    stage.play(f"report etcd-1 seeding snapshot=20 size={LARGE}\ntick 600")
    assert stage.model is not None
    assert stage.model.record.reseed is not None
    assert stage.model.record.reseed.stage is ReseedStage.SEEDING
    stage.play("tick 600")
    assert stage.model.record.reseed is not None
    assert stage.model.record.reseed.stage is not ReseedStage.SEEDING
