"""A running proxy appears in the status of its scheduler."""

import socket
import time

import pytest

from etcdmesos.certificates.contents import DAY, client_contents
from etcdmesos.client.admin import Client, ClientConfig
from etcdmesos.daemons.proxy import Proxy, ProxyConfig
from etcdmesos.daemons.scheduler import Scheduler, SchedulerConfig
from etcdmesos.units import iso
from etcdmesos.version import VERSION
from tests.support.authorities import Ca
from tests.support.free_ports import free_port
from tests.support.real_etcd import VERSIONS, binary
from tests.support.waiting import until

pytestmark = pytest.mark.real


def test_a_proxy_reports_its_expired_certificate_and_the_renewal_to_the_scheduler(tmp_path):
    """The admin port uses TLS, as after `init`.  No Mesos master is needed."""
    now = int(time.time())
    ca = Ca("ca")
    authority = ca.install(tmp_path, ca.certificate(now + 1000 * DAY))
    shared = {"master": f"127.0.0.1:{free_port()}", "ca_cert_file": str(tmp_path / "ca.crt")}
    scheduler_config = SchedulerConfig(
        **shared,
        ca_key_file=str(tmp_path / "ca.key"),
        etcd_bin=str(binary(VERSIONS[-1])),
        executor_bin="/bin/true",
        admin_port=0,
        artifact_port=0,
        admin_tls=True,
    )

    def issue_certificate(lifetime):
        issued = authority.issue(client_contents("proxy", now, lifetime))
        (tmp_path / "proxy.crt").write_bytes(issued.certificate)
        (tmp_path / "proxy.key").write_bytes(issued.key)

    def assert_reported(state, expiry):
        def matching_proxies():
            proxies = client.status().proxies
            return [proxy for proxy in proxies if proxy.certificate_expires_at == iso(expiry)]

        [proxy] = until(matching_proxies, f"the proxy reports that its certificate is {state}")
        assert proxy.certificate == state
        assert (proxy.host, proxy.listen, proxy.version) == (socket.gethostname(), listen, VERSION)

    issue_certificate(-60)
    listen = f"127.0.0.1:{free_port()}"
    with Scheduler(scheduler_config) as scheduler:
        url = scheduler.admin_url
        client = Client(ClientConfig(admin=url, admin_ca_file=shared["ca_cert_file"]))
        proxy_config = ProxyConfig(
            **shared,
            admin_urls=(url,),
            listen_client_urls=listen,
            front="tcp",
            cert_file=str(tmp_path / "proxy.crt"),
            key_file=str(tmp_path / "proxy.key"),
        )
        with Proxy(proxy_config):
            assert_reported("expired", now - 60)
            issue_certificate(365 * DAY)
            assert_reported("valid", now + 365 * DAY)
            # The proxy's copy of the CA can expire before its own certificate.
            (tmp_path / "old-ca.crt").write_bytes(ca.certificate(now + DAY))
            (tmp_path / "old-ca.crt").replace(tmp_path / "ca.crt")
            assert_reported("expiring", now + DAY)
