"""Steps with which ClusterMachine has found a bug.  Paste the steps of a new failure here."""

import pytest

from etcdmesos.simulation import schedule
from etcdmesos.simulation.judging import Violation
from etcdmesos.simulation.machine import ClusterMachine


def test_restarts_that_could_not_be_saved_do_not_lead_to_a_reseed():
    state = ClusterMachine()
    state.start(
        options={
            "spare_agents": 2,
            "etcd_version": "3.4.23",
            "elected": True,
            "ping_timeout": 15.0,
            "volume_size": 1024.0,
            "proxy": True,
            "probe_interval": 2.0,
            "early": True,
            "seed": 218,
        }
    )
    state.inject(fault=("SavesUnknown", 0, 60.0), wait=10.0)
    state.inject(fault=("MinorityKilled", 65534, 1.0), wait=0.01)
    state.cause_recovery(fault=("DataDestroyed", 0, 1.0), saves=None)
    state.teardown()
    assert schedule.healthy(state.world)
    assert "reseed" not in state.reached


def test_a_rollback_replaces_the_old_cluster_even_if_its_seed_dies_at_the_last_save():
    state = ClusterMachine()
    state.start(options={"volume_size": 1024.0, "spare_agents": 0})
    state.cause_recovery(fault=("OperatorSetsBack", 3393, 1.0), saves=7)
    assert len(state.world.ledger.saved_record.members) == 1
    state.cause_recovery(fault=("DataDestroyed", 0, 1.0), saves=None)
    state.teardown()


@pytest.mark.xfail(
    raises=Violation,
    strict=True,
    reason="a scheduler with a record does not look for a later framework of the same name",
)
def test_the_record_of_an_earlier_framework_does_not_hide_the_running_cluster():
    state = ClusterMachine()
    state.start(options={"cluster_size": 1, "backup_interval": 0.0})
    state.cause_recovery(fault=("ExecutorKilled", 0, 1.0), saves=None)
    state.cause_recovery(fault=("RecordLostInPowerCut", 266, 1.0), saves=None)
    state.cause_recovery(fault=("RecordRolledBack", 5, 1.0), saves=None)
    state.teardown()
