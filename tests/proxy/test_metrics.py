"""The proxy's metrics claim nothing that it has not seen."""

from etcdmesos.adapters.proxy.metrics import ProxyMetrics
from etcdmesos.proxy.model import ClusterFound
from etcdmesos.proxy.status import Status
from etcdmesos.statemachine.step import TimerFired
from tests.locator.make import cluster
from tests.proxy.test_controller import STAYS, Stage


def test_the_scheduler_reachable_metric_is_zero_until_the_scheduler_responds():
    stage = Stage(STAYS)
    metrics = ProxyMetrics(lambda: Status(model=stage.model), "etcd-shop")
    stage.hear(TimerFired())
    assert b"\netcd_mesos_proxy_scheduler_reachable 0.0" in metrics.page("text/plain")[0]
    stage.hear(ClusterFound(cluster=cluster(1, 2, 3)))
    assert b"\netcd_mesos_proxy_scheduler_reachable 1.0" in metrics.page("text/plain")[0]
