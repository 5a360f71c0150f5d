"""States that the proxy's controller reaches, and the alerts that each must raise."""

from attrs import evolve, frozen

from etcdmesos.adapters.proxy.metrics import ProxyMetrics
from etcdmesos.certificates.contents import CLIENT_WARNING_SECONDS, DAY
from etcdmesos.proxy.model import ClusterFound, FrontKind, MemberChecked
from etcdmesos.proxy.routing import Condition, endpoints_of
from etcdmesos.proxy.status import Status
from etcdmesos.statemachine.step import TimerFired
from tests.alerts.prometheus import Job
from tests.locator.make import cluster
from tests.proxy.driver import STATIC_FRONT, ProxyDriver


def proxy_metrics_page(condition=Condition.SERVING, scheduler_failure="", **certificate) -> str:
    """Return the /metrics page of a proxy whose three members are all in `condition`."""
    stage = ProxyDriver(evolve(STATIC_FRONT, kind=FrontKind.TCP))
    stage.send_event(TimerFired())
    stage.send_event(ClusterFound(cluster=cluster(1, 2, 3), scheduler_failure=scheduler_failure))
    for endpoint in endpoints_of(stage.model.cluster):
        stage.send_event(MemberChecked(endpoint=endpoint, condition=condition))
    status = Status(model=stage.model, **certificate)
    return ProxyMetrics(lambda: status, "etcd-shop").page("text/plain")[0].decode()


@frozen
class ProxyCase:
    """Each proxy serves its page for some minutes, and is healthy afterwards."""

    proxies: list[str]
    minutes: int = 12
    pages: str = ""
    tickets: str = ""

    def scrape(self) -> Job:
        scrapes = {
            f"app{number}": [text] * 2 * self.minutes + [HEALTHY] * 2
            for number, text in enumerate(self.proxies)
        }
        return Job(scrapes=scrapes, start=0.0, interval=30, name="etcd-shop-proxies")


HEALTHY = proxy_metrics_page(certificate_expiry=CLIENT_WARNING_SECONDS + DAY)
PROXY_CASES = {
    "healthy_with_and_without_tls": ProxyCase([HEALTHY, proxy_metrics_page()]),
    "brief_failures": ProxyCase(
        [proxy_metrics_page(Condition.NO_LEADER, "a takeover"), ""], minutes=1
    ),
    "no_member": ProxyCase(
        [HEALTHY, proxy_metrics_page(Condition.DOWN)], pages="EtcdProxyHasNoMember"
    ),
    "all_down": ProxyCase(["", ""], pages="EtcdProxyDown"),
    "expires": ProxyCase(
        [HEALTHY, proxy_metrics_page(certificate_expiry=CLIENT_WARNING_SECONDS)],
        tickets="EtcdProxyNeedsCertificate",
    ),
    "unreadable": ProxyCase(
        [HEALTHY, proxy_metrics_page(certificate_expiry=365 * DAY, certificate_problem="no key")],
        tickets="EtcdProxyNeedsCertificate",
    ),
    "no_scheduler": ProxyCase(
        [HEALTHY, proxy_metrics_page(scheduler_failure="refused")],
        tickets="EtcdProxyCannotReachScheduler",
    ),
}
