"""Whatever the settings, the survival report says what docs/guide/concepts.md guarantees."""

import math

import pytest
from hypothesis import Phase, example, given, settings
from hypothesis import strategies as st

from etcdmesos.config.scheduler import SchedulerConfig
from etcdmesos.simulation.survival import survival_report
from etcdmesos.simulation.survival.failures import FAILURES

DAY = 86400
NO_SHRINKING = (Phase.explicit, Phase.generate)  # an example takes seconds


def configure(cluster_size=3, **values):
    return SchedulerConfig(
        master="mesos1:5050",
        zk_framework_persist="zk://zk1:2181/etcd",
        mesos_role="etcd",
        cluster_size=cluster_size,
        probe_interval_seconds=5.0,
        **values,
    )


def seconds(minimum):
    return st.integers(minimum, 900) | st.sampled_from([3600, DAY, 7 * DAY, 365 * DAY])


@st.composite
def configs(draw):
    backup_url = draw(st.sampled_from(["s3://backups/etcd", ""]))
    return configure(
        cluster_size=draw(st.sampled_from([3, 1, 2, 4, 5])),
        volume_size=draw(st.sampled_from([0, 4096])),
        member_timeout=draw(seconds(5)),
        failover_timeout_seconds=draw(seconds(70)),
        auto_reseed=draw(st.sampled_from([True, False])),
        reseed_timeout=draw(seconds(5)),
        reseed_policy=draw(st.sampled_from(["timeout", "proven"])),
        backup_url=backup_url,
        backup_interval=draw(seconds(60)),
        change_log_interval=draw(st.sampled_from([10, 0]) | seconds(5)),
        restore_policy=draw(st.sampled_from(["manual", "auto"])) if backup_url else "manual",
    )


def check_guarantees(failure, config, zones):
    report = survival_report(
        config, failures=[failure], agents=9, zones=zones, seeds=1, advise=False
    )
    row, size = report[failure], config.cluster_size
    majority = size // 2 + 1
    lost_members = {
        "machine": 1,
        "leader-machine": 1,
        "zone": math.ceil(size / zones),
        "majority": majority,
        "all-data": size,
    }.get(failure, 0)
    minority_reseeds = config.auto_reseed and config.reseed_policy == "timeout" and size > majority
    unsaved = min(config.backup_interval, config.change_log_interval or math.inf)

    assert row.two_clusters == (failure == "partition" and minority_reseeds)
    assert row.all_data_lost == (lost_members == size and not config.backup_url)
    assert row.lost_writes <= row.max_seconds_of_lost_writes
    if row.two_clusters:
        assert row.lost_writes > config.reseed_timeout
        assert row.max_seconds_of_lost_writes == math.inf
    elif lost_members >= majority or (failure == "power-cut" and minority_reseeds):
        assert row.max_seconds_of_lost_writes == (unsaved if config.backup_url else math.inf)
        assert row.lost_writes >= (
            unsaved // 3 if lost_members == size and config.backup_url else 1
        )
    elif failure == "record" and row.seconds_without_writes:
        # Mesos has killed the members before the operator came, and no record shows their data.
        assert config.failover_timeout_seconds < 660
        assert row.max_seconds_of_lost_writes == (math.inf if row.lost_writes else 0)
    else:
        assert row.max_seconds_of_lost_writes == 0

    if 0 < lost_members <= size - majority:
        assert row.seconds_without_writes < 10
        assert row.seconds_until_members_back >= config.member_timeout - 5
        assert not row.operator_actions
    if failure in ("member", "slow-member"):
        assert not row.operator_actions
    if failure in ("schedulers", "zookeeper"):
        assert bool(row.seconds_without_writes) == (config.failover_timeout_seconds < 7 * DAY)
    if failure == "power-cut":
        assert any("sandboxes" in text for text in row.conditions) == (not config.volume_size)


@settings(max_examples=8, phases=NO_SHRINKING)
@given(st.sampled_from(list(FAILURES)), configs(), st.integers(1, 3))
@example("partition", configure(reseed_timeout=360), 3)
@example("power-cut", configure(reseed_timeout=365 * DAY), 3)
@example("machine", configure(member_timeout=DAY), 3)
def test_the_report_agrees_with_the_guarantees(failure, config, zones):
    # This simulates the failure, and compares the reported split brain, data loss, downtime and
    # operator actions with what docs/guide/concepts.md guarantees for these settings.
    check_guarantees(failure, config, zones)


@pytest.mark.slow
@pytest.mark.parametrize("failure", FAILURES)
@settings(max_examples=8, phases=NO_SHRINKING)
@given(configs(), st.integers(1, 3))
def test_every_row_agrees_with_the_guarantees(failure, config, zones):
    # This simulates the failure, and compares the reported split brain, data loss, downtime and
    # operator actions with what docs/guide/concepts.md guarantees for these settings.
    check_guarantees(failure, config, zones)
