"""A cluster with TLS: nobody without a certificate is answered, and it heals as any other one,
with etcd's users on."""

from __future__ import annotations

import http.client
import os
import shlex
import signal
import ssl
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from attrs import frozen

from etcdmesos import discovery
from tests import real_zookeeper
from tests.end_to_end.commands import run
from tests.end_to_end.proxies import proxy
from tests.end_to_end.schedulers import healthy, names, stand
from tests.end_to_end.stand import (
    BIN,
    destroy,
    etcd_binary,
    executor_process,
    local,
    stats,
    until,
)
from tests.real_etcd import PATIENT
from tests.tls_front import TlsFront, tls_front

VERSION = "3.5.30"
PASSWORD = "secret"
AS_ROOT = f"--user=root:{PASSWORD}"


@frozen
class Cluster:
    """A healthy cluster of three with TLS, whose users are on."""

    folder: Path
    master: str
    admin: str
    etcdctl: list[str]
    """With the flags that were printed."""

    def members(self) -> list[dict[str, Any]]:
        found: list[dict[str, Any]] = stats(self.admin)["members"]
        return found

    def healthy(self, *gone: str) -> bool:
        told = stats(self.admin)
        names = {member["name"] for member in told["members"]}
        return told["phase"] == "healthy" and not names & set(gone)

    def ask(self, *arguments: str) -> str:
        """What etcdctl says, with the flags that were printed, to where members are now."""
        endpoints = ",".join(member["clientURL"] for member in self.members())
        flags = [f for f in self.etcdctl if not f.startswith("--endpoints")]
        return run(*flags, f"--endpoints={endpoints}", *PATIENT, *arguments)

    def ctl(self, *arguments: str) -> str:
        token = f"-token-file={self.folder}/run/admin-token"
        return run(str(BIN / "etcd-mesos-ctl"), f"-admin={self.admin}", token, *arguments)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    folder = tmp_path_factory.mktemp("tls")
    flags = ("-tls", f"-etcd-bin={etcd_binary(VERSION)}", f"-backup-url=file://{folder}/backups")
    (folder / "backups").mkdir()
    (folder / "user").touch(0o600)
    (folder / "user").write_text(f"root:{PASSWORD}")
    flags = (*flags, f"-etcd-credentials-file={folder}/user")
    flags = (*flags, "-etcd-option=client-cert-auth=false")
    with local(folder, *flags, "-backup-interval=10h") as daemon:
        master = daemon.wait_for("Mesos master: http://").partition(" ")[0]
        admin = daemon.wait_for("dashboard: http://").partition("/")[0]
        printed = shlex.split(daemon.wait_for_part("--endpoints="))
        assert printed[-2:] == ["endpoint", "health"]
        run(*printed)
        cluster = Cluster(folder, master, admin, printed[:-2])
        cluster.ask("put", "key", "kept")
        for words in (f"user add root:{PASSWORD}", "role add root", "user grant-role root root"):
            cluster.ask(*words.split())
        cluster.ask("auth", "enable")
        yield cluster


def test_nobody_without_a_certificate_is_answered(cluster) -> None:
    """Neither in the clear, nor by who merely trusts the authority; nor are peers by clients."""
    authority = f"{cluster.folder}/run/tls/ca.crt"
    nobody = ssl.create_default_context(cafile=authority)
    client = ssl.create_default_context(cafile=authority)
    client.load_cert_chain(
        f"{cluster.folder}/run/tls/client.crt", f"{cluster.folder}/run/tls/client.key"
    )
    for member in cluster.members():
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
    tls = cluster.folder / "run" / "tls"
    ours = (str(tls / "ca.crt"), str(tls / "client.crt"), str(tls / "client.key"))
    files = dict(zip(("ca_file", "cert_file", "key_file"), ours, strict=True))

    def with_all_members() -> discovery.Cluster | None:
        found = discovery.discover(cluster.master, **files)
        return found if len(found.voters) == 3 else None

    found = until(with_all_members, "discovery finds all three members")
    assert found.has_users
    cluster.ask(AS_ROOT, "auth", "disable")
    with discovery.connect(found, user="root", password=PASSWORD, **files) as client:
        cluster.ask("auth", "enable")
        assert client.get("key")[0] == b"kept"
        events, _ = client.watch("key")
        client.put("key", "kept")
        assert next(events).value == b"kept"
    with pytest.raises(discovery.NotFound, match="certificate"):
        discovery.discover(cluster.master, wait_seconds=0)
    flags = zip(("-ca-cert-file", "-cert-file", "-key-file"), ours, strict=True)
    with proxy(cluster.master, VERSION, *map("=".join, flags)) as through:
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
    verify = ("backup", "verify", "-restore", f"-etcd-bin={etcd_binary(VERSION)}")

    def back_up_and_drill() -> bool:
        cluster.ctl("backup", "now", "-wait")
        compared = stats(cluster.admin)["comparison"]
        assert len(set(compared["hashes"].values())) == 1
        matches = "its hash matches the members' hash" in cluster.ctl(*verify)
        return matches and len(compared["hashes"]) == 3 and not compared["failure"]

    until(back_up_and_drill, "all three members are compared, and the backup has their hash")


