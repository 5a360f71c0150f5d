"""This version takes over a cluster of the last release, and restores the oldest backups."""

import json
import re

import pytest

from etcdmesos.version import VERSION
from tests.end_to_end.clusters import RealCluster, running_cluster
from tests.end_to_end.commands import ctl
from tests.end_to_end.credentials import Certificates
from tests.end_to_end.json_api import keys
from tests.end_to_end.proxies import running_proxy
from tests.end_to_end.restores import last_logged_revision
from tests.end_to_end.schedulers import running_stand
from tests.end_to_end.stand import get, until
from tests.end_to_end.volumes import VOLUME_FLAGS, volume_states
from tests.end_to_end.writer import Writer
from tests.released.stored_data import unpack
from tests.support.age_keys import Key
from tests.support.fetching import released_executables
from tests.support.real_etcd import REQUEST_TIMEOUT
from tests.support.real_mesos import needed

RELEASE_VERSION = "0.2.2213"


def rollout_state(cluster):
    return json.loads(get(cluster.scheduler.admin, "/v1/status")[1])["rollout"]


def wait_until_logged(cluster, writer):
    """Wait for a new write, and until the change log has it.  Return its revision."""
    revision = writer.wait_for(2).revision
    until(lambda: last_logged_revision(cluster) >= revision, "the change log has the write")
    return revision


@needed
@pytest.mark.requires.with_args(released_executables)
@pytest.mark.timeout(900)
def test_a_running_cluster_of_the_last_release_is_upgraded_without_an_outage(tmp_path):
    """The cluster has TLS, volumes and encrypted backups.  A client uses the release's proxy."""
    released, tls, key = released_executables(), Certificates.create(tmp_path / "tls"), Key.new()
    backup_flags = (
        f"-backup-url=file://{tmp_path}/backups",
        f"-backup-private-key-file={key.saved(tmp_path / 'key')}",
    )
    flags = (*VOLUME_FLAGS, *backup_flags, f"-backup-public-key={key.public}")
    with running_stand(tmp_path, "-agents=4") as stand:
        cluster = RealCluster(stand, *flags, tls=tls).start(executables=released)
        name_flag = f"-cluster-name={cluster.name}"
        proxy_flags = ("-front=tcp", name_flag, *tls.client_flags)
        with running_proxy(
            stand.master, cluster.version, *proxy_flags, executables=released
        ) as proxy:
            proxy.put("the proxy", "serves")
            with Writer([proxy.url], rate=5, timeout=REQUEST_TIMEOUT) as writer:
                assert f"version {RELEASE_VERSION}" in cluster.ctl("status")
                old_backup, old_revision = cluster.back_up(), wait_until_logged(cluster, writer)
                old_etcds, cluster_id = cluster.etcd_pids(), cluster.stats()["cluster_id"]

                # Only the scheduler changes.
                assert cluster.scheduler.daemon.end() == 0
                writer.wait_for(5)
                cluster.start()
                assert f"version {VERSION}" in cluster.ctl("status")
                assert "bootstrapping" in cluster.ctl("events", "-since=0")  # the old history

                # An old executor sends a backup, and the change log continues.
                new_backup, new_revision = cluster.back_up(), wait_until_logged(cluster, writer)
                verify = ("backup", "verify", name_flag, *backup_flags)
                for backup in (old_backup, new_backup):
                    assert "complete and undamaged" in cluster.ctl(*verify, backup)
                for revision in (old_revision, new_revision):
                    assert str(revision) in cluster.ctl(*verify, f"-at={revision}")
                assert writer.failures == []
                assert cluster.etcd_pids() == old_etcds

                # A new member joins the old ones, which still wait for a rollout.
                cluster.destroy("etcd-1")
                cluster.wait_until_healthy(without=["etcd-1"])
                del old_etcds["etcd-1"]
                assert cluster.etcd_pids(without=["etcd-4"]) == old_etcds
                assert rollout_state(cluster) == "pending"
                differences = cluster.ctl_json("rollout", "status")["lines"]
                assert [re.sub(r" \w+ -> \w+$", "", line) for line in differences] == [
                    "etcd-2: executor",
                    "etcd-3: executor",
                ]

                assert "not rejected by etcd-2, etcd-3" in cluster.ctl(
                    "revoke", "abc", "-wait", status=1
                )

                cluster.ctl("rollout", "start", "-wait", seconds=600)
                cluster.ctl("revoke", "abc", "-wait")
                assert cluster.wait_until_healthy()["cluster_id"] == cluster_id
                assert set(cluster.etcd_pids().values()).isdisjoint(old_etcds.values())
                assert rollout_state(cluster) == "none"
                assert volume_states(stand) == dict.fromkeys(cluster.urls, "in use")
                writer.wait_for(5)
        with cluster.client() as client:
            assert writer.missing(client) == []


def test_a_backup_of_the_first_version_is_listed_and_restored(tmp_path):
    target = f"-backup-url=file://{unpack('backups-4a3379c', tmp_path)}"
    listed = json.loads(ctl("backup", "list", target, "-cluster-name=shop", "-o=json"))["backups"]
    assert [backup["revision"] for backup in listed] == [4, 1]
    source = f"-restore-from={listed[0]['name']}"
    with running_cluster(tmp_path, target, source, name="shop", size=1) as cluster:
        assert keys(cluster.endpoints()[0], "/orders/") == {"/orders/1": "paid", "/orders/2": "new"}
