"""Steps with which ClusterMachine has found a bug.  Paste the steps of a new failure here."""

from etcdmesos.simulation import schedule
from etcdmesos.simulation.machine import ClusterMachine
from tests.simulation.scenarios.lost_records import allow_empty_start


def test_restarts_that_could_not_be_saved_do_not_lead_to_a_reseed():
    """One member is killed and one loses its data while ZooKeeper often loses writes.

    hypothesis found these steps.  Each fault is (name, number that selects the target, seconds).
    """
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
            "seed": 230,
        }
    )
    state.inject(fault=("SavesUnknown", 0, 60.0), wait=10.0)
    state.inject(fault=("MinorityKilled", 65534, 1.0), wait=0.01)
    state.cause_recovery(fault=("DataDestroyed", 0, 1.0), saves=None)
    state.teardown()
    assert schedule.healthy(state.world)
    assert "reseed" not in state.reached


def test_a_rollback_replaces_the_old_cluster_even_if_its_seed_dies_at_the_last_save():
    """The operator restores a backup over the running cluster.

    After five saves, the new cluster's only member loses its data.  `teardown` raises unless the
    world reaches a valid final state.
    """
    state = ClusterMachine()
    state.start(options={"volume_size": 1024.0, "spare_agents": 0})
    # Each fault is (name, number that selects the target, seconds).
    state.cause_recovery(fault=("OperatorSetsBack", 3393, 1.0), saves=5)
    assert len(state.world.ledger.saved_record.members) == 1
    state.cause_recovery(fault=("DataDestroyed", 0, 1.0), saves=None)
    state.teardown()


def test_the_record_of_an_earlier_framework_does_not_hide_the_running_cluster():
    """The only member dies without a backup, and the record is lost.

    Then a record of the first framework returns.  hypothesis found these steps.  Each fault is
    (name, number that selects the target, seconds).
    """
    state = ClusterMachine()
    state.start(options={"cluster_size": 1, "backup_interval": 0.0})
    state.cause_recovery(fault=("ExecutorKilled", 0, 1.0), saves=None)
    allow_empty_start(state.world)
    state.cause_recovery(fault=("RecordLostInPowerCut", 266, 1.0), saves=None)
    state.cause_recovery(fault=("RecordRolledBack", 5, 1.0), saves=None)
    state.check_recovery()
    state.teardown()
    assert schedule.healthy(state.world)


def test_a_reseed_keeps_a_running_voter_whose_sandbox_is_not_in_the_record():
    """The record is rolled back while a majority is cut off.

    After the reseed, a former member's data must be kept and uploaded.  hypothesis found these
    steps.
    """
    state = ClusterMachine()
    state.start(
        options={
            "spare_agents": 0,
            "etcd_version": "3.4.23",
            "backup_interval": 60.0,
            "change_log_interval": 10.0,
            "auto_reseed": False,
            "reseed_policy": "proven",
            "reseed_timeout": 40.0,
            "proxy": True,
            "probe_interval": 2.0,
            "probe_jitter": 0.25,
            "seed": 99,
        }
    )
    # Each fault is (name, number that selects the target, seconds).
    state.inject(fault=("MajorityCutOff", 243, 60.0), wait=2.0)
    state.inject(fault=("RecordRolledBack", 252, 60.0), wait=0.01)
    state.inject(fault=("UsersSwitched", 1176, 4.0), wait=0.3)
    state.inject(fault=("AgentDrained", 478, 60.0), wait=40.0)
    state.inject(fault=("LaunchFails", 2806, 60.0), wait=0.3)
    state.world.operator.reseed()  # against the advice to reconnect the majority first
    state.teardown()
    assert any(leftover.backup for leftover in state.world.ledger.saved_record.leftovers)


def test_a_seed_that_restarts_before_its_first_entry_still_counts_as_restored():
    """The operator restores a backup over the running cluster, and the new member is restarted.

    hypothesis found these options.  The fault's number 65535 selects the failure and its time.
    """
    state = ClusterMachine()
    state.start(
        options={
            "spare_agents": 2,
            "single_instance": False,
            "elected": True,
            "change_log_interval": 10.0,
            "restore_automatic": False,
            "reseed_policy": "proven",
            "reseed_timeout": 40.0,
            "ping_timeout": 15.0,
            "keeps_sandboxes": True,
            "volume_size": 1024.0,
            "etcd_user": True,
            "compare_interval": 60.0,
            "seed": 214,
        }
    )
    state.cause_recovery(fault=("OperatorSetsBack", 65535, 60.0), saves=None)
    state.teardown()
    assert "restore" in state.reached


def test_a_restore_to_a_time_at_which_the_log_was_catching_up_states_its_real_time():
    """hypothesis found these steps.

    `teardown` fetches past times from the change log, and an oracle raises if a result misstates
    its time.
    """
    state = ClusterMachine()
    state.start(
        options={
            "spare_agents": 0,
            "etcd_version": "3.4.23",
            "elected": True,
            "backup_interval": 60.0,
            "change_log_interval": 10.0,
            "restore_automatic": False,
            "auto_reseed": False,
            "ping_timeout": 15.0,
            "keeps_sandboxes": True,
            "tls": True,
            "proxy": True,
            "probe_jitter": 0.25,
            "seed": 192,
        }
    )
    # Each fault is (name, number that selects the target, seconds).  The next fault follows after
    # `saves` saves of the record.
    state.cause_recovery(fault=("DataDestroyed", 230, 4.0), saves=11)
    state.cause_recovery(fault=("MajorityKilled", 189, 4.0), saves=23)
    state.cause_recovery(fault=("MajorityKilled", 10823, 4.0), saves=7)
    state.cause_recovery(fault=("EverybodyKilled", 18662, 15.0), saves=None)
    state.cause_recovery(fault=("RecordLost", 405, 4.0), saves=None)
    state.teardown()


def test_a_restore_that_is_reverted_leaves_no_member_waiting_to_be_added():
    """The seed of a reseed dies while a learner is being added, and a restore begins.

    The seed's data then turns up, so it restarts, and the cluster must grow to its full size.
    """
    state = ClusterMachine()
    state.start(
        options={
            "spare_agents": 2,
            "elected": True,
            "volume_size": 1024.0,
            "etcd_user": True,
            "compare_interval": 60.0,
            "seed": 210,
        }
    )
    state.inject(fault=("MajorityLosesPower", 135, 60.0), wait=0.3)
    state.inject(fault=("JoinerKilled", 47102, 4.0), wait=10.0)
    state.inject(fault=("AgentPaused", 3388, 60.0), wait=10.0)
    state.inject(fault=("TargetFailsRestore", 7950, 15.0), wait=40.0)
    state.teardown()
    assert schedule.healthy(state.world)
