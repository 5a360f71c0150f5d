"""How an executor handles the orders of a reseed: snapshot, hold, measure, seed and release."""

import json
import signal

import pytest
from attrs import evolve

from etcdmesos.errors import InvariantBroken
from etcdmesos.executor import events as ev
from etcdmesos.executor.commands import (
    CancelWork,
    Prepare,
    PutBack,
    ReadLog,
    RemoveKept,
    RestoreSeed,
    Room,
    RunCopy,
    SaveSnapshot,
    SignalEtcd,
    StartEtcd,
)
from etcdmesos.executor.controller import check
from etcdmesos.executor.events import KeptRemoved
from etcdmesos.executor.model import Held
from etcdmesos.executor.settings import SPACE_CHECK_INTERVAL
from etcdmesos.protocol.orders import ExecutorState, encode
from etcdmesos.statemachine.step import Step
from tests.executor.reseeds import (
    discard,
    finish_stopping,
    held_world,
    hold,
    leaderless_world,
    measure,
    release,
    seed,
    seeded_world,
    snapshot,
)
from tests.executor.world import SPEC, TASK, World, health, launch_event

# Orders


def test_repeated_snapshot_commands_take_one_snapshot_while_etcd_runs() -> None:
    """Each order comes from the scheduler with epoch 4, for the reseed of generation 2."""
    world = leaderless_world()
    world.order(snapshot())
    world.order(snapshot())
    world.settle()
    report = world.report
    assert (report.generation, report.epoch, report.standing) == (2, 4, ExecutorState.UNHELD)
    assert report.snapshot is not None
    assert report.snapshot.path == "reseed/2/snapshot.db"
    world.order(snapshot())
    world.settle()
    assert world.sandbox.saved == 1  # the number of snapshots taken
    assert world.etcd_run is not None


@pytest.mark.parametrize("finished", [True, False])
def test_a_new_reseed_takes_a_new_snapshot_if_etcd_has_kept_running(finished: bool) -> None:
    """The snapshot for reseed 2, whether `finished` or not, lacks the writes before reseed 3."""
    world = leaderless_world()
    world.order(snapshot(2))
    if finished:
        world.settle()
    world.order(snapshot(3))
    world.settle()
    assert world.report.snapshot.path == "reseed/3/snapshot.db"


def test_a_failed_snapshot_is_reported_and_retried_on_the_next_command() -> None:
    world = leaderless_world()
    world.order(snapshot())
    world.fail(world.pending_of(SaveSnapshot)[0], "etcd sent nothing for 5 s")
    world.settle()
    assert (world.report.failed, world.report.reason) == ("snapshot", "etcd sent nothing for 5 s")
    world.order(snapshot())
    world.settle()
    assert world.report.failed == ""
    assert world.report.snapshot is not None


def test_a_command_to_keep_etcd_stopped_is_saved_to_disk_before_etcd_is_signalled() -> None:
    """A hold keeps etcd stopped.

    Its save and the signal are one step, and commands wait for saves.  etcd ignores SIGTERM here.
    Its simulated log ends at index 77, in term 4.
    """
    world = leaderless_world()
    world.order(hold())
    assert world.saved[-1].held == Held(epoch=4, generation=2)  # the values in the order
    assert [command.signal for command in world.pending_of(SignalEtcd)] == [signal.SIGTERM]
    world.settle()
    assert world.report.standing is ExecutorState.HOLDING
    world.pass_time(SPEC.grace_seconds)
    assert [command.signal for command in world.pending_of(SignalEtcd)] == [signal.SIGKILL]
    world.settle()
    assert world.model.phase == "held"
    report = world.report
    assert (report.standing, report.commit_index, report.term) == (ExecutorState.HELD, 77, 4)
    world.pass_time(1000.0)
    world.settle()
    assert len(world.started) == 1  # etcd was not restarted


def test_a_stop_command_kills_etcd_at_once_if_a_snapshot_is_already_saved() -> None:
    """Without quorum, etcd waits for hung proposals.  The snapshot has what a kill loses."""
    world = leaderless_world()
    world.order(snapshot())
    world.settle()
    world.order(hold())
    assert [command.signal for command in world.pending_of(SignalEtcd)] == [signal.SIGKILL]


