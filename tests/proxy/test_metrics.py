"""The proxy's metrics report only what the proxy has observed."""

from etcdmesos.adapters.proxy.metrics import ProxyMetrics
from etcdmesos.proxy.model import ClusterFound
from etcdmesos.proxy.status import Status
from etcdmesos.statemachine.step import TimerFired
from tests.locator.make import cluster
from tests.proxy.driver import STATIC_FRONT, ProxyDriver


def test_the_scheduler_reachable_metric_is_zero_until_the_scheduler_responds():
    """A `ClusterFound` without a `scheduler_failure` means that the scheduler responded."""
    driver = ProxyDriver(STATIC_FRONT)
    metrics = ProxyMetrics(lambda: Status(model=driver.model), "etcd-shop")
    driver.send_event(TimerFired())
    assert b"\netcd_mesos_proxy_scheduler_reachable 0.0" in metrics.page("text/plain")[0]
    driver.send_event(ClusterFound(cluster=cluster(1, 2, 3)))
    assert b"\netcd_mesos_proxy_scheduler_reachable 1.0" in metrics.page("text/plain")[0]
