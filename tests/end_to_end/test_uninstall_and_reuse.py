"""An uninstall stores the last writes, and leaves the cluster's name free for a new `init`."""

import json
import secrets
import shutil
from pathlib import Path

import pytest

from tests.deployment.commands import CURRENT_USER_FLAG
from tests.end_to_end.clusters import running_cluster
from tests.end_to_end.commands import CTL, ctl, execute
from tests.end_to_end.schedulers import VERSION, SchedulerProcess, Stand, running_stand
from tests.end_to_end.stand import Daemon, until
from tests.end_to_end.volumes import VOLUME_FLAGS
from tests.support.free_ports import free_port
from tests.support.real_etcd import binary
from tests.support.real_zookeeper import zookeeper


@pytest.mark.parametrize("log_interval", ["0", "10s"])
def test_an_uninstall_stores_every_acknowledged_write(tmp_path: Path, log_interval: str) -> None:
    target = f"-backup-url=file://{tmp_path}/backups"
    flags = (*VOLUME_FLAGS, target, f"-change-log-interval={log_interval}")
    with running_cluster(tmp_path, *flags, size=1) as cluster:
        cluster.back_up()
        with cluster.writing() as writer:
            writer.wait_for(10)
            assert "writes are stopped" in cluster.ctl("uninstall", "mycluster", "-dry-run")
            output = cluster.ctl("uninstall", "mycluster", "-wait")
        assert "backing up the last ones" in output
        assert "cluster mycluster is uninstalled" in output
        assert "reopened" not in cluster.ctl("events")
        assert cluster.stand.framework_ids() == []
    moment = () if log_interval == "0" else ("-at=end",)
    fetch = ("backup", "fetch", target, "-cluster-name=mycluster", f"-to={tmp_path}/last.db")
    stored = json.loads(ctl(*fetch, *moment, f"-etcd-bin={binary(VERSION)}", "-o=json"))
    assert stored["revision"] >= max(writer.acknowledged).revision


def init(stand: Stand, record_url: str) -> Path:
    """Run `init` with a new ZooKeeper password, and return the scheduler's file."""
    login = stand.folder / "login"
    login.write_text(f"etcd-mesos:{secrets.token_hex()}")
    ctl(
        *("init", f"{stand.folder}/shop", "-cluster-name=shop", "-cluster-size=1"),
        *(f"-master={stand.master}", f"-etcd-bin={binary(VERSION)}", CURRENT_USER_FLAG),
        *(f"-zk-framework-persist={record_url}", f"-zk-authentication-file={login}"),
        f"-mesos-user={CURRENT_USER_FLAG.partition('=')[2]}",
        f"-backup-url=file://{stand.folder}/backups",
        *(f"-admin-port={free_port()}", f"-artifact-port={free_port()}"),
    )
    return stand.folder / "shop/scheduler.yaml"


def start_scheduler(stand: Stand, config: Path) -> SchedulerProcess:
    scheduler = SchedulerProcess(Daemon("etcd-mesos-scheduler", f"-config={config}"), "")
    stand.schedulers.append(scheduler)
    return scheduler


def reasons(config: Path) -> list[str]:
    """Return the codes in the status, or [] if no scheduler answers."""
    output = execute(CTL, f"-config={config}", "status", "-o=json").stdout
    return [entry["reason"] for entry in json.loads(output).get("reasons", ())]


def test_a_new_init_reuses_the_name_of_an_uninstalled_cluster_without_its_password(
    tmp_path: Path,
) -> None:
    """The old scheduler starts nothing after a restart.  Its folder is then deleted."""
    (tmp_path / "backups").mkdir()
    with zookeeper(1, tmp_path / "zookeeper") as servers, running_stand(tmp_path) as stand:
        config = init(stand, servers.url("/etcd-mesos-shop"))
        access = f"-config={config}"
        first = start_scheduler(stand, config)
        ctl(access, "wait", "healthy", "-timeout=2m")
        [old_framework] = stand.framework_ids()
        ctl(access, "uninstall", "shop", "-wait")
        assert first.daemon.end() == 0

        restarted = start_scheduler(stand, config)
        until(lambda: "uninstalled" in reasons(config), "the cluster stays uninstalled", 1.0)
        assert stand.framework_ids() == []
        assert restarted.daemon.end() == 0

        shutil.rmtree(config.parent)
        start_scheduler(stand, init(stand, servers.url("/etcd-mesos-shop")))
        ctl(access, "wait", "healthy", "-timeout=2m")
        assert len(stand.framework_ids()) == 1
        assert stand.framework_ids("completed_frameworks") == [old_framework]
