"""An executor that holds data never exits by itself, because Mesos would delete the data."""

import json

import pytest
from attrs import evolve

from etcdmesos.executor import events as ev
from etcdmesos.executor.commands import Prepare, ProbeMember, StartEtcd, Subscribe
from etcdmesos.executor.crashes import MEMBER_REMOVED_MESSAGE
from etcdmesos.executor.settings import RESTART_PAUSE_MAX, RESTARTS_MAX, STABLE_UPTIME_SECONDS
from etcdmesos.protocol.member_spec import DOWN, LOADING, Down
from etcdmesos.protocol.orders import CheckLog, DescribeCopy, ExecutorState, encode
from tests.executor.reseeds import held_world, hold, release, seed
from tests.executor.world import (
    KILL,
    MEMBER_ID,
    SETTINGS,
    SPEC,
    TASK,
    World,
    health,
    last_status,
    launch_event,
    serving_world,
)

BAD_OPTION = "flag provided but not defined: -nonsense"


def last_status_data(world: World) -> dict[str, str]:
    """Return the data of the last status update."""
    return dict(json.loads(list(world.stored_updates.values())[-1].data))


def restart_etcd(world: World) -> None:
    """Wait for the longest pause, and start etcd, which does not answer yet."""
    world.settle()
    world.pass_time(RESTART_PAUSE_MAX)
    [start] = world.pending_of(StartEtcd)
    world.complete(start)


def crash_etcd(world: World, times: int, log: str = BAD_OPTION, **details: bool) -> None:
    """Let etcd crash `times` times, and restart it between the crashes."""
    for crash in range(times):
        if crash:
            restart_etcd(world)
        world.etcd_exits(2, log, **details)
    world.settle()


def test_the_executor_reports_a_crash_loop_and_restarts_etcd_until_it_serves() -> None:
    """The status says that etcd is down once 5 restarts have failed, and is not repeated.

    Each simulated crash has status 2 and logs BAD_OPTION.  After the last restart, etcd stays up.
    """
    world = serving_world()
    crash_etcd(world, RESTARTS_MAX)
    assert DOWN not in last_status_data(world)
    restart_etcd(world)
    crash_etcd(world, 1)
    assert world.reported_states[-1] == ("TASK_RUNNING", False)
    assert (
        last_status(world)[1] == f"etcd exited with status 2 ({BAD_OPTION}); 5 restarts have failed"
    )
    assert last_status_data(world)[DOWN] == Down.CRASHING
    assert LOADING not in last_status_data(world)
    updates = len(world.reported_states)
    restart_etcd(world)
    crash_etcd(world, 100)
    assert len(world.reported_states) == updates
    world.order(DescribeCopy(task_id=TASK, epoch=1))
    world.settle()
    [report] = world.copy_reports
    assert (report.down, report.reason[:25]) == (Down.CRASHING, "etcd exited with status 2")
    restart_etcd(world)
    world.settle()
    assert world.reported_states[-1] == ("TASK_RUNNING", True)
    assert DOWN not in last_status_data(world)


@pytest.mark.parametrize("disk_full", [False, True])
def test_a_crash_loop_fails_the_task_if_etcd_never_wrote_data(disk_full: bool) -> None:
    """No data can be lost, so the task fails, and the scheduler can try another agent.

    Each simulated crash logs BAD_OPTION.
    """
    world = World()
    world.boot()
    world.feed(launch_event())
    world.complete(world.pending_of(Prepare)[0])
    world.complete(world.pending_of(StartEtcd)[0])
    crash_etcd(world, RESTARTS_MAX + 1, data_kept=False, disk_full=disk_full)
    assert last_status(world)[0] == "TASK_FAILED"
    assert f"({BAD_OPTION}); gave up after 5 restarts" in last_status(world)[1]


def test_data_inherited_from_an_earlier_task_is_kept_even_if_etcd_cannot_start() -> None:
    """The task must not fail, because Mesos deletes the sandbox of a finished task."""
    world = World()
    world.boot()
    world.feed(launch_event(evolve(SPEC, data_from="/old", member_id=MEMBER_ID)))
    world.complete(world.pending_of(Prepare)[0])
    for _ in range(3 * RESTARTS_MAX):
        world.fail(world.pending_of(StartEtcd)[0], "Exec format error")
        world.settle()
        world.pass_time(RESTART_PAUSE_MAX)
    assert world.reported_states[-1] == ("TASK_STARTING", False)
    assert last_status_data(world)[DOWN] == Down.CRASHING


@pytest.mark.parametrize(
    ("log", "disk_full"), [("", True), ("write 0.wal: no space left on device", False)]
)
def test_the_executor_reports_a_full_disk_as_the_cause_of_an_etcd_crash(
    log: str, disk_full: bool
) -> None:
    """The disk or etcd's log shows the cause.  These crashes do not count towards a crash loop."""
    world = serving_world()
    crash_etcd(world, 1, log, disk_full=disk_full)
    assert last_status_data(world)[DOWN] == Down.DISK_FULL
    assert last_status(world)[1].startswith("the disk is full: etcd exited with status 2")
    restart_etcd(world)
    crash_etcd(world, 20, log, disk_full=disk_full)
    world.order(DescribeCopy(task_id=TASK, epoch=1))
    world.settle()
    assert world.copy_reports[-1].down == Down.DISK_FULL
    restart_etcd(world)
    crash_etcd(world, 1)
    assert DOWN not in last_status_data(world)  # one ordinary crash is not a crash loop


