"""A repeated `close` returns only when the target has the users from before the command."""

import pytest

from etcdmesos.client.closure import is_closed
from etcdmesos.cluster.status.closing import closure_stats
from tests.cluster.stage import Stage

SET_AUTH_REVISION = "etcd etcd-1 etcd-2 etcd-3 revision=9 auth-revision="


def target_after_close(stage: Stage) -> str:
    """Run `close`, and return what a restore would find at the moment when it finishes."""
    assert "answer accepted" in stage.play("close")
    for _ in range(100):
        assert stage.model is not None
        if is_closed({"closure": closure_stats(stage.model, stage.now)}):
            return stage.play("other-site")
        stage.play("backed-up" if stage.model.backups.run else "tick 0.25")
    pytest.fail("close did not return")


@pytest.mark.parametrize(
    ("before", "users"),
    [
        pytest.param("tick 1", 1, id="no change"),
        pytest.param(f"{SET_AUTH_REVISION}2", 2, id="a change that was not read yet"),
        pytest.param(
            f"{SET_AUTH_REVISION}2\ntick 2\n{SET_AUTH_REVISION}3",
            3,
            id="a second change during the backup",
        ),
        pytest.param(f"failover\n{SET_AUTH_REVISION}2", 2, id="a change after a failover"),
        pytest.param("etcd", 1, id="no member answers"),
    ],
)
def test_making_a_cluster_read_only_again_backs_up_its_current_users(
    before: str, users: int
) -> None:
    """The cluster is closed for writes at revision 9, and then `before` may change etcd's users.

    `users` is etcd's auth revision, which the backup target must have when a second `close`
    returns.
    """
    stage = Stage()
    stage.play("""\
        given-logged
        close
        stopped
        tick 3""")
    stage.play(before)
    assert f"the target has revision 9, users {users}, closed" in target_after_close(stage)
