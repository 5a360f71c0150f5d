"""A setting means the same in a simulated scheduler as in a real one."""

import pytest
from attrs import evolve

from etcdmesos.config.scheduler import SchedulerConfig
from etcdmesos.config.scheduler_setup import SchedulerSetup
from etcdmesos.errors import BadUsage
from etcdmesos.simulation import schedule
from etcdmesos.simulation.options import Options

CONFIG = SchedulerConfig(
    master="mesos1:5050",
    cluster_name="simulated",
    zk_framework_persist="zk://zk1:2181/etcd",
    mesos_role="shop",
    mesos_user="nobody",
    constraints=("@zone:GROUP_BY",),
    volume_size=100_000,
    sandbox_mem_limit=64_000,
    plain_metrics=True,
    member_timeout=20,
    reseed_timeout=5,
    reseed_policy="proven",
    etcd_option=("election-timeout=2000",),
    backup_url="s3://simulated/etcd",
    backup_keep="7d",
    backup_drill_interval=0,
    restore_policy="auto",
)


def test_simulated_and_real_schedulers_derive_the_same_settings_from_a_config():
    """The only differences are the task's user, and the backup tool with its environment."""
    simulated = Options(config=CONFIG).settings()
    real = SchedulerSetup.read(CONFIG).settings(simulated.artifacts, elected=True)
    backups = evolve(real.backups, tool=simulated.backups.tool, environment=())
    assert simulated == evolve(real, task_user="", backups=backups)


def test_a_simulation_built_from_a_scheduler_config_breaks_no_invariant():
    faults = dict.fromkeys(("EtcdKilled", "PowerLost", "SchedulerKilled"), 1.0)  # equal weights
    outcome = schedule.run(Options(config=CONFIG, zones=2, faults=faults))
    assert outcome.violation == ""
    assert outcome.counts  # the run was healthy once, and had at least 5 faults and 100 steps


@pytest.mark.parametrize("policy", ["timeout", "proven"])
def test_a_reseed_policy_can_be_given_as_text(policy):
    assert Options(reseed_policy=policy).settings().reseed_policy.value == policy


@pytest.mark.parametrize(
    ("arguments", "error"),
    [
        ({"reseed_policy": "never"}, "reseed_policy must be 'timeout' or 'proven'"),
        ({"auto_reseed": "false"}, "auto_reseed must be of type bool"),
        ({"reseed_timeout": "4m"}, "reseed_timeout must be a finite number"),
        ({"agents": -1}, "agents must not be negative"),
        ({"write_pause": 0}, "write_pause must be more than 0"),
        ({"heavy_reader": True}, "heavy_reader requires proxy"),
        ({"cluster_size": 8}, "must be 1 to 7"),
        ({"constraints": "zone"}, "must be FIELD:OPERATOR"),
        ({"etcd_version": "latest"}, "not an etcd version"),
        ({"faults": {"Flood": 1.0}}, "'Flood' is not one of"),
        ({"config": "scheduler.yaml"}, "config must be a SchedulerConfig"),
        ({"config": CONFIG, "cluster_size": 5}, "cluster_size cannot be used with config"),
    ],
)
def test_an_invalid_option_value_is_rejected(arguments, error):
    with pytest.raises(BadUsage, match=error):
        Options(**arguments)
