"""The scheduler's responses and reports for point-in-time restores."""

from typing import Any

import pytest
from attrs import evolve

from etcdmesos.backups.changes import Extent
from etcdmesos.backups.moment import END, Moment
from etcdmesos.backups.source import Source
from etcdmesos.cluster.requests.restore import dry_run_of_restore
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.codec import decode, encode
from etcdmesos.cluster.state.restore import CompletedRestore, RestoreDetails, RestorePoint
from etcdmesos.cluster.state.settings import RestoreSettings
from etcdmesos.cluster.status import v1
from etcdmesos.cluster.status.change_log import change_log_history
from etcdmesos.cluster.status.restore import describe_restore
from etcdmesos.etcd.users import Users
from etcdmesos.units import iso
from tests.cluster import backed_up
from tests.cluster.stage import Stage

TAKEN, UNTIL = backed_up.READ_AT - 60, backed_up.READ_AT
LOSS = "failed etcd-1 etcd-2 etcd-3\ntick 5"


def cluster_with_change_log() -> Stage:
    """Return a healthy cluster with a backup at revision 50 and a minute of log up to 130."""
    stage = Stage()
    stage.play("given healthy backups=yes change_log=10\ncatalogue 60@50\nfollowed 130")
    name = backed_up.name_at(60)
    logs = {name: (Extent(after=50, last=130, since=TAKEN, until=UNTIL),)}
    stage.feed(e.LogOpened(cluster_id="c1", backup=name, logs=logs, segments=1))
    return stage


def lost_cluster() -> Stage:
    stage = cluster_with_change_log()
    stage.play(LOSS)
    assert stage.model is not None
    assert stage.model.phase == "lost"
    return stage


def request_restore(stage: Stage, **request: Any) -> c.AnswerOperator:
    stage.feed(e.RestoreAsked(number=1, **request))
    return last_command(stage, c.AnswerOperator)


def last_command(stage: Stage, kind: Any) -> Any:
    return next(command for command in reversed(stage.issued_commands) if isinstance(command, kind))


def status(stage: Stage) -> dict[str, Any]:
    assert stage.model is not None
    return v1.status(stage.model, stage.now)


@pytest.mark.parametrize(
    "at", [Moment(time=TAKEN - 1), Moment(time=UNTIL + 1), Moment(revision=131)], ids=str
)
def test_a_point_in_time_outside_the_restorable_range_is_refused_at_once(at: Moment) -> None:
    """The backup has revision 50 at the time TAKEN, and its change log ends with 130 at UNTIL."""
    stage = lost_cluster()
    assert stage.model is not None
    record, answer = stage.model.record, request_restore(stage, at=at)
    assert not answer.accepted
    assert f"{iso(TAKEN)} to {iso(UNTIL)} (revisions 50 to 130)" in answer.text
    assert stage.model.record == record
    assert dry_run_of_restore(stage.model, now=stage.now, at=at)["refused"] == answer.text


@pytest.mark.parametrize("at", [Moment(time=TAKEN), Moment(revision=7), END], ids=str)
def test_status_suggests_an_earlier_revision_if_the_change_log_is_damaged(
    at: Moment,
) -> None:
    """The backup has revision 50, and its change log turns out to be intact only up to 99.

    A request for revision 7 is accepted, because that may be in the backup's own history.
    """
    stage = lost_cluster()
    assert request_restore(stage, at=at).accepted
    stage.play("tick 1")
    source = last_command(stage, c.CheckBackup).source
    assert source == Source(at=at)
    stage.feed(e.BackupDamaged(source=source, name="a.seg", reason="is damaged", sound_until=99))
    assert status(stage)["restore"]["failure"].endswith("run: etcd-mesos-ctl restore -at=99")


def test_a_restore_dry_run_shows_the_revision_reached_by_replaying_the_change_log() -> None:
    """The backup is 60 s old and has revision 50, and its change log reaches revision 130.

    The log is replayed by default, but not if the operator names the backup.
    """
    stage = lost_cluster()
    assert stage.model is not None
    assert "extends it to revision 130" in dry_run_of_restore(stage.model)["lines"][1]
    named = dry_run_of_restore(stage.model, backed_up.name_at(60))
    assert named["lines"][1] == "-at=end would extend it to revision 130"


@pytest.mark.parametrize("at", [None, END], ids=str)
def test_restoring_a_live_cluster_replays_the_change_log_only_if_given_a_point_in_time(
    at: Moment | None,
) -> None:
    stage = cluster_with_change_log()
    answer = request_restore(stage, over_living=True, at=at)
    stage.play("tick 1")
    assert last_command(stage, c.CheckBackup).with_log == (at is not None)
    assert ("the newest snapshot is used" in answer.text) == (at is None)


