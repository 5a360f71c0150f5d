"""A cluster with TLS and users rejects clients without a certificate, and heals like any other."""

import shlex
import ssl
from collections.abc import Iterator

import pytest

from etcdmesos import discovery
from tests.adapters.etcd.peers import post
from tests.deployment.commands import check, checks_with
from tests.end_to_end.clusters import RealCluster, local_cluster
from tests.end_to_end.commands import run
from tests.end_to_end.credentials import CHEAP_LOGINS, Certificates, user_flag
from tests.end_to_end.proxies import running_proxy
from tests.end_to_end.schedulers import VERSION
from tests.end_to_end.stand import BIN, until, version_status
from tests.support.real_etcd import binary, etcdctl

PASSWORD = "secret"
AS_ROOT = f"--user=root:{PASSWORD}"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RealCluster]:
    folder = tmp_path_factory.mktemp("tls")
    flags = (
        *("-tls", "-etcd-option=client-cert-auth=false", user_flag(folder), CHEAP_LOGINS),
        *(f"-backup-url=file://{folder}/backups", "-backup-interval=10h"),
        "-certificate-domain=localhost",
    )
    with local_cluster(folder, *flags) as cluster:
        printed = shlex.split(cluster.scheduler.daemon.wait_for_part("--endpoints="))
        assert printed[-2:] == ["endpoint", "health"]
        run(*printed)
        cluster.etcdctl("put", "key", "kept")
        cluster.enable_users()
        yield cluster


def test_members_reject_connections_without_the_right_certificate(cluster) -> None:
    """Plain HTTP and anonymous TLS both fail, and the peer port rejects a client's certificate."""
    ca_file = f"{cluster.folder}/run/tls/ca.crt"
    anonymous = ssl.create_default_context(cafile=ca_file)
    client = ssl.create_default_context(cafile=ca_file)
    client.load_cert_chain(
        f"{cluster.folder}/run/tls/client.crt", f"{cluster.folder}/run/tls/client.key"
    )
    # `rpcPort` is the peer port.  `version_status` uses plain HTTP if the context is None, and
    # returns None if the connection is rejected.
    for member in cluster.members().values():
        host, ports = member["host"], (member["clientPort"], member["rpcPort"])
        for port in ports:
            for context in (anonymous, None, client if port == member["rpcPort"] else anonymous):
                assert version_status(host, port, context) is None
        assert version_status(host, ports[0], client) == 200


def test_no_private_key_is_in_a_sandbox(cluster) -> None:
    """Agents serve sandbox files to every user who may read logs."""
    files_with_keys = [
        path
        for path in (cluster.folder / "run" / "mesos").rglob("*")
        if path.is_file() and path.stat().st_size < 100_000 and b"PRIVATE KEY" in path.read_bytes()
    ]
    assert files_with_keys == []


def test_applications_reach_a_tls_cluster_directly_and_through_the_proxy(cluster) -> None:
    """The library presents the application's certificate, and the proxy presents its own.

    Neither needs an etcd user to find the members.  The fixture has written key=kept and enabled
    authentication.
    """
    files = cluster.tls.files

    def with_all_members() -> discovery.Cluster | None:
        discovered = discovery.discover(cluster.stand.master, **files)
        return discovered if len(discovered.voters) == 3 else None

    discovered = until(with_all_members, "discovery finds all three members")
    assert discovered.has_users
    # The client connects while authentication is off, and must log in once it is on again.
    cluster.etcdctl("auth", "disable")
    with discovery.connect(discovered, user="root", password=PASSWORD, **files) as client:
        cluster.etcdctl("auth", "enable", user="")
        assert client.get("key")[0] == b"kept"
        events, _ = client.watch("key")
        client.put("key", "kept")
        assert next(events).value == b"kept"
    with pytest.raises(discovery.NotFound, match="certificate"):
        discovery.discover(cluster.stand.master, wait_seconds=0)
    flags = ("-front=grpc-proxy", *cluster.tls.client_flags)
    with running_proxy(cluster.stand.master, VERSION, *flags) as proxy:
        until(
            lambda: "kept" in proxy.etcdctl(AS_ROOT, "get", "key").stdout,
            "the proxy serves the key",
        )
    _assert_tcp_front_serves_all_clients(cluster)
    logs = [log.read_text() for log in (cluster.folder / "run").rglob("etcd.log")]
    assert logs
    # The fixture sets client-cert-auth=false, without which the proxy would cause this error.
    assert not [log for log in logs if "cannot find a user" in log]


