"""By default, no timer gives up data that an intact disk may have."""

import json

import pytest
from attrs import asdict, evolve

from etcdmesos.cluster.state import codec
from etcdmesos.cluster.state.cluster_config import TEN_YEARS, WEEK, ClusterConfig

from .stage import Stage

HEALTHY = """\
    given healthy reseed_timeout=10 {}
    running etcd-1 sandbox=/a
    running etcd-2 sandbox=/b
    running etcd-3 sandbox=/c"""
ALONE = "etcd etcd-3 leader=none progress=lost"
TAKE_OVER = "subscribed fw-1\nrunning etcd-3 reconciled"


def healthy(settings=""):
    stage = Stage()
    stage.play(HEALTHY.format(settings))
    return stage


@pytest.mark.parametrize("other", ["killed etcd-2", "unreachable etcd-2"])
def test_one_missing_copy_is_enough_to_wait(other):
    stage = healthy()
    said = stage.play(f"{ALONE}\ngone_by_operator etcd-1\n{other}\ntick 1000")
    assert "copy_away(members=etcd-2, hosts=host-b, command=reseed)" in said
    assert stage.model.record.reseed is None
    assert "-> reseeding" in stage.play("reseed")


def test_the_policy_timeout_gives_the_copies_up():
    stage = healthy("reseed_policy=timeout")
    assert "-> reseeding" in stage.play(f"{ALONE}\nkilled etcd-1 etcd-2\ntick 20")


def test_a_new_scheduler_waits_too_and_remembers_who_was_declared_dead():
    stage = healthy()
    stage.play(f"{ALONE}\nkilled etcd-1 etcd-2\ntick 20\ndeclare-dead etcd-1")
    assert "copy_away(members=etcd-2," in stage.play(f"start\n{TAKE_OVER}\ntick 300")


def test_an_automatic_restore_waits_for_machines_that_are_only_off():
    stage = healthy("backups=yes restore-policy=auto")
    said = stage.play("etcd\nkilled etcd-1 etcd-2 etcd-3\ntick 1000")
    assert "copy_away(members=etcd-1+etcd-2+etcd-3" in said
    assert "command=restore" in said
    assert "reconcile etcd-1-1 etcd-2-1 etcd-3-1" in stage.play("tick 60")
    assert "-> restoring" in stage.play("gone_by_operator etcd-1 etcd-2 etcd-3 reconciled\ntick 60")


@pytest.mark.parametrize("log", ["commit=10", ""])
def test_a_hung_majority_is_restarted_but_not_reseeded_without_the_third_copy(log):
    stage = healthy()
    stage.play("etcd etcd-1 etcd-2 leader=none progress=lost\nunreachable etcd-3")
    stage.play("running etcd-1 etcd-2 healthy=false\ntick 30")
    stage.play("report etcd-1 unheld snapshot=100\nreport etcd-2 unheld snapshot=100\ntick 1")
    held = f"report etcd-1 held {log} snapshot=100\nreport etcd-2 held {log} snapshot=100"
    assert "release etcd-1-1" in stage.play(f"{held}\ntick 1")
    stage.play("report etcd-1 unheld\nreport etcd-2 unheld")
    said = stage.play("tick 1000")
    assert "copy_away(members=etcd-3" in said
    assert "-> reseeding" not in said


def stored_by_the_release(record, chosen):
    """Return `record` after a `config set` of 0.2.2213, which stored every value."""
    stored = json.loads(codec.encode(record))
    former = {"reseed_policy": "timeout", "failover_timeout_seconds": WEEK, "member_timeout": 90.0}
    stored["config"] = asdict(ClusterConfig()) | former
    stored["extensions"]["set_by_command"] = ["member-timeout", *chosen]
    stored |= {"schema": 7, "protections": {"proven_reseed": False}}
    return codec.decode(json.dumps(stored).encode())


@pytest.mark.parametrize(
    ("chosen", "own", "expected"),
    [
        ((), "", ("proven", TEN_YEARS)),
        ((), "failover_timeout_seconds=1h", ("proven", TEN_YEARS)),
        (("reseed-policy",), "", ("timeout", TEN_YEARS)),
        (("failover-timeout-seconds",), "", ("proven", WEEK)),
        ((), "reseed_policy=timeout failover_timeout_seconds=7d", ("timeout", WEEK)),
    ],
)
def test_a_stored_default_counts_only_if_somebody_chose_it(chosen, own, expected):
    stage = healthy()
    stage.stored = stored_by_the_release(stage.stored, chosen)
    for settings in (own, ""):  # the second scheduler lacks the flags, and changes nothing
        stage.play(f"start size=3 {settings}\n{TAKE_OVER}\ntick 1")
        config = stage.model.settings.config
        assert (config.reseed_policy, config.failover_timeout_seconds) == expected
        assert config.member_timeout == 90
        assert stage.model.settings.needs_proof == (expected[0] == "proven")
        stage.stored = codec.decode(codec.encode(stage.stored))


def test_applied_settings_are_stored_without_the_defaults():
    record = evolve(healthy().stored, config=ClusterConfig(member_timeout=90.0))
    assert json.loads(codec.encode(record))["config"] == {"member_timeout": 90.0}
    assert codec.decode(codec.encode(record)) == record
