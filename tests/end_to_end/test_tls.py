"""A cluster with TLS: nobody without a certificate is answered, and it heals as any other one,
with etcd's users on."""

from __future__ import annotations

import http.client
import os
import shlex
import signal
import ssl
import time
from collections.abc import Iterator

import pytest

from etcdmesos import discovery
from tests import real_zookeeper
from tests.end_to_end.clusters import Cluster, local_cluster
from tests.end_to_end.commands import CTL, ctl, execute, run
from tests.end_to_end.credentials import CHEAP_LOGINS, Certificates, token_flag, user_flag
from tests.end_to_end.proxies import proxy
from tests.end_to_end.schedulers import VERSION, healthy, names, stand
from tests.end_to_end.stand import executor_process, until
from tests.real_etcd import binary
from tests.tls_front import TlsFront, tls_front

PASSWORD = "secret"
AS_ROOT = f"--user=root:{PASSWORD}"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    folder = tmp_path_factory.mktemp("tls")
    flags = (
        *("-tls", "-etcd-option=client-cert-auth=false", user_flag(folder), CHEAP_LOGINS),
        *(f"-backup-url=file://{folder}/backups", "-backup-interval=10h"),
    )
    with local_cluster(folder, *flags) as cluster:
        printed = shlex.split(cluster.scheduler.daemon.wait_for_part("--endpoints="))
        assert printed[-2:] == ["endpoint", "health"]
        run(*printed)
        cluster.etcdctl("put", "key", "kept")
        cluster.enable_users()
        yield cluster


def test_nobody_without_a_certificate_is_answered(cluster) -> None:
    """Neither in the clear, nor by who merely trusts the authority; nor are peers by clients."""
    authority = f"{cluster.folder}/run/tls/ca.crt"
    nobody = ssl.create_default_context(cafile=authority)
    client = ssl.create_default_context(cafile=authority)
    client.load_cert_chain(
        f"{cluster.folder}/run/tls/client.crt", f"{cluster.folder}/run/tls/client.key"
    )
    for member in cluster.members().values():
        host, ports = member["host"], (member["clientPort"], member["rpcPort"])
        for port in ports:
            for context in (nobody, None, client if port == member["rpcPort"] else nobody):
                assert _answer(host, port, context) is None
        assert _answer(host, ports[0], client) == 200


def _answer(host: str, port: int, context: ssl.SSLContext | None) -> int | None:
    """The status of GET /version; None when the connection is refused or cut."""
    if context is None:
        connection = http.client.HTTPConnection(host, port, timeout=20)
    else:
        connection = http.client.HTTPSConnection(host, port, timeout=20, context=context)
    try:
        connection.request("GET", "/version")
        return connection.getresponse().status
    except (OSError, http.client.HTTPException):
        return None
    finally:
        connection.close()


def test_no_private_key_is_in_a_sandbox(cluster) -> None:
    """Agents show those to whoever may read logs."""
    found = [
        path
        for path in (cluster.folder / "run" / "mesos").rglob("*")
        if path.is_file() and path.stat().st_size < 100_000 and b"PRIVATE KEY" in path.read_bytes()
    ]
    assert found == []


def test_applications_find_the_cluster_and_need_no_certificate_behind_a_proxy(cluster) -> None:
    """The library shows the application's, the proxy its own; neither needs one of etcd's users to
    find the members."""
    files = cluster.tls.files

    def with_all_members() -> discovery.Cluster | None:
        found = discovery.discover(cluster.stand.master, **files)
        return found if len(found.voters) == 3 else None

    found = until(with_all_members, "discovery finds all three members")
    assert found.has_users
    cluster.etcdctl("auth", "disable")
    with discovery.connect(found, user="root", password=PASSWORD, **files) as client:
        cluster.etcdctl("auth", "enable", user="")
        assert client.get("key")[0] == b"kept"
        events, _ = client.watch("key")
        client.put("key", "kept")
        assert next(events).value == b"kept"
    with pytest.raises(discovery.NotFound, match="certificate"):
        discovery.discover(cluster.stand.master, wait_seconds=0)
    with proxy(cluster.stand.master, VERSION, *cluster.tls.client_flags) as through:
        until(lambda: "kept" in through.etcdctl(AS_ROOT, "get", "key").stdout, "it is served")
    logs = [log.read_text() for log in (cluster.folder / "run").rglob("etcd.log")]
    assert logs
    assert not [log for log in logs if "cannot find a user" in log]


def test_a_backup_is_taken(cluster) -> None:
    """Through the member's executor, as its member."""
    assert "is complete" in cluster.ctl("backup", "now", "-wait")


def test_the_members_are_compared_and_a_backup_passes_its_drill(cluster) -> None:
    """A comparison just after an election leaves out a member that has not named the new leader
    yet.  A busy machine causes elections, so the test may need a second backup."""
    verify = ("backup", "verify", "-restore", f"-etcd-bin={binary(VERSION)}")

    def back_up_and_drill() -> bool:
        cluster.ctl("backup", "now", "-wait")
        compared = cluster.stats()["comparison"]
        assert len(set(compared["hashes"].values())) == 1
        matches = "its hash matches the members' hash" in cluster.ctl(*verify)
        return matches and len(compared["hashes"]) == 3 and not compared["failure"]

    until(back_up_and_drill, "all three members are compared, and the backup has their hash")