def test_a_task_whose_etcd_is_kept_stopped_is_reported_as_running_and_unhealthy() -> None:
    """The scheduler with epoch 4 has stopped ("held") etcd for the reseed of generation 2.

    The status update tells the scheduler so, even if the framework message is lost.
    """
    world = held_world()
    last = list(world.stored_updates.values())[-1]
    assert (last.state, last.healthy) == ("TASK_RUNNING", False)
    assert last.message == "held by epoch 4, generation 2"


def test_a_stop_command_that_cannot_be_saved_fails_and_leaves_etcd_running() -> None:
    world = leaderless_world()
    world.feed_unsaved(ev.MessageReceived(data=encode(hold())))  # this step's save fails
    assert not world.pending_of(SignalEtcd)
    world.settle()
    assert world.model.phase == "starting"  # etcd is alive, but has no leader
    assert (world.report.standing, world.report.failed) == (ExecutorState.UNHELD, "hold")
    world.order(hold())  # the repeated order can be saved
    finish_stopping(world)
    assert world.model.phase == "held"


def test_a_hung_etcd_is_restarted_even_if_saving_executor_state_fails() -> None:
    """Reseed 2 sends SIGTERM and is cancelled.  The stop order of reseed 3 cannot be saved.

    etcd ignores SIGTERM, so it must still be killed after the grace period, and restarted.
    """
    world = leaderless_world()
    for order in (hold(2), release(2)):
        world.order(order)
        world.settle()
    world.feed_unsaved(ev.MessageReceived(data=encode(hold(3))))
    world.settle()
    world.pass_time(SPEC.grace_seconds)
    world.settle()
    assert world.etcd_run == 2  # a second etcd process runs


def test_a_kill_request_is_not_lost_while_the_disk_is_full() -> None:
    """An earlier order's epoch cannot be saved.  etcd is signalled once saves work again.

    With `failures=99`, every save that the event causes fails, and its step's commands are dropped.
    """
    world = World()
    world.boot_and_launch()
    world.feed_unsaved(ev.MessageReceived(data=encode(snapshot(epoch=9))), failures=99)
    world.feed_unsaved(ev.KillAsked(task_id=TASK, grace_seconds=5.0), failures=99)
    for _ in range(3):
        world.now = max(world.now + 1.0, world.model.kill_at)
        world.feed_unsaved(ev.TimerFired(), failures=99)
    world.pass_time(5.0)  # saves succeed from here on
    assert world.pending_of(SignalEtcd)


def test_files_that_earlier_tasks_left_on_a_volume_can_be_discarded() -> None:
    """Only the executor knows about these files, which reseeds 2 and 3 have left."""
    world = World()
    world.boot()
    world.feed(launch_event())
    [command] = world.pending_of(Prepare)
    world.pending.remove(command)
    leftover_files = ("reseed/2/snapshot.db", "aside/etcd-1-3")
    world.feed(ev.EtcdPrepared(version="3.5.30", kept=leftover_files))
    world.settle()
    # Delete the files of all reseeds before 9.  The current cluster is generation 4.
    world.order(discard(9, in_force=4))
    assert [command.paths for command in world.pending_of(RemoveKept)] == [leftover_files]


def test_a_command_from_an_older_scheduler_epoch_is_refused_with_the_current_epoch() -> None:
    """The member is stopped by epoch 4 for reseed 2.  It reports both, and saves nothing new."""
    world = held_world()
    saves = len(world.saved)
    world.order(hold(generation=9, epoch=3))
    world.settle()
    assert (world.report.epoch, world.report.generation) == (4, 2)
    assert len(world.saved) == saves


def test_a_resume_command_from_an_earlier_reseed_is_ignored() -> None:
    world = held_world()  # etcd is kept stopped for the reseed of generation 2
    world.order(release(generation=1))
    world.settle()
    assert world.report.standing is ExecutorState.HELD


@pytest.mark.parametrize("data", [b"\xff{", b"[]", b'{"epoch": 9}', b'{"type": "hold"}'])
def test_a_framework_message_that_is_not_a_command_is_ignored(data: bytes) -> None:
    """An epoch in such a message is not saved."""
    world = leaderless_world()
    saves = len(world.saved)
    world.feed(ev.MessageReceived(data=data))
    assert len(world.saved) == saves
    assert world.model.log_message.startswith("ignored")


def test_a_command_for_another_task_is_ignored_and_its_epoch_is_not_saved() -> None:
    world = leaderless_world()  # runs the task etcd-1-1, which epoch 3 has launched
    world.order(evolve(hold(epoch=9), task_id="etcd-1-2"))
    assert world.model.phase == "running"
    assert world.model.record.epoch == 3


