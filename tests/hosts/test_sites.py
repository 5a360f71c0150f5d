"""The cluster moves to another site.  New machines with the same names stand for that site."""

import time

from tests.hosts import infrastructure
from tests.hosts.installation import FOLDER
from tests.hosts.layout import ZONES, Role
from tests.hosts.ledger import UNLOGGED_SECONDS
from tests.hosts.procedure import Names, Places, follow, following
from tests.hosts.shell import wait_for

WEST: Names = {"zk4:2181,zk5:2181,zk6:2181": "zk3:2181,zk2:2181,zk1:2181"}


def test_a_planned_move_loses_no_write(cluster, bed):
    settings = save_settings(cluster)
    cluster.ctl("close")
    follow(bed, "guide/restoring.md#cancel-the-move")
    cluster.wait_until_healthy()

    places: Places = {}
    with following(bed, "guide/restoring.md#a-planned-move", WEST, places) as steps:
        steps.run_up_to("python3.15 -m venv")
        places |= replace_site(bed)
        assert "It has every write of the old cluster" in " ".join(steps.finish().split())

    assert cluster.ctl("config export") == settings


def test_the_site_is_lost(cluster, bed):
    settings = save_settings(cluster)
    has_moved_before = "restore-from" in bed["node1"].path(f"{FOLDER}/scheduler.yaml").read_text()
    lost_at = time.time()
    places = replace_site(bed)

    with following(bed, "guide/restoring.md#the-site-is-lost", WEST, places) as steps:
        steps.run_up_to("wait healthy")
        if has_moved_before:
            wait_for(lambda: "ctl restore" in cluster.status()["why"], "the status asks to confirm")
            cluster.ctl("restore")
        output = steps.finish()

    assert "are missing" in " ".join(output.split())
    cluster.ledger.give_up(lost_at - UNLOGGED_SECONDS, lost_at + 1)
    assert cluster.ctl("config export") == settings


def test_the_cluster_is_uninstalled(shared_bed, cluster, bed):
    agents = list(cluster.serving_members().values())
    follow(bed, "guide/operating.md#uninstall-a-cluster")
    for agent in agents:
        wait_for(lambda a=agent: not a.run("pgrep -x etcd || true"), "etcd has stopped")
    shared_bed.discard()


def save_settings(cluster) -> str:
    """Change settings, renew the archive, and take it to the laptop.  Returns the settings."""
    follow(cluster.bed, "guide/operating.md#change-settings")
    follow(cluster.bed, "guide/production.md#keep-a-copy-off-site")
    cluster.bed["node1"].run("rsync shop.tar.gz laptop:")
    return cluster.ctl("config export")


def replace_site(bed) -> Places:
    """Replace all machines of the site except the applications', and bring the archive."""
    bed.replace([one for one in bed.in_zone(*ZONES) if one.host.role is not Role.PROXY])
    bed["node1"].run("rsync laptop:shop.tar.gz .")
    infrastructure.wait_for_mesos(bed)
    return {"each new machine": bed.with_role(Role.SCHEDULER)}
