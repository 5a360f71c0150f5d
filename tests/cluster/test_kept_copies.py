"""Data about which the scheduler knows too little is kept, even beside a quorum."""

import pytest
from attrs import evolve

from etcdmesos.cluster.safety import acts, gate
from etcdmesos.cluster.state.commands import Launch
from etcdmesos.cluster.state.record import Leftover
from etcdmesos.protocol.seed_note import LOST_CLUSTER_VARIABLE
from tests.cluster import make
from tests.cluster.setups import stage_after
from tests.cluster.story_files import opening_directives

FORMER_MEMBER = make.member(9, "z")


@pytest.mark.parametrize(
    ("listed_names", "cluster_id", "dropped"),
    [
        (["etcd-8"], "c1", True),
        (["etcd-9"], "c1", False),
        ([""], "c1", False),
        (None, "c1", False),
        (["etcd-9"], "c0", True),
    ],
    ids=["not listed", "listed", "unnamed entry", "list unread", "another cluster"],
)
def test_a_former_members_data_stays_while_etcd_may_list_it(
    listed_names: list[str] | None, cluster_id: str, dropped: bool
) -> None:
    """The data of etcd-9 has no lost writes, but a rebuilt record may have missed that voter."""
    stage = stage_after("given healthy")
    membership = stage.model.membership
    listing = None
    if listed_names is not None:
        entries = (make.listed(FORMER_MEMBER, name=name) for name in listed_names)
        listing = make.listing(*membership.member_list.members, *entries)
    model = evolve(stage.model, membership=evolve(membership, member_list=listing))
    leftover = Leftover(
        member=FORMER_MEMBER,
        cluster_id=cluster_id,
        generation=1,
        shared_revision=5,
        revision=5,
        since=0,
        keep_until=0,
    )
    assert gate.allows(model, acts.DropLeftover(leftover), stage.now) is dropped


@pytest.mark.parametrize(("report", "destroyed"), [("unreachable etcd-3", True), ("tick 1", False)])
def test_a_removed_members_volume_stays_if_the_master_never_reported_its_task(
    report: str, destroyed: bool
) -> None:
    """The master fails over while etcd-3 is silent, and the scheduler then removes that member."""
    stage = stage_after(f"""\
        given healthy role=etcd volume=512 member_timeout=20
        running etcd-1 etcd-2 etcd-3 sandbox=/1
        etcd etcd-1 etcd-2
        disconnected
        tick 2
        subscribed fw-1
        running etcd-1 etcd-2 reconciled
        {report}
        tick 50
        outcome done remove
        tick 2""")
    (volume,) = stage.model.record.former_volumes
    assert gate.allows(stage.model, acts.DestroyVolume(volume), stage.now) is destroyed


def test_the_task_of_a_removed_member_is_asked_for_its_data_once_the_quorum_is_lost() -> None:
    """The first kill has had no effect, and that task may now have the last copy."""
    stage = stage_after("given healthy")
    task = stage.model.record.member("etcd-3").tasks[-1]
    assert "kill etcd-3-1" in stage.play("resize 2\ntick 1\noutcome done remove")
    assert gate.allows(stage.model, acts.StopTask.of(task), stage.now)
    stage.play("etcd\nfailed etcd-1 etcd-2\ntick 1")
    assert not gate.allows(stage.model, acts.StopTask.of(task), stage.now)


def test_a_former_members_data_stays_until_a_write_is_committed_after_its_report() -> None:
    """Probes stay valid for some seconds, in which the reseeded cluster may have died."""
    stage = stage_after(opening_directives("former_members_need_consent", 1), "tick 0.3")
    etcd, stage.etcd = stage.etcd, None  # no probe gets a response
    stage.play("running etcd-2\nreport etcd-2 held commit=10 snapshot=10\ntick 0.1")
    assert stage.model.record.leftover("etcd-2") is not None
    stage.etcd = etcd
    stage.play("etcd etcd-1 revision=1000000200\ntick 1")
    assert stage.model.record.leftover("etcd-2") is None


def test_the_first_member_of_a_restore_learns_which_cluster_was_lost() -> None:
    """Its executor notes that on the disk, so that a rebuilt record prefers the restored data."""
    stage = stage_after("""\
        given healthy backups=yes
        etcd
        failed etcd-1 etcd-2 etcd-3
        tick 8
        restore
        tick 0.1
        checked 0 9
        tick 2
        offers d""")
    first, *_, last = (c for c in stage.issued_commands if isinstance(c, Launch))
    assert LOST_CLUSTER_VARIABLE not in dict(first.tasks[0].environment)
    assert dict(last.tasks[0].environment)[LOST_CLUSTER_VARIABLE] == "c1"


def test_a_task_on_kept_data_is_launched_again_if_a_new_master_has_lost_its_launch() -> None:
    stage = stage_after(opening_directives("leftover_after_a_partition", 1))
    assert "launch etcd-2-2" in stage.play("offers b:id=b2\ntick 1")
    stage.play("staging etcd-2-2 reconciled\ndisconnected\ntick 5\nsubscribed fw-1\nrecord stored")
    live = " ".join(member.name for member in stage.stored.members)
    assert "reconcile etcd-2-2" in stage.play(f"running {live} reconciled\ntick 20")
    assert "launch etcd-2-3" in stage.play("gone etcd-2-2 reconciled\noffers b:id=b2\ntick 1")
