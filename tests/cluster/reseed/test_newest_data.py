"""Which data a reseed or a rollback keeps, if the raft logs, the change log and backups differ."""

import pytest
from attrs import evolve

from etcdmesos.backups.suspect import SuspectLog
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state.events import ExecutorSaid
from etcdmesos.etcd.raft_log import Tail
from etcdmesos.protocol.orders import ExecutorState, encode
from etcdmesos.statemachine.step import TimerFired
from tests.cluster import backed_up
from tests.cluster.setups import HELD_SURVIVOR, stage_after

BACKUP_TERM = backed_up.manifest("").term


def report_tail(stage, name, last_term, term):
    """Report a stopped member that has committed revision 100, and whose log goes on to 105."""
    stage.play(f"report {name} holding commit=10 snapshot=15")
    report = stage.model.task_view(f"{name}-1").recovery_report
    tail = Tail(after_index=10, after_revision=100, term=last_term)
    report = evolve(
        report,
        standing=ExecutorState.HELD,
        term=term,
        last_term=last_term,
        last_index=15,
        snapshot=evolve(report.snapshot, tail=tail),
    )
    stage.feed(ExecutorSaid(agent_id="a", executor_id=report.task_id, data=encode(report)))
    stage.play("tick 0.01")


def survivor_with_tail(*opening, term=BACKUP_TERM):
    stage = stage_after(*opening, *HELD_SURVIVOR[:-1])
    report_tail(stage, "etcd-3", term, term)
    return stage


def test_the_change_log_is_applied_over_a_survivors_uncommitted_writes():
    """The only survivor has committed revision 100, and has uncommitted writes up to 105.

    The scheduler has the change log up to 103 in memory, and sends the survivor what follows 100.
    """
    stage = survivor_with_tail(
        "given healthy backups=yes change_log=10", "catalogue 60@50", "followed 103"
    )
    stage.play("found memory 103\ntick 0.01")
    published = [
        (command.after, command.last)
        for command in stage.issued_commands
        if isinstance(command, c.PublishChanges)
    ]
    assert published == [(100, 103)]


def test_a_backup_from_a_later_term_is_preferred_to_a_survivors_uncommitted_writes():
    """The survivor's writes from 101 to 105 are uncommitted, and from an older term.

    The later leader may have given the same revisions to other writes.  So the survivor fetches the
    backup at revision 103 (`60@103`, 60 s old), which becomes the seed.
    """
    stage = survivor_with_tail(
        "given healthy backups=yes", "catalogue 60@103", term=BACKUP_TERM - 1
    )
    assert stage.model.record.reseed.seed_snapshot is None
    stage.play("""\
        checked 60 103
        tick 0.01
        lent
        fetched etcd-3
        tick 0.01""")
    assert stage.model.record.reseed.seed_snapshot.revision == 103


def test_uncommitted_writes_become_part_of_the_seed_but_not_of_the_old_clusters_backups():
    """The only survivor has uncommitted writes up to revision 105, and the backup has 103.

    The seed gets all these writes, but the scheduler prepares no upload of its snapshot.
    """
    stage = survivor_with_tail("given healthy backups=yes", "catalogue 60@103")
    assert stage.model.record.reseed.seed_snapshot.revision == 105
    assert not any(isinstance(command, c.PrepareUpload) for command in stage.issued_commands)


def test_a_snapshot_is_extended_again_if_the_target_has_more_of_the_change_log():
    """Quorum is lost, and the only survivor, etcd-3, is stopped with a snapshot at revision 100.

    The change log reaches 120 in the scheduler's memory, and 130 at the backup target.  The
    executor extends its snapshot from each place in turn.
    """
    stage = stage_after(
        "given healthy backups=yes change_log=10", "catalogue 60@50", *HELD_SURVIVOR, "tick 0.01"
    )
    for place, revision in (("memory", 120), ("target", 130)):
        stage.play(f"found {place} {revision}\ntick 0.01")
        assert stage.model.under_way(c.PublishChanges)
        stage.play(f"changes-published\nextended etcd-3 {revision}\ntick 0.01")
    assert stage.model.record.reseed.seed_snapshot.revision == 130


