"""The executor's life cycle in the simulated `World`: launch, crashes, kills and agent outages."""

import json
import signal

import pytest
from attrs import evolve

from etcdmesos.executor import events as ev
from etcdmesos.executor.agent import subscribe_retry_delay
from etcdmesos.executor.commands import (
    FetchTool,
    OwnData,
    Prepare,
    ProbeMember,
    SendUpdate,
    SignalEtcd,
    StartEtcd,
    Subscribe,
)
from etcdmesos.executor.model import ExecutorRecord
from etcdmesos.executor.plans import command_line
from etcdmesos.executor.settings import (
    CRASH_RESET_SECONDS,
    PROBE_INTERVAL,
    RESTARTS_MAX,
    TOOL_FETCH_DELAY,
    TOOL_RETRY_SECONDS,
    UNHEALTHY_AFTER_SECONDS,
)
from etcdmesos.protocol.member_spec import LOADING
from tests.executor.reseeds import TOOL
from tests.executor.world import (
    CLUSTER_ID,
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

# From LAUNCH to serving


def test_the_task_is_starting_until_etcd_is_a_voter_with_a_leader() -> None:
    world = World()
    world.health = health(leader="")
    world.boot()
    world.feed(launch_event())
    assert world.saved == [ExecutorRecord(epoch=3, task_id=TASK)]  # the launching scheduler's epoch
    world.complete(world.pending_of(Prepare)[0])
    assert {type(command) for command in world.pending} == {StartEtcd, SendUpdate}
    world.settle()
    world.pass_time(0.2)  # until the next probe of etcd
    world.settle()
    assert world.reported_states == [("TASK_STARTING", None)]
    world.health = health()  # etcd now has a leader
    world.pass_time(0.2)
    world.settle()
    assert world.reported_states == [("TASK_STARTING", None), ("TASK_RUNNING", True)]
    data = json.loads(list(world.stored_updates.values())[-1].data)
    assert data == {
        "member_id": MEMBER_ID,
        "cluster_id": CLUSTER_ID,
        "etcd_version": "3.5.30",
        "sandbox": "/sandbox",
        "pid": "101",  # the simulated process ID of the first etcd
    }


def test_the_restore_tool_is_fetched_before_it_is_needed() -> None:
    """The download waits until other members have had time to start, and is retried on failure."""
    world = World(evolve(SETTINGS, tool=TOOL))
    world.boot()
    world.feed(launch_event())
    world.settle()
    assert not world.pending_of(FetchTool)
    world.pass_time(TOOL_FETCH_DELAY)
    [fetching] = world.pending_of(FetchTool)
    assert fetching.tool == TOOL
    world.fail(fetching)
    world.pass_time(TOOL_RETRY_SECONDS)
    world.complete(*world.pending_of(FetchTool))
    world.pass_time(TOOL_RETRY_SECONDS)
    assert not world.pending_of(FetchTool)


def test_the_task_stays_in_task_starting_while_etcd_is_a_learner() -> None:
    """A learner has a leader, but is not a voter."""
    world = World()
    world.health = health(learner=True)
    world.boot_and_launch()
    for _ in range(50):
        world.pass_time(1.0)
        world.settle()
    assert world.model.phase == "starting"
    assert world.reported_states == [("TASK_STARTING", None)]


@pytest.mark.parametrize(
    ("age", "interval"), [(0.0, 0.05), (2.5, 0.05), (10.0, 0.25), (40.0, 1.0), (70.0, 5.0)]
)
def test_a_starting_member_is_probed_quickly_at_first(age: float, interval: float) -> None:
    """`interval` is the pause between probes once etcd has had no leader for about `age` seconds.

    Other members wait for RUNNING.  After a minute, a few more seconds matter less.
    """
    world = World()
    world.health = health(leader="")
    world.boot_and_launch()
    while world.now < 1000.0 + age:  # the simulated clock starts at 1000
        world.pass_time(0.05)
        world.settle()
    world.pass_time(max(2.0, interval))  # long enough for the next probe to be due
    probe = world.pending_of(ProbeMember)[0]
    probed_at = world.now
    world.complete(probe)
    assert world.wake_at == pytest.approx(probed_at + interval)


def test_an_invalid_member_spec_fails_the_task_and_ends_the_executor() -> None:
    world = World()
    world.boot()
    world.feed(ev.TaskLaunched(task_id=TASK, data=b'{"name": 1}', task_info="{}"))
    world.settle()
    state, message = last_status(world)
    assert state == "TASK_FAILED"
    assert "does not describe a member" in message
    assert world.exit is not None
    assert world.exit.status == 0  # the task has failed, but the executor has not


def test_a_task_launched_by_a_superseded_scheduler_fails() -> None:
    """A replaced scheduler cannot launch a task once the executor knows its successor's epoch."""
    world = World(record=ExecutorRecord(epoch=4))
    world.boot()
    world.feed(launch_event())  # from a scheduler with epoch 3
    world.settle()
    assert last_status(world)[0] == "TASK_FAILED"
    assert "epoch is 3, but the newest is 4" in last_status(world)[1]


def test_a_second_task_fails_and_the_first_keeps_running() -> None:
    """An executor runs only one member."""
    world = World()
    world.boot_and_launch()
    world.feed(launch_event(task_id="another"))
    world.settle()
    refused = list(world.stored_updates.values())[-1]
    assert (refused.task_id, refused.state) == ("another", "TASK_FAILED")
    assert world.model.phase == "running"
    assert world.etcd_run == 1  # the first etcd process still runs


def test_a_setup_error_before_etcd_starts_fails_the_task_with_the_error_message() -> None:
    world = World()
    world.boot()
    world.feed(launch_event())
    world.fail(
        world.pending_of(Prepare)[0], "cannot listen on 127.0.0.11:31000: Address already in use"
    )
    world.settle()
    assert last_status(world)[0] == "TASK_FAILED"
    assert "Address already in use" in last_status(world)[1]


def test_a_new_task_takes_over_the_data_of_an_earlier_task() -> None:
    """`data_from` is the earlier task's sandbox.  This executor's own sandbox is /sandbox."""
    world = World()
    world.boot()
    world.feed(launch_event(evolve(SPEC, data_from="/old", member_id=MEMBER_ID)))
    prepare = world.pending_of(Prepare)[0]
    assert prepare.own_data == OwnData(sandbox="/old", member_id=MEMBER_ID, new_sandbox="/sandbox")
    world.complete(prepare)
    world.settle()
    assert last_status(world)[0] == "TASK_RUNNING"


def test_a_member_whose_data_is_gone_is_never_started() -> None:
    """An empty member would have forgotten its votes.  The failure is reported as permanent."""
    world = World()
    world.boot()
    world.feed(launch_event(evolve(SPEC, data_from="/old", member_id=MEMBER_ID)))
    # The preparation finds no data in the earlier task's sandbox.
    world.pending.remove(world.pending_of(Prepare)[0])
    world.feed(ev.DataMissing(reason="/old has no data of etcd-1"))
    world.settle()
    assert last_status(world)[0] == "TASK_FAILED"
    assert "/old has no data of etcd-1" in last_status(world)[1]
    assert json.loads(list(world.stored_updates.values())[-1].data)["ended"] == "for good"
    assert world.model.etcd.run == 0  # the number of attempts to start etcd


def test_the_task_fails_without_starting_etcd_if_the_executor_cannot_save_its_state() -> None:
    world = World()
    world.boot()
    world.feed(launch_event())
    dropped = world.pending_of(Prepare)[0]
    world.feed(ev.SaveFailed(reason="disk full", conflict=False))
    world.fail(dropped)  # the runtime fails the commands of a step whose save has failed
    world.settle()
    assert last_status(world)[0] == "TASK_FAILED"
    assert world.model.etcd.run == 0  # the number of attempts to start etcd


def test_the_snapshot_count_is_derived_from_the_disk_size() -> None:
    """By default etcd up to 3.5 keeps 100,000 entries, so large writes would fill the disk."""
    world = World()
    world.boot()
    disk = {"name": "disk", "scalar": {"value": 4096}}
    info = json.dumps({"resources": [disk], "executor": {"resources": []}})
    world.feed(evolve(launch_event(), task_info=info))
    world.complete(world.pending_of(Prepare)[0])
    [start] = world.pending_of(StartEtcd)
    counts = [argument for argument in start.arguments if argument.startswith("--snapshot-count=")]
    assert counts == ["--snapshot-count=341"]  # entries of 1.5 MiB fill 1/8 of the disk


# Crashes


def test_a_crashed_etcd_is_started_again_with_growing_pauses() -> None:
    """The pauses are 1, 2, 4, 8 and 16 s.  Each change of health is reported."""
    world = World()
    world.boot_and_launch()
    for crash in range(RESTARTS_MAX):
        world.etcd_exits(1)
        world.settle()
        world.pass_time(2**crash - 0.1)
        world.settle()
        assert len(world.started) == crash + 1, "started before the pause was over"
        world.pass_time(0.2)
        world.settle()
        assert len(world.started) == crash + 2
        assert world.model.phase == "running"
    # Each status update is a pair of the task's state and whether it is healthy.
    flaps = [("TASK_RUNNING", False), ("TASK_RUNNING", True)] * RESTARTS_MAX
    assert world.reported_states == [
        ("TASK_STARTING", None),
        ("TASK_RUNNING", True),
        *flaps,
    ]


def test_task_status_reports_etcd_as_loading_only_after_a_restart() -> None:
    """A lost leader and a crash both make the task unhealthy, but only the crash means loading.

    The scheduler waits longer for a member that is loading its data.
    """
    world = World()
    world.boot_and_launch()
    world.health = health(leader="")
    world.pass_time(60.0)  # until a probe notices that the leader is lost
    world.settle()
    world.pass_time(UNHEALTHY_AFTER_SECONDS)
    world.settle()
    assert world.reported_states[-1] == ("TASK_RUNNING", False)
    assert "loading" not in json.loads(list(world.stored_updates.values())[-1].data)
    world.health = health()
    world.pass_time(5.0)
    world.settle()
    world.etcd_exits(1)
    world.settle()
    assert world.reported_states[-1] == ("TASK_RUNNING", False)
    assert json.loads(list(world.stored_updates.values())[-1].data)["loading"] == "yes"


def test_etcd_is_restarted_after_each_of_many_rare_crashes() -> None:
    """etcd serves for 70 s between crashes.  After 60 s, the executor forgets earlier crashes."""
    world = World()
    world.boot_and_launch()
    for _ in range(3 * RESTARTS_MAX):
        world.etcd_exits(1)
        world.settle()
        world.pass_time(1.1)  # the pause after a first crash is 1 s
        for _ in range(70):
            world.settle()
            world.pass_time(1.0)
    world.settle()
    assert world.model.phase == "running"


@pytest.mark.parametrize(
    ("serving_seconds", "pause"),
    [(CRASH_RESET_SECONDS - 1, 8.0), (CRASH_RESET_SECONDS, 1.0)],
    ids=["too short", "long enough"],
)
def test_earlier_crashes_stop_lengthening_the_pause_once_etcd_has_served_for_a_minute(
    serving_seconds: float, pause: float
) -> None:
    """After pauses of 1, 2 and 4 s, the next one is 8 s, or 1 s if the crashes were forgotten.

    Otherwise rare crashes would add up to long pauses, and to a report of a crash loop.
    """
    world = serving_world()
    for earlier_pause in (1.0, 2.0, 4.0):
        world.etcd_exits(1)
        world.pass_time(earlier_pause)
        world.settle()
    assert (world.model.phase, len(world.started)) == ("running", 4)
    world.pass_time(serving_seconds)
    world.settle()

    world.etcd_exits(1)
    world.pass_time(pause - 0.1)
    assert not world.pending_of(StartEtcd)
    world.pass_time(0.2)
    assert world.pending_of(StartEtcd)


def test_a_late_probe_result_of_an_earlier_etcd_process_is_ignored() -> None:
    """The first etcd's healthy result must not mark the second, which has no leader, as running."""
    world = World()
    world.boot_and_launch()
    world.health = health(leader="")
    world.etcd_exits(-9)
    world.settle()
    world.pass_time(1.1)  # the second etcd starts after a pause of 1 s
    world.settle()
    world.feed(ev.MemberProbed(run=1, health=health()))
    assert world.model.phase == "starting"


def test_a_failure_to_start_etcd_counts_towards_the_restart_limit() -> None:
    """If the binary is missing, the start is retried up to the restart limit."""
    world = World()
    world.boot()
    world.feed(launch_event())
    world.complete(world.pending_of(Prepare)[0])
    while world.exit is None:
        for start in world.pending_of(StartEtcd):
            world.fail(start, "No such file or directory")
        world.settle()
        world.pass_time(60.0)
    assert "could not be started: No such file" in last_status(world)[1]
    assert world.model.etcd.run == RESTARTS_MAX + 1  # the first attempt, and the restarts


def test_a_member_without_a_leader_is_reported_unhealthy_after_a_delay() -> None:
    """A short election is not reported.  Five seconds without a leader are, as is the recovery."""
    world = World()
    world.boot_and_launch()
    world.health = health(leader="")
    world.pass_time(PROBE_INTERVAL)
    world.settle()
    for _ in range(4):
        world.pass_time(1.0)
        world.settle()
    assert world.reported_states[-1] == ("TASK_RUNNING", True)  # still reported as healthy
    for _ in range(8):
        world.pass_time(1.0)
        world.settle()
    assert world.reported_states[-1] == ("TASK_RUNNING", False)
    assert last_status(world)[1] == "etcd has no leader"
    world.health = health()
    world.pass_time(3.0)
    world.settle()
    assert world.reported_states[-2:] == [("TASK_RUNNING", False), ("TASK_RUNNING", True)]


def test_a_restarted_etcd_is_reported_as_loading_until_it_responds() -> None:
    """Any response to a probe ends the loading, even one that says that there is no leader."""
    world = World()
    world.boot_and_launch()
    world.health = health(leader="")
    world.etcd_exits(1)
    world.settle()
    assert LOADING in json.loads(list(world.stored_updates.values())[-1].data)
    world.pass_time(1.1)  # etcd restarts after a pause of 1 s
    world.settle()
    world.pass_time(PROBE_INTERVAL)
    world.settle()
    assert last_status(world) == ("TASK_RUNNING", "etcd has no leader")
    assert LOADING not in json.loads(list(world.stored_updates.values())[-1].data)


# Termination


def test_a_kill_sends_sigterm_and_after_the_grace_period_sigkill() -> None:
    """The task's grace period is 3 s.  TASK_KILLED is reported only after etcd has been reaped."""
    world = World()
    world.boot_and_launch()
    world.feed(KILL)
    assert [command.signal for command in world.pending_of(SignalEtcd)] == [signal.SIGTERM]
    world.settle()
    world.pass_time(2.9)
    assert world.pending_of(SignalEtcd) == []
    world.pass_time(0.2)
    assert [command.signal for command in world.pending_of(SignalEtcd)] == [signal.SIGKILL]
    assert ("TASK_KILLED", None) not in world.reported_states
    world.settle()
    assert last_status(world) == ("TASK_KILLED", "killed; etcd was killed by signal 9")
    assert world.exit is not None
    assert world.exit.status == 0


@pytest.mark.parametrize(
    ("requested", "expected"), [(None, 3.0), (1.0, 1.0), (600.0, 8.0), (0.0, 0.0)]
)
def test_the_grace_period_comes_from_the_kill_or_the_spec_and_is_capped(
    requested: float | None, expected: float
) -> None:
    """The task's own grace period is 3 s.  `kill_at` is the time at which etcd gets SIGKILL.

    The cap is 8 s: the agent grants the executor 10 s, of which 2 s are kept for reporting.
    """
    world = World()
    world.boot_and_launch()
    world.feed(ev.KillAsked(task_id=TASK, grace_seconds=requested))
    assert world.model.kill_at == pytest.approx(world.now + expected)


def test_a_second_kill_can_shorten_but_not_extend_the_grace_period() -> None:
    world = World()
    world.boot_and_launch()
    world.feed(KILL)  # with the task's grace period of 3 s
    at = world.model.kill_at  # when etcd gets SIGKILL
    world.feed(ev.KillAsked(task_id=TASK, grace_seconds=600.0))
    assert world.model.kill_at == at
    world.feed(ev.KillAsked(task_id=TASK, grace_seconds=0.5))
    assert world.model.kill_at == pytest.approx(world.now + 0.5)


@pytest.mark.parametrize("grace", [None, 0.0, 2.9])
def test_draining_an_agent_does_not_stop_its_member(grace: float | None) -> None:
    """DRAIN_AGENT sends KILL without a kill policy, or with a shorter one than the task's 3 s.

    The executor reports the drain once, and serves until the scheduler sends its own KILL, which
    has the task's full grace period.
    """
    world = World(evolve(SETTINGS, serve_when_drained=True))
    world.boot_and_launch()
    world.feed(ev.KillAsked(task_id=TASK, grace_seconds=grace))
    world.settle()
    assert world.model.phase == "running"
    assert world.reported_states[-1] == ("TASK_RUNNING", True)
    assert json.loads(list(world.stored_updates.values())[-1].data)["draining"] == "yes"
    earlier_updates = len(world.reported_states)
    world.feed(ev.KillAsked(task_id=TASK, grace_seconds=grace))
    world.settle()
    assert len(world.reported_states) == earlier_updates
    world.feed(ev.KillAsked(task_id=TASK, grace_seconds=SPEC.grace_seconds))
    assert world.model.phase == "stopping"


def test_a_kill_of_another_task_is_ignored() -> None:
    world = World()
    world.boot_and_launch()
    world.feed(ev.KillAsked(task_id="another", grace_seconds=None))
    assert world.model.phase == "running"


def test_a_kill_while_etcd_is_being_started_waits_for_the_process() -> None:
    """No final status is reported while an etcd process may exist."""
    world = World()
    world.boot()
    world.feed(launch_event())
    world.complete(world.pending_of(Prepare)[0])
    start = world.pending_of(StartEtcd)[0]
    world.feed(KILL)
    assert world.model.phase == "stopping"
    world.complete(start)
    assert [command.signal for command in world.pending_of(SignalEtcd)] == [signal.SIGTERM]
    world.etcd_exits(0)
    world.settle()
    assert last_status(world)[0] == "TASK_KILLED"


def test_a_kill_ends_the_task_at_once_if_a_crashed_etcd_has_not_restarted_yet() -> None:
    """etcd is gone already."""
    world = World()
    world.boot_and_launch()
    world.etcd_exits(1)
    world.feed(KILL)
    world.settle()
    assert last_status(world) == ("TASK_KILLED", "killed")


def test_shutdown_before_any_task_exits_without_an_update() -> None:
    world = World()
    world.boot()
    world.feed(ev.ShutdownAsked(by="SIGTERM"))
    assert world.exit is not None
    assert world.exit.status == 0
    assert world.stored_updates == {}


def test_the_executor_waits_five_seconds_for_the_final_acknowledgement() -> None:
    """The executor then exits anyway, and its agent informs the master."""
    world = World()
    world.boot_and_launch()
    world.feed(KILL)
    world.etcd_exits(0)
    while world.pending:  # the agent receives TASK_KILLED, but never acknowledges it
        world.complete(world.pending[0])
    world.pass_time(4.9)
    assert world.exit is None
    world.pass_time(0.2)
    assert world.exit is not None


# The agent


def test_a_reconnected_agent_receives_the_updates_that_it_missed() -> None:
    """SUBSCRIBE lists only updates that the agent has accepted before.

    The rest are sent with UPDATE, because the agent validates only that call.
    """
    world = World()
    world.boot_and_launch()
    world.etcd_exits(1)
    world.complete(world.pending_of(SendUpdate)[0])  # accepted, but not acknowledged
    world.disconnect()
    world.feed(KILL)  # TASK_KILLED cannot be sent yet
    world.pass_time(0.2)
    subscribe = world.pending_of(Subscribe)[0]
    assert [(u.state, u.healthy) for u in subscribe.updates] == [("TASK_RUNNING", False)]
    assert subscribe.tasks == ()  # the agent has acknowledged an earlier update of the task
    world.settle()
    assert world.reported_states[-2:] == [("TASK_RUNNING", False), ("TASK_KILLED", None)]
    assert world.model.updates == ()  # every update is acknowledged


def test_an_update_that_the_agent_refuses_is_dropped() -> None:
    """The update is neither resent nor listed in SUBSCRIBE.  Later updates are still sent."""
    world = World()
    world.boot()
    world.feed(launch_event())
    world.complete(world.pending_of(Prepare)[0])
    world.refuse(world.pending_of(SendUpdate)[0])  # TASK_STARTING
    world.disconnect()
    world.pass_time(0.2)  # until the executor subscribes again
    assert world.pending_of(Subscribe)[0].updates == ()
    world.settle()
    assert world.reported_states == [("TASK_RUNNING", True)]


def test_resubscribe_pauses_are_jittered_within_half_the_maximum_backoff() -> None:
    """A restarted agent waits only `backoff_max`, and its executors must not all retry at once."""
    pauses = {
        name: [
            subscribe_retry_delay(evolve(SETTINGS, identity=name), failures)
            for failures in range(1, 300)
        ]
        for name in ("framework/etcd-1-1/c", "framework/etcd-2-1/c")
    }
    longest = SETTINGS.backoff_max / 2
    for series in pauses.values():
        assert all(0 <= pause <= longest for pause in series)
        assert max(series) > 0.9 * longest
        assert len(set(series)) == len(series)  # each attempt has a different pause
    # Each executor has different pauses too.
    assert len({tuple(series) for series in pauses.values()}) == len(pauses)


def test_an_unacknowledged_task_is_listed_when_subscribing() -> None:
    """Otherwise the agent would assume that the task was never delivered."""
    world = World()
    world.boot()
    world.feed(launch_event())
    world.disconnect()  # before the agent has acknowledged any update of the task
    world.pass_time(0.2)  # until the executor subscribes again
    assert [json.loads(task) for task in world.pending_of(Subscribe)[0].tasks] == [
        {"task_id": {"value": TASK}}
    ]


def test_an_update_whose_response_was_lost_is_resent_with_the_same_uuid() -> None:
    """The agent recognizes the duplicate by its UUID."""
    world = World()
    world.boot_and_launch()
    world.etcd_exits(1)
    sent = world.pending_of(SendUpdate)[0]
    world.lose_answer(sent, arrived=True)
    world.pass_time(1.5)  # an update is retried after 1 s
    again = world.pending_of(SendUpdate)[0]
    assert again.update.uuid == sent.update.uuid
    world.settle()
    assert world.reported_states.count(("TASK_RUNNING", False)) == 1


def test_a_later_update_never_overtakes_an_earlier_one() -> None:
    """TASK_RUNNING is ready when the sending of TASK_STARTING fails, but waits for its retry."""
    world = World()
    world.boot()
    world.feed(launch_event())
    world.complete(world.pending_of(Prepare)[0])
    starting = world.pending_of(SendUpdate)[0]
    world.complete(world.pending_of(StartEtcd)[0])
    world.complete(world.pending_of(ProbeMember)[0])
    assert world.model.phase == "running"
    world.fail(starting, "the agent answered 503")
    world.pass_time(1.5)  # an update is retried after 1 s
    assert [command.update.state for command in world.pending_of(SendUpdate)] == ["TASK_STARTING"]
    world.settle()
    assert world.reported_states == [("TASK_STARTING", None), ("TASK_RUNNING", True)]


def test_a_serving_etcd_keeps_running_past_the_agent_recovery_timeout() -> None:
    """Otherwise a long outage of all agents would stop the whole cluster."""
    world = World()
    world.boot_and_launch()
    world.disconnect()
    while world.now < 1000.0 + 3 * SETTINGS.recovery_timeout:  # the clock starts at 1000
        for subscribe in world.pending_of(Subscribe):
            world.fail(subscribe)
        for probe in world.pending_of(ProbeMember):
            world.complete(probe)
        world.pass_time(1.0)
    assert world.model.phase == "running"
    assert world.pending_of(SignalEtcd) == []


def test_the_executor_stops_an_unresponsive_etcd_if_the_agent_keeps_rejecting_it() -> None:
    """etcd stops after the recovery timeout without serving, so a new task can take its data.

    The pause between attempts to subscribe never exceeds the agent's maximum.
    """
    world = World()
    world.boot_and_launch()
    world.disconnect()
    attempts = 0
    while world.model.phase == "running" and attempts < 1000:
        for subscribe in world.pending_of(Subscribe):
            attempts += 1
            world.fail(subscribe, rejected=True)
        for probe in world.pending_of(ProbeMember):
            world.fail(probe)
        world.pass_time(0.1)
    # The simulated clock starts at 1000.
    assert world.now - 1000.0 == pytest.approx(SETTINGS.recovery_timeout, abs=0.5)
    assert attempts >= SETTINGS.recovery_timeout / SETTINGS.backoff_max
    world.etcd_exits(0)
    assert world.exit is not None


def test_the_executor_logs_the_agents_rejection_and_stops_after_the_recovery_timeout() -> None:
    """The agent and etcd are both silent for longer than the recovery timeout.

    The agent's first response is a rejection, which stops the executor at once.  A single log line
    must therefore report both the stop and the rejection.
    """
    world = World()
    world.boot_and_launch()
    world.disconnect()
    while world.now < 1000.0 + 2 * SETTINGS.recovery_timeout:  # the clock starts at 1000
        for command in (*world.pending_of(Subscribe), *world.pending_of(ProbeMember)):
            world.fail(command)
        world.pass_time(1.0)
    world.pass_time(SETTINGS.backoff_max)
    world.fail(world.pending_of(Subscribe)[0], "the agent answered 400", rejected=True)
    assert world.model.phase == "stopping"
    assert (
        world.model.log_message
        == "stopping: the agent is permanently lost (the agent answered 400)"
    )


def test_without_checkpointing_the_executor_stops_etcd_as_soon_as_its_agent_disconnects() -> None:
    """Mesos already considers the task lost, so a replacement may start elsewhere."""
    world = World(evolve(SETTINGS, checkpoint=False))
    world.boot_and_launch()
    world.disconnect()
    assert [command.signal for command in world.pending_of(SignalEtcd)] == [signal.SIGTERM]
    world.etcd_exits(0)
    assert world.exit is not None


def test_the_executor_exits_with_1_if_it_never_reaches_its_agent() -> None:
    """Without checkpointing, the executor tries its first subscription for 60 s."""
    world = World(evolve(SETTINGS, checkpoint=False))
    world.feed(ev.TimerFired())  # the first event of a new executor
    while world.exit is None:
        for subscribe in world.pending_of(Subscribe):
            world.fail(subscribe, "could not connect")
        world.pass_time(1.0)
    assert world.exit.status == 1
    assert world.now - 1000.0 <= 61.0  # the simulated clock starts at 1000


def test_operator_options_follow_the_generated_flags_on_the_etcd_command_line() -> None:
    """The operator's options come last, so they take precedence."""
    world = World()
    world.boot()
    world.feed(launch_event(evolve(SPEC, options=("--heartbeat-interval=50",))))
    world.complete(world.pending_of(Prepare)[0])
    assert world.pending_of(StartEtcd)[0].arguments == (
        "--auth-token-ttl=3600",
        "--name=etcd-1",
        "--data-dir=data/etcd-1",
        "--initial-cluster=etcd-1=http://127.0.0.11:31000,etcd-2=http://127.0.0.12:31000",
        "--initial-cluster-token=demo/f/1",
        "--initial-cluster-state=new",
        "--listen-peer-urls=http://127.0.0.11:31000",
        "--initial-advertise-peer-urls=http://127.0.0.11:31000",
        "--listen-client-urls=http://127.0.0.11:31001",
        "--advertise-client-urls=http://127.0.0.11:31001",
        "--quota-backend-bytes=67108864",
        "--strict-reconfig-check=true",
        "--pre-vote=true",
        "--logger=zap",
        "--log-outputs=stderr",
        "--heartbeat-interval=50",
    )


@pytest.mark.parametrize(
    ("version", "options", "expected"),
    [
        ("3.5.30", (), ["--auth-token-ttl=3600"]),
        ("3.5.30", ("--auth-token-ttl=60",), ["--auth-token-ttl=60"]),
        ("3.4.9", (), []),
    ],
)
def test_members_keep_unused_tokens_for_an_hour_unless_the_operator_sets_another_time(
    version, options, expected
):
    """etcd has this option only since 3.4.10."""
    spec = evolve(SPEC, options=options)
    arguments = command_line(spec, "data", key_file="", memory=0, disk=0, version=version)
    assert [argument for argument in arguments if "auth-token" in argument] == expected
