"""Raft's invariants, checked after every event of random schedules of faults.

ETCD_MESOS_RAFT_SCHEDULES says how many; the default keeps `make test-all` short.
"""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from etcdmesos.simulation.simulated.etcd import DataDirectory
from etcdmesos.simulation.simulated.etcd.log import CONFIGURATION_KINDS
from etcdmesos.simulation.simulated.etcd.raft import Raft
from tests.simulation.simulated.etcd.schedules import Schedule
from tests.simulation.simulated.etcd.simulated import World

ROOT = Path(__file__).resolve().parents[4]
SCHEDULES = int(os.environ.get("ETCD_MESOS_RAFT_SCHEDULES", "200"))


@pytest.mark.parametrize("batch", range(10))
def test_rafts_safety_properties_hold_under_random_faults(batch: int) -> None:
    """Each schedule kills, pauses, cuts, stalls and reconfigures members at random.

    `run` asserts election safety, log matching, leader completeness and state machine safety, and
    that no acknowledged write is lost.
    """
    for seed in range(batch, SCHEDULES, 10):
        try:
            Schedule(seed).run()
        except BaseException as error:
            error.add_note(f"schedule {seed}")
            raise


def test_votes_and_entries_are_on_disk_before_they_are_acknowledged(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The test intercepts each reply to a vote request or an append, and checks the sender's disk.

    The final counts show that the 40 random schedules have exercised both checks.
    """
    world: World
    counted = {"votes": 0, "appends": 0}

    def directory_of(member_id: int) -> DataDirectory:
        # Search the disks, because a restarting process may not know its member ID yet.
        for host in world.hosts.all():
            directory = host.disk.read("/data")
            if isinstance(directory, DataDirectory) and directory.member_id == member_id:
                return directory
        raise AssertionError(f"{member_id:x} has no disk")

    def vote(raft: Raft, sender: int, term: int, granted: bool, pre: bool) -> None:
        if granted and not pre:
            durable = directory_of(sender).hard_state
            assert durable.term > term or (durable.term, durable.vote) == (term, raft.id)
            counted["votes"] += 1
        on_vote_reply(raft, sender, term, granted, pre)

    def append(raft: Raft, sender: int, term: int, accepted: bool, index: int) -> None:
        directory = directory_of(sender)
        if accepted and directory.hard_state.term == term:
            assert directory.log.last_index >= index
            counted["appends"] += 1
        on_append_reply(raft, sender, term, accepted, index)

    on_vote_reply, on_append_reply = Raft.on_vote_reply, Raft.on_append_reply
    monkeypatch.setattr(Raft, "on_vote_reply", vote)
    monkeypatch.setattr(Raft, "on_append_reply", append)
    for seed in range(40):
        schedule = Schedule(seed)
        world = schedule.world
        schedule.run()
    assert counted["votes"] > 100
    assert counted["appends"] > 1000


def test_random_fault_runs_produce_many_elections_membership_changes_and_writes() -> None:
    """The random schedules would prove little about raft if hardly anything happened in them."""
    elections = changes = acknowledged = 0
    for seed in range(20):
        schedule = Schedule(seed)
        schedule.run()
        elections += len(schedule.checker.leaders)
        acknowledged += len(schedule.checker.acknowledged)
        entries = schedule.checker.applied.values()
        # The entries of term 1 are the initial members.
        changes += sum(e.kind in CONFIGURATION_KINDS and e.term > 1 for e in entries)
    assert elections > 60
    assert changes > 10
    assert acknowledged > 300


def test_the_same_seed_gives_the_same_trace() -> None:
    traces = []
    for _ in range(2):
        schedule = Schedule(4)
        schedule.run()
        traces.append(schedule.world.trace)
    assert traces[0] == traces[1]
    assert any("leader" in line for line in traces[0])


def test_the_trace_does_not_depend_on_pythons_hash_seed() -> None:
    program = (
        "from tests.simulation.simulated.etcd.schedules import Schedule\n"
        "for seed in range(8):\n"
        "    schedule = Schedule(seed)\n"
        "    schedule.run()\n"
        "    print('\\n'.join(schedule.world.trace), schedule.checker.acknowledged)\n"
    )
    traces = {
        subprocess.run(
            [sys.executable, "-c", program],
            env={**os.environ, "PYTHONHASHSEED": seed},
            cwd=ROOT,
            check=True,
            capture_output=True,
        ).stdout
        for seed in ("0", "1", "424242")
    }
    assert len(traces) == 1
    assert traces.pop().count(b"leader in term") > 10
