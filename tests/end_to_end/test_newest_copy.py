"""An older copy of the data, or an empty cluster, never replaces the newest copy."""

import re
import shlex
import shutil
from pathlib import Path
from urllib.request import urlopen

from tests.end_to_end.clusters import RealCluster, running_cluster
from tests.end_to_end.json_api import keys, put
from tests.end_to_end.reseeds import (
    QUICK_RESEED,
    EtcdStartGate,
    suspended,
    transfer_leadership,
    wait_for_reseed,
)
from tests.end_to_end.schedulers import wait_until_healthy
from tests.end_to_end.stand import until

ORDERS = {f"order-{number}": "paid" for number in range(20)}


def write_orders(url: str) -> None:
    for key, value in ORDERS.items():
        put(url, key, value)


def orders_in(cluster: RealCluster) -> dict[str, str]:
    return keys(next(iter(cluster.members().values()))["clientURL"], "order-")


def test_a_reseed_uses_a_backup_that_has_newer_data_than_the_surviving_member(
    tmp_path: Path,
) -> None:
    """The survivor was down while the orders were written and backed up, without a change log."""
    flags = (f"-backup-url=file://{tmp_path}/backups", "-change-log-interval=0")
    with running_cluster(tmp_path, QUICK_RESEED, *flags) as cluster:
        transfer_leadership(cluster, "etcd-1")
        until(lambda: cluster.stats()["backups"]["count"], "the first backup")
        # The gate keeps the killed etcd from restarting, until `allow_one_start`.
        gate = EtcdStartGate(cluster.sandbox("etcd-3"))
        cluster.kill_etcds("etcd-3")
        write_orders(cluster.urls["etcd-1"])
        until(
            lambda: cluster.members_with_reason("member_silent") == ["etcd-3"],
            "etcd-3 is reported as silent",
        )
        backup = cluster.ctl("backup", "now", "-wait").splitlines()[-1].split()[0]
        cluster.destroy("etcd-1", "etcd-2")
        until(lambda: gate.allow_one_start() or cluster.stats()["reseeds"], "the reseed")
        assert wait_for_reseed(cluster)["backup"] == backup
        assert orders_in(cluster) == ORDERS


def test_an_executor_crash_during_a_reseed_loses_no_new_writes(
    tmp_path: Path,
) -> None:
    """Clients write to the seed, etcd-3, while the scheduler is suspended.

    Then the seed's executor is killed.  The reseed must continue with the seed's new data, and not
    restore the older snapshot again.
    """
    with running_cluster(tmp_path, QUICK_RESEED) as cluster:
        sandbox = cluster.sandbox("etcd-3")
        # The gate blocks the start of the restored etcd, until `allow_one_start`.
        gate = EtcdStartGate(sandbox, blocks_copies=False)
        cluster.destroy("etcd-1", "etcd-2")
        until(lambda: list(sandbox.glob("aside/etcd-3-*")), "the seed is being restored", 0.02)
        with suspended(cluster.scheduler.daemon.process.pid):
            gate.allow_one_start()
            until(lambda: _accepts_writes(cluster.urls["etcd-3"]), "the seed serves")
            write_orders(cluster.urls["etcd-3"])
            cluster.kill_executors("etcd-3")
        # The first cluster was generation 1, so there was only one reseed.
        assert wait_for_reseed(cluster)["generation"] == 2
        assert orders_in(cluster) == ORDERS


def _accepts_writes(url: str) -> bool:
    try:
        return bool(put(url, "probe", "yes"))
    except OSError:
        return False


def test_no_empty_cluster_starts_after_the_scheduler_state_and_the_framework_are_lost(
    tmp_path: Path,
) -> None:
    """The record is lost, and then Mesos removes the framework, as after its failover timeout.

    The scheduler has seen the old framework's tasks, so neither it nor the next scheduler starts an
    empty cluster until the operator uninstalls and forgets this one.
    """
    with running_cluster(tmp_path, QUICK_RESEED) as cluster:
        cluster.scheduler.kill()
        cluster.stand.record_file.unlink()
        cluster.restart_scheduler()
        until(
            lambda: "framework_name_taken" in cluster.scheduler.reasons(),
            "the scheduler sees the other framework",
        )
        [framework] = cluster.stand.framework_ids()
        urlopen(
            f"http://{cluster.stand.master}/teardown", f"frameworkId={framework}".encode()
        ).close()
        until(
            lambda: "cluster_existed" in cluster.scheduler.reasons(), "the scheduler keeps waiting"
        )
        cluster.restart_scheduler()
        until(
            lambda: "cluster_existed" in cluster.scheduler.reasons(), "the next scheduler waits too"
        )
        assert cluster.stand.record()["members"] == []
        cluster.scheduler.uninstall_and_forget()
        wait_until_healthy(cluster.stand.start_scheduler(*cluster.flags))


def _back_up_and_lose_site(cluster: RealCluster) -> None:
    """Take a backup, and then remove the scheduler, its record and its framework."""
    cluster.ctl("backup", "now", "-wait")
    cluster.scheduler.kill()
    shutil.rmtree(cluster.stand.record_file.parent)
    [framework] = cluster.stand.framework_ids()
    urlopen(f"http://{cluster.stand.master}/teardown", f"frameworkId={framework}".encode()).close()


def _wait_for_advice(cluster: RealCluster, code: str, pattern: str) -> list[str]:
    """Wait for the reason `code`, and return the suggested arguments that match `pattern`."""
    until(lambda: code in cluster.scheduler.reasons(), code)
    return shlex.split(re.findall(pattern, cluster.stats()["why"])[0])


def test_backups_of_a_lost_cluster_block_the_start_of_an_empty_cluster(tmp_path: Path) -> None:
    """Three times, the record and the framework are lost, and only the backups remain.

    `_wait_for_advice` returns the remedy that the status prints, and each remedy must work.  After
    an uninstall, a new cluster starts without any flag.
    """
    target, reason_code = f"-backup-url=file://{tmp_path}/backups", "earlier_cluster_has_backups"
    with running_cluster(tmp_path, "-cluster-size=1", target) as cluster:
        write_orders(cluster.endpoints()[0])
        _back_up_and_lose_site(cluster)
        cluster.restart_scheduler()
        cluster.start(*_wait_for_advice(cluster, reason_code, r"-restore-from=\S+"))
        assert orders_in(cluster) == ORDERS

        _back_up_and_lose_site(cluster)
        # A scheduler without the target starts an empty cluster, and the next one sees the backups.
        cluster.start("-backup-url=").start()
        cluster.ctl(
            *_wait_for_advice(cluster, "beside_earlier_cluster", "ctl (.* -over-living)"), "-wait"
        )
        assert "beside_earlier_cluster" not in cluster.scheduler.reasons()
        assert orders_in(cluster) == ORDERS

        _back_up_and_lose_site(cluster)
        cluster.restart_scheduler()
        cluster.start(*_wait_for_advice(cluster, reason_code, r"-start-empty=\S+"))
        assert orders_in(cluster) == {}

        cluster.ctl("backup", "now", "-wait")
        cluster.restart_scheduler("-backup-url=")
        cluster.scheduler.wait_until_active()
        assert "-without-backup" in cluster.ctl("uninstall", "mycluster", status=1)
        cluster.scheduler.uninstall_and_forget("-without-backup")
        cluster.start().ctl("backup", "now", "-wait")
        cluster.ctl("uninstall", "mycluster", "-wait")
        cluster.scheduler.kill()
        shutil.rmtree(cluster.stand.record_file.parent)
        cluster.start()
