"""A reseed survives a scheduler kill at each step, and membership changes that are in progress.

To catch a step, the tests block it: they suspend the executor, or make the member's etcd wait at a
gate before it starts.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from fcntl import LOCK_EX, LOCK_UN, flock
from pathlib import Path
from typing import Any, TextIO

import pytest

from tests.end_to_end.clusters import Cluster, cluster
from tests.end_to_end.reseeds import (
    QUICK_RESEED,
    EtcdStartGate,
    check_reseed_guarantees,
    reseed_stage,
    status,
    stopped,
    transfer_leadership,
    wait_for_reseed,
)
from tests.end_to_end.stand import on_each_etcd, until


@pytest.mark.long
@on_each_etcd
def test_a_reseed_completes_despite_a_scheduler_kill_at_every_step(
    tmp_path: Path, version: str
) -> None:
    """Each scheduler resumes at the same step, so there is only one reseed."""
    with cluster(tmp_path, QUICK_RESEED, version=version) as here:
        gate = EtcdStartGate(here.sandbox("etcd-3"))
        with stopped(here.executor("etcd-3")):
            with here.writing():
                here.destroy("etcd-1", "etcd-2")
            killed_while(here, "measuring")
            # Without its etcd, the survivor's data must be copied, which adds that step.
            here.kill_etcds("etcd-3")
            killed_while(here, "holding")
        killed_while(here, "copying")
        gate.let_one_through()
        killed_while(here, "seeding")
        gate.let_one_through()
        told = wait_for_reseed(here)
        here.restart_scheduler()
        assert wait_for_reseed(here) == told
        assert len(here.stats()["reseeds"]) == 1
        assert told["member"] == "etcd-3"
        check_reseed_guarantees(here, told)


def killed_while(here: Cluster, stage: str) -> None:
    """Kill the scheduler in `stage`, and assert that the next scheduler resumes in that stage."""
    until(lambda: reseed_stage(here) == stage, stage, 0.02)
    epoch = here.stand.record()["epoch"]
    here.restart_scheduler()
    until(lambda: here.stats()["epoch"] > epoch, "taken over", 0.02)
    until(lambda: here.stats()["phase"] == "reseeding", "goes on", 0.02)
    assert reseed_stage(here) == stage


class HeldWrites:
    """Holds the record's lock, so that each save blocks until `let_one_through` is called."""

    def __init__(self, here: Cluster, lock: TextIO) -> None:
        self._record, self._lock = here.stand.file, lock
        self._scheduler = here.scheduler.daemon.process.pid
        flock(lock, LOCK_EX)

    def await_one(self) -> None:
        until(self._one_waits, "a write", 0.0)

    def _one_waits(self) -> bool:
        files = Path(f"/proc/{self._scheduler}/fd").iterdir()
        return any(os.readlink(one) == self._lock.name for one in files)

    def let_one_through(self) -> None:
        before = self._version()
        flock(self._lock, LOCK_UN)
        until(lambda: self._version() != before, "it is written", 0.0)
        flock(self._lock, LOCK_EX)

    def _version(self) -> tuple[int, int]:
        found = self._record.stat()
        return found.st_ino, found.st_mtime_ns


@pytest.mark.long
def test_quorum_loss_during_a_member_removal_is_reseeded(tmp_path: Path) -> None:
    """The survivor's log has the uncommitted removal, whose outcome is unknown.

    The survivor alone is not a quorum in either configuration.
    """
    with cluster(tmp_path, QUICK_RESEED) as here:
        transfer_leadership(here, "etcd-3")
        with here.writing("etcd-3"), open(here.stand.file.with_name("record.lock")) as lock:
            writes = HeldWrites(here, lock)
            here.destroy("etcd-1")
            while not removing(here.stand.record()):
                writes.await_one()
                # The scheduler calls etcd as soon as it has saved the removal.
                with stopped(here.etcd("etcd-2")):
                    writes.let_one_through()
                    if removing(here.stand.record()):
                        here.destroy("etcd-2")
        told = wait_for_reseed(here)
        assert (told["member"], told["proven"]) == ("etcd-3", True)
        check_reseed_guarantees(here, told)


def removing(record: Mapping[str, Any]) -> bool:
    return (record["change"] or {}).get("kind") == "remove"


@pytest.mark.long
@on_each_etcd
def test_quorum_loss_while_a_learner_joins_reseeds_from_the_voter(
    tmp_path: Path, version: str
) -> None:
    """The learner is up to date, and keeps reporting a leader that has stepped down.

    It is held like the other members, but does not become the seed.
    """
    with cluster(tmp_path, QUICK_RESEED, version=version) as here:
        transfer_leadership(here, "etcd-3")
        with here.writing("etcd-3"), open(here.stand.file.with_name("record.lock")) as lock:
            writes = HeldWrites(here, lock)
            here.destroy("etcd-1")
            while learner(here) == ("", ""):
                writes.await_one()
                writes.let_one_through()
            with stopped(here.scheduler.daemon.process.pid):
                name, url = learner(here)
                until(lambda: learns(url), "it learns", 0.05)
                here.destroy("etcd-2")
        told = wait_for_reseed(here)
        assert told["member"] == "etcd-3"
        assert name not in here.members()
        check_reseed_guarantees(here, told)


def learner(here: Cluster) -> tuple[str, str]:
    """Return the name and client URL of the joining learner, or two empty strings."""
    for member in here.stand.record()["members"]:
        if member["role"] == "learner" and member["step"] == "joining":
            return member["name"], f"http://{member['host']}:{member['client_port']}"
    return ("", "")


def learns(client_url: str) -> bool:
    """Return whether the member is a learner that knows a leader."""
    try:
        said = status(client_url)
    except OSError:
        return False
    return bool(said.get("isLearner")) and said.get("leader", "0") != "0"
