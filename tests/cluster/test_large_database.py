"""A database of several GiB is copied for minutes."""

from tests.cluster.stage import Stage

LARGE = 8 * 1024**3


def test_a_learner_gets_more_time_to_receive_a_large_database() -> None:
    """The learner etcd-4 stays behind, and is removed after 900 to 1200 s instead of the usual 300.

    Otherwise no learner could ever receive the 8 GiB, and each would start from scratch.
    """
    stage = Stage()
    stage.play(f"given healthy quota_bytes={2 * LARGE}\netcd etcd-1 etcd-3 db={LARGE}\ntick 2")
    stage.play("""\
        failed etcd-2
        outcome done remove etcd-2
        offers d
        outcome done add etcd-4""")
    stage.play(f"starting etcd-4\netcd etcd-1 etcd-3 etcd-4 behind=etcd-4 db={LARGE}\ntick 900")
    assert "  remove etcd-4 (id-4)" not in stage.lines
    stage.play("tick 300")
    assert "  remove etcd-4 (id-4)" in stage.lines
