"""The list of schedulers, and the events about them."""

import pytest
from attrs import evolve

from etcdmesos.cluster.state.contender import Contender
from etcdmesos.cluster.status.schedulers import scheduler_history, scheduler_list
from etcdmesos.config.scheduler import SchedulerConfig
from etcdmesos.config.shared_settings import shared_settings
from tests.cluster import make
from tests.cluster.stage import Stage
from tests.cluster.stage_history import StageWithHistory


def entries_after(stage, directive):
    before = stage.model
    stage.play(directive)
    return [(entry.text, entry.warning) for entry in scheduler_history(before, stage.model)]


def test_a_warning_is_logged_only_when_the_last_standby_scheduler_is_known_to_be_gone():
    """`schedulers` lists the running schedulers, and the first one is active.

    An empty list says nothing about them.  An entry is (text, is a warning).
    """
    stage = Stage()
    stage.play("given healthy\nschedulers a b c")
    assert entries_after(stage, "schedulers") == entries_after(stage, "schedulers a b c") == []
    assert [warning for _, warning in entries_after(stage, "schedulers a b")] == [False]
    assert entries_after(stage, "schedulers a") == [
        ("the only standby has stopped: b, process 1, admin a:1", True)
    ]


@pytest.mark.parametrize(
    ("flags", "warning"),
    [("size=3", "backups_stopped"), ("backups=yes member_timeout=90", "settings_differ")],
)
def test_a_scheduler_with_other_flags_than_the_cluster_warns_only_once(flags, warning):
    """It does so when it first loads the record."""
    stage = StageWithHistory()
    stage.play(f"given healthy backups=yes\nstart {flags}")
    stage.play("record stored\nsubscribed fw-1\ntick 5")
    events = (entry.event for entry in stage.events.since(None)[0])
    assert [event.warning for event in events if event.reason == warning] == [True]


def published_contender(**fields):
    settings = shared_settings(SchedulerConfig(**{"master": "m:1", **fields}), make.settings())
    return Contender(host="h", pid=1, admin="h:1", settings=settings).to_bytes()


def test_the_scheduler_list_shows_which_flags_differ_on_a_standby():
    """Flags that belong to one machine, such as ports and paths, do not count as differences.

    The ZooKeeper password is not published.
    """
    active = published_contender(admin_token_file="/a", backup_private_key_file="/key")
    zookeeper = "zk://user:hunter2@zk:2181/path"
    standby = published_contender(
        master=zookeeper,
        zk_framework_persist=zookeeper,
        admin_port=1,
        admin_token_file="/b",
        auto_reseed=False,
    )
    assert b"hunter2" not in standby
    schedulers = tuple(map(Contender.from_bytes, (active, standby)))
    rows = scheduler_list(evolve(make.CONTROLLER.start(make.settings()), schedulers=schedulers))
    assert [[item["text"] for item in row["differences"]] for row in rows] == [
        [],
        ["has -auto-reseed=false (active: true)", "lacks -backup-private-key-file"],
    ]


def test_the_list_omits_a_standbys_flags_that_the_record_makes_irrelevant():
    stage = Stage()
    stage.play("given healthy")
    standby = published_contender(cluster_size=1, auto_reseed=False)
    schedulers = tuple(map(Contender.from_bytes, (published_contender(), standby)))
    rows = scheduler_list(evolve(stage.model, schedulers=schedulers))
    assert [row["differences"] for row in rows] == [[], []]
