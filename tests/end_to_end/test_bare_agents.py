"""Agents need nothing but Mesos: neither a Python nor a C library.

Their tasks have a root of their own: a bare Debian 11, or busybox alone.
"""

from __future__ import annotations

import json
import os
import shutil
from pathlib import Path

import pytest
from attrs import define

from etcdmesos.apache_mesos.containerizer import ROOT
from tests import real_mesos
from tests.adapters.backups.peers import TOKEN, UPLOAD_TOKEN, file_server
from tests.end_to_end.commands import run
from tests.end_to_end.schedulers import VERSION, Scheduler, Stand, healthy, names, on
from tests.end_to_end.stand import BIN, destroy, etcd_binary, executor_process, until
from tests.end_to_end.test_power_cut import REMEMBERS, power_cut
from tests.real_etcd import PATIENT

pytestmark = [
    real_mesos.needed,
    pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a task another /"),
]


def bare(kept: Path, folder: Path) -> dict[str, str]:
    """The flags of an agent whose tasks find nothing but what is in a root like the one `kept`."""

    def linked(source: str, target: str) -> None:
        try:
            os.link(source, target)
        except OSError:  # it is on another disk
            shutil.copy(source, target)

    shutil.copytree(kept, folder, symlinks=True, copy_function=linked)
    return {
        "work_dir": f"{folder}/mesos",
        "executor_environment_variables": json.dumps({ROOT: str(folder)}),
    }


@define(eq=False)
class Operator:
    """Starts schedulers of one cluster, and writes to it as its clients do."""

    here: Stand
    flags: tuple[str, ...]
    scheduler: Scheduler

    def ctl(self, *words: str) -> str:
        token = f"-token-file={self.here.folder}/token"
        admin = f"-admin={self.scheduler.admin}"
        return run(BIN / "etcd-mesos-ctl", admin, token, *words, seconds=120)

    def etcdctl(self, *words: str) -> str:
        tls = self.here.folder / "tls"
        members = self.scheduler.stats()["members"]
        return run(
            str(etcd_binary(VERSION, "etcdctl")),
            f"--endpoints={','.join(member['clientURL'] for member in members)}",
            f"--cacert={tls}/ca.crt",
            f"--cert={tls}/shop.crt",
            f"--key={tls}/shop.key",
            *PATIENT,
            *words,
        )

    def lose(self, *lost: str) -> None:
        """These members and their data; returns when others have taken their place."""
        destroy(self.here.folder, *lost)
        until(lambda: not set(lost) & set(names(self.scheduler)), "they are replaced")
        healthy(self.scheduler)
        assert "kept" in self.etcdctl("get", "key")


@pytest.mark.parametrize("kind", ["debian-11", "busybox"])
@pytest.mark.parametrize("program", ["scheduler", "proxy", "ctl"])
def test_programs_run_there(roots, tmp_path, kind, program):
    """Schedulers and proxies may stand on hosts as old."""
    root = tmp_path / "root"
    bare(roots / kind, root)
    shutil.copy(BIN / f"etcd-mesos-{program}", root)
    enter = 'mount -t proc proc "$0/proc" && exec chroot "$0" /bin/sh -c "$1"'
    command = f"PATH=/bin HOME=/tmp exec /etcd-mesos-{program} -help"
    said = run("unshare", "--mount", "sh", "-c", enter, str(root), command)
    assert said.startswith(f"usage: etcd-mesos-{program}")


def test_a_cluster_lives_where_there_is_no_python(roots, seen, tmp_path):
    """With TLS: a member is lost, the scheduler, a majority; then all, and a backup is restored."""
    (tmp_path / "token").write_text("a-token-for-the-admin-port-of-this-test")
    (tmp_path / "credentials").write_text(f"{TOKEN}\n{UPLOAD_TOKEN}\n")
    (tmp_path / "tls").mkdir()
    authority = (f"-ca-cert-file={tmp_path}/tls/ca.crt", f"-ca-key-file={tmp_path}/tls/ca.key")
    run(str(BIN / "etcd-mesos-ctl"), "ca", "init", *authority)
    run(str(BIN / "etcd-mesos-ctl"), "client-cert", "shop", f"-into={tmp_path}/tls", *authority)
    kinds = ("debian-11", "busybox", "debian-11", "busybox")
    agents = {n: bare(roots / kind, tmp_path / f"root{n}") for n, kind in enumerate(kinds)}
    with (
        file_server(tmp_path / "server") as server,
        real_mesos.mesos(tmp_path / "mesos", agents=len(agents), of_agent=agents) as mesos,
        on(tmp_path, mesos.master.address) as here,
    ):
        flags = (
            *authority,
            "-cluster-size=3",
            f"-admin-token-file={tmp_path}/token",
            f"-backup-url={server.url}/etcd",
            f"-backup-credentials-file={tmp_path}/credentials",
        )
        operator = Operator(here, flags, here.scheduler(*flags))
        healthy(operator.scheduler)
        for name in names(operator.scheduler):
            found = os.readlink(f"/proc/{executor_process(tmp_path, name)}/root")
            assert found.startswith(f"{tmp_path}/root")
        operator.etcdctl("put", "key", "kept")
        operator.lose(names(operator.scheduler)[0])
        operator.scheduler.kill()
        # As an app of Marathon it has a sandbox, too, and so a Python of its own.
        (tmp_path / "app").mkdir()
        in_a_sandbox = ("env", f"MESOS_SANDBOX={tmp_path}/app")
        operator.scheduler = here.scheduler(*flags, prefix=in_a_sandbox)
        healthy(operator.scheduler)
        operator.lose(*names(operator.scheduler)[:2])
        assert operator.scheduler.stats()["cluster_reseeds"] == 1
        operator.ctl("backup", "now", "-wait")
        destroy(tmp_path, *names(operator.scheduler))
        until(lambda: operator.scheduler.stats()["phase"] == "lost", "lost")
        operator.ctl("restore", "-wait")
        healthy(operator.scheduler)
        assert "kept" in operator.etcdctl("get", "key")


def test_an_image_of_its_own_hides_the_data(roots, seen, tmp_path):
    """After a power cut status names the sandboxes, to copy from.  Once the agents start executors
    without an image, the cluster goes on from them."""
    images = {n: bare(roots / "busybox", tmp_path / f"image{n}") for n in range(3)}
    for flags in images.values():
        del flags["work_dir"]  # which no container sees
    with (
        real_mesos.mesos(tmp_path / "mesos", of_agent=images, master=REMEMBERS) as mesos,
        on(tmp_path, mesos.master.address) as here,
    ):
        before = healthy(here.scheduler())
        power_cut(mesos, here)
        mesos.master.start()
        scheduler = here.scheduler("-reseed-timeout=5")
        for agent in mesos.agents:
            agent.start()

        def lost():
            said = scheduler.stats()
            return said["why"] if said["phase"] == "lost" else ""

        why = until(lost, "no member can start")
        for member in before["members"]:
            name = member["name"]
            data = tmp_path.rglob(f"executors/{name}-1/runs/*/data/{name}/member")
            (sandbox,) = {path.parents[2].resolve() for path in data}
            assert f"{name} on {member['hostname']} in {sandbox}" in why

        scheduler.kill()
        scheduler = here.scheduler()  # which gives members more than 5 s to return
        for agent in mesos.agents:
            agent.kill()
            del agent.flags["executor_environment_variables"]
            agent.start()
        assert healthy(scheduler)["cluster_id"] == before["cluster_id"]
