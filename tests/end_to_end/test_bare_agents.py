"""Agents need only Mesos, and neither Python nor a C library.

Their tasks run in a separate root file system: a bare Debian 11, or only busybox.
"""

import json
import os
import shutil
from pathlib import Path

import pytest

from etcdmesos.local_mesos.apache.containerizer import ROOT
from tests.adapters.backups.peers import TOKEN, UPLOAD_TOKEN, file_server
from tests.end_to_end.clusters import RealCluster
from tests.end_to_end.commands import run
from tests.end_to_end.credentials import Certificates, token_flag
from tests.end_to_end.power_cuts import PERSISTENT_REGISTRY, cut_power
from tests.end_to_end.schedulers import stand_on_master, wait_until_healthy
from tests.end_to_end.stand import BIN, until
from tests.support import real_mesos

pytestmark = [
    real_mesos.needed,
    pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a task another /"),
]


def create_bare_root(original: Path, folder: Path) -> dict[str, str]:
    """Copy a root file system to `folder`, and return agent flags that run tasks in the copy."""

    def link_or_copy(source: str, target: str) -> None:
        try:
            os.link(source, target)
        except OSError:  # the source is on another disk
            shutil.copy(source, target)

    shutil.copytree(original, folder, symlinks=True, copy_function=link_or_copy)
    return {
        "work_dir": f"{folder}/mesos",
        "executor_environment_variables": json.dumps({ROOT: str(folder)}),
    }


def assert_survives_loss_of(cluster: RealCluster, count: int) -> None:
    """Destroy `count` members, wait for their replacements, and assert that the key survived."""
    lost = list(cluster.members())[:count]
    cluster.destroy(*lost)
    cluster.wait_until_healthy(without=lost)
    assert cluster.value("key") == "kept"


@pytest.mark.parametrize("kind", ["debian-11", "busybox"])
@pytest.mark.parametrize("program", ["scheduler", "proxy", "ctl"])
def test_programs_start_in_a_bare_root_file_system(root_file_systems, tmp_path, kind, program):
    """Each program prints its help in a chroot that has only a bare Debian 11 or busybox.

    Schedulers and proxies may run on such hosts too.
    """
    root = tmp_path / "root"
    create_bare_root(root_file_systems / kind, root)
    shutil.copy(BIN / f"etcd-mesos-{program}", root)
    enter = 'mount -t proc proc "$0/proc" && exec chroot "$0" /bin/sh -c "$1"'
    command = f"PATH=/bin HOME=/tmp exec /etcd-mesos-{program} -help"
    output = run("unshare", "--mount", "sh", "-c", enter, str(root), command)
    assert output.startswith(f"usage: etcd-mesos-{program}")


def test_a_cluster_heals_reseeds_and_restores_on_agents_without_python(
    root_file_systems, require_visible_sandboxes, tmp_path
):
    """Each agent runs its tasks in a root file system with only a bare Debian 11 or busybox.

    The cluster uses TLS.  It loses one member, the scheduler, a majority, and then all members.
    """
    (tmp_path / "credentials").write_text(f"{TOKEN}\n{UPLOAD_TOKEN}\n")
    kinds = ("debian-11", "busybox", "debian-11", "busybox")
    agents = {
        n: create_bare_root(root_file_systems / kind, tmp_path / f"root{n}")
        for n, kind in enumerate(kinds)
    }
    with (
        file_server(tmp_path / "server") as server,
        real_mesos.mesos(tmp_path / "mesos", agents=len(agents), of_agent=agents) as mesos,
        stand_on_master(tmp_path, mesos.master.address) as stand,
    ):
        flags = (
            f"-backup-url={server.url}/etcd",
            f"-backup-credentials-file={tmp_path}/credentials",
        )
        cluster = RealCluster(stand, *flags, tls=Certificates.create(tmp_path / "tls")).start()
        for name in cluster.members():
            assert os.readlink(f"/proc/{cluster.executor_pid(name)}/root").startswith(
                f"{tmp_path}/root"
            )
        cluster.etcdctl("put", "key", "kept")
        assert_survives_loss_of(cluster, 1)
        # As a Marathon app, the scheduler has a sandbox too, and therefore its own Python.
        (tmp_path / "app").mkdir()
        cluster.start(prefix=("env", f"MESOS_SANDBOX={tmp_path}/app"))
        assert_survives_loss_of(cluster, 2)
        assert cluster.stats()["cluster_reseeds"] == 1
        cluster.ctl("backup", "now", "-wait")
        cluster.destroy_all_members()
        cluster.ctl("restore", "-wait")
        cluster.wait_until_healthy()
        assert cluster.value("key") == "kept"


def test_status_names_the_sandboxes_that_hold_inaccessible_member_data(
    root_file_systems, require_visible_sandboxes, tmp_path
):
    """Executors run in a separate root file system, from which earlier sandboxes are invisible.

    After a power cut, the members therefore cannot find their data, and the status says where it
    is.  Once the agents start executors in the host's file system, the members restart with that
    data.
    """
    images = {
        n: create_bare_root(root_file_systems / "busybox", tmp_path / f"image{n}") for n in range(3)
    }
    for flags in images.values():
        del flags["work_dir"]  # the default work_dir is invisible in the containers
    with (
        real_mesos.mesos(tmp_path / "mesos", of_agent=images, master=PERSISTENT_REGISTRY) as mesos,
        stand_on_master(tmp_path, mesos.master.address) as stand,
    ):
        before = wait_until_healthy(stand.start_scheduler())
        cut_power(mesos, stand)
        mesos.master.start()
        scheduler = stand.start_scheduler(token_flag(tmp_path))
        scheduler.wait_until_active()
        scheduler.ctl("config", "set", "reseed-timeout=5")
        for agent in mesos.agents:
            agent.start()

        def why_lost():
            stats = scheduler.stats()
            return stats["why"] if stats["phase"] == "lost" else ""

        why = until(why_lost, "no member can start")
        for member in before["members"]:
            name = member["name"]
            data = tmp_path.rglob(f"executors/{name}-1/runs/*/data/{name}/member")
            (sandbox,) = {path.parents[2].resolve() for path in data}
            assert f"{name} on {member['hostname']} in {sandbox}" in why

        scheduler.ctl("config", "unset", "reseed-timeout")  # members need more than 5 s
        scheduler.kill()
        scheduler = stand.start_scheduler()
        for agent in mesos.agents:
            agent.kill()
            del agent.flags["executor_environment_variables"]
            agent.start()
        assert wait_until_healthy(scheduler)["cluster_id"] == before["cluster_id"]
