"""An older copy of the data, or an empty cluster, never replaces the newest copy."""

from __future__ import annotations

import re
import shlex
import shutil
from pathlib import Path
from urllib.request import urlopen

from tests.end_to_end.clusters import Cluster, cluster
from tests.end_to_end.json_api import keys, put
from tests.end_to_end.reseeds import (
    QUICK_RESEED,
    EtcdStartGate,
    stopped,
    transfer_leadership,
    wait_for_reseed,
)
from tests.end_to_end.schedulers import healthy
from tests.end_to_end.stand import until

ORDERS = {f"order-{number}": "paid" for number in range(20)}


def write_orders(url: str) -> None:
    for key, value in ORDERS.items():
        put(url, key, value)


def orders_in(here: Cluster) -> dict[str, str]:
    return keys(next(iter(here.members().values()))["clientURL"], "order-")


def test_a_reseed_uses_a_backup_that_has_newer_data_than_the_surviving_member(
    tmp_path: Path,
) -> None:
    """The survivor was down while the orders were written and backed up, without a change log."""
    flags = (f"-backup-url=file://{tmp_path}/backups", "-change-log-interval=0")
    with cluster(tmp_path, QUICK_RESEED, *flags) as here:
        transfer_leadership(here, "etcd-1")
        until(lambda: here.stats()["backups"]["count"], "the first backup")
        gate = EtcdStartGate(here.sandbox("etcd-3"))
        here.kill_etcds("etcd-3")
        write_orders(here.urls["etcd-1"])
        until(lambda: here.about("member_silent") == ["etcd-3"], "etcd-3 is missed")
        backup = here.ctl("backup", "now", "-wait").splitlines()[-1].split()[0]
        here.destroy("etcd-1", "etcd-2")
        until(lambda: gate.let_one_through() or here.stats()["reseeds"], "the reseed")
        assert wait_for_reseed(here)["backup"] == backup
        assert orders_in(here) == ORDERS


def test_an_executor_crash_during_a_reseed_loses_no_new_writes(
    tmp_path: Path,
) -> None:
    """Clients write to the seed while the scheduler is suspended.  Then its executor is killed."""
    with cluster(tmp_path, QUICK_RESEED) as here:
        sandbox = here.sandbox("etcd-3")
        gate = EtcdStartGate(sandbox, copies=False)
        here.destroy("etcd-1", "etcd-2")
        until(lambda: list(sandbox.glob("aside/etcd-3-*")), "the seed is being restored", 0.02)
        with stopped(here.scheduler.daemon.process.pid):
            gate.let_one_through()
            until(lambda: _takes_writes(here.urls["etcd-3"]), "the seed serves")
            write_orders(here.urls["etcd-3"])
            here.kill_executors("etcd-3")
        assert wait_for_reseed(here)["generation"] == 2
        assert orders_in(here) == ORDERS


def _takes_writes(url: str) -> bool:
    try:
        return bool(put(url, "probe", "yes"))
    except OSError:
        return False


def test_no_empty_cluster_starts_after_the_scheduler_state_and_the_framework_are_lost(
    tmp_path: Path,
) -> None:
    """The record is lost, and then Mesos removes the framework, as after its failover timeout.
    The scheduler has seen its tasks, so neither it nor the next one starts an empty cluster until
    the operator says so."""
    with cluster(tmp_path, QUICK_RESEED) as here:
        here.scheduler.kill()
        here.stand.file.unlink()
        here.restart_scheduler()
        until(
            lambda: "framework_name_taken" in here.scheduler.reasons(),
            "it sees the other framework",
        )
        [framework] = here.stand.frameworks()
        urlopen(f"http://{here.stand.master}/teardown", f"frameworkId={framework}".encode()).close()
        until(lambda: "cluster_existed" in here.scheduler.reasons(), "it goes on waiting")
        here.restart_scheduler()
        until(lambda: "cluster_existed" in here.scheduler.reasons(), "the next one waits, too")
        assert here.stand.record()["members"] == []
        here.scheduler.kill()
        assert here.stand.scheduler("-uninstall=mycluster").ended() == 0
        healthy(here.stand.scheduler(*here.flags))


def _lose_the_site(here: Cluster) -> None:
    here.ctl("backup", "now", "-wait")
    here.scheduler.kill()
    shutil.rmtree(here.stand.file.parent)
    [framework] = here.stand.frameworks()
    urlopen(f"http://{here.stand.master}/teardown", f"frameworkId={framework}".encode()).close()


def _advice(here: Cluster, code: str, pattern: str) -> list[str]:
    """Wait for the reason `code`, and return the suggested arguments that match `pattern`."""
    until(lambda: code in here.scheduler.reasons(), code)
    return shlex.split(re.findall(pattern, here.stats()["why"])[0])


def test_backups_of_a_lost_cluster_block_the_start_of_an_empty_cluster(tmp_path: Path) -> None:
    """Each remedy works as the status prints it, and no flag is needed after -uninstall."""
    target, waits = f"-backup-url=file://{tmp_path}/backups", "earlier_cluster_has_backups"
    with cluster(tmp_path, "-cluster-size=1", target) as here:
        write_orders(here.endpoints()[0])
        _lose_the_site(here)
        here.restart_scheduler()
        here.start(*_advice(here, waits, r"-restore-from=\S+"))
        assert orders_in(here) == ORDERS

        _lose_the_site(here)
        here.start("-backup-url=").start()
        here.ctl(*_advice(here, "beside_earlier_cluster", "ctl (.* -over-living)"), "-wait")
        assert "beside_earlier_cluster" not in here.scheduler.reasons()
        assert orders_in(here) == ORDERS

        _lose_the_site(here)
        here.restart_scheduler()
        here.start(*_advice(here, waits, r"-start-empty=\S+"))
        assert orders_in(here) == {}

        here.ctl("backup", "now", "-wait")
        here.restart_scheduler("-uninstall=mycluster", "-backup-url=")
        assert here.scheduler.ended() == 0
        here.start().ctl("backup", "now", "-wait")
        here.ctl("uninstall", "mycluster", "-wait")
        here.scheduler.kill()
        shutil.rmtree(here.stand.file.parent)
        here.start()
