"""A scheduler without its record, beside the tasks, volumes or notes of an earlier cluster."""

import pytest
from attrs import evolve

from etcdmesos.backups.manifest import origin_of
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.status.why import why
from etcdmesos.mesos.resources import Claim, Resource, as_reserved, as_volume, with_mount_point
from tests.cluster import make
from tests.cluster.earlier_cluster import (
    READING_BACKUPS,
    RECONNECT,
    acts_on_origin_flag,
    bootstraps_on_offers,
)
from tests.cluster.setups import REBUILD_BESIDE_QUORUM, stage_after

EARLIER_ORIGIN = origin_of("fw-0")
START_EMPTY = f"'start_empty=[\"{EARLIER_ORIGIN}\"]'"


def status_line(stage):
    return why(stage.model, stage.now)


def deliver_master_state(stage, state):
    stage.feed(e.MasterStateRead(state=state, subscription=stage.model.mesos.subscription_number))


def list_earlier_volume(stage):
    claim = Claim(framework_id="fw-0", cluster="c", member="etcd-1")
    (disk,) = as_reserved([Resource(name="disk", amount=64, tags={})], claim, "etcd", "")
    agent = evolve(make.offer("z"), resources=(as_volume(disk, claim, ""),))
    deliver_master_state(
        stage, evolve(make.master_state(others={"fw-1": ()}), idle_volumes=(agent,))
    )


def list_static_volume(stage, cluster="c", **changes):
    """List a volume of fw-0 on a static reservation.  Earlier versions named no `cluster`."""
    claim = Claim(framework_id="fw-0", cluster=cluster, member="etcd-1")
    volume = as_volume(Resource(name="disk", amount=64, tags={"role": "etcd"}), claim, "")
    agent = evolve(make.offer("z"), resources=(volume if cluster else with_mount_point(volume),))
    state = make.master_state(others={"fw-1": ()})
    deliver_master_state(stage, evolve(state, idle_volumes=(agent,), **changes))


def list_nameless_volume_of_removed_framework(stage):
    list_static_volume(stage, "", related_frameworks=frozenset({"fw-0"}))


def list_completed_task(stage):
    stage.play("state fw-0=-etcd-1-1")


def list_unacknowledged_exit(stage):
    state = make.master_state(others={"fw-1": (), "fw-0": ("-etcd-1-1",)})
    frameworks = tuple(listed.with_tasks(listed.completed) for listed in state.frameworks)
    deliver_master_state(stage, evolve(state, frameworks=frameworks))


def list_served_note(stage, origin=EARLIER_ORIGIN):
    """Deliver the store's note that the cluster `origin` has served clients."""
    stage.feed(e.EndingsRead(origins=frozenset(), served=frozenset({origin})))


@pytest.mark.parametrize(
    "list_trace",
    [
        list_earlier_volume,
        list_static_volume,
        list_nameless_volume_of_removed_framework,
        list_completed_task,
        list_unacknowledged_exit,
        list_served_note,
    ],
)
def test_a_trace_blocks_an_empty_start_until_the_operator_gives_the_cluster_up(list_trace):
    """A scheduler without a record sees a volume, a task or a note of an earlier cluster.

    The block outlasts that trace, and ends only with -start-empty for that cluster's origin.
    """
    stage = stage_after(READING_BACKUPS)
    list_trace(stage)
    stage.play("state\noutcome failed backed\ntick 1000")  # Mesos no longer shows it
    assert not bootstraps_on_offers(stage)
    assert "etcd-mesos-ctl rebuild" in status_line(stage)
    assert f"-start-empty={EARLIER_ORIGIN}" in status_line(stage)
    stage.play(f"start {START_EMPTY}\n{RECONNECT}")
    list_trace(stage)
    assert bootstraps_on_offers(stage)
    assert not stage.stored.earlier_origins


@pytest.mark.parametrize("list_trace", [list_earlier_volume, list_completed_task, list_served_note])
def test_the_status_advises_a_rebuild_although_an_agent_is_missing(list_trace):
    """A new scheduler sees a trace of an earlier cluster, and the master waits for an agent.

    -start-empty overrides the trace, but not the wait for that agent.
    """
    stage = stage_after("given connected")
    list_trace(stage)
    deliver_master_state(stage, evolve(stage.model.mesos.master_state, outstanding_agents=1))
    assert "etcd-mesos-ctl rebuild" in status_line(stage)
    stage.play(f"start {START_EMPTY}\n{RECONNECT} outstanding=1")
    assert not bootstraps_on_offers(stage)