def test_a_command_to_stop_etcd_is_ignored_before_the_launch_or_after_a_kill() -> None:
    """The scheduler repeats an order that arrives too early."""
    world = World()
    world.boot()
    world.order(hold())
    assert world.saved == []
    world.feed(launch_event())
    world.settle()
    world.feed(ev.KillAsked(task_id=TASK, grace_seconds=None))
    world.order(hold())
    assert world.model.record.held is None  # no order to keep etcd stopped was recorded
    world.settle()
    world.etcd_exits(0)
    world.settle()
    assert world.exit is not None


# Held from every phase


def test_a_stop_command_during_task_setup_keeps_etcd_from_starting_until_resumed() -> None:
    world = World()
    world.boot()
    world.feed(launch_event())
    world.order(hold())  # arrives while etcd is being prepared
    world.settle()
    assert (world.model.phase, world.started) == ("held", [])
    world.order(release())
    world.settle()
    assert world.started == [1]  # the first etcd process has started


def test_a_stop_command_while_etcd_is_starting_stops_the_new_process() -> None:
    world = leaderless_world()
    world.etcd_exits(1)
    world.settle()
    world.pass_time(1.0)  # the pause before the restart
    assert world.pending_of(StartEtcd)
    world.order(hold())
    world.settle()
    finish_stopping(world)
    assert world.model.phase == "held"  # no etcd runs, and none will be started


def test_a_stop_command_after_a_crash_prevents_the_restart_of_etcd() -> None:
    world = leaderless_world()
    world.etcd_exits(1)
    world.order(hold())
    world.settle()
    assert world.model.phase == "held"
    world.pass_time(100.0)
    world.settle()
    assert len(world.started) == 1  # only the process that crashed


def test_a_stop_command_succeeds_even_if_the_members_wal_is_unreadable() -> None:
    """The member's commit index is unknown, and is reported as 0."""
    world = leaderless_world()
    world.order(hold())
    for command in world.pending_of(SignalEtcd):
        world.complete(command)
    world.etcd_exits(0)
    world.fail(world.pending_of(ReadLog)[0], "no write-ahead log")
    world.settle()
    report = world.report
    assert (report.standing, report.commit_index) == (ExecutorState.HELD, 0)
    assert report.reason == "the member's log cannot be read: no write-ahead log"


def test_a_resumed_member_serves_and_ignores_late_commands_of_the_cancelled_reseed() -> None:
    """Reseed 2 has stopped etcd, and is cancelled.

    Its orders are then ignored, unlike reseed 3's.
    """
    world = held_world()
    world.order(release())
    world.health = health()
    world.settle()
    assert world.model.phase == "running"
    assert (world.report.standing, world.report.snapshot) == (ExecutorState.UNHELD, None)
    assert world.reported_states[-1] == ("TASK_RUNNING", True)
    for late in (hold(), snapshot(), measure(), seed(world)):
        world.order(late)
    world.settle()
    assert world.model.phase == "running"
    world.order(hold(generation=3))
    finish_stopping(world)
    assert world.model.phase == "held"


def test_a_resume_command_while_etcd_is_stopping_restarts_it_after_its_exit() -> None:
    """`started` has a number for each etcd process.

    The second must wait until the first has exited.
    """
    world = leaderless_world()
    world.order(hold())
    world.settle()
    world.order(release())
    world.settle()
    assert world.started == [1]
    world.etcd_exits(0)
    world.settle()
    assert world.started == [1, 2]


def test_a_stop_command_from_the_next_scheduler_keeps_the_saved_snapshot() -> None:
    """etcd has not run on the data since, so the snapshot is valid for a new scheduler too."""
    world = held_world()  # epoch 4 has taken a snapshot and stopped etcd, for reseed 2
    world.order(hold(generation=3, epoch=5))
    world.settle()
    assert (world.report.generation, world.report.standing) == (3, ExecutorState.HELD)
    assert world.report.snapshot is not None
    assert world.saved[-1].held == Held(epoch=5, generation=3)


# Measured


