"""The last release is installed with etcd 3.4, and both are upgraded."""

import pytest

from tests.hosts.installation import Downloads
from tests.hosts.layout import Role
from tests.hosts.procedure import follow
from tests.hosts.shell import wait_for


@pytest.mark.everyday
def test_the_last_release_and_then_etcd_are_upgraded(shared_bed):
    shared_bed.discard()
    released = {"git+URL": "--no-index --find-links=/media/wheels /media/released/etcd_mesos-*.whl"}
    cluster = shared_bed.install(Downloads(released, {"3.5.30": "3.4.23", " '*/etcdutl'": ""}))
    bed = cluster.bed
    cluster.wait_until_healthy()
    assert versions(cluster) == {"0.2.2082"}

    active = cluster.active_scheduler()
    standbys_first = sorted(bed.with_role(Role.SCHEDULER), key=lambda node: node is active)
    places = {"each scheduler machine in turn": standbys_first}
    follow(bed, "reference/upgrading.md#upgrade-the-schedulers", places=places)
    new_version = bed["laptop"].run("etcd-mesos-ctl -version").split()[-1]
    wait_for(lambda: versions(cluster) == {new_version}, "all daemons have the new version")
    assert etcd_versions(cluster) == {"3.4.23"}

    follow(bed, "guide/operating.md#upgrade")
    assert etcd_versions(cluster) == {"3.5.30"}
    cluster.ctl("backup verify -restore", on=bed["node2"])


def versions(cluster) -> set[str]:
    status = cluster.status()
    return {daemon["version"] for daemon in (*status["schedulers"], *status["proxies"])}


def etcd_versions(cluster) -> set[str]:
    return {member["version"] for member in cluster.status()["members"]}