def test_a_rebuild_with_too_small_a_size_keeps_all_members_also_after_a_restart():
    """The record of three members is deleted (`wiped`), and rebuilt with -cluster-size=1."""
    stage = stage_after("""\
        given healthy
        wiped
        start size=1
        record none
        rebuild""")
    stage.play(REBUILD_BESIDE_QUORUM)
    assert (len(stage.stored.members), stage.stored.target_size) == (3, 3)
    stage.play("start size=1\nrecord stored")
    assert stage.stored.target_size == 3


def test_the_next_scheduler_knows_of_volumes_whose_agents_have_gone_away():
    """Only the first of two schedulers sees an earlier cluster's volume in the master's state."""
    stage = stage_after("given connected")
    list_earlier_volume(stage)
    stage.play(f"start\n{RECONNECT}")
    assert not bootstraps_on_offers(stage)


def test_a_framework_that_never_had_a_task_blocks_nothing():
    """`state fw-0=` lists an earlier framework with this cluster's name, and no tasks."""
    assert bootstraps_on_offers(stage_after("given connected\nstate fw-0="))


@pytest.mark.parametrize("flag", ["restore-from=latest", "adopt=http://old:2379"])
def test_restoring_and_adopting_wait_beside_the_volumes_of_a_forgotten_cluster(flag):
    """The store notes that the earlier cluster has ended, but its volume is still on an agent.

    The flag takes effect only together with -start-empty for that cluster.
    """
    stage = stage_after(f"given looking backups=yes {flag}")
    stage.feed(e.EndingsRead(origins=frozenset({EARLIER_ORIGIN})))
    list_earlier_volume(stage)
    stage.play("catalogue\ntick 1000")
    assert not acts_on_origin_flag(stage)
    assert f"-start-empty={EARLIER_ORIGIN}" in status_line(stage)
    stage.play(f"start backups=yes {flag} {START_EMPTY}\n{RECONNECT}")
    list_earlier_volume(stage)
    stage.play("catalogue")
    assert acts_on_origin_flag(stage)


def test_a_rebuild_replaces_a_restore_that_returning_volumes_have_blocked():
    """-restore-from has checked its backup when an earlier cluster's volume appears.

    With `rebuild`, the volume's member is recorded as a former member (leftover) instead.
    """
    stage = stage_after("""\
        given connected backups=yes restore-from=latest
        tick 1
        checked 100
        tick 1""")
    list_earlier_volume(stage)
    assert not bootstraps_on_offers(stage)
    assert "etcd-mesos-ctl rebuild" in status_line(stage)
    stage.play("rebuild")
    list_earlier_volume(stage)
    assert stage.stored.leftover("etcd-1")


@pytest.mark.parametrize("noted", [True, False])
def test_a_note_keeps_the_members_of_a_record_from_before_they_served(noted):
    """The record says that the members were only launched, and then all their tasks are gone.

    Only the store's separate note shows that this cluster has served.
    """
    stage = stage_after(f"""\
        given connected
        offers a b c
        start
        {RECONNECT}""")
    if noted:
        list_served_note(stage, origin_of("fw-1"))
    stage.play("gone etcd-1 etcd-2 etcd-3\ntick 60")
    assert stage.stored.served == noted


FRAMEWORK_REMOVED = "framework-refused Framework has been removed\ntick 5"


def test_a_rebuild_restarts_the_members_of_a_removed_framework_on_their_volumes():
    """Mesos has removed the framework fw-1, and `rebuild` registers fw-2.

    The scheduler restarts etcd-1 when agent a offers the volume that fw-1 created.
    """
    flags = "role=etcd volume=512"
    # A bare `etcd` means that no member responds to probes.
    stage = stage_after(f"""\
        given healthy {flags}
        etcd
        start {flags}
        record stored""")
    stage.play(f"""\
        {FRAMEWORK_REMOVED}
        rebuild
        tick 15
        state
        subscribed fw-2
        gone etcd-1 etcd-2 etcd-3
        state
        tick 11""")
    assert "launch etcd-1-2" in stage.play("offers a:volume=etcd-1")
    assert stage.stored.framework_id == "fw-2"
    assert stage.stored.claim_of("etcd-1").volume_id == "etcd-1.fw-1"


