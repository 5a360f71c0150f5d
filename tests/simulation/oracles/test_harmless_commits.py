"""Tests of when the oracles on recoveries excuse a commit by the old cluster."""

import pytest
from attrs import evolve

from etcdmesos.simulation import facts as f
from etcdmesos.simulation.faults.change_log import PasswordChanged
from etcdmesos.simulation.faults.records import RecordLost
from etcdmesos.simulation.simulated.etcd.data_directory import DataDirectory
from tests.simulation.oracles import make
from tests.simulation.oracles.reseedings import (
    COMMITTED,
    CONNECTED,
    DEAD,
    MEASURING,
    SERVED,
)
from tests.simulation.oracles.restorings import RESTORED
from tests.simulation.scenarios.quorum_risks import healthy_cluster


@pytest.mark.parametrize(
    ("dead", "readdressed", "accepted"),
    [(True, "etcd-2", True), (True, "etcd-1", False), (True, "", False), (False, "etcd-2", False)],
    ids=["dead and readdressed", "the same member", "only dead", "only readdressed"],
)
def test_a_reseed_may_follow_a_commit_at_once_if_dead_and_readdressed_members_leave_no_quorum(
    dead: bool, readdressed: str, accepted: bool
) -> None:
    """Of three voters, etcd-1 may be `dead`, and one may run on other ports than its peers know."""
    members = tuple(
        evolve(m, tasks=(evolve(m.tasks[0], new_ports=(1, 2)),)) if m.name == readdressed else m
        for m in SERVED.members
    )
    record = evolve(SERVED, members=members)
    violation = make.violation_of(
        "reseeds_only_when_quorum_is_gone",
        *(*CONNECTED, make.stored(record), COMMITTED),
        *(DEAD[:1] if dead else ()),
        make.stored(evolve(record, reseed=MEASURING)),
    )
    if accepted:
        assert violation == ""
    else:
        assert "but a proposal was committed 0.0 s ago" in violation


@pytest.mark.parametrize(
    ("record_lost", "other_data", "accepted"),
    [
        (True, None, True),
        (True, DataDirectory(), True),
        (True, DataDirectory(member_id=1, cluster_id=2), False),
        (False, None, False),
    ],
    ids=["nothing else is left", "an empty directory", "another cluster's data", "the record"],
)
def test_a_replaced_cluster_may_commit_again_only_if_the_record_and_all_other_data_are_lost(
    record_lost: bool, other_data: DataDirectory | None, accepted: bool
) -> None:
    """The observer makes this exception, so the commits of a world complete the trace of a restore.

    The product would not let a replaced cluster serve in the rejected cases.  So a healthy cluster
    stands in for it, and the observer is told that a newer one has started.
    """
    world = healthy_cluster(None, agents=3, cluster_size=3)
    if record_lost:
        world.inject(RecordLost())
    if other_data is not None:
        world.hosts[world.mesos.agents[-1]].disk.write("/old/data/etcd-9", other_data)
    world.observer._newest_generation += 1
    facts: list[f.Fact] = []
    world.listeners.append(facts.append)
    # This commits an entry.  Clients find no members while the record is lost.
    assert world.inject(PasswordChanged())
    world.run(1.0)
    # In the trace, the replaced cluster has the token t1.
    commits = [evolve(fact, token="t1") for fact in facts if isinstance(fact, f.Committed)]
    violation = make.violation_of(
        "the_restored_serve_alone", make.etcd_started(1), *RESTORED, *commits
    )
    if accepted:
        assert violation == ""
    else:
        assert "t1 still commits" in violation
