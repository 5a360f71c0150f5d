"""Stories of a member that is launched to restore a backup: it waits, fetches, restores, serves."""

import signal

import pytest
from attrs import evolve

from etcdmesos.errors import InvariantBroken
from etcdmesos.executor.commands import (
    CancelWork,
    FetchSnapshot,
    PutBack,
    RestoreSeed,
    SignalEtcd,
    StartEtcd,
)
from etcdmesos.executor.controller import check
from etcdmesos.executor.model import ExecutorRecord, Held, Model
from etcdmesos.protocol.orders import ExecutorState, FetchBackup
from etcdmesos.statemachine.step import Step
from tests.executor.reseeds import finish_stopping, hold, measure, release, seed, snapshot
from tests.executor.world import SPEC, TASK, World, launch_event

RESTORING_SPEC = evolve(
    SPEC, generation=2, epoch=4, initial_cluster=f"{SPEC.name}={SPEC.peer_url}", restores=True
)
BACKUP_SHA256 = "b" * 64


def fetch(url: str = "http://127.0.0.1:1/once", *, sha256: str = BACKUP_SHA256) -> FetchBackup:
    return FetchBackup(
        task_id=TASK,
        epoch=4,
        generation=2,
        url=url,
        size=20512,
        sha256=sha256,
        revision=9,
        seconds=60.0,
        idle_seconds=10.0,
    )


def world_waiting_for_backup() -> World:
    """Return a world whose member is prepared and held, with an empty data directory."""
    world = World()
    world.sandbox.own = world.sandbox.data_in_place = "nothing"
    world.boot()
    world.feed(launch_event(RESTORING_SPEC))
    world.settle()
    return world


def world_with_fetched_backup() -> World:
    world = world_waiting_for_backup()
    world.order(fetch())
    world.settle()
    return world


def test_a_restoring_member_waits_for_a_command_without_starting_etcd() -> None:
    """Epoch 4 has launched the task to restore generation 2.

    "held" means that etcd stays stopped.
    """
    world = world_waiting_for_backup()
    world.pass_time(1000.0)
    world.settle()
    assert (world.model.phase, world.started) == ("held", [])
    assert world.reported_states == [("TASK_STARTING", False)]  # (state, healthy)
    assert world.saved[-1].held == Held(epoch=4, generation=2)


def test_a_restoring_member_fetches_the_backup_restores_it_and_serves() -> None:
    """Each step is reported.  Afterwards etcd is restarted after a crash, as usual."""
    world = world_with_fetched_backup()
    report = world.report
    assert (report.standing, report.generation) == (ExecutorState.HELD, 2)
    assert report.snapshot is not None
    assert (report.snapshot.sha256, report.snapshot.path) == (BACKUP_SHA256, "reseed/2/backup.db")
    world.order(seed(world))  # restore the backup, and start etcd on it
    world.settle()
    assert (world.model.phase, world.report.standing) == ("running", ExecutorState.SEEDED)
    assert world.reported_states[-1] == ("TASK_RUNNING", True)
    world.etcd_exits(1)
    world.pass_time(1.0)
    world.settle()
    assert world.started == [1, 2]  # a second etcd process has started


def test_a_repeated_fetch_command_downloads_the_backup_once() -> None:
    """The order is repeated during the download, and then with a new URL but the same hash."""
    world = world_waiting_for_backup()
    world.order(fetch())
    world.order(fetch())
    assert len(world.pending_of(FetchSnapshot)) == 1
    world.settle()
    world.order(fetch("http://127.0.0.1:1/another"))
    assert not world.pending_of(FetchSnapshot)


def test_a_fetch_from_a_new_url_cancels_the_running_download() -> None:
    """A new scheduler has its own URL.  The cancellation is not reported as a failure."""
    world = world_waiting_for_backup()
    world.order(fetch())
    world.order(fetch("http://127.0.0.1:1/another"))
    assert world.pending_of(CancelWork)
    world.complete(world.pending_of(CancelWork)[0])
    [download] = world.pending_of(FetchSnapshot)
    assert download.url.endswith("another")
    world.settle()
    assert (world.report.failed, world.report.snapshot is not None) == ("", True)


