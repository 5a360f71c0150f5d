"""Python programs run real clusters with their own adapters, as docs/library/embedding.md says."""

import sys
from pathlib import Path

from attrs import evolve

from etcdmesos.adapters.backups.targets.directory import DirectoryTarget
from etcdmesos.client.admin import Client, ClientConfig
from etcdmesos.client.key_restore import plan_key_restore
from etcdmesos.client.keys import KeysConfig
from etcdmesos.daemons.scheduler import Scheduler, SchedulerConfig
from examples.sqlite_store import SqliteStore
from tests.end_to_end import schedulers
from tests.end_to_end.clusters import RealCluster
from tests.end_to_end.credentials import token_flag
from tests.end_to_end.schedulers import VERSION, running_stand
from tests.end_to_end.stand import BIN, Daemon, until
from tests.end_to_end.writer import lost_revisions
from tests.support.pages import blocks
from tests.support.real_etcd import binary
from tests.support.waiting import LIMIT

EXAMPLE = Path(__file__).parents[2] / "examples" / "embedded_scheduler.py"
EXECUTOR = BIN / "etcd-mesos-executor"


def start_example(stand):
    process = Daemon(
        str(EXAMPLE),
        stand.master,
        str(stand.folder / "example"),
        f"--etcd-bin={binary(VERSION)}",
        f"--executor-bin={EXECUTOR}",
        prefix=(sys.executable,),
    )
    stand.schedulers.append(instance := schedulers.SchedulerProcess(process, ""))
    instance.admin = process.wait_for("dashboard: http://")
    return instance


def test_the_example_scheduler_heals_its_cluster_and_fails_over(tmp_path):
    """Two processes run examples/embedded_scheduler.py, and the second starts as a standby.

    Each replaces a destroyed member while it is active, and no acknowledged write is lost.
    """
    with running_stand(tmp_path) as stand:
        cluster = RealCluster(stand, name="embedded")
        cluster.scheduler = first = start_example(stand)
        cluster_id = cluster.wait_until_healthy()["cluster_id"]
        second = start_example(stand)
        until(lambda: first.admin in second.stats()["holder"], "the standby names the first")

        with cluster.writing() as writer:
            cluster.destroy("etcd-1")
            cluster.wait_until_healthy(without=["etcd-1"])
            pids = cluster.etcd_pids()

            first.kill()
            cluster.scheduler = second
            until(lambda: second.stats()["role"] == "leader", "the standby takes over")
            cluster.wait_until_healthy()
            assert cluster.etcd_pids() == pids

            cluster.destroy("etcd-2")
            healed = cluster.wait_until_healthy(without=["etcd-2"])
            writer.wait_for(3)
        assert (healed["cluster_id"], len(healed["members"])) == (cluster_id, 3)
        assert len(stand.framework_ids()) == 1
        assert second.daemon.end() == 0
        for url in cluster.urls.values():
            assert lost_revisions([writer], url) == []


def wait_for_cluster(stand, scheduler):
    """Wait until the cluster of a scheduler in this process is healthy."""
    cluster, address = RealCluster(stand), scheduler.admin_url.removeprefix("http://")
    cluster.scheduler = schedulers.SchedulerProcess(None, address, str(stand.folder / "token"))
    cluster.wait_until_healthy()
    return cluster


def assert_custom_target_is_usable(cluster, folder):
    """Take a backup, restore the key `owner` from Python, and follow the advice of ctl."""
    name = cluster.back_up()
    assert name in cluster.ctl("backup", "list")
    cluster.etcdctl("del", "owner")
    scheduler = cluster.scheduler
    client = Client(ClientConfig(admin=scheduler.admin, token_file=scheduler.token_file))
    config = KeysConfig(backup_target=DirectoryTarget(folder))
    with plan_key_restore(client, key="owner", config=config) as plan:
        assert plan.apply().created.first == (b"owner",)
    assert cluster.value("owner") == "first"
    # This needs the change log, in a subfolder of the target.
    cluster.etcdctl("put", "later", "write")
    with plan_key_restore(client, key="later", at="end", config=config) as plan:
        assert plan.dry_run().unchanged == 1

    # A source that is a URL does not use the target.
    config = KeysConfig(backup_target=DirectoryTarget(folder / "missing"))
    with plan_key_restore(client, f"{folder.as_uri()}/latest", key="owner", config=config) as plan:
        assert plan.dry_run().unchanged == 1

    [error] = cluster.ctl("changes", status=2).splitlines()
    assert "cannot read the scheduler's custom backup target" in error
    assert "-backup-url=file:///DIR -cluster-name=first" in error
    url = folder.parent.as_uri()
    assert "later" in cluster.ctl("changes", f"-backup-url={url}", "-cluster-name=first")


def test_two_schedulers_in_one_process_use_custom_adapters(tmp_path, caplog):
    """The first scheduler gets its store (SQLite) and its backup target as objects, not URLs.

    Its cluster is backed up, uninstalled and restored.  The second uses `AuditedEtcd` from the
    manual, an adapter that logs each removal of a member.
    """
    documented = {}
    exec(blocks("library/embedding.md")[1], documented)  # noqa: S102

    def first_scheduler(config):
        return Scheduler(
            config,
            store=SqliteStore(tmp_path / "first.db"),
            backups=lambda: DirectoryTarget(tmp_path / "first"),
        )

    with running_stand(tmp_path, "-agents=3") as stand:
        config = SchedulerConfig(
            master=stand.master,
            cluster_name="first",
            cluster_size=1,
            etcd_bin=str(binary(VERSION)),
            executor_bin=str(EXECUTOR),
            admin_token_file=token_flag(tmp_path).partition("=")[2],
            admin_port=0,
            artifact_port=0,
            probe_interval_seconds=1,
            change_log_interval=1,
            mesos_offer_refuse_seconds=1,
        )
        other = evolve(config, cluster_name="second", cluster_size=2)
        with Scheduler(other, etcd=documented["AuditedEtcd"]) as audited:
            with first_scheduler(config) as scheduler:
                first, second = wait_for_cluster(stand, scheduler), wait_for_cluster(stand, audited)
                first.etcdctl("put", "owner", "first")
                second.etcdctl("put", "owner", "second")
                assert_custom_target_is_usable(first, tmp_path / "first")
                assert "uninstalled" in first.ctl("uninstall", "first", "-wait")
                first.ctl("forget", "first")
                assert "was archived" in scheduler.wait(LIMIT)

            second.ctl("resize", "1", "-wait")
            with first_scheduler(evolve(config, restore_from="latest")) as scheduler:
                assert wait_for_cluster(stand, scheduler).value("owner") == "first"
            [removed] = second.urls.keys() - wait_for_cluster(stand, audited).urls.keys()
            assert f"removing {removed}" in caplog.messages
            assert wait_for_cluster(stand, audited).value("owner") == "second"
