"""The report on what a configuration survives agrees with the guarantees and with real clusters."""

import math

import pytest
from attrs import asdict

from etcdmesos.config.scheduler import SchedulerConfig
from etcdmesos.errors import BadUsage
from etcdmesos.simulation.survival import DoesNotStart, survival_report
from tests.support.pages import blocks

DAY = 86400
BACKUPS = {"backup_url": "s3://backups/etcd"}
ZOOKEEPER = {"zk_framework_persist": "zk://zk1:2181/etcd"}
# Fewer probes make a long run cheaper.
FEW_PROBES = {"probe_interval_seconds": 5.0}


def survival_of(failure, *, agents=6, zones=3, seeds=1, advise=True, **settings):
    """Return the survival report's result for one failure under these scheduler settings."""
    config = SchedulerConfig(master="zk://zk1:2181/mesos", **settings)
    world = {"agents": agents, "zones": zones, "seeds": seeds}
    return survival_report(config, failures=[failure], advise=advise, **world)[failure]


@pytest.mark.parametrize(
    ("failure", "seconds_back"),
    [
        ("member", (0.5, 10)),
        ("leader-machine", (60, 80)),
        ("slow-member", (10, 400)),
        ("schedulers", (0, 0)),
        ("zookeeper", (0, 0)),
    ],
)
def test_a_minor_failure_needs_no_operator_and_loses_nothing(failure, seconds_back):
    """`seconds_back` is the range of seconds until the cluster has all its members again."""
    result = survival_of(failure, **ZOOKEEPER)
    assert result.seconds_without_writes < 10
    assert seconds_back[0] <= result.seconds_until_members_back <= seconds_back[1]
    assert not (result.lost_writes)
    assert not (result.two_clusters)
    assert not (result.operator_actions)
    assert result.advice is None


def test_simulated_recovery_times_are_within_25_percent_of_those_on_real_mesos():
    """The seconds are those that bench/outage.py measured: see docs/reference/benchmarks.md."""
    machine = survival_of("machine", advise=False)
    majority = survival_of("majority", advise=False, reseed_policy="timeout")
    assert machine.seconds_without_writes == 0
    assert machine.seconds_until_members_back == pytest.approx(68, rel=0.25)
    assert majority.seconds_without_writes == pytest.approx(323, rel=0.25)
    assert majority.seconds_until_members_back == pytest.approx(349, rel=0.25)
    assert not majority.operator_actions


def test_without_auto_reseed_a_lost_majority_waits_for_the_operator():
    """The report's simulated operator responds 600 s after a failure."""
    result = survival_of("majority", auto_reseed=False, reseed_timeout=30, **BACKUPS, **FEW_PROBES)
    assert "reseed" in result.operator_actions
    assert 600 < result.seconds_without_writes < 700
    assert result.advice is None  # the partition row would advise the opposite of -auto-reseed


def test_a_partition_causes_split_brain_only_with_automatic_reseed_after_a_timeout():
    """A majority is cut off for 420 s, and its client writes once a second.

    With -reseed-policy=timeout, the minority is reseeded, so those writes are lost.
    """
    result = survival_of("partition", reseed_policy="timeout", **FEW_PROBES)
    assert result.two_clusters
    assert result.lost_writes > 400
    assert result.advice.flags == "-reseed-policy=proven"
    for safe in (
        result.advice.effects,
        survival_of("partition", advise=False, **FEW_PROBES),
        survival_of("partition", advise=False, auto_reseed=False, **FEW_PROBES),
    ):
        assert not (safe.two_clusters)
        assert not (safe.lost_writes)
        assert not (safe.operator_actions)
        assert safe.seconds_without_writes == pytest.approx(420, abs=20)


def test_report_shows_total_data_loss_if_all_disks_are_lost_without_backups():
    """With the advised backups, only the last 10 s are lost: the default change log interval.

    The client writes once a second.
    """
    result = survival_of("all-data", **FEW_PROBES)
    assert result.all_data_lost
    assert result.seconds_without_writes == math.inf
    assert result.advice.flags == "-backup-url=URL"
    assert result.advice.effects.operator_actions == ("restore",)
    assert result.advice.effects.lost_writes <= 10


def test_automatic_restore_works_with_volumes_and_tls_enabled():
    """The client writes once a second, and the change log is stored every 10 s by default."""
    tls = {"ca_cert_file": "ca.crt", "ca_key_file": "ca.key", "tls_optional": True}
    volumes = {"mesos_role": "etcd", "volume_size": 4096}
    result = survival_of(
        "all-data", advise=False, **BACKUPS, **ZOOKEEPER, **tls, **volumes, restore_policy="auto"
    )
    assert result.seconds_without_writes < 30
    # The scheduler is lost too, with the changes that it has not stored.
    assert 4 <= result.lost_writes <= result.max_seconds_of_lost_writes == 10


def test_without_a_change_log_the_writes_since_the_last_backup_are_lost():
    """The client writes once a second, and the worst case is a failure just before the daily
    backup."""
    result = survival_of(
        "all-data",
        **BACKUPS,
        restore_policy="auto",
        change_log_interval=0,
        backup_interval=DAY,
        **FEW_PROBES,
    )
    assert DAY - 10 < result.lost_writes <= result.max_seconds_of_lost_writes == DAY
    assert not (result.all_data_lost)
    assert not (result.operator_actions)
    assert result.advice.flags == "-change-log-interval=10s"