def _assert_tcp_front_serves_all_clients(cluster) -> None:
    flags = (cluster.stand.master, VERSION, "-front=tcp")
    with (
        running_proxy(*flags, *cluster.tls.client_flags) as with_certificate,
        running_proxy(*flags) as without_certificate,
    ):
        for front in (with_certificate, without_certificate):
            front.daemon.wait_for_part("forwarding new connections")
            own_tls = front.url.replace("http://127.0.0.1", "https://localhost")
            get = (*cluster.tls.etcdctl_flags, AS_ROOT, "get", "key")
            assert "kept" in etcdctl(VERSION, own_tls, *get)
        assert "kept" in with_certificate.etcdctl(AS_ROOT, "get", "key").stdout
        login = {"name": "root", "password": PASSWORD}
        assert "token" in post(with_certificate.url, "/v3/auth/authenticate", login)
        assert "clients must use TLS" in without_certificate.output_so_far()

        def hold_requests_for_a_transfer():
            until(lambda: cluster.stats()["phase"] == "healthy", "the members agree on a leader")
            cluster.ctl("move-leader", "-wait")
            return all(
                "holding new requests" in front.output_so_far()
                for front in (with_certificate, without_certificate)
            )

        until(hold_requests_for_a_transfer, "both proxies hold requests for a transfer")
        assert "kept" in with_certificate.etcdctl(AS_ROOT, "get", "key").stdout


def test_backing_up_a_tls_cluster_succeeds(cluster) -> None:
    """The executor takes the snapshot with its member's certificate."""
    assert "is complete" in cluster.ctl("backup", "now", "-wait")


def test_check_compares_the_settings_with_the_running_cluster(cluster, tmp_path) -> None:
    """A change that the manual describes is a warning, and any other mismatch fails."""
    cluster.back_up()
    own = (
        *(
            f"-master={cluster.stand.master}",
            "-cluster-name=default",
            f"-etcd-bin={binary(VERSION)}",
        ),
        *(f"-zk-framework-persist=file://{cluster.folder}/run/record", user_flag(tmp_path)),
        *(f"-backup-url=file://{cluster.folder}/backups", "-admin-port=0", "-artifact-port=0"),
        *(f"-executor-bin={BIN}/etcd-mesos-executor", *cluster.tls.scheduler_flags),
        *("-mesos-role=etcd-default", "-volume-size=4GB", "-sandbox-disk-limit=512MB"),
        "-backup-interval=10h",
    )

    def report(*changed: str) -> dict[str, str]:
        return check(*{flag.partition("=")[0]: flag for flag in (*own, *changed)}.values())

    lines = report()
    assert lines["members"].endswith("members that accept this scheduler: 3")
    assert lines["cluster"].startswith("ok")

    other_ca = Certificates.create(tmp_path / "other").scheduler_flags
    lines = report(*other_ca, "-mesos-authentication-principal=other")
    assert checks_with("FAILED", lines) == []
    assert "check -ca-cert-file and -ca-key-file" in lines["members"]
    assert "Mesos refuses a change of principal" in lines["cluster"]

    # A rotation starts with both CAs.  The new key works only after the first rollout.
    both = tmp_path / "both.crt"
    both.write_text(
        "".join((ca / "ca.crt").read_text() for ca in (cluster.tls.folder, tmp_path / "other"))
    )
    assert report(f"-ca-cert-file={both}")["members"].startswith("ok")
    assert "skip no step" in report(f"-ca-cert-file={both}", other_ca[1])["members"]

    (tmp_path / "wrong").mkdir()
    lines = report(user_flag(tmp_path / "wrong", "root:wrong"))
    assert checks_with("FAILED", lines) == ["members"]
    assert "invalid user ID or password" in lines["members"]

    lines = report(f"-etcd-bin={binary('3.4.23')}")
    assert checks_with("FAILED", lines) == ["members"]
    assert "too old for a cluster of version 3.5" in lines["members"]

    assert "check -framework-name" in report("-framework-name=other")["cluster"]


def test_member_hash_comparison_and_backup_verification_work_over_tls(cluster) -> None:
    """A comparison just after an election leaves out a member that has not named the new leader
    yet.  A busy machine causes elections, so the test may need a second backup."""
    verify = ("backup", "verify", "-restore", f"-etcd-bin={binary(VERSION)}")

    def back_up_and_drill() -> bool:
        cluster.ctl("backup", "now", "-wait")
        comparison = cluster.stats()["comparison"]
        assert len(set(comparison["hashes"].values())) == 1
        matches = "its hash matches the members' hash" in cluster.ctl(*verify)
        return matches and len(comparison["hashes"]) == 3 and not comparison["failure"]

    until(back_up_and_drill, "all three members are compared, and the backup has their hash")


def test_a_dead_member_is_replaced_and_a_lost_majority_reseeded(cluster) -> None:
    """The new members get their own certificates, and the key that the fixture wrote is kept."""
    first, *_ = list(cluster.members())
    cluster.destroy(first)
    cluster.wait_until_healthy(without=[first])
    gone = list(cluster.members())[:2]
    cluster.destroy(*gone)
    cluster.wait_until_healthy(without=gone)
    assert cluster.value("key") == "kept"


def test_a_lost_cluster_is_restored_from_its_backup(cluster) -> None:
    """The shared cluster has TLS, users and a backup target, and its fixture wrote key=kept."""
    gone = list(cluster.members())
    cluster.destroy_all_members()
    cluster.ctl("restore", "-wait")
    cluster.wait_until_healthy(without=gone)
    assert cluster.value("key") == "kept"
