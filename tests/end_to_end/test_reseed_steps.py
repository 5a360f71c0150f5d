"""A reseed survives a scheduler kill at each step, and membership changes that are in progress.

To catch a step, the tests block it: they suspend the executor, or make the member's etcd wait at a
gate before it starts.
"""

import os
from collections.abc import Mapping
from fcntl import LOCK_EX, LOCK_UN, flock
from pathlib import Path
from typing import Any, TextIO

import pytest

from tests.end_to_end.clusters import RealCluster, running_cluster
from tests.end_to_end.reseeds import (
    QUICK_RESEED,
    EtcdStartGate,
    assert_reseed_guarantees,
    etcd_status,
    reseed_stage,
    suspended,
    transfer_leadership,
    wait_for_reseed,
)
from tests.end_to_end.stand import on_each_etcd, until


@pytest.mark.long
@on_each_etcd
def test_a_reseed_completes_despite_a_scheduler_kill_at_every_step(
    tmp_path: Path, version: str
) -> None:
    """Each scheduler resumes at the same step, so there is only one reseed.

    Each step is blocked until its scheduler is killed: first by suspending the survivor's executor,
    and then by a gate at which every start of its etcd waits.
    """
    with running_cluster(tmp_path, QUICK_RESEED, version=version) as cluster:
        gate = EtcdStartGate(cluster.sandbox("etcd-3"))
        with suspended(cluster.executor_pid("etcd-3")):
            with cluster.writing():
                cluster.destroy("etcd-1", "etcd-2")
            restart_scheduler_during(cluster, "measuring")
            # Without its etcd, the survivor's data must be copied, which adds that step.
            cluster.kill_etcds("etcd-3")
            restart_scheduler_during(cluster, "holding")
        restart_scheduler_during(cluster, "copying")
        gate.allow_one_start()
        restart_scheduler_during(cluster, "seeding")
        gate.allow_one_start()
        report = wait_for_reseed(cluster)
        cluster.restart_scheduler()
        assert wait_for_reseed(cluster) == report
        assert len(cluster.stats()["reseeds"]) == 1
        assert report["member"] == "etcd-3"
        assert_reseed_guarantees(cluster, report)


def restart_scheduler_during(cluster: RealCluster, stage: str) -> None:
    """Kill the scheduler in `stage`, and assert that the next scheduler resumes in that stage."""
    until(lambda: reseed_stage(cluster) == stage, stage, 0.02)
    epoch = cluster.stand.record()["epoch"]
    cluster.restart_scheduler()
    until(lambda: cluster.stats()["epoch"] > epoch, "the next scheduler takes over", 0.02)
    until(lambda: cluster.stats()["phase"] == "reseeding", "the reseed continues", 0.02)
    assert reseed_stage(cluster) == stage


class RecordSaveGate:
    """Holds the record's lock, so that each save blocks until `allow_one_save` is called."""

    def __init__(self, cluster: RealCluster, lock: TextIO) -> None:
        self._record, self._lock = cluster.stand.record_file, lock
        self._scheduler_pid = cluster.scheduler.daemon.process.pid
        flock(lock, LOCK_EX)

    def wait_for_save(self) -> None:
        until(self._save_is_waiting, "a save is waiting", 0.0)

    def _save_is_waiting(self) -> bool:
        files = Path(f"/proc/{self._scheduler_pid}/fd").iterdir()
        return any(os.readlink(file) == self._lock.name for file in files)

    def allow_one_save(self) -> None:
        before = self._version()
        flock(self._lock, LOCK_UN)
        until(lambda: self._version() != before, "the record is saved", 0.0)
        flock(self._lock, LOCK_EX)

    def _version(self) -> tuple[int, int]:
        file_stat = self._record.stat()
        return file_stat.st_ino, file_stat.st_mtime_ns


@pytest.mark.long
def test_quorum_loss_during_a_member_removal_is_reseeded(tmp_path: Path) -> None:
    """etcd-2 dies while the scheduler removes etcd-1, so the removal stays uncommitted.

    The survivor, etcd-3, is not a quorum with or without that removal.
    """
    with running_cluster(tmp_path, QUICK_RESEED) as cluster:
        transfer_leadership(cluster, "etcd-3")
        with (
            cluster.writing("etcd-3"),
            open(cluster.stand.record_file.with_name("record.lock")) as lock,
        ):
            # The gate lets the scheduler save its record only one step at a time.
            save_gate = RecordSaveGate(cluster, lock)
            cluster.destroy("etcd-1")
            while not is_removing(cluster.stand.record()):
                save_gate.wait_for_save()
                # The scheduler calls etcd as soon as it has saved the removal.
                with suspended(cluster.etcd_pid("etcd-2")):
                    save_gate.allow_one_save()
                    if is_removing(cluster.stand.record()):
                        cluster.destroy("etcd-2")
        report = wait_for_reseed(cluster)
        assert (report["member"], report["proven"]) == ("etcd-3", True)
        assert_reseed_guarantees(cluster, report)


def is_removing(record: Mapping[str, Any]) -> bool:
    return (record["change"] or {}).get("kind") == "remove"


@pytest.mark.long
@on_each_etcd
def test_quorum_loss_while_a_learner_joins_reseeds_from_the_voter(
    tmp_path: Path, version: str
) -> None:
    """etcd-2 dies while a learner replaces etcd-1, so etcd-3 is the only voter left.

    The learner is up to date, and keeps reporting a leader that has stepped down.  It does not
    become the seed.
    """
    with running_cluster(tmp_path, QUICK_RESEED, version=version) as cluster:
        transfer_leadership(cluster, "etcd-3")
        with (
            cluster.writing("etcd-3"),
            open(cluster.stand.record_file.with_name("record.lock")) as lock,
        ):
            # The gate lets the scheduler save its record only one step at a time, until a learner
            # joins.
            save_gate = RecordSaveGate(cluster, lock)
            cluster.destroy("etcd-1")
            while joining_learner(cluster) == ("", ""):
                save_gate.wait_for_save()
                save_gate.allow_one_save()
            with suspended(cluster.scheduler.daemon.process.pid):
                name, url = joining_learner(cluster)
                until(lambda: is_learner_with_leader(url), "the learner knows a leader", 0.05)
                cluster.destroy("etcd-2")
        report = wait_for_reseed(cluster)
        assert report["member"] == "etcd-3"
        assert name not in cluster.members()
        assert_reseed_guarantees(cluster, report)


def joining_learner(cluster: RealCluster) -> tuple[str, str]:
    """Return the name and client URL of the joining learner, or two empty strings."""
    for member in cluster.stand.record()["members"]:
        if member["role"] == "learner" and member["step"] == "joining":
            return member["name"], f"http://{member['host']}:{member['client_port']}"
    return ("", "")


def is_learner_with_leader(client_url: str) -> bool:
    """Return whether the member is a learner that knows a leader."""
    try:
        member_status = etcd_status(client_url)
    except OSError:
        return False
    return bool(member_status.get("isLearner")) and member_status.get("leader", "0") != "0"