def test_the_summary_of_a_restore_includes_its_point_in_time_and_its_warnings() -> None:
    point = RestorePoint(
        name="b", revision=9, taken_at=UNTIL, size=1, sha256="", caveat="other users"
    )
    point = evolve(point, moment=Moment(revision=9))
    restored = CompletedRestore(
        generation=2,
        at=UNTIL,
        source="b",
        taken_at=TAKEN,
        revision=9,
        bump=1,
        highest_revision=0,
        why="it was ordered",
        details=RestoreDetails.of(point, {"a": "is damaged"}),
        by_operator=True,
        member="etcd-4",
        former_data_locations=(),
    )
    summary = describe_restore(restored)
    assert f"restored to revision 9 as of {iso(TAKEN)}, from b, at an operator's request" in summary
    assert summary.endswith("  Warning: other users.  Skipped: a is damaged.")


def test_status_shows_the_reason_for_a_restore() -> None:
    """A rollback is requested, and the newer of two backups (60 and 7200 s old) is damaged.

    The status gives the same reason while the rollback runs, and after it has finished.
    """
    stage = Stage()
    stage.play("given healthy backups=yes\ncatalogue 60 7200")
    assert request_restore(stage, over_living=True, older=True, without_leased=True).accepted
    stage.play("""\
        tick 1
        damaged 60
        tick 1
        checked 7200
        prepared
        tick 1""")
    stage.play("""\
        backup opened
        backup sent
        tick 1
        backup counted
        tick 1""")
    stage.model = evolve(stage.model, record=decode(encode(stage.model.record)))
    why = (
        f"the operator requested a rollback to {backed_up.name_at(7200)}; "
        "warning: leases and their keys were left out; "
        f"skipped: {backed_up.name_at(60)} is damaged: it does not end in its own hash"
    )
    assert status(stage)["reseed"]["why"] == why
    for name in ("etcd-1", "etcd-2", "etcd-3"):
        stage.play(f"report {name} held commit=10")
    stage.play("tick 0.1\nreport etcd-1 held commit=10 snapshot=10")
    stage.play("backup opened\nbackup sent revision=100\nbackup counted")
    stage.play("""\
        tick 0.1
        lent
        tick 0.1
        fetched etcd-1
        tick 0.1""")
    stage.play("report etcd-1 seeded\nrestored etcd-1\ntick 1")
    assert status(stage)["restores"][-1]["why"] == why


def test_an_ambiguous_time_fails_the_restore_of_a_new_cluster() -> None:
    """The flags name a time that occurs twice, so the settings carry a `refusal`.

    The scheduler starts without a record and gets offers, but checks no backup and adds no member.
    """
    stage = Stage()
    stage.play("start backups=yes restore-from=latest")
    assert stage.model is not None
    ambiguous = RestoreSettings(source=Source(at=Moment(time=TAKEN)), refusal="it occurs twice")
    stage.model = evolve(stage.model, settings=evolve(stage.model.settings, restore=ambiguous))
    stage.play("""\
        record none
        subscribed fw-1
        state
        catalogue
        offers a b c
        tick 2""")
    report = status(stage)
    assert (report["restore"]["stage"], report["restore"]["failure"]) == (
        "failed",
        "it occurs twice",
    )
    assert not report["members"]
    assert not any(isinstance(command, c.CheckBackup) for command in stage.issued_commands)


LOCKED_OUT = "if root's password has changed since then, the scheduler is locked out"


@pytest.mark.parametrize(
    ("former", "warning"),
    [
        (Users(4, True), LOCKED_OUT),
        (Users(0, True), LOCKED_OUT),
        (None, LOCKED_OUT),
        (Users(5, False), "anyone can read and write"),
    ],
)
def test_the_dry_run_warns_if_a_restore_would_bring_back_outdated_etcd_users(
    former: Users | None, warning: str
) -> None:
    """Root's password was changed at revision 100, between the `old` and the `new` backup.

    `Users` has etcd's auth revision (0 if unknown) and whether authentication is enabled.  The dry
    run warns only about restores that start from the old backup.
    """
    stage = lost_cluster()
    old = evolve(backed_up.manifest(backed_up.name_at(60), 60), revision=50, users=former)
    new = evolve(backed_up.manifest(backed_up.name_at(30), 30), revision=100, users=Users(5, True))
    stage.feed(e.CatalogueRead(catalogue=evolve(backed_up.catalogue(), backups=(new, old))))

    def dry_run_text(**request: Any) -> str:
        assert stage.model is not None
        dry_run = dry_run_of_restore(stage.model, now=stage.now, **request)
        assert not dry_run["refused"]
        return " ".join(dry_run["lines"])

    assert warning in dry_run_text(text=old.name)
    for at in (Moment(revision=100), Moment(time=TAKEN + 1)):
        assert warning in dry_run_text(at=at)
    for at in (END, Moment(revision=101), Moment(time=UNTIL - 1)):
        assert "warning" not in dry_run_text(at=at)


def test_a_jump_of_the_schedulers_clock_is_reported_as_an_event() -> None:
    stage = cluster_with_change_log()
    before = stage.model
    stage.feed(e.ChangesRead(cluster_id="c1", tail=evolve(before.follower.tail, clock_step=-30.0)))
    [text] = (entry.text for entry in change_log_history(before, stage.model))
    assert "clock has jumped by -30 s" in text