@pytest.mark.parametrize(
    ("world", "advice"),
    [
        ({"zones": 1}, "-zones=3"),
        ({"constraints": ("@zone:LIKE:eu-1",), "agents": 9}, "-constraints=@zone:GROUP_BY:3"),
    ],
)
def test_a_zone_outage_loses_all_data_if_all_members_are_in_that_zone(world, advice):
    """There is only one zone, or a constraint pins all members to one.  There are no backups."""
    result = survival_of("zone", **world, **FEW_PROBES)
    assert result.all_data_lost
    assert result.advice.flags == advice
    assert result.advice.effects.seconds_without_writes < 10


def test_the_report_on_a_zone_outage_assumes_that_the_zone_does_not_come_back():
    """`rack:UNIQUE` needs three racks, and the three zones have one each.

    After one zone is lost, only a fourth zone would have room for a replacement.
    """
    result = survival_of("zone", constraints=("rack:UNIQUE",), **FEW_PROBES)
    assert result.seconds_without_writes < 10
    assert result.seconds_until_members_back == math.inf
    assert result.advice.flags == "-zones=4"


@pytest.mark.parametrize("master", ["zk://zk1:2181/mesos", "mesos1:5050"])
def test_the_record_in_its_default_place_survives_a_power_cut(master):
    config = SchedulerConfig(master=master, auto_reseed=False, **FEW_PROBES)
    result = survival_report(config, failures=["power-cut"], seeds=1, advise=False)["power-cut"]
    assert not result.operator_actions
    # The simulated power cut keeps a majority's machines off for 24 minutes.
    assert result.seconds_without_writes == pytest.approx(24 * 60, abs=30)
    assert result.lost_writes == 0


def test_losing_scheduler_state_causes_no_downtime_or_lost_writes():
    result = survival_of("record", advise=False, **FEW_PROBES, **ZOOKEEPER)
    assert (result.seconds_without_writes, result.lost_writes) == (0, 0)
    assert result.operator_actions == ("rebuild",)


@pytest.mark.parametrize("timeout", [120, DAY])
def test_mesos_kills_the_cluster_if_schedulers_are_down_beyond_the_failover_timeout(timeout):
    """The simulated outage outlasts any failover timeout below a week.

    The cluster serves again only after the operator rebuilds the record.
    """
    result = survival_of("schedulers", failover_timeout_seconds=timeout, **ZOOKEEPER, **FEW_PROBES)
    assert result.seconds_without_writes < math.inf
    assert result.operator_actions == ("rebuild",)
    assert result.advice.flags == "-failover-timeout-seconds=7d"


@pytest.mark.parametrize(("failure", "size"), [("zone", 4), ("slow-member", 1)])
def test_an_even_size_or_a_single_member_is_advised_three_members(failure, size):
    """Four members in three zones lose their quorum with the fullest zone.

    A single member has no peer to take over when its disk is slow.
    """
    result = survival_of(failure, cluster_size=size, **FEW_PROBES)
    assert result.operator_actions == (("declare-dead",) if failure == "zone" else ())
    assert result.advice.flags == "-cluster-size=3"
    assert result.advice.effects.seconds_without_writes < 10


def test_a_zone_takes_a_scheduler_with_its_record_file():
    """The record is a file on the scheduler's machine, which is in the lost zone."""
    result = survival_of("zone", zk_framework_persist="file:///var/lib/record", **FEW_PROBES)
    assert result.operator_actions == ("new scheduler", "rebuild")
    assert result.advice.flags == "-zk-framework-persist=URL"


def test_following_all_advice_gives_the_promised_results():
    """Each piece of advice predicts its `effects`.  A report with both changes must match them."""

    def report(advise, **settings):
        config = SchedulerConfig(master="zk://zk1/mesos", probe_interval_seconds=15, **settings)
        return survival_report(config, failures=["majority", "partition"], seeds=1, advise=advise)

    advice = {
        failure: result.advice for failure, result in report(True, reseed_policy="timeout").items()
    }
    assert [item.flags for item in advice.values()] == ["-backup-url=URL", "-reseed-policy=proven"]
    for failure, result in report(False, **BACKUPS, reseed_policy="proven").items():
        assert asdict(advice[failure].effects).items() <= asdict(result).items()


def test_a_longer_election_timeout_means_a_longer_outage():
    result = survival_of("leader-machine", advise=False, etcd_option=("election-timeout=8000",))
    assert result.seconds_without_writes > 7


def test_simulating_a_cluster_with_too_few_agents_raises_an_error():
    """Each of the three members needs its own agent."""
    with pytest.raises(DoesNotStart, match=r"-agents=2 .* 2 of 3 members"):
        survival_of("member", agents=2)


def test_the_examples_in_the_manual_pass():
    scope = {"__name__": "survival"}
    exec("\n".join(blocks("guide/survival.md")), scope)  # noqa: S102 - our own manual
    scope["test_five_members_survive_the_loss_of_a_zone"]()
    scope["test_a_lost_machine_is_replaced"]()


def test_an_unknown_failure_scenario_name_is_rejected():
    with pytest.raises(BadUsage, match="names from: member, machine"):
        survival_of("flood")