def test_a_stopped_member_without_a_snapshot_takes_one_from_a_copy_of_its_data() -> None:
    """An etcd that restarted without quorum cannot provide a snapshot while it runs."""
    world = leaderless_world()
    world.order(hold())
    finish_stopping(world)
    world.order(measure())  # run etcd on a copy of the data, and take a snapshot of that
    assert world.model.phase == "measuring"
    world.settle()
    assert (world.report.standing, world.model.phase) == (ExecutorState.HELD, "held")
    assert world.report.snapshot is not None
    assert world.report.snapshot.applied_index == 77  # the end of the simulated log
    world.order(measure())
    world.settle()
    assert world.sandbox.saved == 1  # the repeated order took no second snapshot


def test_a_snapshot_older_than_the_wal_is_retaken_from_a_copy_of_the_data() -> None:
    """A seed from the old snapshot would lose the entries committed between it and the hold."""
    world = held_world()  # etcd is stopped, and its snapshot has index 9 of 77
    assert world.report.snapshot is not None
    assert world.report.snapshot.applied_index < world.report.commit_index
    world.order(measure())  # take a snapshot of a copy of the data
    world.settle()
    assert world.report.snapshot.applied_index == world.report.commit_index
    taken = world.sandbox.saved  # the number of snapshots so far
    world.order(measure())
    world.settle()
    assert world.sandbox.saved == taken


def test_a_failed_snapshot_of_copied_data_is_reported_and_etcd_stays_stopped() -> None:
    world = leaderless_world()
    world.order(hold())
    finish_stopping(world)
    world.order(measure())  # take a snapshot of a copy of the data
    world.fail(world.pending_of(RunCopy)[0], "the disk has 1 MiB free")
    world.settle()
    report = world.report
    assert (report.standing, report.failed) == (ExecutorState.HELD, "measure")


def test_cancelling_a_reseed_stops_the_snapshot_job_before_restarting_etcd() -> None:
    """The snapshot job runs its own etcd on a copy, and two etcds must never run at once."""
    world = leaderless_world()
    world.order(hold())
    finish_stopping(world)
    world.order(measure())  # start the job
    world.order(release())  # cancel the reseed
    assert world.pending_of(CancelWork)
    assert not world.pending_of(StartEtcd)
    world.settle()
    assert world.model.phase == "starting"


def test_commands_to_copy_the_data_or_reseed_are_refused_unless_etcd_is_kept_stopped() -> None:
    """`measure` copies the data, and `seed` starts a new cluster.

    No hold has stopped etcd here.
    """
    world = leaderless_world()
    world.order(measure())
    world.settle()
    assert (world.report.failed, world.report.reason) == ("measure", "not held")
    world.order(seed(world))
    world.settle()
    assert (world.report.failed, world.report.reason) == ("seed", "not held")


# Seeded


def test_a_reseeded_member_starts_as_the_only_member_of_a_new_cluster() -> None:
    """The stopped member restores its snapshot as the cluster of generation 2, with a new token.

    Its own data is set aside.  Its old --initial-cluster also listed etcd-2.
    """
    world = held_world()
    world.order(seed(world))
    assert world.saved[-1].seeded == 2
    (restore,) = world.pending_of(RestoreSeed)
    assert (restore.aside, restore.token) == ("aside/etcd-1-2", "demo/f/2")
    world.complete(restore)
    (start,) = world.pending_of(StartEtcd)
    assert "--initial-cluster=etcd-1=http://127.0.0.11:31000" in start.arguments
    assert "--initial-cluster-token=demo/f/2" in start.arguments
    world.settle()
    assert world.report.standing is ExecutorState.SEEDED
    assert world.report.kept == ("reseed/2/snapshot.db", "aside/etcd-1-2")
    assert world.sandbox.data_in_place == "seed 2"  # the data restored for generation 2


def test_repeated_or_late_reseed_commands_do_not_restore_the_snapshot_again() -> None:
    """The member already runs on its restored snapshot.

    Late orders of that reseed change nothing.
    """
    world = seeded_world()
    order = seed(world)
    for late in (hold(), order, measure(), snapshot()):
        world.order(late)
    world.settle()
    assert world.report.standing is ExecutorState.SEEDED
    assert len(world.sandbox.restored) == 1


def test_a_reseed_command_with_the_wrong_snapshot_hash_changes_no_data() -> None:
    world = held_world()
    world.order(seed(world, sha256="ff"))
    world.settle()
    assert world.report.failed == "seed"
    assert world.sandbox.data_in_place == world.sandbox.own  # the original data was not moved


