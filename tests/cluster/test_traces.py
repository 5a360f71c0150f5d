"""A scheduler without its record, beside the tasks, volumes or notes of an earlier cluster."""

from __future__ import annotations

import pytest
from attrs import evolve

from etcdmesos.backups.manifest import origin_of
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.status.why import why
from etcdmesos.mesos.resources import Claim, Resource, as_reserved, as_volume
from tests.cluster import make
from tests.cluster.test_earlier_clusters import RECONNECT, launches, staged, uses_flag

EARLIER = origin_of("fw-0")
GIVE_UP = f"'start_empty=[\"{EARLIER}\"]'"


def status(stage):
    return why(stage.model, stage.now)


def show_state(stage, state):
    stage.feed(e.MasterStateRead(state=state, subscription=stage.model.mesos.subscription_number))


def volume(stage):
    claim = Claim(framework_id="fw-0", cluster="c", member="etcd-1")
    (disk,) = as_reserved([Resource(name="disk", amount=64, tags={})], claim, "etcd", "")
    agent = evolve(make.offer("z"), resources=(as_volume(disk, claim, ""),))
    show_state(stage, evolve(make.master_state(others={"fw-1": ()}), idle_volumes=(agent,)))


def completed_task(stage):
    stage.play("state fw-0=-etcd-1-1")


def unacknowledged_exit(stage):
    state = make.master_state(others={"fw-1": (), "fw-0": ("-etcd-1-1",)})
    frameworks = tuple(listed.with_tasks(listed.completed) for listed in state.frameworks)
    show_state(stage, evolve(state, frameworks=frameworks))


def note(stage, origin=EARLIER):
    stage.feed(e.EndingsRead(origins=frozenset(), served=frozenset({origin})))


@pytest.mark.parametrize("trace", [volume, completed_task, unacknowledged_exit, note])
def test_a_trace_blocks_an_empty_start_until_the_operator_gives_the_cluster_up(trace):
    stage = staged()
    trace(stage)
    stage.play("state\noutcome failed backed\ntick 1000")  # Mesos no longer shows it
    assert not launches(stage)
    assert "-rebuild-record" in status(stage)
    assert f"-start-empty={EARLIER}" in status(stage)
    stage.play(f"start {GIVE_UP}\n{RECONNECT}")
    trace(stage)
    assert launches(stage)
    assert not stage.stored.earlier_origins


@pytest.mark.parametrize("trace", [volume, completed_task, note])
def test_the_status_advises_a_rebuild_although_an_agent_is_missing(trace):
    stage = staged("given connected")
    trace(stage)
    show_state(stage, evolve(stage.model.mesos.master_state, outstanding_agents=1))
    assert "-rebuild-record" in status(stage)
    stage.play(f"start {GIVE_UP}\n{RECONNECT} outstanding=1")
    assert not launches(stage)


def test_a_rebuild_with_too_small_a_size_keeps_all_members_also_after_a_restart():
    stage = staged("given healthy\nwiped\nstart size=1 run_mode=rebuild\nrecord none")
    stage.play("state fw-1=etcd-1-1,etcd-2-1,etcd-3-1\ntick 1")
    assert (len(stage.stored.members), stage.stored.target_size) == (3, 3)
    stage.play("start size=1\nrecord stored")
    assert stage.stored.target_size == 3


def test_the_next_scheduler_knows_of_volumes_whose_agents_have_gone_away():
    stage = staged("given connected")
    volume(stage)
    stage.play(f"start\n{RECONNECT}")
    assert not launches(stage)


def test_a_framework_that_never_had_a_task_blocks_nothing():
    assert launches(staged("given connected\nstate fw-0="))


@pytest.mark.parametrize("flag", ["restore-from=latest", "adopt=http://old:2379"])
def test_restoring_and_adopting_wait_beside_the_volumes_of_a_forgotten_cluster(flag):
    stage = staged(f"given looking backups=yes {flag}")
    stage.feed(e.EndingsRead(origins=frozenset({EARLIER})))
    volume(stage)
    stage.play("catalogue\ntick 1000")
    assert not uses_flag(stage)
    assert f"-start-empty={EARLIER}" in status(stage)
    stage.play(f"start backups=yes {flag} {GIVE_UP}\n{RECONNECT}")
    volume(stage)
    stage.play("catalogue")
    assert uses_flag(stage)


def test_a_rebuild_replaces_a_restore_that_returning_volumes_have_blocked():
    stage = staged("given connected backups=yes restore-from=latest\ntick 1\nchecked 100\ntick 1")
    volume(stage)
    assert not launches(stage)
    assert "-rebuild-record" in status(stage)
    stage.play("start run_mode=rebuild\nrecord stored")
    volume(stage)
    assert stage.stored.leftover("etcd-1")


@pytest.mark.parametrize("noted", [True, False])
def test_a_note_keeps_the_members_of_a_record_from_before_they_served(noted):
    stage = staged(f"given connected\noffers a b c\nstart\n{RECONNECT}")
    if noted:
        note(stage, origin_of("fw-1"))
    stage.play("gone etcd-1 etcd-2 etcd-3\ntick 60")
    assert stage.stored.served == noted


REMOVED = "framework-refused Framework has been removed\ntick 5"


def test_a_rebuild_restarts_the_members_of_a_removed_framework_on_their_volumes():
    flags = "role=etcd volume=512"
    stage = staged(f"given healthy {flags}\netcd\nstart {flags} run_mode=rebuild\nrecord stored")
    stage.play(f"{REMOVED}\nstate\nsubscribed fw-2\ngone etcd-1 etcd-2 etcd-3\nstate\ntick 11")
    assert "launch etcd-1-2" in stage.play("offers a:volume=etcd-1")
    assert stage.stored.framework_id == "fw-2"
    assert stage.stored.claim_of("etcd-1").volume_id == "etcd-1.fw-1"


def test_a_removed_framework_is_not_replaced_beside_a_running_cluster():
    stage = staged(f"given healthy\nstart run_mode=rebuild\nrecord stored\n{REMOVED}")
    assert "subscribe" not in stage.play("state fw-2=etcd-1-1\ntick 60")
    assert "delete this record" in status(stage)


def test_the_rebuild_flag_does_not_undo_a_later_teardown():
    stage = staged(f"given healthy\nstart run_mode=rebuild\n{RECONNECT}\n{REMOVED}")
    assert "has removed framework fw-1" in status(stage)
