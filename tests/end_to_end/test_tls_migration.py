"""A running cluster enables TLS, disables it or changes its CA, and loses no acknowledged write."""

import json
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.etcd.gateway import Gateway, GatewayError
from tests.end_to_end.clusters import RealCluster, running_cluster
from tests.end_to_end.credentials import CHEAP_LOGINS, Certificates, user_flag
from tests.end_to_end.proxies import Proxy, running_proxy
from tests.end_to_end.schedulers import OLD_VERSION, VERSION, running_stand
from tests.end_to_end.stand import get, until
from tests.end_to_end.volumes import VOLUME_FLAGS
from tests.end_to_end.writer import Writer
from tests.support.real_etcd import binary


@contextmanager
def writing(cluster: RealCluster, identity: IdentityProvider | None = None) -> Iterator[None]:
    """Write to the current members during the block, with TLS if there is an `identity`."""

    def urls() -> list[str]:
        return [url.replace("http:", "https:") if identity else url for url in cluster.endpoints()]

    name = f"writer-{len(cluster.writers)}"
    with Writer(urls, cluster.user, identity, name, writes_per_connection=20) as writer:
        cluster.writers.append(writer)
        yield
    assert len(writer.acknowledged) > 50


def run_to_completion(cluster: RealCluster, *arguments: str) -> None:
    """Run an operation, and wait until the cluster is healthy after it."""
    cluster.ctl(*arguments, "-wait", seconds=600)
    cluster.wait_until_healthy()


def start_with_all_features(cluster: RealCluster) -> None:
    """Start the cluster with an older etcd, users, persistent volumes and backups."""
    (cluster.folder / "backups").mkdir()
    cluster.flags += (
        *(*VOLUME_FLAGS, user_flag(cluster.folder), CHEAP_LOGINS, "-allow-mixed-versions"),
        f"-backup-url=file://{cluster.folder}/backups",
    )
    cluster.start(f"-etcd-bin={binary(OLD_VERSION)}")
    cluster.enable_users()


def assert_has_every_write(cluster: RealCluster) -> None:
    with cluster.client() as client:
        assert [write for writer in cluster.writers for write in writer.missing(client)] == []


@pytest.mark.timeout(900)
@pytest.mark.parametrize("disable_again", [False, pytest.param(True, marks=pytest.mark.long)])
def test_enabling_and_disabling_tls_under_load_loses_no_write(tmp_path, disable_again) -> None:
    """One rollout gives the members certificates, and a second changes their URLs to https.

    The cluster also has users, volumes, backups and an older etcd, to test their combination.
    """
    tls = Certificates.create(tmp_path / "tls")
    flags = ("-cluster-name=mycluster", *tls.client_flags)
    with (
        running_stand(tmp_path) as stand,
        running_proxy(stand.master, VERSION, "-front=tcp", *flags) as tcp_proxy,
    ):
        cluster = RealCluster(stand)
        start_with_all_features(cluster)
        cluster.ctl("config", "set", "plain-metrics=true")
        cluster.start(*tls.scheduler_flags, "-tls-optional")
        with writing(cluster):
            run_to_completion(cluster, "rollout", "start")
        _assert_proxy_serves(cluster, tcp_proxy)
        cluster.start(*tls.scheduler_flags)
        cluster.tls = tls
        with writing(cluster, cluster.identity):
            run_to_completion(cluster, "rollout", "start")
            assert {member["version"] for member in cluster.members().values()} == {VERSION}
            with running_proxy(stand.master, VERSION, "-front=grpc-proxy", *flags) as grpc_proxy:
                _assert_proxy_serves(cluster, grpc_proxy)
            run_to_completion(cluster, "resize", "5")
            run_to_completion(cluster, "backup", "now")
            run_to_completion(cluster, "resize", "3")
        assert [url.partition(":")[0] for url in cluster.urls.values()] == ["https"] * 3
        for target in json.loads(get(cluster.scheduler.admin, "/v1/targets")[1]):
            assert target["labels"]["__scheme__"] == "http"
            assert "etcd_mvcc_put_total" in get(target["targets"][0], "/metrics")[1]
        assert_has_every_write(cluster)
        assert "no leased key would change" in cluster.ctl("restore", "-over-living", "-dry-run")
        run_to_completion(cluster, "restore", "-over-living")
        first = cluster.writers[0].acknowledged[0].key
        assert cluster.value(first) == first
        revision = cluster.stats()["restores"][-1]["revision"]
        for writer in cluster.writers:  # the operator has undone the later writes
            writer.acknowledged = [w for w in writer.acknowledged if w.revision <= revision]
        _assert_proxy_serves(cluster, tcp_proxy)
        if not disable_again:
            return
        cluster.start(*tls.scheduler_flags, "-tls-optional")
        with writing(cluster, cluster.identity):
            run_to_completion(cluster, "rollout", "start")
        cluster.start()
        cluster.tls = None
        run_to_completion(cluster, "rollout", "start")
        assert_has_every_write(cluster)
        _assert_proxy_serves(cluster, tcp_proxy)


def _assert_proxy_serves(cluster: RealCluster, proxy: Proxy) -> None:
    get = (f"--user={cluster.user}", "get", "--prefix", "", "--count-only", "-w=fields")
    until(lambda: '"Count"' in proxy.etcdctl(*get).stdout, "the proxy serves")


@pytest.mark.long
def test_changing_the_ca_under_load_loses_no_write(tmp_path) -> None:
    """Members first trust both CAs, then get new certificates, and then trust only the new CA."""
    old, new = (Certificates.create(tmp_path / name) for name in ("old", "new"))
    both = tmp_path / "both.crt"
    both.write_bytes(b"".join((ca.folder / "ca.crt").read_bytes() for ca in (old, new)))
    with running_cluster(tmp_path, tls=old) as cluster:
        # Each step has the scheduler's flags, and the identity of a client that writes meanwhile.
        for flags, identity in (
            ((*old.scheduler_flags, f"-ca-cert-file={both}"), old.identity()),
            ((*new.scheduler_flags, f"-ca-cert-file={both}"), old.identity(trusting=both)),
            (new.scheduler_flags, new.identity(trusting=both)),
        ):
            cluster.start(*flags)
            with writing(cluster, identity):
                run_to_completion(cluster, "rollout", "start")
        cluster.tls = new
        assert_has_every_write(cluster)
        # A client certificate from the old CA is now rejected.
        outdated = old.identity(trusting=new.folder / "ca.crt")
        with pytest.raises(GatewayError):
            Gateway(cluster.endpoints()[0], 10.0, tls_identity=outdated).status()
