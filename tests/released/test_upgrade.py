"""Follows the upgrade page with pip, from the last release to this repository's last commit."""

import subprocess
import sys
from pathlib import Path

import pytest

from etcdmesos.version import VERSION
from tests.end_to_end.clusters import RealCluster
from tests.end_to_end.commands import run
from tests.end_to_end.credentials import Certificates
from tests.end_to_end.proxies import running_proxy
from tests.end_to_end.restores import last_logged_revision
from tests.end_to_end.schedulers import running_stand
from tests.end_to_end.stand import get, until
from tests.end_to_end.writer import Writer
from tests.support.age_keys import Key
from tests.support.fetching import locked_versions

ROOT = Path(__file__).parents[2]
RELEASE, RELEASE_VERSION = "24f66cf", "0.2.2082"


def pip(programs, *arguments):
    """Run the pip in the folder `programs`, with the locked dependencies."""
    constraints = programs.with_name("constraints.txt")
    constraints.write_text("\n".join(locked_versions()))
    command = [programs / "pip", *arguments, "-qq", f"--constraint={constraints}"]
    subprocess.run(command, cwd="/", check=True)


@pytest.fixture
def programs(tmp_path):
    """Install the release in a new virtual environment, and return its `bin` folder."""
    if subprocess.run(["git", "cat-file", "-e", RELEASE], cwd=ROOT).returncode != 0:
        pytest.skip(f"needs commit {RELEASE}: run `git fetch --unshallow`")
    subprocess.run([sys.executable, "-m", "venv", tmp_path / "opt"], check=True)
    pip(tmp_path / "opt/bin", "install", "--no-compile", f"git+{ROOT.as_uri()}@{RELEASE}")
    return tmp_path / "opt/bin"


def assert_versions_agree(cluster, programs):
    assert f"Version: {VERSION}\n" in run(programs / "pip", "show", "etcd-mesos")
    assert run(programs / "etcd-mesos-scheduler", "-version").split()[1] == VERSION
    assert f'build_info{{version="{VERSION}"}}' in get(cluster.scheduler.admin, "/metrics")[1]
    assert f"version {VERSION}; no standby" in cluster.ctl("status")


@pytest.mark.long
@pytest.mark.real
@pytest.mark.timeout(1800)
def test_pip_upgrades_a_cluster_with_tls_and_encrypted_backups_under_load(programs, tmp_path):
    """`programs` starts as an installation of the last release.

    While a client writes, the upgrade restarts no etcd, and the release's history, backups and
    change log stay readable.  A rollout then replaces every etcd process.  Finally all members are
    destroyed, and a restore must lose no write.
    """
    tls, key = Certificates.create(tmp_path / "tls"), Key.new()
    backups = (
        f"-backup-url=file://{tmp_path}/backups",
        f"-backup-public-key={key.public}",
        f"-backup-private-key-file={key.saved(tmp_path / 'key')}",
    )
    wheels = tmp_path / "wheels"
    pip(programs, "wheel", f"--wheel-dir={wheels}", f"git+{ROOT.as_uri()}")
    with running_stand(tmp_path) as mesos:
        cluster = RealCluster(mesos, *backups, tls=tls).start(executables=programs)
        flags = ("-front=tcp", f"-cluster-name={cluster.name}", *tls.client_flags)
        with (
            running_proxy(mesos.master, cluster.version, *flags, executables=programs) as old_proxy,
            Writer([old_proxy.url], rate=5, timeout=20) as writer,
        ):
            writer.failures.clear()  # the proxy was still starting
            old_backup, old_etcds = cluster.back_up(), cluster.etcd_pids()
            assert f"version {RELEASE_VERSION}" in cluster.ctl("status")
            writer.wait_for(5)
            old_revision = max(writer.acknowledged).revision  # only the change log has it
            until(lambda: last_logged_revision(cluster) >= old_revision, "the write is logged")

            assert cluster.scheduler.daemon.end() == 0
            pip(programs, "install", "--upgrade", "--no-index", f"-f{wheels}", "etcd-mesos")
            writer.wait_for(5)
            cluster.start(executables=programs)
            assert_versions_agree(cluster, programs)
            assert cluster.etcd_pids() == old_etcds
            assert "bootstrapping" in cluster.ctl("events", "-since=0")  # from the old history
            verify = ("backup", "verify", backups[0], backups[2], f"-cluster-name={cluster.name}")
            assert "complete and undamaged" in cluster.ctl(*verify, old_backup)
            assert str(old_revision) in cluster.ctl(*verify, f"-at={old_revision}")
            cluster.back_up()  # an old executor sends it to the new scheduler
            assert writer.failures == []

            cluster.ctl("rollout", "start", "-wait", seconds=600)
            cluster.wait_until_healthy()
            assert set(cluster.etcd_pids().values()).isdisjoint(old_etcds.values())
            writer.wait_for(5)
        with cluster.client() as client:
            assert writer.missing(client) == []

        last_write = max(writer.acknowledged)
        until(
            lambda: last_logged_revision(cluster) >= last_write.revision,
            "the change log has the last write",
        )
        cluster.destroy_all_members()
        cluster.ctl("restore", "-wait")
        cluster.wait_until_healthy()
        with cluster.client() as client:
            assert writer.missing(client) == []
    stored = [*tmp_path.glob("backups/*/[!.]*.db"), *tmp_path.glob("backups/**/[!.]*.seg")]
    assert {file.read_bytes()[:18] for file in stored} == {b"age-encryption.org"}