@pytest.mark.parametrize(("revision", "uses_backup"), [(129, False), (130, True)])
def test_a_backup_that_may_have_newer_users_is_used_only_if_it_loses_no_write(
    revision, uses_backup
):
    """The change log extends the survivor's snapshot to revision 130, but cannot replay users.

    The backup at revision 120 may have newer users.  The reseed restores that backup only if its
    stored log also reaches 130 (`rebuilt`).
    """
    stage = stage_after(
        "given healthy backups=yes change_log=10",
        "catalogue 60@120",
        "followed 130",
        *HELD_SURVIVOR,
        "tick 0.01",
        "found memory 130",
        "tick 0.01",
        "changes-published",
        "extended etcd-3 130",
        "tick 0.01",
        f"rebuilt {revision}",
    )
    assert (stage.model.record.reseed.restore_point is not None) is uses_backup


def rolling_back():
    """Return a stage whose rollback has taken its first undo backup, and is stopping etcd.

    The stored change log ends at revision 100.
    """
    return stage_after(
        "given-logged",
        "etcd etcd-1 etcd-2 etcd-3 revision=100\ntick 12",
        """\
        set-back 60
        tick 1
        checked 60
        prepared
        tick 1""",
        "backed-up\ntick 2",
    )


@pytest.mark.parametrize(("term", "only_by_name"), [(2, False), (4, True)])
def test_an_undo_backup_counts_as_the_newest_only_if_raft_cannot_replace_its_writes(
    term, only_by_name
):
    """A rollback backs up the stopped members, two of which have uncommitted writes from term 2.

    If they are already in a later `term`, raft could still replace those writes.  The backup is
    then marked as `leftover`, which means that it is restored only by name.
    """
    stage = rolling_back()
    stage.play("report etcd-1 held commit=10")
    for name in ("etcd-2", "etcd-3"):
        report_tail(stage, name, last_term=2, term=term)
    stage.play("backed-up 105")
    manifest = stage.stored_backups[0]
    assert (manifest.revision, manifest.leftover) == (105, only_by_name)


@pytest.mark.parametrize("suspect", [False, True])
def test_the_undo_of_a_rollback_does_not_rely_on_a_suspect_change_log(suspect):
    """A rollback has taken an undo backup, and then all members stop at revision 100.

    The stored change log also reaches 100.  Only if that log is marked as suspect does the rollback
    start, and wait for, a second backup.
    """
    stage = rolling_back()
    if suspect:
        logs = (SuspectLog(cluster_id="c1", after=50, since=backed_up.READ_AT),)
        stage.model = evolve(stage.model, record=evolve(stage.model.record, suspect_logs=logs))
    for name in ("etcd-1", "etcd-2", "etcd-3"):
        stage.play(f"report {name} held commit=10 snapshot=10\ntick 0.01")
    assert stage.model.record.reseed.undo_pending is suspect
    assert (stage.model.backups.run is not None) is suspect


def holds_sent(stage):
    return {task.removesuffix("-1") for task in stage.model.reseed_view.sent_commands}


def report_leader(stage, **changes):
    """Answer a probe of etcd-1, the leader."""
    health = evolve(stage.model.member_view("etcd-1").latest, **changes)
    views = stage.model.member_views
    view = evolve(views["etcd-1"], latest=health)
    stage.model = evolve(stage.model, member_views={**views, "etcd-1": view})
    stage.feed(TimerFired())


@pytest.mark.parametrize(
    ("later_term", "leader", "is_proven"),
    [
        (0, {"leader": ""}, True),
        (0, {}, False),
        (0, {"leader": "", "applied_index": 0}, False),
        (0, {"leader": "", "revision": 101}, False),
        (1, {"leader": ""}, False),
    ],
    ids=["stepped down", "still leads", "still applies", "ahead of the log", "later term"],
)
def test_the_change_log_completes_an_undo_only_if_no_later_write_is_possible(
    later_term, leader, is_proven
):
    stage = rolling_back()
    assert holds_sent(stage) == {"etcd-2", "etcd-3"}
    term = stage.model.reseed_view.last_term + later_term
    for name in ("etcd-2", "etcd-3"):
        report_tail(stage, name, last_term=term, term=term)
    report_leader(stage, **leader)
    stage.play("tick 4")
    assert "etcd-1" in holds_sent(stage)
    stage.play("report etcd-1 held commit=10")
    assert stage.model.record.reseed.undo_pending is not is_proven
