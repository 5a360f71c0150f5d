"""One command starts a cluster that serves clients and leaves nothing running when it stops."""

import signal
import subprocess
from pathlib import Path

import pytest

from tests.end_to_end.clusters import local_cluster
from tests.end_to_end.schedulers import OLD_VERSION, VERSION
from tests.end_to_end.stand import (
    PRESENT_MESOS,
    Daemon,
    etcd_mesos_local,
    etcd_process,
    get,
    processes_below,
    stats,
    until,
)
from tests.support.free_ports import is_listening
from tests.support.real_etcd import binary


def run_as_pasted(line: str) -> str:
    """Run `line` in a shell in another folder, as if it were pasted, and return its output."""
    result = subprocess.run(
        ["sh", "-c", line], cwd="/", capture_output=True, text=True, timeout=60, check=True
    )
    return result.stdout + result.stderr


@pytest.mark.parametrize(
    ("size", "version", "mesos"),
    [(3, VERSION, "embedded"), (5, OLD_VERSION, PRESENT_MESOS)],
)
def test_one_command_starts_a_healthy_cluster_and_ctrl_c_stops_it(
    tmp_path: Path, size: int, version: str, mesos: str
) -> None:
    """Each member runs on its own agent, and Ctrl-C leaves no process and no open port."""
    with local_cluster(tmp_path, size=size, version=version, mesos=mesos) as cluster:
        daemon, admin = cluster.scheduler.daemon, cluster.scheduler.admin
        assert f"client endpoints: {','.join(cluster.urls.values())}" in daemon.lines
        daemon.wait_for("in another terminal:")
        assert "healthy" in run_as_pasted(daemon.wait_for_part("etcd-mesos-ctl"))
        assert run_as_pasted(daemon.wait_for_part("etcdctl")).count("is healthy") == size
        assert get(admin, "/healthz") == (200, f"healthy: {size} of {size} members\n")
        cluster_stats = stats(admin)
        assert (cluster_stats["phase"], cluster_stats["healthy"]) == ("healthy", 1)
        status, page = get(admin, "/")
        assert status == 200
        assert all(member["clientURL"] in page for member in cluster_stats["members"])
        assert len({member["slaveID"] for member in cluster_stats["members"]}) == size
        assert all(member["version"] == version for member in cluster_stats["members"])
        assert daemon.end(signal.SIGINT) == 0
        # Check now: after this block, another test may take the same ports.
        assert processes_below(tmp_path) == []
        ports = [(m["host"], m["clientPort"]) for m in cluster_stats["members"]]
        for host, port in [*ports, tuple(admin.split(":"))]:
            assert not is_listening(host, int(port))


def test_a_scheduler_started_by_hand_builds_a_cluster_that_outlives_it(tmp_path: Path) -> None:
    """The scheduler runs against a separately started Mesos."""
    etcd = binary("3.5.30")
    with etcd_mesos_local(tmp_path, "-mesos-only", "-agents=3") as mesos:
        master = mesos.wait_for("Mesos master: http://").split(" ")[0]
        scheduler = Daemon(
            "etcd-mesos-scheduler",
            f"-log_dir={tmp_path}/log",
            f"-master={master}",
            "--cluster-name",
            "mycluster",
            "-cluster-size=3",
            f"-executor-bin={Path('bin/etcd-mesos-executor').resolve()}",
            f"-etcd-bin={etcd}",
            "-admin-port=0",
            "-artifact-port=0",
        )
        try:
            log = tmp_path / "log" / "etcd-mesos-scheduler.log"
            until(lambda: log.exists() and "-> healthy: " in log.read_text(), "healthy")
            assert '"name":"etcd-mycluster"' in get(master, "/state")[1].replace(": ", ":")
        finally:
            assert scheduler.end(signal.SIGTERM) == 0
        # The cluster keeps running without its scheduler during the framework's failover timeout.
        assert etcd_process(tmp_path, "etcd-1")