def test_fetching_another_backup_replaces_the_first() -> None:
    """Each scheduler that restores from a data directory makes its own backup of it."""
    world = world_with_fetched_backup()
    world.order(fetch("http://127.0.0.1:1/another", sha256="c" * 64))
    world.settle()
    assert world.report.snapshot is not None
    assert world.report.snapshot.sha256 == "c" * 64


def test_a_failed_download_is_reported_and_retried_on_the_next_command() -> None:
    world = world_waiting_for_backup()
    world.order(fetch())
    world.fail(world.pending_of(FetchSnapshot)[0], "the backup ends after 7 of 20512 bytes")
    world.settle()
    assert (world.model.phase, world.report.failed) == ("held", "fetch")
    assert "7 of 20512" in world.report.reason
    world.order(fetch())
    world.settle()
    assert (world.report.failed, world.report.snapshot is not None) == ("", True)


def test_a_failed_restore_leaves_etcd_stopped() -> None:
    """etcd must never start empty.  The scheduler kills the task instead."""
    world = world_with_fetched_backup()
    world.order(seed(world))
    restoring = world.pending_of(RestoreSeed)[0]
    world.sandbox.set_aside(restoring)  # the restore fails after its first step
    world.fail(restoring, "etcdutl: ended with status 1")
    assert world.pending_of(PutBack)  # the executor undoes that step
    world.settle()
    assert (world.model.phase, world.report.failed) == ("held", "seed")
    assert world.started == []


def test_no_command_makes_a_restoring_member_start_empty() -> None:
    """The member has no data and no backup yet.  Each order goes to a new executor.

    A release would start etcd on a member that has data.  3 is the generation of a later reseed.
    """
    for order in (
        release(),
        release(3),
        measure(),
        snapshot(),
        hold(3),
        seed(world_waiting_for_backup()),
    ):
        world = world_waiting_for_backup()
        world.order(order)
        world.settle()
        world.pass_time(100.0)
        world.settle()
        assert world.started == []


def test_a_member_refuses_to_restore_a_backup_while_its_etcd_is_running() -> None:
    """Once a hold has stopped etcd, the member accepts the same order, and restores the backup.

    A release then cancels the restore, and puts the member's own data back.
    """
    world = World()
    world.boot_and_launch()
    world.order(fetch())
    world.settle()
    assert (world.report.failed, world.report.reason) == ("fetch", "not held")
    own = world.sandbox.data_in_place
    world.order(evolve(hold(), at_once=True))
    assert [command.signal for command in world.pending_of(SignalEtcd)] == [signal.SIGKILL]
    finish_stopping(world)
    world.order(fetch())
    world.settle()
    assert world.report.snapshot is not None
    assert world.report.snapshot.sha256 == BACKUP_SHA256
    world.order(seed(world))
    world.settle()
    assert (world.report.standing, world.sandbox.data_in_place == own) == (
        ExecutorState.SEEDED,
        False,
    )
    world.order(release(3))
    finish_stopping(world)
    assert (world.report.standing, world.sandbox.data_in_place) == (ExecutorState.UNHELD, own)


def test_a_kill_during_the_download_ends_the_task() -> None:
    from etcdmesos.executor.events import KillAsked

    world = world_waiting_for_backup()
    world.order(fetch())
    world.feed(KillAsked(task_id=TASK, grace_seconds=None))
    world.settle()
    world.acknowledge()
    assert world.reported_states[-1][0] == "TASK_KILLED"
    assert world.exit is not None


def test_the_invariant_check_rejects_starting_etcd_before_its_backup_is_restored() -> None:
    """The test builds a step that ends the hold and starts etcd, although no data was restored."""
    world = world_waiting_for_backup()
    released = evolve(world.model.reseed, released=True)
    before = world.model
    started: Step[Model, ExecutorRecord] = Step(
        model=type(before)(
            **{**vars(before), "reseed": released, "record": evolve(before.record, held=None)}
        ),
        commands=(StartEtcd(run=1, arguments=()),),
    )
    with pytest.raises(InvariantBroken, match="empty"):
        check(before, started)
