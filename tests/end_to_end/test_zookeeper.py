"""The built scheduler finds the Mesos master in ZooKeeper, and stores its record there."""

import json
import signal
from functools import partial
from pathlib import Path

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import NoAuthError

from etcdmesos.adapters.mesos.master_detection import ZooKeeperMaster
from etcdmesos.adapters.zookeeper.client import ZooKeeperSession, ZooKeeperUrl
from tests.end_to_end.clusters import local_cluster
from tests.end_to_end.commands import run
from tests.end_to_end.schedulers import SESSION_FLAG
from tests.end_to_end.stand import (
    BIN,
    Daemon,
    destroy_members,
    etcd_mesos_local,
    etcd_process,
    get,
    stats,
    until,
)
from tests.support import real_zookeeper
from tests.support.free_ports import free_port
from tests.support.real_etcd import binary
from tests.support.waiting import LIMIT


def test_a_scheduler_finds_the_mesos_master_and_its_own_stored_state_in_zookeeper(
    tmp_path: Path,
) -> None:
    """The test registers the master in ZooKeeper by hand, after the scheduler has started.

    After SIGKILL, the next scheduler reads the same framework and members from the record.  That
    scheduler has a ZooKeeper user, so it makes the record writable only by that user.
    """
    admin, artifacts = free_port(), free_port()
    address = f"127.0.0.1:{admin}"
    with (
        real_zookeeper.zookeeper(1, tmp_path / "zk") as servers,
        etcd_mesos_local(tmp_path, "-mesos-only", "-agents=3") as mesos,
    ):
        master = mesos.wait_for("Mesos master: http://").split()[0]
        arguments = [
            f"-master={servers.url('/mesos')}",
            f"-zk-framework-persist={servers.url('/etcd-mesos')}",
            f"-admin-port={admin}",
            f"-artifact-port={artifacts}",
            f"-etcd-bin={binary('3.5.30')}",
            SESSION_FLAG,
            "-address=127.0.0.1",
        ]
        session = ZooKeeperSession(ZooKeeperUrl.parse(servers.url("/mesos")))
        started = []
        try:
            session.send_request(lambda client: client.exists_async("/"), wait_seconds=10.0)
            scheduler = Daemon("etcd-mesos-scheduler", *arguments)
            started.append(scheduler)
            scheduler.wait_for_part("started")
            until(
                lambda: "no Mesos master is registered" in status_text(address),
                "the status reports the missing master",
            )
            host, port = master.split(":")
            info = {"address": {"hostname": "x", "ip": host, "port": int(port)}}
            session.make_path("/mesos")
            session.send_request(
                lambda client: client.create_async(
                    "/mesos/json.info_", json.dumps(info).encode(), ephemeral=True, sequence=True
                )
            )
            until(lambda: stats(address)["phase"] == "healthy", "healthy")
            before = members(address)
            framework, _ = session.send_request(
                lambda client: client.get_async("/etcd-mesos/etcd-default/framework_id")
            )
            assert framework
            scheduler.end(signal.SIGKILL)
            user = tmp_path / "user"
            user.write_text("etcd:secret\n")
            arguments.append(f"-zk-authentication-file={user}")
            scheduler = Daemon("etcd-mesos-scheduler", *arguments)
            started.append(scheduler)
            scheduler.wait_for_part("started")
            until(lambda: stats(address)["phase"] == "healthy", "healthy again")
            assert members(address) == before
            assert (
                framework
                == session.send_request(
                    lambda client: client.get_async("/etcd-mesos/etcd-default/framework_id")
                )[0]
            )
            acls = partial(KazooClient.get_acls_async, path="/etcd-mesos/etcd-default/record")
            until(lambda: len(session.send_request(acls)[0]) > 1, "the record is write-protected")
            with pytest.raises(NoAuthError):
                session.send_request(
                    lambda client: client.set_async("/etcd-mesos/etcd-default/record", b"{}")
                )
            assert scheduler.end() == 0
        finally:
            for daemon in started:
                daemon.end(signal.SIGKILL)
            session.close()


