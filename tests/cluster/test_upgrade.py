"""A scheduler takes over a record as the release 30e420d1 wrote it.

That release wrote the lowest schema that had room for a record: 7 only with applied settings.
"""

import json
from pathlib import Path

import pytest
from attrs import asdict, evolve

from etcdmesos.cluster.queries.setting_values import as_texts, values_in_effect
from etcdmesos.cluster.state.cluster_config import WEEK, ClusterConfig
from etcdmesos.cluster.state.codec import decode, encode
from etcdmesos.cluster.state.settings import BackupTarget
from tests.cluster.setups import REBUILD_BESIDE_QUORUM, stage_after
from tests.cluster.stage import Stage

RECORDS = Path(__file__).parents[1] / "data" / "records-30e420d1"
SERVED = json.loads((RECORDS / "served.json").read_text())


def released_record(protections=(), **fields):
    """Return the record of a cluster of three, with these changes in its JSON."""
    fields["protections"] = SERVED["protections"] | dict(protections)
    if config := fields.pop("config", None):
        fields |= {"schema": 7, "config": config}
    return decode(json.dumps(SERVED | fields).encode())


def applied(**values):
    """Return applied settings as the release stored them: with every value, and without keys."""
    config = asdict(ClusterConfig(**values))
    del config["backup_public_key"]
    return config


def values_after_takeovers(record, *flags):
    """Let a scheduler with each of `flags` load the record, and return the values in effect."""
    stage = Stage()
    for own in flags:
        stage.stored = record
        stage.play(f"start backups=yes {own}\nrecord stored")
        record = decode(encode(stage.stored))
        assert record.protections is None
    return as_texts(values_in_effect(stage.model))


def test_the_facts_in_the_extensions_become_fields():
    operation = {"id": "x", "agent_id": "a", "hostname": "h", "reregistered_at": 1.0}
    moved = {
        "role": "etcd",
        "origin_flag": "-restore-from=latest",
        "abandoned_seeds": [2, 3],
        "operations": [operation | {"applied": True, "forgotten": False}],
        "newest_backup": SERVED["extensions"]["newest_backup"],
        "backups_unknown": True,
    }
    kept = {"admin_url": "http://s1", "set_by_command": ["member-timeout"]}
    record = released_record(extensions=moved | kept | {"protections_acknowledged_at": 5.0})
    written = json.loads(encode(record))
    assert {name: written[name] for name in moved} == moved
    assert record.extensions == kept


@pytest.mark.parametrize(
    ("protections", "target"),
    [
        ({}, BackupTarget(url="s3://bucket/etcd")),
        ({"s3_endpoint": "http://a"}, BackupTarget(url="s3://bucket/etcd", s3_endpoint="http://a")),
        ({"target": ""}, None),
    ],
)
def test_the_backup_target_is_remembered(protections, target):
    stage = Stage()
    stage.stored = released_record(protections)
    stage.play("start\nrecord stored")
    assert stage.stored.backup_target == target


def retention(interval=1800.0, **keep):
    return {"retentions": [{"interval": interval, "keep": keep}]}


