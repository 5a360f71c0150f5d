"""How an executor handles backup orders."""

from __future__ import annotations

from etcdmesos.executor.commands import SendBackup, SendMessage, StopBackup
from etcdmesos.executor.events import KillAsked
from etcdmesos.protocol.orders import BackupReport, Sending
from tests.executor.backups import NAME, backup, backup_kept, cancel
from tests.executor.reseeds import held, hold, release, seed
from tests.executor.world import TASK, World

OTHER = NAME[:-1] + "5"


def serving() -> World:
    world = World()
    world.serve()
    return world


def last(world: World) -> BackupReport:
    return world.backup_reports[-1]


def tell(world: World) -> None:
    """Deliver the pending reports to the scheduler, and leave all other commands pending."""
    for message in world.of(SendMessage):
        world.end(message)


def test_a_repeated_backup_command_uploads_once_and_reports_the_status() -> None:
    world = serving()
    world.order(backup())
    world.order(backup())
    assert len(world.of(SendBackup)) == 1
    tell(world)
    assert (last(world).name, last(world).sending) == (NAME, Sending.UNDER_WAY)
    world.settle()
    done = last(world)
    assert (done.sending, done.size, done.sha256, done.tags) == (Sending.SENT, 3, "ab", ("t",))
    assert (done.revision, done.term, done.epoch) == (1, 2, 4)
    said = len(world.backup_reports)
    world.order(backup())
    assert not world.of(SendBackup)
    world.settle()
    assert world.backup_reports[said:] == [done]


def test_upload_progress_is_reported() -> None:
    world = serving()
    world.order(backup())
    world.settle()
    assert [report.sent for report in world.backup_reports] == [0, 1, 3]


def test_a_failed_backup_reports_its_reason_and_is_not_retried() -> None:
    world = serving()
    world.order(backup())
    world.fail(world.of(SendBackup)[0], "the target refuses it with 507")
    world.settle()
    assert last(world).sending is Sending.FAILED
    assert last(world).reason == "the target refuses it with 507"
    world.order(backup())
    assert not world.of(SendBackup)


def test_a_second_backup_starts_only_after_the_first_has_stopped() -> None:
    world = serving()
    world.order(backup())
    world.order(backup(OTHER))
    assert [stop.name for stop in world.of(StopBackup)] == [NAME]
    assert [sending.name for sending in world.of(SendBackup)] == [NAME]
    world.settle()
    assert last(world).name == OTHER
    assert last(world).sending is Sending.SENT


def test_a_cancel_stops_only_the_backup_that_it_names() -> None:
    world = serving()
    world.order(backup())
    world.order(cancel(OTHER))
    assert not world.of(StopBackup)
    world.order(cancel())
    assert [stop.name for stop in world.of(StopBackup)] == [NAME]
    world.settle()
    assert not world.of(SendBackup)
    assert (last(world).sending, last(world).reason) == (Sending.FAILED, "it was cancelled")


def test_a_backup_cancelled_after_its_upload_is_still_reported_as_uploaded() -> None:
    world = serving()
    world.order(backup())
    world.settle()
    world.order(cancel())
    world.settle()
    assert last(world).sending is Sending.SENT


def test_a_command_to_keep_etcd_stopped_cancels_a_running_backup() -> None:
    """A backup that reads from etcd must not keep it from stopping."""
    world = serving()
    world.order(backup())
    world.order(hold())
    assert world.of(StopBackup)
    tell(world)
    assert (last(world).sending, last(world).reason) == (
        Sending.FAILED,
        "this member is not serving",
    )


def test_a_backup_fails_if_etcd_is_not_serving() -> None:
    world = serving()
    world.etcd_exits(-9)
    world.order(backup())
    assert not world.of(SendBackup)
    tell(world)
    assert last(world).sending is Sending.FAILED


def test_the_upload_of_a_saved_snapshot_continues_while_the_member_is_reseeded() -> None:
    world = held()
    saved, order = world.report.snapshot, backup_kept(world)
    assert saved is not None
    world.order(order)
    [sending] = world.of(SendBackup)
    assert sending.kept is not None
    assert sending.kept.sha256 == saved.sha256
    world.order(seed(world))
    for command in [c for c in world.pending if c is not sending]:
        world.end(command)
    assert not world.of(StopBackup)
    world.settle()
    assert world.etcd_run is not None
    assert (last(world).sending, last(world).sha256) == (Sending.SENT, saved.sha256)
    assert last(world).revision == saved.revision


def test_a_saved_snapshot_can_still_be_uploaded_after_the_reseed_is_cancelled() -> None:
    world = held()
    order = backup_kept(world)
    world.order(release(3))
    world.settle()
    world.order(order)
    world.settle()
    assert last(world).sending is Sending.SENT


def test_a_path_that_is_not_one_of_the_executors_saved_snapshots_is_not_uploaded() -> None:
    world = held()
    world.order(backup_kept(world, "../../other"))
    assert not world.of(SendBackup)
    tell(world)
    assert (last(world).sending, last(world).reason) == (
        Sending.FAILED,
        "this member does not have that snapshot",
    )


def test_killing_the_task_cancels_its_backup() -> None:
    world = held()
    order = backup_kept(world)
    world.order(seed(world))
    world.settle()
    world.order(order)
    world.feed(KillAsked(task_id=TASK, grace_seconds=None))
    assert world.of(StopBackup)


def test_backup_commands_from_a_superseded_scheduler_are_refused() -> None:
    world = serving()
    world.order(backup(epoch=9))
    world.order(backup(OTHER, epoch=4))
    assert [sending.name for sending in world.of(SendBackup)] == [NAME]
    assert not world.of(StopBackup)
    world.settle()
    world.order(backup(OTHER, epoch=4))
    assert not world.of(SendBackup)


def test_upload_secrets_appear_in_no_repr_or_log_message() -> None:
    world = serving()
    world.order(backup())
    assert "planted" not in repr(world.model)
    assert "planted" not in repr(world.of(SendBackup))
    assert "planted" not in world.model.log_message