@pytest.mark.parametrize("set_aside", [False, True])
def test_the_original_data_is_put_back_if_the_snapshot_cannot_be_restored(set_aside: bool) -> None:
    """The restore fails before or after it has moved the member's own data aside.

    A repeated order of the same reseed is ignored.  The next reseed, generation 3, tries again.
    """
    world = held_world()
    order = seed(world)
    world.order(order)
    restore = world.pending_of(RestoreSeed)[0]
    if set_aside:
        world.sandbox.set_aside(restore)
    world.fail(restore, "etcdutl ended with status 1")
    world.settle()
    report = world.report
    assert (report.standing, report.failed) == (ExecutorState.HELD, "seed")
    assert report.reason == "etcdutl ended with status 1"
    assert world.sandbox.data_in_place == world.sandbox.own
    world.order(order)
    world.settle()
    assert world.model.phase == "held"
    world.order(hold(generation=3))
    world.order(seed(world, 3))
    world.settle()
    assert world.report.standing is ExecutorState.SEEDED


def test_the_next_reseed_first_puts_back_the_data_that_a_failed_reseed_replaced() -> None:
    """The member runs on the data of reseed 2, which the scheduler has never accepted.

    Reseed 3 stops etcd, moves that data to aside/failed-2, and puts the member's own data back.
    """
    world = seeded_world()
    world.order(hold(generation=3))
    finish_stopping(world)
    report = world.report
    assert (report.standing, report.generation) == (ExecutorState.HELD, 3)
    # The report describes the log of the original data.
    assert (report.commit_index, report.cluster_id) == (77, "00000000000000c1")
    assert report.kept == ("reseed/2/snapshot.db", "aside/failed-2")
    assert world.sandbox.data_in_place == world.sandbox.own
    world.order(release(generation=3))
    # etcd restarts with the token of the original cluster.
    assert "--initial-cluster-token=demo/f/1" in world.pending_of(StartEtcd)[0].arguments


def test_a_failure_to_put_the_original_data_back_is_retried_only_on_the_next_command() -> None:
    """The member runs on the data of an unaccepted reseed, which reseed 3 must undo first."""
    world = seeded_world()
    world.order(hold(generation=3))
    for command in world.pending_of(SignalEtcd):
        world.complete(command)
    world.fail(world.pending_of(PutBack)[0], "Input/output error")
    world.settle()
    world.pass_time(100.0)
    world.settle()
    assert (world.report.standing, world.report.failed) == (ExecutorState.HOLDING, "hold")
    world.order(hold(generation=3))
    world.settle()
    assert world.report.standing is ExecutorState.HELD


def test_only_the_data_of_the_last_two_failed_reseeds_is_kept() -> None:
    """Reseeds 2 to 5 each restore a snapshot.  None is accepted, so the next one undoes it."""
    world = seeded_world()
    for generation in (3, 4, 5):
        world.order(hold(generation=generation))
        finish_stopping(world)
        world.order(seed(world, generation))
        world.settle()
    world.order(hold(generation=6))
    finish_stopping(world)
    failed = [path for path in world.sandbox.aside if "failed" in path]
    assert failed == ["aside/failed-4", "aside/failed-5"]
    assert [path for path in world.report.kept if "failed" in path] == failed


def test_cancelling_a_reseed_midway_restarts_the_member_on_its_original_data() -> None:
    """The scheduler cancels a reseed when the old quorum returns."""
    world = held_world()
    world.order(seed(world))  # the restore begins, and does not finish
    world.order(release())
    world.settle()
    assert world.model.phase == "starting"
    assert world.sandbox.data_in_place == world.sandbox.own


def test_a_restore_that_finishes_after_the_reseed_was_cancelled_is_undone() -> None:
    """The release arrives when the restore can no longer be cancelled."""
    world = held_world()
    world.order(seed(world))
    (restore,) = world.pending_of(RestoreSeed)
    world.order(release())
    world.complete(restore)
    assert not world.pending_of(StartEtcd)
    world.settle()
    assert world.sandbox.data_in_place == world.sandbox.own
    assert world.report.standing is ExecutorState.UNHELD