@pytest.mark.parametrize("is_applied", [False, True])
@pytest.mark.parametrize(
    ("protections", "name", "own", "expected"),
    [
        ({"public_keys": ["age1a"]}, "backup-public-key", "none", "age1a"),
        ({"public_keys": ["age1a"]}, "backup-public-key", "age1b", "age1a,age1b"),
        (retention(count=48, monthly=12), "backup-keep", "2", "48,monthly=12"),
        (retention(count=2), "backup-keep", "100", "100"),
        (retention(count=48), "backup-keep", "7d", "48,7d"),
        ({"change_log_interval": 10.0}, "change-log-interval", "0", "10s"),
        ({"change_log_interval": 10.0}, "change-log-interval", "1", "1s"),
        ({"change_log_interval": 0.0}, "change-log-interval", "30", "30s"),
        ({"manual_reseed": True}, "auto-reseed", "true", "false"),
        ({"manual_reseed": False}, "auto-reseed", "false", "false"),
        ({"proven_reseed": True}, "reseed-policy", "timeout", "proven"),
        ({"proven_reseed": False}, "reseed-policy", "timeout", "timeout"),
        ({"reseed_timeout": 3600.0}, "reseed-timeout", "600", "1h"),
        ({"reseed_timeout": 3600.0}, "reseed-timeout", "7200", "2h"),
    ],
)
def test_the_stronger_of_protections_and_settings_is_kept(
    protections, name, own, expected, is_applied
):
    """`own` is the first scheduler's flag, and perhaps applied.  The second one lacks it."""
    flag = f"{name.replace('-', '_')}={own}"
    config = None
    if is_applied:
        config = asdict(stage_after(f"start {flag}").settings.config)
        del config["backup_public_key"]  # it could not be applied
    record = released_record(protections, config=config)
    assert values_after_takeovers(record, flag, "")[name] == expected


def test_backups_that_are_taken_more_often_still_cover_the_protected_time():
    record = released_record(retention(interval=3600.0, count=25))
    assert values_after_takeovers(record, "backup_keep=25")["backup-keep"] == "25,1d"


@pytest.mark.parametrize(
    ("config", "expected"), [(None, "2m"), (applied(member_timeout=90.0), "1m30s")]
)
def test_the_first_scheduler_supplies_the_settings_unless_some_were_applied(config, expected):
    flags = ("member_timeout=120", "member_timeout=180")
    assert (
        values_after_takeovers(released_record(config=config), *flags)["member-timeout"] == expected
    )


def test_applied_defaults_of_the_release_become_the_safer_ones():
    """test_safe_defaults.py shows that they stay if somebody chose them."""
    config = applied(reseed_policy="timeout", failover_timeout_seconds=WEEK)
    values = values_after_takeovers(released_record({"proven_reseed": False}, config=config), "")
    defaults = as_texts(values_in_effect(stage_after("start").model))
    for name in ("reseed-policy", "failover-timeout-seconds"):
        assert values[name] == defaults[name]


@pytest.mark.parametrize(
    ("fields", "flag", "expected"),
    [
        ({"sizes_given": [3]}, 5, "5"),
        ({"sizes_given": [1, 3]}, 5, "5"),
        ({"sizes_given": [1, 3]}, 1, "3"),
        pytest.param({"sizes_given": [5]}, 5, "3", id="resized"),
        pytest.param({"sizes_given": [1]}, 5, "3", id="grown by resize"),
        pytest.param({"sizes_given": [5, 3]}, 5, "3", id="shrunk by a flag"),
        pytest.param({"config": applied()}, 5, "3", id="applied"),
    ],
)
def test_a_flag_changes_no_size_that_was_chosen_on_purpose(fields, flag, expected):
    flags = [f"size={flag}"] * 2
    assert values_after_takeovers(released_record(**fields), *flags)["cluster-size"] == expected


def test_a_half_rebuilt_record_continues_without_a_command():
    stage = stage_after("given healthy")
    stage.stored = decode((RECORDS / "half-rebuilt.json").read_bytes())
    stage.play("start\nrecord stored")
    assert stage.model.rebuilding
    stage.play(REBUILD_BESIDE_QUORUM)
    assert (stage.stored.cluster_id, len(stage.stored.members)) == ("c1", 3)


def test_a_cluster_without_backups_is_still_updated_automatically():
    """The release stored no protections for it, and no backup will ever have its settings."""
    stage = stage_after("given healthy etcd=3.5.29")
    stored = json.loads(encode(evolve(stage.stored, config=None))) | {"schema": 5}
    del stored["protections"]
    stage.stored = decode(json.dumps(stored).encode())
    stage.play("start etcd=3.5.30 rolling_update=auto\nfailover\ntick 20")
    assert stage.stored.rollout is not None