def test_the_originals_production_command_heals_four_of_five_lost_members(tmp_path: Path) -> None:
    """Nobody has a token or runs a command.  Only the ports and the address are added."""
    admin = f"127.0.0.1:{free_port()}"
    etcd = binary("3.5.30")

    def etcdctl(*arguments):
        url = stats(admin)["members"][0]["clientURL"]
        return run(etcd.with_name("etcdctl"), f"--endpoints={url}", *arguments)

    with (
        real_zookeeper.zookeeper(1, tmp_path / "zk") as servers,
        etcd_mesos_local(tmp_path, "-mesos-only", f"-zk={servers.url('/mesos')}") as mesos,
    ):
        mesos.wait_for("Mesos master: http://")
        scheduler = Daemon(
            "etcd-mesos-scheduler",
            f"-log_dir={tmp_path}/log",
            f"-master={servers.url('/mesos')}",
            "-framework-name=etcd",
            "-cluster-size=5",
            f"-executor-bin={BIN}/etcd-mesos-executor",
            f"-etcd-bin={etcd}",
            f"-etcdctl-bin={etcd.with_name('etcdctl')}",
            f"-zk-framework-persist={servers.url('/etcd-mesos')}",
            f"-admin-port={admin.partition(':')[2]}",
            *("-artifact-port=0", "-address=127.0.0.1"),
        )
        try:
            until(lambda: "all 5 members are healthy" in status_text(admin), "five members serve")
            etcdctl("put", "key", "kept")
            survivor = stats(admin)["leader"]
            names = {member["name"] for member in stats(admin)["members"]}
            destroy_members(tmp_path, *names - {survivor})
            until(lambda: stats(admin)["cluster_reseeds"] == 1, "the cluster is reseeded")
            until(lambda: "all 5 members are healthy" in status_text(admin), "five serve again")
            assert {member["name"] for member in stats(admin)["members"]} & names == {survivor}
            assert etcdctl("get", "key", "--print-value-only").strip() == "kept"
        finally:
            scheduler.end(signal.SIGKILL)


def test_a_cluster_outlives_the_leading_mesos_master(tmp_path: Path) -> None:
    """The leading master is killed, and its znode remains for 1.5 s (`session`).

    The framework subscribes to the other master with its old ID, and no etcd is restarted.
    """
    with real_zookeeper.zookeeper(1, tmp_path / "zk") as servers:
        url = servers.url("/mesos")
        with local_cluster(tmp_path, f"-zk={url}", "-masters=2", mesos="embedded") as cluster:
            first = cluster.stand.master
            before = [etcd_process(tmp_path, f"etcd-{n}") for n in (1, 2, 3)]
            ids = framework_ids(first)
            assert len(ids) == 1
            cluster.stand.inject("master/failover", session=1.5)
            second = until(lambda: leading_master(url, other_than=first), "another master leads")
            until(
                lambda: framework_ids(second) == ids, "the framework subscribes to the other master"
            )
            cluster.wait_until_healthy()
            assert [etcd_process(tmp_path, f"etcd-{n}") for n in (1, 2, 3)] == before


def framework_ids(master: str) -> list[str]:
    """Return the IDs of the frameworks that are connected to `master`."""
    try:
        state = json.loads(get(master, "/state")[1])
    except OSError, ValueError:
        return []
    return [framework["id"] for framework in state["frameworks"] if framework["connected"]]


def leading_master(url: str, *, other_than: str) -> str | None:
    session = ZooKeeperSession(ZooKeeperUrl.parse(url))
    detector = ZooKeeperMaster(session, ZooKeeperUrl.parse(url).path)
    detector.start()
    master = detector.wait(LIMIT)
    detector.close()
    session.close()
    return master if master != other_than else None


def status_text(address: str) -> str:
    return str(stats(address)["why"])


def members(address: str) -> list[tuple[str, str]]:
    return [(member["name"], member["clientURL"]) for member in stats(address)["members"]]