def test_a_dead_member_is_replaced_and_a_lost_majority_reseeded(cluster) -> None:
    """The new ones have certificates of their own, and the data is there."""
    first, *_ = list(cluster.members())
    cluster.destroy(first)
    cluster.healthy(without=[first])
    gone = list(cluster.members())[:2]
    cluster.destroy(*gone)
    cluster.healthy(without=gone)
    assert cluster.value("key") == "kept"


def test_a_cluster_is_restored_from_its_backup(cluster) -> None:
    """When all data is gone."""
    gone = list(cluster.members())
    cluster.lose()
    cluster.ctl("restore", "-wait")
    cluster.healthy(without=gone)
    assert cluster.value("key") == "kept"


@pytest.mark.long
def test_a_cluster_outlives_the_key_of_its_authority(tmp_path) -> None:
    """It refuses a scheduler with another authority, is not taken for dead, and left alone.  Once
    all members have ended they go on from their data, under that authority."""
    ours, other = (Certificates.create(tmp_path / name).scheduler_flags for name in ("lost", "new"))
    impatient = ("-member-timeout=5", "-reseed-timeout=5")
    with stand(tmp_path) as everything:
        first = everything.scheduler(*ours)
        before = healthy(first)
        names = [member["name"] for member in before["members"]]
        processes = everything.etcds(*names)
        first.kill()
        second = everything.scheduler(*other, *impatient)

        def refused() -> bool:
            return [one["name"] for one in second.stats()["findings"]] == 3 * ["no_access"]

        until(refused, "every member refuses")
        over = time.monotonic() + 12.0
        until(lambda: time.monotonic() > over, "both time-outs are over")
        assert refused()
        assert second.stats()["phase"] == "degraded"
        assert everything.etcds(*names) == processes
        second.kill()
        third = everything.scheduler(*other)
        until(lambda: len(third.stats()["findings"]) == 3, "it is refused, too")
        for name in names:
            os.kill(executor_process(everything.folder, name), signal.SIGTERM)
        after = healthy(third)
        assert [m["id"] for m in after["members"]] == [m["id"] for m in before["members"]]
        assert (after["cluster_id"], after["cluster_reseeds"]) == (before["cluster_id"], 0)


def test_schedulers_speak_https(tmp_path) -> None:
    """To whoever trusts the authority; also while one stands by, and to applications that look."""
    with stand(tmp_path) as everything:
        tls = Certificates.create(tmp_path / "tls")
        scheduler = everything.scheduler(*tls.scheduler_flags, "-admin-tls", token_flag(tmp_path))
        trust = f"-admin-ca-file={tls.files['ca_file']}"
        scheduler.ctl(trust, "wait", "healthy")
        until(
            lambda: (
                "Clients can write: 3 members up"
                in execute(CTL, *scheduler.access, trust, "status").stdout
            ),
            "the status is read over HTTPS",
        )
        assert "paused" in scheduler.ctl(trust, "pause", "-wait")
        host, _, port = scheduler.admin.partition(":")
        assert _answer(host, int(port), None) is None
        found = discovery.discover(everything.master, "mycluster", **tls.files)
        assert len(found.voters) == 3


def test_mesos_and_zookeeper_with_tls(tmp_path) -> None:
    """A scheduler finds both by their certificates, and heals a cluster as ever."""
    (tmp_path / "mesos").mkdir()
    (tmp_path / "zk").mkdir()
    with (
        stand(tmp_path) as everything,
        tls_front(everything.master, tmp_path / "mesos") as mesos,
        tls_front(real_zookeeper.shared(1).servers[0].address, tmp_path / "zk") as zookeeper,
    ):
        scheduler = everything.scheduler(
            f"-master=https://{mesos.address}",
            *_files("mesos", mesos),
            f"-zk-framework-persist=zk://{zookeeper.address}/{tmp_path.name}",
            *_files("zk", zookeeper),
        )
        first = healthy(scheduler)["members"][0]["name"]
        everything.end_member(first)
        until(lambda: first not in names(scheduler), f"{first} is replaced")
        healthy(scheduler)
        record = f"-admin=zk://{zookeeper.address}/{tmp_path.name}"
        assert "Clients can write: 3 members up" in ctl(record, "status", *_files("zk", zookeeper))
        refusal = ctl(record, "status", *_files("zk", mesos), status=1)
        assert "its certificate is not trusted" in refusal


def _files(system: str, front: TlsFront) -> tuple[str, ...]:
    return (
        f"-{system}-ca-file={front.ca_file}",
        f"-{system}-cert-file={front.cert_file}",
        f"-{system}-key-file={front.key_file}",
    )