def test_a_completed_reseed_is_not_undone_by_the_next_reseed() -> None:
    """Reseed 2 has succeeded, so its data ("seed 2") is what the member returns to after reseed 3.

    `in_force=2` says that generation 2 is the current cluster.  The first data ("own") stays aside.
    """
    world = seeded_world()
    world.sandbox.accept_seed()
    world.order(snapshot(3))
    world.settle()
    world.order(hold(generation=3, in_force=2))
    finish_stopping(world)
    assert world.report.standing is ExecutorState.HELD
    assert world.sandbox.data_in_place == "seed 2"
    world.order(seed(world, 3))
    world.settle()
    assert world.sandbox.aside == {"aside/etcd-1-2": "own", "aside/etcd-1-3": "seed 2"}
    world.order(release(3, in_force=2))
    finish_stopping(world)
    assert world.sandbox.data_in_place == "seed 2"


def test_a_reseeded_etcd_that_crashes_is_restarted_like_any_other() -> None:
    world = seeded_world()
    world.etcd_exits(1)
    world.settle()
    world.pass_time(2.0)
    world.settle()
    assert world.report.standing is ExecutorState.SEEDED
    assert len(world.started) == 3  # before the reseed, after it, and after the crash


# Termination


@pytest.mark.parametrize("phase", ["holding", "held", "measuring", "seeding"])
def test_a_kill_ends_the_task_in_every_reseed_phase(phase: str) -> None:
    """Work in progress is stopped first.  Only "held" has none, and reports the kill at once.

    While "holding", etcd is being stopped.  "measuring" copies its data, and "seeding" restores it.
    """
    world = leaderless_world()
    world.order(hold())
    if phase != "holding":
        finish_stopping(world)
        world.order(measure())
    if phase in ("held", "seeding"):
        world.settle()
    if phase == "seeding":
        world.order(seed(world))
    assert world.model.phase == phase
    world.feed(ev.KillAsked(task_id=TASK, grace_seconds=None))
    assert world.model.phase == ("reporting" if phase == "held" else "stopping")
    world.settle()
    if world.etcd_run is not None:
        world.etcd_exits(0)
        world.settle()
    assert world.reported_states[-1][0] == "TASK_KILLED"
    assert world.exit is not None


# Invariants, which are checked independently of the plans


def test_the_invariant_check_rejects_starting_etcd_while_it_must_stay_stopped() -> None:
    world = held_world()
    start = StartEtcd(run=2, arguments=())
    with pytest.raises(InvariantBroken, match="while the member is held"):
        check(world.model, Step(model=world.model, commands=(start,)))


def test_the_invariant_check_rejects_restoring_the_wrong_snapshot_or_cluster_generation() -> None:
    """The real restore command passes.  A copy with another hash or generation does not."""
    world = held_world()
    world.order(seed(world))
    (restore,) = world.pending_of(RestoreSeed)
    check(world.model, Step(model=world.model, commands=(restore,)))
    with pytest.raises(InvariantBroken, match="other than the chosen one"):
        check(world.model, Step(model=world.model, commands=(evolve(restore, sha256="ff"),)))
    with pytest.raises(InvariantBroken, match="before it is recorded"):
        check(world.model, Step(model=world.model, commands=(evolve(restore, generation=9),)))


# Retention of snapshots and old data


def world_after_cancelled_reseeds(generation: int) -> World:
    """Return a world whose member took a snapshot and was released in each generation so far."""
    world = leaderless_world()
    for number in range(2, generation + 1):
        world.order(snapshot(number))
        world.settle()
        world.order(hold(number))
        finish_stopping(world)
        world.order(release(number))
        world.settle()
    return world


def test_the_two_newest_snapshots_are_kept() -> None:
    """Reseeds 2 to 5 each took a snapshot, and were cancelled.

    Older snapshots can be deleted, because the data directory still has their data.
    """
    world = world_after_cancelled_reseeds(5)
    assert world.report.kept == ("reseed/4/snapshot.db", "reseed/5/snapshot.db")
    assert sorted(world.sandbox.snapshots) == ["reseed/4/snapshot.db", "reseed/5/snapshot.db"]


def test_a_failed_snapshot_deletion_is_retried_after_the_next_snapshot() -> None:
    """Two snapshots are kept.

    Reseeds 2 and 3 left one each, so reseed 4 tries to delete the first.
    """
    world = world_after_cancelled_reseeds(3)
    world.order(snapshot(4))
    world.complete(world.pending_of(SaveSnapshot)[0])
    world.fail(world.pending_of(RemoveKept)[0], "read-only file system")
    world.settle()
    assert world.report.kept[0] == "reseed/2/snapshot.db"
    world.order(hold(4))
    finish_stopping(world)
    world.order(release(4))
    world.settle()
    world.order(snapshot(5))
    world.settle()
    assert world.report.kept == ("reseed/4/snapshot.db", "reseed/5/snapshot.db")


