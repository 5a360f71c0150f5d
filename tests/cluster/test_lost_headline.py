"""What the first line of the status says about a lost cluster, whose members are not probed."""

from etcdmesos.cluster.health.availability import availability
from etcdmesos.cluster.state.availability import State
from tests.cluster.stage import Stage


def test_the_cluster_is_down_if_its_only_executor_runs_without_data():
    stage = Stage()
    stage.play("given healthy size=1\netcd")
    stage.play('running etcd-1 sandbox=/a healthy=false down="data gone"\ntick 60')
    assert stage.model.phase == "lost"
    assert availability(stage.model, stage.now).state is State.DOWN