def test_a_dead_member_is_replaced_and_a_lost_majority_reseeded(cluster) -> None:
    """The new ones have certificates of their own, and the data is there."""
    first, *_ = [member["name"] for member in cluster.members()]
    destroy(cluster.folder, first)
    until(lambda: cluster.healthy(first), f"{first} is replaced")
    gone = [member["name"] for member in cluster.members()][:2]
    destroy(cluster.folder, *gone)
    until(lambda: cluster.healthy(*gone), "the cluster is reseeded and whole again")
    assert cluster.ask(AS_ROOT, "get", "key", "--print-value-only").strip() == "kept"


def test_a_cluster_is_restored_from_its_backup(cluster) -> None:
    """When all data is gone."""
    gone = [member["name"] for member in cluster.members()]
    destroy(cluster.folder, *gone)
    until(lambda: stats(cluster.admin)["phase"] == "lost", "the cluster is lost")
    cluster.ctl("restore", "-wait")
    until(lambda: cluster.healthy(*gone), "the cluster is whole again")
    assert cluster.ask(AS_ROOT, "get", "key", "--print-value-only").strip() == "kept"


@pytest.mark.long
def test_a_cluster_outlives_the_key_of_its_authority(tmp_path) -> None:
    """It refuses a scheduler with another authority, is not taken for dead, and left alone.  Once
    all members have ended they go on from their data, under that authority."""
    ours, other = (_authority(tmp_path / name) for name in ("lost", "new"))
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
        ours = _authority(tmp_path / "ours")
        (tmp_path / "token").write_text("0123456789abcdef")
        token = f"-admin-token-file={tmp_path}/token"
        admin = everything.scheduler(*ours, "-admin-tls", token).admin
        authority = f"{tmp_path}/ours/ca.crt"
        ctl = (str(BIN / "etcd-mesos-ctl"), f"-admin={admin}", f"-token-file={tmp_path}/token")

        def said(*arguments: str) -> str:
            command = (*ctl, f"-admin-ca-file={authority}", *arguments)
            return subprocess.run(command, capture_output=True, text=True, check=False).stdout

        said("wait", "healthy")
        until(
            lambda: "Clients can write: 3 members up" in said("status"),
            "the status is read over HTTPS",
        )
        assert "paused" in said("pause", "-wait") + said("status")
        host, _, port = admin.partition(":")
        assert _answer(host, int(port), None) is None
        run(str(BIN / "etcd-mesos-ctl"), "client-cert", "shop", f"-into={tmp_path}", *ours)
        files = {"cert_file": f"{tmp_path}/shop.crt", "key_file": f"{tmp_path}/shop.key"}
        found = discovery.discover(everything.master, "mycluster", ca_file=authority, **files)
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
        ctl = (str(BIN / "etcd-mesos-ctl"), record, "status")
        assert "Clients can write: 3 members up" in run(*ctl, *_files("zk", zookeeper))
        others = subprocess.run([*ctl, *_files("zk", mesos)], capture_output=True, check=False)
        assert b"its certificate is not trusted" in others.stderr


def _files(system: str, front: TlsFront) -> tuple[str, ...]:
    return (
        f"-{system}-ca-file={front.ca_file}",
        f"-{system}-cert-file={front.cert_file}",
        f"-{system}-key-file={front.key_file}",
    )


def _authority(folder: Path) -> tuple[str, ...]:
    folder.mkdir()
    files = (f"-ca-cert-file={folder}/ca.crt", f"-ca-key-file={folder}/ca.key")
    run(str(BIN / "etcd-mesos-ctl"), "ca", "init", *files)
    return files