def world_with_serving_seed() -> World:
    """Return a world whose seed is serving."""
    world = seeded_world()
    world.health = health()
    world.pass_time(31.0)
    world.settle()
    assert world.model.phase == "running"
    return world


@pytest.mark.parametrize(
    ("before", "kept"), [(2, ("reseed/2/snapshot.db", "aside/etcd-1-2")), (3, ())]
)
def test_a_discard_command_deletes_only_the_files_of_earlier_reseeds(
    before: int, kept: tuple[str, ...]
) -> None:
    """Reseed 2 has succeeded, and left its snapshot and the member's old data.

    A discard deletes the files of the generations below `before`.
    """
    world = world_with_serving_seed()
    world.sandbox.accept_seed()
    world.order(discard(before, in_force=2))
    world.settle()
    assert world.report.kept == kept
    assert {*world.sandbox.aside, *world.sandbox.snapshots} == set(kept)


def test_the_original_data_is_kept_until_the_scheduler_accepts_the_new_cluster() -> None:
    """The member serves the data of reseed 2, and needs its original data to undo that.

    The order would delete all files before generation 9, but says that generation 1 is still
    current.
    """
    world = world_with_serving_seed()
    world.order(discard(9, in_force=1))
    world.settle()
    assert world.report.kept == ("reseed/2/snapshot.db", "aside/etcd-1-2")


def test_the_original_data_of_an_unaccepted_seed_makes_no_room_for_the_next_reseed() -> None:
    """The member serves the data of reseed 2, which may still have to be undone."""
    world = world_with_serving_seed()
    world.order(snapshot(3))
    (save,) = world.pending_of(SaveSnapshot)
    assert save.room.set_aside == ()  # the data directories that may be deleted for space


def test_no_saved_file_is_deleted_while_etcd_is_kept_stopped() -> None:
    world = held_world()  # has the snapshot of reseed 2
    world.order(discard(9, in_force=2))  # delete the files of all reseeds before 9
    assert not world.pending_of(RemoveKept)
    assert world.report.standing is ExecutorState.HELD


def test_files_left_by_a_reseed_are_deleted_to_make_room_for_a_growing_database() -> None:
    """The oldest file goes first, and only after the scheduler has accepted the new cluster.

    A RemoveKept without paths checks the free space.  Its `room` lists what it may delete.
    """
    world = held_world()
    limit = 4096 << 20
    task = evolve(world.model.task, disk_bytes=limit)
    world.model = evolve(world.model, task=task)
    world.order(seed(world))
    (restore,) = world.pending_of(RestoreSeed)
    assert restore.room == Room(limit=limit, spare=())
    world.health = health()
    world.settle()
    world.pass_time(60.0)
    assert world.pending_of(RemoveKept) == [], "the data that undoes the seed would be deleted"
    world.order(discard(0, in_force=2))  # deletes nothing, but accepts generation 2
    space_checks = world.pending_of(RemoveKept)
    spare = ("reseed/2/snapshot.db", "aside/etcd-1-2")
    room = Room(limit=limit, spare=spare[:1], set_aside=spare[1:])
    assert [(command.paths, command.room) for command in space_checks] == [((), room)]
    world.feed(KeptRemoved(paths=spare[:1]))  # the check has deleted the snapshot
    world.settle()
    assert world.report.kept == spare[1:]
    world.pass_time(SPACE_CHECK_INTERVAL + 0.1)
    assert [command.room for command in world.pending_of(RemoveKept)] == [evolve(room, spare=())]


def test_the_disk_limit_is_the_volume_size_or_else_the_task_disk_plus_the_executor_disk() -> None:
    """A volume has its own limit, and a reseed writes its files there."""
    disk = {"name": "disk", "type": "SCALAR", "scalar": {"value": 1000}}
    volume = {**disk, "disk": {"persistence": {"id": "v"}}}
    info = {"resources": [disk, volume], "executor": {"resources": [disk]}}
    for resources, mebibytes in (([disk], 2000), ([disk, volume], 1000)):
        world = World()
        world.boot()
        world.feed(evolve(launch_event(), task_info=json.dumps({**info, "resources": resources})))
        assert world.model.task.disk_bytes == mebibytes << 20
