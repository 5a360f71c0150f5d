"""How an executor handles backup orders."""

from etcdmesos.executor.commands import SendBackup, SendMessage, StopBackup
from etcdmesos.executor.events import KillAsked
from etcdmesos.protocol.orders import BackupReport, Sending
from tests.executor.backups import NAME, backup, backup_kept, cancel
from tests.executor.reseeds import held_world, hold, release, seed
from tests.executor.world import TASK, World, serving_world

OTHER_BACKUP = NAME[:-1] + "5"


def last_report(world: World) -> BackupReport:
    return world.backup_reports[-1]


def deliver_reports(world: World) -> None:
    """Deliver the pending reports to the scheduler, and leave all other commands pending."""
    for message in world.pending_of(SendMessage):
        world.complete(message)


def test_a_repeated_backup_command_uploads_once_and_reports_the_status() -> None:
    """The simulated upload has 3 bytes, the hash "ab" and the tag "t", at revision 1 and term 2.

    The orders come from epoch 4.  One that is repeated after the upload gets the same report again.
    """
    world = serving_world()
    world.order(backup())
    world.order(backup())
    assert len(world.pending_of(SendBackup)) == 1
    deliver_reports(world)
    assert (last_report(world).name, last_report(world).sending) == (NAME, Sending.UNDER_WAY)
    world.settle()
    done = last_report(world)
    assert (done.sending, done.size, done.sha256, done.tags) == (Sending.SENT, 3, "ab", ("t",))
    assert (done.revision, done.term, done.epoch) == (1, 2, 4)
    earlier_reports = len(world.backup_reports)
    world.order(backup())
    assert not world.pending_of(SendBackup)
    world.settle()
    assert world.backup_reports[earlier_reports:] == [done]


def test_upload_progress_is_reported() -> None:
    """The simulated upload has 3 bytes, and reports its progress once, after the first byte."""
    world = serving_world()
    world.order(backup())
    world.settle()
    assert [report.sent for report in world.backup_reports] == [0, 1, 3]


def test_a_failed_backup_reports_its_reason_and_is_not_retried() -> None:
    world = serving_world()
    world.order(backup())
    world.fail(world.pending_of(SendBackup)[0], "the target refuses it with 507")
    world.settle()
    assert last_report(world).sending is Sending.FAILED
    assert last_report(world).reason == "the target refuses it with 507"
    world.order(backup())
    assert not world.pending_of(SendBackup)


def test_a_second_backup_starts_only_after_the_first_has_stopped() -> None:
    world = serving_world()
    world.order(backup())  # the backup called NAME
    world.order(backup(OTHER_BACKUP))
    assert [stop.name for stop in world.pending_of(StopBackup)] == [NAME]
    assert [sending.name for sending in world.pending_of(SendBackup)] == [NAME]
    world.settle()
    assert last_report(world).name == OTHER_BACKUP
    assert last_report(world).sending is Sending.SENT


def test_a_cancel_stops_only_the_backup_that_it_names() -> None:
    """`backup` and `cancel` refer to the backup NAME, unless they are given another name."""
    world = serving_world()
    world.order(backup())
    world.order(cancel(OTHER_BACKUP))
    assert not world.pending_of(StopBackup)
    world.order(cancel())
    assert [stop.name for stop in world.pending_of(StopBackup)] == [NAME]
    world.settle()
    assert not world.pending_of(SendBackup)
    assert (last_report(world).sending, last_report(world).reason) == (
        Sending.FAILED,
        "it was cancelled",
    )


def test_a_backup_cancelled_after_its_upload_is_still_reported_as_uploaded() -> None:
    world = serving_world()
    world.order(backup())
    world.settle()
    world.order(cancel())
    world.settle()
    assert last_report(world).sending is Sending.SENT


def test_a_command_to_keep_etcd_stopped_cancels_a_running_backup() -> None:
    """A backup that reads from etcd must not keep it from stopping."""
    world = serving_world()
    world.order(backup())
    world.order(hold())
    assert world.pending_of(StopBackup)
    deliver_reports(world)
    assert (last_report(world).sending, last_report(world).reason) == (
        Sending.FAILED,
        "this member is not serving",
    )


def test_a_backup_fails_if_etcd_is_not_serving() -> None:
    world = serving_world()
    world.etcd_exits(-9)
    world.order(backup())
    assert not world.pending_of(SendBackup)
    deliver_reports(world)
    assert last_report(world).sending is Sending.FAILED


def test_the_upload_of_a_saved_snapshot_continues_while_the_member_is_reseeded() -> None:
    """This backup uploads the snapshot file of a stopped member, so it does not depend on etcd."""
    world = held_world()
    saved, order = world.report.snapshot, backup_kept(world)
    assert saved is not None
    world.order(order)
    [sending] = world.pending_of(SendBackup)
    assert sending.kept is not None
    assert sending.kept.sha256 == saved.sha256
    world.order(seed(world))  # restore that snapshot, and start etcd on it
    for command in [c for c in world.pending if c is not sending]:
        world.complete(command)
    assert not world.pending_of(StopBackup)
    world.settle()
    assert world.etcd_run is not None
    assert (last_report(world).sending, last_report(world).sha256) == (Sending.SENT, saved.sha256)
    assert last_report(world).revision == saved.revision


def test_a_saved_snapshot_can_still_be_uploaded_after_the_reseed_is_cancelled() -> None:
    world = held_world()
    order = backup_kept(world)  # upload the snapshot that was saved for reseed 2
    world.order(release(3))  # a later generation cancels that reseed, and etcd restarts
    world.settle()
    world.order(order)
    world.settle()
    assert last_report(world).sending is Sending.SENT


def test_a_path_that_is_not_one_of_the_executors_saved_snapshots_is_not_uploaded() -> None:
    world = held_world()
    world.order(backup_kept(world, "../../other"))
    assert not world.pending_of(SendBackup)
    deliver_reports(world)
    assert (last_report(world).sending, last_report(world).reason) == (
        Sending.FAILED,
        "this member does not have that snapshot",
    )


def test_killing_the_task_cancels_its_backup() -> None:
    world = held_world()
    order = backup_kept(world)  # upload the snapshot that was saved for a reseed
    world.order(seed(world))  # the reseed starts etcd again
    world.settle()
    world.order(order)
    world.feed(KillAsked(task_id=TASK, grace_seconds=None))
    assert world.pending_of(StopBackup)


def test_backup_commands_from_a_superseded_scheduler_are_refused() -> None:
    """Epoch 4 can neither interrupt the backup NAME of epoch 9, nor start its own afterwards."""
    world = serving_world()
    world.order(backup(epoch=9))
    world.order(backup(OTHER_BACKUP, epoch=4))
    assert [sending.name for sending in world.pending_of(SendBackup)] == [NAME]
    assert not world.pending_of(StopBackup)
    world.settle()
    world.order(backup(OTHER_BACKUP, epoch=4))
    assert not world.pending_of(SendBackup)


def test_upload_secrets_appear_in_no_repr_or_log_message() -> None:
    """The order's upload URL and its Authorization header both contain the secret "planted"."""
    world = serving_world()
    world.order(backup())
    assert "planted" not in repr(world.model)
    assert "planted" not in repr(world.pending_of(SendBackup))
    assert "planted" not in world.model.log_message