def test_etcd_is_no_longer_reported_down_once_it_stops_crashing() -> None:
    """A restarted etcd that stays alive is not down, even if it answers no probe.

    It now waits for a quorum, and the scheduler must not wait for free space instead.
    """
    world = serving_world()
    crash_etcd(world, 1, disk_full=True)
    restart_etcd(world)
    world.fail(world.pending_of(ProbeMember)[0])
    assert DOWN in last_status_data(world)
    world.pass_time(STABLE_UPTIME_SECONDS)
    world.fail(world.pending_of(ProbeMember)[0])
    world.settle()
    assert DOWN not in last_status_data(world)


@pytest.mark.parametrize("wait_status", [0, 1])
def test_a_removed_member_stays_down_until_the_scheduler_kills_it(wait_status: int) -> None:
    """The member obeys a reseed's stop order (hold), but does not restart on its release."""
    world = serving_world()
    world.etcd_exits(
        wait_status, f'{{"level":"warn","msg":"server error","error":"{MEMBER_REMOVED_MESSAGE}"}}\n'
    )
    world.pass_time(3600.0)
    world.settle()
    assert last_status(world) == ("TASK_RUNNING", "the member was removed from its cluster")
    assert last_status_data(world)[DOWN] == Down.REMOVED
    world.order(hold())
    world.settle()
    assert world.report.standing is ExecutorState.HELD
    assert DOWN not in last_status_data(world)
    world.order(release())
    world.settle()
    assert (world.model.phase, world.started) == ("retired", [1])  # no second etcd has started
    world.feed(KILL)
    world.settle()
    assert last_status(world)[0] == "TASK_KILLED"


def test_the_task_fails_permanently_if_etcd_crashes_and_its_data_is_gone() -> None:
    world = serving_world()
    crash_etcd(world, 1, data_kept=False)
    assert last_status(world) == ("TASK_FAILED", "the member's data is gone")
    assert last_status_data(world)["ended"] == "for good"


def test_the_original_data_is_kept_if_a_reseeded_member_loses_its_new_data() -> None:
    """The task keeps running, so the scheduler can still cancel the reseed with a release."""
    world = held_world()
    world.health = health()
    world.order(seed(world))
    world.settle()
    crash_etcd(world, 1, data_kept=False)
    world.pass_time(3600.0)
    assert last_status_data(world)[DOWN] == Down.DATA_GONE
    assert not world.pending_of(StartEtcd)
    world.order(release())
    world.settle()
    assert world.sandbox.data_in_place == "own"  # the data from before the reseed
    assert world.reported_states[-1] == ("TASK_RUNNING", True)


def test_an_executor_with_a_stopped_etcd_keeps_running_past_the_agent_recovery_timeout() -> None:
    """An agent on a full disk may be down for as long as etcd is."""
    world = held_world()
    world.disconnect()
    for _ in range(int(3 * SETTINGS.recovery_timeout)):
        for subscribe in world.pending_of(Subscribe):
            world.fail(subscribe)
        world.pass_time(1.0)
    assert world.model.phase == "held"


def test_the_executor_resubscribes_and_restarts_etcd_even_if_it_cannot_save_its_state() -> None:
    """A restarted agent kills an executor that does not subscribe within two seconds.

    An order with a new epoch needs a save.  With `failures=99`, every attempt to save fails.
    """
    world = serving_world()
    order = CheckLog(task_id=TASK, epoch=SPEC.epoch + 1)
    world.feed_unsaved(ev.MessageReceived(data=encode(order)), failures=99)
    world.etcd_run, world.subscribed = None, False
    crash = ev.EtcdExited(run=1, wait_status=1, log_tail="", disk_full=True)
    for event in (ev.Disconnected(reason="closed"), crash):
        world.feed_unsaved(event, failures=99)
    for _ in range(20):
        world.now += 0.25
        world.feed_unsaved(ev.TimerFired(), failures=99)
    assert world.pending_of(Subscribe)
    assert world.pending_of(StartEtcd)
    assert world.saved[-1].epoch == SPEC.epoch
    world.pass_time(1.0)  # saves succeed again
    assert world.saved[-1].epoch == order.epoch


def test_a_task_that_inherits_etcd_data_starts_despite_a_failed_state_file_write() -> None:
    world = World()
    world.boot()
    world.feed(launch_event(evolve(SPEC, data_from="/old", member_id=MEMBER_ID)))
    order = CheckLog(task_id=TASK, epoch=SPEC.epoch + 1)
    world.feed_unsaved(ev.MessageReceived(data=encode(order)))  # the new epoch's save fails once
    world.settle()
    assert world.reported_states[-1] == ("TASK_RUNNING", True)
