"""The last release is installed on Debian's Python with etcd 3.4, and all three are upgraded."""

import pytest

from tests.hosts.installation import Downloads
from tests.hosts.layout import Role
from tests.hosts.procedure import STEP_SECONDS, follow
from tests.hosts.shell import in_parallel, wait_for

RELEASED = {
    "python3.15": "python3",
    "git+URL": "--no-index --find-links=/media/released etcd-mesos",
}
INSTALL_DEBIANS_PYTHON = """
dpkg --force-unsafe-io --force-depends --unpack /media/debians-python/*.deb
dpkg --configure -a
"""


@pytest.mark.everyday
def test_the_last_release_and_then_etcd_are_upgraded(shared_bed):
    shared_bed.discard()
    bed = shared_bed.boot()
    machines = [*bed.with_role(Role.SCHEDULER), *bed.with_role(Role.PROXY)]
    in_parallel(lambda machine: machine.run(INSTALL_DEBIANS_PYTHON, timeout=STEP_SECONDS), machines)
    cluster = shared_bed.install(Downloads(RELEASED, {"3.5.30": "3.4.23", " '*/etcdutl'": ""}))
    cluster.wait_until_healthy()
    assert versions(cluster) == {"0.2.2213"}
    assert python_versions(machines) == {"3.11"}

    active = cluster.active_scheduler()
    standbys_first = sorted(bed.with_role(Role.SCHEDULER), key=lambda node: node is active)
    places = {"each scheduler machine in turn": standbys_first}
    follow(bed, "reference/upgrading.md#upgrade-a-cluster", places=places)
    new_version = bed["laptop"].run("etcd-mesos-ctl -version").split()[-1]
    wait_for(lambda: versions(cluster) == {new_version}, "all daemons have the new version")
    assert python_versions(machines) == {"3.15"}
    assert etcd_versions(cluster) == {"3.4.23"}
    for app in bed.with_role(Role.PROXY):
        assert "ConnectionRefused" not in app.run("journalctl --unit=writer")
        assert "Traceback" not in app.run("journalctl --unit=etcd-mesos-proxy-shop")

    follow(bed, "guide/operating.md#upgrade")
    assert etcd_versions(cluster) == {"3.5.30"}
    cluster.ctl("backup verify -restore", on=bed["node2"])


def versions(cluster) -> set[str]:
    status = cluster.status()
    return {daemon["version"] for daemon in (*status["schedulers"], *status["proxies"])}


def python_versions(machines) -> set[str]:
    command = "/opt/etcd-mesos/bin/python -c 'import sysconfig as s; print(s.get_python_version())'"
    return {machine.run(command).strip() for machine in machines}


def etcd_versions(cluster) -> set[str]:
    return {member["version"] for member in cluster.status()["members"]}
