"""The list of schedulers, and the events about them."""

import pytest
from attrs import evolve

from etcdmesos.cluster.state.contender import Contender
from etcdmesos.cluster.status.schedulers import scheduler_history, scheduler_list
from etcdmesos.config.scheduler import SchedulerConfig
from etcdmesos.config.shared_settings import shared_settings
from tests.cluster import make
from tests.cluster.stage import Stage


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


def test_a_scheduler_started_without_the_previous_backup_flags_warns_only_once():
    """The second scheduler has no backup target, and warns when it first loads the record."""
    stage = Stage()
    stage.play("given healthy backups=yes\nstart size=3")
    [(text, warning)] = entries_after(stage, "record stored")
    assert (text.startswith("backups have stopped"), warning) == (True, True)
    assert entries_after(stage, "subscribed fw-1") == entries_after(stage, "tick 5") == []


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


@pytest.mark.parametrize(
    ("growth", "shrinks"), [("start size=5\nrecord stored", True), ("resize 5", False)]
)
def test_the_list_warns_of_a_standby_whose_old_size_would_apply_after_a_full_stop(growth, shrinks):
    """The cluster grows from 3 to 5, by flag or by request, and a standby has -cluster-size=3.

    If that standby starts first, it undoes a resize by flag, but not one by request.
    """
    stage = Stage()
    stage.play(f"given healthy\n{growth}")
    schedulers = tuple(
        Contender.from_bytes(published_contender(cluster_size=size)) for size in (5, 3)
    )
    _, standby = scheduler_list(evolve(stage.model, schedulers=schedulers))
    assert ("resizes the cluster" in standby["differences"][0]["text"]) == shrinks
    stage.play("start size=3\nrecord stored")
    assert stage.stored.target_size == (3 if shrinks else 5)