def test_a_removed_framework_is_not_replaced_beside_a_running_cluster():
    """Mesos has removed the recorded framework, and fw-2, with the same name, runs a task."""
    stage = stage_after(f"""\
        given healthy
        start
        record stored
        {FRAMEWORK_REMOVED}
        rebuild
        tick 15""")
    assert "subscribe" not in stage.play("state fw-2=etcd-1-1\ntick 60")
    assert "etcd-mesos-ctl rebuild" in status_line(stage)
    assert "put the record aside" in stage.play("record stored\nrebuild")


def test_a_rebuild_does_not_undo_a_later_teardown():
    """`rebuild` has registered fw-2, and then Mesos removes that framework too."""
    stage = stage_after(f"given healthy\nstart\nrecord stored\n{FRAMEWORK_REMOVED}")
    stage.play("rebuild\ntick 15\nstate\nsubscribed fw-2\nstate")
    assert "subscribe as" not in stage.play(f"{FRAMEWORK_REMOVED}\ntick 60")
    assert "has removed framework fw-2" in status_line(stage)


REBUILDING = "given healthy\nwiped\nstart role=etcd\nrecord none\nrebuild"


@pytest.mark.parametrize(
    "neighbour",
    [{"cluster": "other"}, {"cluster": "", "unrelated_frameworks": frozenset({"fw-0"})}],
)
def test_a_neighbours_static_volume_neither_blocks_a_start_nor_is_rebuilt_from(neighbour):
    stage = stage_after("given connected")
    list_static_volume(stage, **neighbour)
    assert bootstraps_on_offers(stage)
    stage = stage_after(REBUILDING)
    list_static_volume(stage, **neighbour)
    assert "no sandbox or volume" in status_line(stage)


def test_a_volume_of_an_unknown_cluster_blocks_a_start_until_the_operator_decides():
    stage = stage_after("given connected")
    list_static_volume(stage, "")
    assert not bootstraps_on_offers(stage)
    assert "cannot tell whether the volumes of framework fw-0" in status_line(stage)
    assert f"-start-empty={EARLIER_ORIGIN}" in status_line(stage)
    stage.play(f"start {START_EMPTY}\n{RECONNECT}")
    list_static_volume(stage, "")
    assert bootstraps_on_offers(stage)


def test_a_rebuild_uses_a_nameless_volume_only_with_proof_that_it_is_the_clusters():
    stage = stage_after(REBUILDING)
    list_static_volume(stage, "")
    assert "cannot tell whether the volumes of framework fw-0" in status_line(stage)
    assert not stage.stored.leftovers
    list_served_note(stage)
    assert [copy.name for copy in stage.model.record.leftovers] == ["etcd-1"]


@pytest.mark.parametrize(("settings", "starts"), [("role=etcd volume=512", False), ("", True)])
def test_hidden_reservations_delay_only_a_cluster_with_volumes(settings, starts):
    stage = stage_after(f"given connected {settings}")
    visible = stage.model.mesos.master_state
    deliver_master_state(stage, evolve(visible, may_hide_volumes=True))
    assert ("view_roles" in status_line(stage)) != starts
    assert bootstraps_on_offers(stage) == starts


@pytest.mark.parametrize(
    ("hidden", "acl"), [("may_hide_volumes", "view_roles"), ("hides_tasks", "view_tasks")]
)
def test_a_rebuild_that_finds_nothing_names_the_acl_that_may_hide_the_data(hidden, acl):
    stage = stage_after(REBUILDING)
    deliver_master_state(stage, evolve(make.master_state(), **{hidden: True}))
    assert "cannot tell" in status_line(stage)
    assert acl in status_line(stage)


def test_a_rebuild_without_a_quorum_waits_while_newer_volumes_may_be_hidden():
    stage = stage_after(REBUILDING)
    list_static_volume(stage)
    stage.play("subscribed fw-0")
    list_static_volume(stage, may_hide_volumes=True)
    assert "view_roles" in status_line(stage)
