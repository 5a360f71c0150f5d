"""The scheduler refuses a change of settings that would endanger the cluster's data."""

import pytest
from attrs import evolve

from etcdmesos.cluster.queries.launch_config import needs_replacement
from etcdmesos.cluster.queries.restart_config import resource_choices, with_restart_options
from etcdmesos.cluster.queries.setting_values import settings_version
from etcdmesos.cluster.queries.tls_mode import TLS_ONLY
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.record import BY_EXPIRY, BY_NO_ANSWER, BY_OPERATOR
from tests.cluster import make
from tests.cluster.setups import ALL_SERVE, HELD_SURVIVOR, stage_after

LOGGED = "given-logged"
NO_QUORUM = "etcd etcd-1 leader=none progress=lost\ntick 10"


def is_accepted(stage, version="", **changes):
    config = evolve(stage.model.settings.config, **changes)
    stage.feed(e.SetConfigAsked(number=1, settings=config, version=version))
    return stage.stored.config == config


@pytest.mark.parametrize(
    ("story", "accepted"),
    [("tick 1", True), (NO_QUORUM, False), ("\n".join(HELD_SURVIVOR), False), ("close", False)],
)
def test_the_change_log_is_turned_off_only_while_the_cluster_accepts_writes(story, accepted):
    assert is_accepted(stage_after(LOGGED, story), change_log_interval=0.0) == accepted


def test_other_settings_can_change_without_a_quorum():
    assert is_accepted(stage_after(LOGGED, NO_QUORUM), member_timeout=100.0)
    assert is_accepted(stage_after("given healthy", NO_QUORUM), change_log_interval=0.0)


@pytest.mark.parametrize(("size", "accepted"), [(1 << 20, True), (1 << 29, False)])
def test_the_quota_cannot_fall_below_the_size_of_the_database(size, accepted):
    stage = stage_after("given healthy", f"{ALL_SERVE} db={size}\ntick 5")
    assert is_accepted(stage, etcd_option=(f"--quota-backend-bytes={64 << 20}",)) == accepted


def test_a_change_is_refused_if_another_came_after_its_dry_run():
    stage = stage_after("given healthy")
    version = settings_version(stage.model)
    assert is_accepted(stage, version, member_timeout=100.0)
    assert not is_accepted(stage, version, member_timeout=200.0)


@pytest.mark.parametrize("single", [True, False])
def test_one_member_per_agent_cannot_be_demanded_while_members_share_one(single):
    stage = stage_after("given connected single_instance_per_slave=false", "offers a:cpus=16")
    stage.play("tick 30")
    assert {member.agent_id for member in stage.stored.members} == {"a"}
    assert is_accepted(stage, single_instance_per_slave=single) != single


# What a member keeps when it restarts with its data

NEW_OPTIONS = ("--snapshot-count=5",)


@pytest.mark.parametrize(
    ("reason", "has_configured_etcd", "gets_options"),
    [
        (BY_OPERATOR, True, True),
        (BY_OPERATOR, False, False),
        (BY_NO_ANSWER, True, False),
        (BY_EXPIRY, True, False),
        ("", True, False),
    ],
)
def test_a_member_gets_new_options_only_on_request_and_with_the_configured_etcd(
    reason, has_configured_etcd, gets_options
):
    model = stage_after("given healthy").model
    settings = evolve(model.settings, etcd_options=NEW_OPTIONS)
    model = evolve(model, settings=settings)
    if not has_configured_etcd:
        settings = evolve(settings, artifacts=make.artifacts(etcd_version="3.4.20"))
    member = evolve(model.record.member("etcd-1"), restart_reason=reason)
    options = with_restart_options(model, member, settings).etcd_options
    assert (options == NEW_OPTIONS) == gets_options


def test_a_restarted_member_keeps_its_disk_and_its_quota_after_they_were_lowered():
    model = stage_after("given healthy").model
    member, before = model.record.member("etcd-1"), model.settings
    smaller_disk = evolve(model, settings=evolve(before, disk=before.disk / 2))
    assert next(resource_choices(smaller_disk, member)).disk == before.disk
    lowered = evolve(before, quota_bytes=1 << 20)
    restarted = with_restart_options(evolve(model, settings=lowered), member, lowered)
    assert restarted.quota_bytes == before.quota_bytes


@pytest.mark.parametrize(
    ("change", "expected"),
    [({"mem": "9999"}, False), ({"volume": "512"}, True), ({"tls": TLS_ONLY}, True)],
)
def test_a_member_is_replaced_for_a_setting_that_a_restart_cannot_apply(change, expected):
    model = stage_after("given healthy").model
    member = model.record.member("etcd-1")
    assert needs_replacement(model, member, {**member.launch_config, **change}) == expected


def test_a_member_is_replaced_if_its_volume_belongs_to_another_role():
    model = stage_after("given healthy role=etcd volume=512").model
    member = model.record.member("etcd-1")
    assert not needs_replacement(model, member, member.launch_config)
    settings = evolve(
        model.settings, role="new", volumes=evolve(model.settings.volumes, role="new")
    )
    assert needs_replacement(evolve(model, settings=settings), member, member.launch_config)
