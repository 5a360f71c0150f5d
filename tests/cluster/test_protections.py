"""The record holds the cluster's protections, and only an operator weakens them."""

import json
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcdmesos.backups.retention import Keep
from etcdmesos.cluster.queries.protections import (
    effective_protections,
    missing_flags,
    reseed_timeout,
)
from etcdmesos.cluster.state.codec import decode, encode
from etcdmesos.cluster.state.events import AcknowledgeAsked, RecordLoaded, TimerFired
from etcdmesos.cluster.state.settings import BackupSettings, ReseedPolicy
from tests.cluster import make


def with_backups(keep="48", target="s3://b/etcd", **fields):
    return {"backups": BackupSettings(target=target, tool="test", keep=Keep.parse(keep), **fields)}


def model_after_failovers(*schedulers):
    """Let each scheduler take over from the previous one, and return the last one's model."""
    stored = None
    for fields in schedulers:
        model = make.CONTROLLER.start(make.settings(**fields))
        model = make.CONTROLLER.step(model, TimerFired(), 0).model
        step = make.CONTROLLER.step(model, RecordLoaded(record=stored), 0)
        stored = decode(encode(step.save))
    return step.model


CHANGES = [
    (with_backups(), {}, "-backup-url=s3://b/etcd"),
    (with_backups(), with_backups(target="file:///tmp"), "-backup-url=s3://b/etcd"),
    (with_backups(target="custom"), {}, "the custom backup target"),
    (with_backups(s3_endpoint="http://a:1"), with_backups(), "-backup-s3-endpoint=http://a:1"),
    (
        with_backups(public_keys=("a", "b")),
        with_backups(public_keys=("b", "c")),
        "-backup-public-key=a",
    ),
    (with_backups("30d"), with_backups(), "-backup-keep=30d"),
    (with_backups("1d1h1m"), with_backups(), "-backup-keep=90060s"),
    (with_backups("48,monthly=12"), with_backups("90d"), "-backup-keep=48,monthly=12"),
    (with_backups(), with_backups(interval=60.0), "-backup-interval=30m"),
    (with_backups(change_log_interval=10.0), with_backups(), "-change-log-interval=10s"),
    (
        with_backups(change_log_interval=1.0),
        with_backups(change_log_interval=9.0),
        "-change-log-interval=1s",
    ),
    ({"auto_reseed": False}, {}, "-auto-reseed=false"),
    ({}, {"reseed_policy": ReseedPolicy.TIMEOUT}, "-reseed-policy=proven"),
    ({"reseed_timeout": 3600.0}, {}, "-reseed-timeout=1h"),
    ({}, with_backups(), ""),
    (with_backups(), with_backups("7d"), ""),
    (with_backups("daily=7"), with_backups("7d"), ""),
    (with_backups("7d"), with_backups("7d", interval=60.0), ""),
    (with_backups(public_keys=("a",)), with_backups(public_keys=("b", "a")), ""),
    (with_backups(change_log_interval=9.0), with_backups(change_log_interval=1.0), ""),
]


@pytest.mark.parametrize(("first", "second", "flags"), CHANGES)
def test_warnings_about_removed_safety_flags_survive_a_scheduler_restart(first, second, flags):
    """Schedulers with the `first` and then the `second` settings take over the record in turn.

    `flags` are the earlier flags that the second weakens.  A restart with the same settings keeps
    them.
    """
    assert " ".join(missing_flags(model_after_failovers(first, second))) == flags
    assert " ".join(missing_flags(model_after_failovers(first, second, second))) == flags


@given(st.lists(st.sampled_from([s for change in CHANGES for s in change[:2]]), min_size=1))
def test_a_scheduler_failover_weakens_no_safety_setting_until_the_operator_confirms(schedulers):
    """Random schedulers take over in turn, and the strictest of their settings stay in force.

    After the operator acknowledges the finding, only the last scheduler's settings count.
    """
    model = model_after_failovers(*schedulers)
    enforced = effective_protections(model)
    for settings in (make.settings(**fields) for fields in schedulers):
        assert settings.auto_reseed or enforced.manual_reseed
        assert settings.reseed_policy is ReseedPolicy.TIMEOUT or enforced.proven_reseed
        assert reseed_timeout(model) >= settings.reseed_timeout
        if settings.backups:
            assert set(settings.backups.public_keys) <= set(enforced.public_keys)
            assert any(
                kept.keeps_as_much_as(settings.backups.retention) for kept in enforced.retentions
            )
    if missing_flags(model):
        step = make.CONTROLLER.step(model, AcknowledgeAsked(number=1, finding="protection"), 0)
        assert not missing_flags(step.model)
        assert step.save.protections == model_after_failovers(schedulers[-1]).record.protections


def test_the_protections_of_a_schema_6_record_are_saved_again():
    example = (Path(__file__).parents[1] / "data/records/schema-6.json").read_bytes()
    saved = json.loads(encode(decode(example)))["protections"]
    assert json.loads(example)["protections"].items() <= saved.items()
