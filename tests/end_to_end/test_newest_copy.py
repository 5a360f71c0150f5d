"""Accidents in which an older copy, or none, must not take the place of the newest one."""

from __future__ import annotations

from pathlib import Path
from urllib.request import urlopen

from tests.end_to_end.acknowledged import keys, put
from tests.end_to_end.operators import ctl, token_file
from tests.end_to_end.reseeds import Cluster, Gate, cluster, lead, stopped
from tests.end_to_end.schedulers import VERSION, healthy
from tests.end_to_end.stand import until

ORDERS = {f"order-{number}": "paid" for number in range(20)}


def write_orders(url: str) -> None:
    for key, value in ORDERS.items():
        put(url, key, value)


def orders_in(here: Cluster) -> dict[str, str]:
    return keys(next(iter(here.members().values()))["clientURL"], "order-")


def test_a_backup_that_is_newer_than_the_survivor_is_used(tmp_path: Path) -> None:
    """The survivor was down while the orders were written and backed up, without a change log."""
    flags = (f"-backup-url=file://{tmp_path}/backups", f"-admin-token-file={token_file(tmp_path)}")
    with cluster(tmp_path, 3, VERSION, *flags, "-change-log-interval=0") as here:
        lead(here, "etcd-1")
        until(lambda: here.stats()["backups"]["count"], "the first backup")
        gate = Gate(here.sandbox("etcd-3"))
        here.kill_etcds("etcd-3")
        write_orders(here.urls["etcd-1"])
        until(lambda: here.about("member_silent") == ["etcd-3"], "etcd-3 is missed")
        backup = ctl(here.scheduler, tmp_path, "backup", "now", "-wait").splitlines()[-1].split()[0]
        here.kill("etcd-1", "etcd-2")
        until(lambda: gate.let_one_through() or here.stats()["reseeds"], "the reseed")
        assert here.reseeded()["backup"] == backup
        assert orders_in(here) == ORDERS


def test_a_seed_that_took_writes_is_restarted_on_them(tmp_path: Path) -> None:
    """Clients write to it at its old address while the scheduler is frozen.  Then its task ends."""
    with cluster(tmp_path) as here:
        sandbox = here.sandbox("etcd-3")
        gate = Gate(sandbox)
        here.kill("etcd-1", "etcd-2")
        until(lambda: list(sandbox.glob("aside/etcd-3-*")), "the seed is being restored", 0.02)
        with stopped(here.scheduler.daemon.process.pid):
            gate.let_one_through()
            until(lambda: _takes_writes(here.urls["etcd-3"]), "the seed serves")
            write_orders(here.urls["etcd-3"])
            here.kill_executors("etcd-3")
        assert here.reseeded()["generation"] == 2
        assert orders_in(here) == ORDERS


def _takes_writes(url: str) -> bool:
    try:
        return bool(put(url, "probe", "yes"))
    except OSError:
        return False


def test_no_empty_cluster_follows_one_that_was_waited_for(tmp_path: Path) -> None:
    """The record is lost, and then Mesos removes the framework, as after its failover timeout.
    The scheduler has seen its tasks, so neither it nor the next one starts an empty cluster until
    the operator says so."""
    with cluster(tmp_path) as here:
        here.scheduler.kill()
        here.stand.file.unlink()
        here.restart_scheduler()
        until(lambda: "framework_name_taken" in here.reasons(), "it sees the other framework")
        [framework] = here.stand.frameworks()
        urlopen(f"http://{here.stand.master}/teardown", f"frameworkId={framework}".encode()).close()
        until(lambda: "cluster_existed" in here.reasons(), "it goes on waiting")
        here.restart_scheduler()
        until(lambda: "cluster_existed" in here.reasons(), "the next one waits, too")
        assert here.stand.record()["members"] == []
        here.scheduler.kill()
        assert here.stand.scheduler("-uninstall=mycluster").ended() == 0
        healthy(here.stand.scheduler(*here.flags))
