"""The proxy inside another Python program, with real etcd."""

from contextlib import closing, suppress

import pytest

from etcdmesos.adapters.etcd.gateway import Gateway, GatewayError
from etcdmesos.daemons.proxy import Proxy, ProxyConfig
from etcdmesos.discovery import Cluster
from etcdmesos.errors import BadUsage
from etcdmesos.proxy.model import CheckMember, ClusterFound, FindCluster, MemberChecked
from etcdmesos.proxy.routing import Condition
from etcdmesos.statemachine.threads import Functions
from tests.adapters.locator.servers import id_of, master, scheduler, url_of
from tests.adapters.zookeeper.masters import DetectedMasters, master_info
from tests.support.free_ports import free_port
from tests.support.process_state import leaves_no_trace
from tests.support.real_etcd import REQUEST_TIMEOUT, VERSIONS, binary, etcd_cluster
from tests.support.waiting import until

pytestmark = pytest.mark.real


@pytest.fixture(scope="module")
def etcd(tmp_path_factory):
    with etcd_cluster(VERSIONS[-1], 1, tmp_path_factory.mktemp("etcd")) as cluster:
        yield cluster


def make_config(**settings):
    defaults = {"master": f"127.0.0.1:{free_port()}", "cluster_name": "c", "front": "tcp"}
    return ProxyConfig(listen_client_urls=f"http://127.0.0.1:{free_port()}", **defaults | settings)


def serves(proxy_config, etcd):
    with suppress(GatewayError):
        return Gateway(
            proxy_config.listen_client_urls, REQUEST_TIMEOUT
        ).status().cluster_id == id_of(etcd)
    return False


def test_two_proxies_run_in_one_process_and_stop_separately(etcd):
    with closing(master([], etcd)) as mesos:
        tcp = make_config(master=mesos.address)
        gateway = make_config(
            master=mesos.address, front="gateway", etcd_bin=str(binary(etcd.version))
        )
        with leaves_no_trace(), Proxy(gateway):
            with Proxy(tcp):
                until(lambda: serves(tcp, etcd) and serves(gateway, etcd), "both proxies serve")
                with pytest.raises(BadUsage, match="Address already in use"):
                    Proxy(tcp).run()
            assert not serves(tcp, etcd)
            assert serves(gateway, etcd)
        assert not serves(gateway, etcd)


def test_a_restarted_proxy_serves_without_a_scheduler_while_the_master_hangs(etcd, state_folder):
    """The first proxy saves the cluster's addresses in `state_folder`, and the second uses them.

    The master then never responds.  `abandoned` gets an entry when the proxy gives up on a request.
    """
    with closing(master([], etcd)) as mesos:
        settings, abandoned = make_config(master=mesos.address), []
        with Proxy(settings):
            until(lambda: serves(settings, etcd), "the proxy serves")
        [file] = state_folder.iterdir()
        first_stat = file.stat()
        mesos.on_get = lambda peer: abandoned.append(peer.hold())
        with leaves_no_trace(), Proxy(settings):
            until(lambda: serves(settings, etcd), "the restarted proxy serves")
            assert not abandoned, "the proxy waited for the master's timeout"
        assert file.stat().st_mtime_ns == first_stat.st_mtime_ns  # the file was not rewritten


def test_a_proxy_waits_for_zookeeper_before_it_warns_and_restarts_without_it(
    etcd, state_folder, caplog
):
    """The first proxy finds the scheduler through ZooKeeper and the master, and saves its address.

    The second has no ZooKeeper, and warns only once the scheduler stops too.  The password
    "hunter2", which both URLs have, must not be saved.
    """
    warning = "cannot reach the scheduler"
    with (
        closing(scheduler([], etcd, framework_id="fw-1", generation=1)) as active,
        closing(master([], webui=f"http://me:hunter2@{active.address}/stats")) as mesos,
        closing(DetectedMasters()) as masters,
    ):
        masters.add_candidate(master_info(int(mesos.address.rpartition(":")[2])))
        settings = make_config(master=masters.line.url(masters.path).replace("//", "//me:hunter2@"))
        with Proxy(settings):
            until(lambda: serves(settings, etcd), "the proxy serves")
        [file] = state_folder.iterdir()
        assert "hunter2" not in file.read_text()
        masters.line.cut()  # ZooKeeper is unreachable
        with Proxy(settings):
            until(lambda: serves(settings, etcd), "the restarted proxy serves")
            assert warning not in caplog.text
            active.bodies.clear()  # the scheduler stops responding
            until(lambda: warning in caplog.text, "the proxy warns")


def test_an_embedded_proxy_can_use_custom_member_discovery_and_health_checks(etcd):
    cluster = Cluster.of(Gateway(url_of(etcd), REQUEST_TIMEOUT).list_members())
    settings, checked = make_config(), set()

    def check(command):
        checked.add(command.endpoint.url)
        return MemberChecked(endpoint=command.endpoint, condition=Condition.SERVING)

    with Proxy(
        settings,
        locator=lambda post, _: Functions(
            post, {FindCluster: lambda _: ClusterFound(cluster=cluster)}
        ),
        checks=lambda post, _: Functions(post, {CheckMember: check}),
    ):
        until(lambda: serves(settings, etcd), "the proxy serves")
    assert checked == {url_of(etcd)}


def test_a_proxy_that_fails_to_start_releases_its_resources():
    def locator(post, default):
        raise LookupError("no registry")

    proxy = Proxy(make_config(), locator=locator)
    with leaves_no_trace(), pytest.raises(LookupError, match="no registry"):
        proxy.run()


def test_a_proxy_can_be_stopped_cleanly_while_zookeeper_is_unreachable():
    """Nothing listens at the URL.  `leaves_no_trace` fails if a thread or an open file is left."""
    proxy = Proxy(make_config(master=f"zk://127.0.0.1:{free_port()}/mesos"))
    with leaves_no_trace(), proxy:
        pass
