"""For how long members keep history: what etcd is told, and by which scheduler's word."""

from __future__ import annotations

from attrs import evolve

from etcdmesos.cluster.state.codec import encode
from etcdmesos.cluster.state.commands import Launch
from etcdmesos.protocol.member_spec import MemberSpec
from tests.cluster.stage import Stage

HOUR = ("--auto-compaction-mode=periodic", "--auto-compaction-retention=1h")
HALF = (HOUR[0], "--auto-compaction-retention=30m")
REPLACES_ETCD_3 = """\
failed etcd-3
etcd etcd-1 etcd-2
tick 5
outcome done remove
tick 5
offers d
outcome done add
tick 5"""


def options(stage: Stage) -> list[tuple[str, ...]]:
    """Those that each etcd launched so far is started with."""
    launches = [asked for asked in stage.asked if isinstance(asked, Launch)]
    tasks = [task for launch in launches for task in launch.tasks]
    return [MemberSpec.from_json(task.data).options for task in tasks]


def healthy(*flags: str) -> Stage:
    stage = Stage()
    stage.play(" ".join(("given healthy", *flags)))
    return stage


def started_again(stage: Stage, *flags: str) -> Stage:
    """By another scheduler, with the record as it is."""
    names = "etcd-1 etcd-2 etcd-3"
    stage.play(f"start size=3 {' '.join(flags)}\nrecord stored\nsubscribed fw-1\nrunning {names}")
    stage.play("tick 5")
    assert stage.model is not None
    assert stage.model.phase == "healthy"
    return stage


def test_members_of_a_new_cluster_keep_an_hour():
    """Also those that come later."""
    stage = healthy()
    stage.play(REPLACES_ETCD_3)
    assert options(stage) == [HOUR] * 4


def test_a_cluster_on_record_keeps_its_history_until_it_is_told():
    """It was begun by a scheduler that knew nothing of this."""
    stage = healthy('auto_compaction="\\"0\\""')
    assert stage.stored is not None
    assert b'"auto_compaction": "0"' in encode(stage.stored)
    stage.stored = evolve(stage.stored, auto_compaction="")
    started_again(stage).play(REPLACES_ETCD_3)
    assert options(stage) == [()] * 4


def test_the_flag_counts_for_whoever_takes_over():
    """Given once, it is on record."""
    stage = started_again(healthy(), 'auto_compaction="\\"30m\\""')
    started_again(stage).play(REPLACES_ETCD_3)
    assert options(stage) == [*[HOUR] * 3, HALF]


def test_ones_own_options_come_last():
    """So that they would count, whatever ours are."""
    stage = healthy("etcd_options='[\"--snapshot-count=7\"]'")
    assert options(stage) == [(*HOUR, "--snapshot-count=7")] * 3
