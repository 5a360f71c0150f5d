"""A scheduler sees the same behaviour from the real, the embedded and the simulated Mesos."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

import pytest

from etcdmesos.cluster.state.commands import (
    Acknowledge,
    Decline,
    Kill,
    Launch,
    ReadAgents,
    ReadMasterState,
    Reconcile,
    Revive,
    SendMessage,
    Shutdown,
    Subscribe,
    Suppress,
    Teardown,
)
from etcdmesos.cluster.state.events import (
    AgentLost,
    AgentsRead,
    CommandDone,
    Disconnected,
    Event,
    ExecutorLost,
    ExecutorSaid,
    FrameworkRefused,
    InverseOffersReceived,
    MasterStateRead,
    OfferRescinded,
    OffersReceived,
    Subscribed,
    TaskUpdated,
)
from etcdmesos.mesos.master_state import MasterState
from etcdmesos.mesos.resources import PortRange, Resource, port_ranges, scalar_total
from etcdmesos.mesos.tasks import TaskState
from tests.local_mesos.contract.stands import (
    EmbeddedStand,
    RealStand,
    Session,
    SimulatedStand,
    Stand,
)
from tests.local_mesos.embedded.scheduler import post_json
from tests.support import real_mesos
from tests.support.mesos_aborts import aborts_in
from tests.support.real_mesos import needed

StartMesos = Callable[..., Stand]

RECONCILIATION = "REASON_RECONCILIATION"


def resource(name: str, amount: float) -> Resource:
    return Resource(name=name, amount=amount, tags={"role": "*"})


STANDS: dict[str, Callable[[int, bool, Path], Stand]] = {
    "real": RealStand,
    "embedded": EmbeddedStand,
    "simulated": lambda agents, short_pings, _: SimulatedStand(agents, short_pings),
}


@pytest.fixture(
    params=[pytest.param("real", marks=[pytest.mark.real, needed]), "embedded", "simulated"]
)
def start_mesos(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[StartMesos]:
    """Yield a function that starts a Mesos.  With `short_pings`, agents time out after 2 s."""
    with ExitStack() as stack:

        def start(agents: int = 1, short_pings: bool = False) -> Stand:
            stand = STANDS[request.param](agents, short_pings, tmp_path)
            stack.callback(stand.close)
            return stand

        yield start


def subscribe(stand: Stand, framework_id: str = "") -> Session:
    """Return a new, subscribed scheduler."""
    session = stand.new_session(framework_id)
    session.subscribe()
    return session


def read_state(session: Session) -> MasterState:
    """Read the master's state."""
    session.submit(ReadMasterState(subscription=1))
    return session.wait_for_event(MasterStateRead).state


def test_a_new_framework_gets_an_id_and_an_offer_from_every_agent(start_mesos: StartMesos) -> None:
    """Each test agent has 4 CPUs, 4096 MB of memory and 100 ports, and is named by its address."""
    session = subscribe(start_mesos(agents=2))
    offers = session.wait_for_event(OffersReceived).offers
    assert len({offer.agent_id for offer in offers}) == 2
    for offer in offers:
        assert scalar_total(offer.resources, "cpus") == 4.0
        assert scalar_total(offer.resources, "mem") == 4096.0
        assert sum(map(len, port_ranges(offer.resources))) == 100
        assert offer.address == offer.hostname
    master_state = read_state(session)
    assert master_state.registered_agents == {offer.agent_id for offer in offers}
    assert [(f.id, f.connected) for f in master_state.frameworks] == [(session.framework_id, True)]


def test_a_declined_offer_comes_back_after_a_while_or_upon_revive(start_mesos: StartMesos) -> None:
    session = subscribe(start_mesos())
    session.submit_and_wait(Decline(offer_ids=(session.wait_for_offer().id,), refuse_seconds=1.0))
    session.assert_no_event(OffersReceived, lambda _: True, seconds=0.5)
    session.submit_and_wait(Decline(offer_ids=(session.wait_for_offer().id,), refuse_seconds=600.0))
    session.assert_no_event(OffersReceived, lambda _: True, seconds=0.3)
    session.submit_and_wait(Revive())
    session.wait_for_offer()


def test_a_suppressed_framework_gets_no_offers_until_it_revives(start_mesos: StartMesos) -> None:
    session = subscribe(start_mesos())
    offer = session.wait_for_offer()
    session.submit_and_wait(Suppress())
    session.submit_and_wait(Decline(offer_ids=(offer.id,), refuse_seconds=0.0))
    session.assert_no_event(OffersReceived, lambda _: True, seconds=0.4)
    session.submit_and_wait(Revive())
    session.wait_for_offer()


@pytest.mark.parametrize("role", ["", "etcd"])
def test_a_framework_that_subscribes_suppressed_gets_no_offers_until_it_revives(
    start_mesos: StartMesos, role: str
) -> None:
    stand = start_mesos()
    first = stand.new_session(role=role)
    first.subscribe()
    first.wait_for_offer()
    successor = stand.new_session(first.framework_id, role=role)
    successor.submit(Subscribe(framework_id=first.framework_id, suppressed=True))
    successor.wait_for_event(Subscribed)
    successor.assert_no_event(OffersReceived, lambda _: True, seconds=1.5)
    successor.submit_and_wait(Revive())
    successor.wait_for_offer()


@pytest.mark.real
@needed
def test_a_framework_that_subscribes_suppressed_still_gets_inverse_offers(tmp_path: Path) -> None:
    """Only Apache Mesos sends inverse offers."""
    # Start Apache Mesos with one agent and the default ping timeout.
    with closing(RealStand(1, False, tmp_path)) as stand:
        first = subscribe(stand)
        offer = first.run_task("t")
        successor = stand.new_session(first.framework_id)
        successor.submit(Subscribe(framework_id=first.framework_id, suppressed=True))
        successor.wait_for_event(Subscribed)
        window = {
            "machine_ids": [{"hostname": offer.hostname, "ip": offer.address}],
            "unavailability": {"start": {"nanoseconds": 4 * 10**18}},
        }
        assert post_json(stand.master, "/maintenance/schedule", {"windows": [window]})[0] == 200
        (inverse,) = successor.wait_for_event(InverseOffersReceived).offers
        assert inverse.agent_id == offer.agent_id


def test_a_task_launched_on_a_rescinded_offer_is_dropped(start_mesos: StartMesos) -> None:
    stand = start_mesos()
    session = subscribe(stand)
    offer = session.wait_for_offer()
    stand.rescind()
    session.wait_for_event(OfferRescinded, lambda event: event.offer_id == offer.id)
    session.submit_and_wait(Launch(offer_ids=(offer.id,), tasks=(session.build_task(offer, "t"),)))
    session.wait_for_status("t", TaskState.DROPPED, "REASON_INVALID_OFFERS")


def test_each_update_waits_for_the_acknowledgement_of_the_previous_one(
    start_mesos: StartMesos,
) -> None:
    session = subscribe(start_mesos())
    # The executor sends these three updates at once.
    session.launch("t", "TASK_STARTING", "TASK_RUNNING", "TASK_FINISHED")
    starting = session.wait_for_status("t", TaskState.STARTING)
    assert starting.uuid
    assert (starting.source, starting.executor_id) == ("SOURCE_EXECUTOR", "executor-t")
    session.assert_no_event(TaskUpdated, lambda _: True, seconds=0.3)
    session.submit_and_wait(Acknowledge(status=starting))
    session.acknowledge_until("t", TaskState.RUNNING)
    session.acknowledge_until("t", TaskState.FINISHED)
    # The master forgets a task once its last update is acknowledged.  "" names no agent.
    session.submit_and_wait(Reconcile(tasks=(("t", ""),)))
    session.wait_for_status("t", TaskState.UNKNOWN, RECONCILIATION)


def test_an_unacknowledged_update_comes_again_when_a_scheduler_subscribes(
    start_mesos: StartMesos,
) -> None:
    stand = start_mesos()
    first = subscribe(stand)
    first.launch("t", "TASK_RUNNING")
    running = first.wait_for_status("t", TaskState.RUNNING)
    first.close()
    second = subscribe(stand, first.framework_id)
    resent = second.wait_for_event(TaskUpdated, seconds=5.0).status
    assert (resent.uuid, resent.state) == (running.uuid, TaskState.RUNNING)


def test_the_rest_of_a_used_offer_is_withheld_and_returns_on_revive(
    start_mesos: StartMesos,
) -> None:
    """The task takes 0.1 CPUs, and its executor 32 MB.

    The launch sets no filter, so Mesos withholds the rest of the offer for its default of 5 s.
    """
    session = subscribe(start_mesos())
    offer = session.launch("t", "TASK_RUNNING")
    session.assert_no_event(OffersReceived, lambda _: True, seconds=0.5)
    session.submit_and_wait(Revive())
    rest = session.wait_for_offer()
    assert scalar_total(rest.resources, "cpus") == scalar_total(offer.resources, "cpus") - 0.1
    assert scalar_total(rest.resources, "mem") == scalar_total(offer.resources, "mem") - 32.0


def test_a_kill_is_passed_on_to_the_executor(start_mesos: StartMesos) -> None:
    session = subscribe(start_mesos())
    offer = session.run_task("t")
    session.submit_and_wait(Kill(task_id="t", agent_id=offer.agent_id))
    session.acknowledge_until("t", TaskState.KILLED)


def test_a_kill_of_an_unknown_task_is_answered_like_a_reconciliation(
    start_mesos: StartMesos,
) -> None:
    """A task that the master does not know is GONE on a registered agent, and otherwise UNKNOWN."""
    session = subscribe(start_mesos())
    offer = session.wait_for_offer()
    session.submit_and_wait(Kill(task_id="none", agent_id=offer.agent_id))
    session.wait_for_status("none", TaskState.GONE, RECONCILIATION)
    session.submit_and_wait(Kill(task_id="none", agent_id=""))
    session.wait_for_status("none", TaskState.UNKNOWN, RECONCILIATION)


def test_reconciliation_reports_running_gone_and_unknown_tasks(start_mesos: StartMesos) -> None:
    """A task that the master does not know is GONE on a registered agent, and otherwise UNKNOWN."""
    session = subscribe(start_mesos())
    offer = session.run_task("t")
    # Each pair is a task ID and an agent ID.
    tasks = (("t", offer.agent_id), ("none", offer.agent_id), ("none2", "no-such-agent"))
    session.submit_and_wait(Reconcile(tasks=tasks))
    known = session.wait_for_status("t", TaskState.RUNNING, RECONCILIATION)
    # An update from the master has no UUID, because it needs no acknowledgement.
    assert (known.uuid, known.source) == ("", "SOURCE_MASTER")
    session.wait_for_status("none", TaskState.GONE, RECONCILIATION)
    session.wait_for_status("none2", TaskState.UNKNOWN, RECONCILIATION)
    session.submit_and_wait(Reconcile(tasks=()))
    session.wait_for_status("t", TaskState.RUNNING, RECONCILIATION)
    (framework,) = read_state(session).frameworks
    (listed,) = framework.tasks
    assert (listed.id, listed.agent_id, listed.state) == ("t", offer.agent_id, TaskState.RUNNING)
    # `run_task` gives every task this label.
    assert dict(listed.labels) == {"role": "test"}


def test_an_offer_can_be_used_for_only_one_launch(start_mesos: StartMesos) -> None:
    session = subscribe(start_mesos())
    # `launch` returns the offer that it has used.
    offer = session.launch("t", "TASK_RUNNING")
    session.submit_and_wait(Launch(offer_ids=(offer.id,), tasks=(session.build_task(offer, "t2"),)))
    dropped = session.wait_for_status("t2", TaskState.DROPPED, "REASON_INVALID_OFFERS")
    # An update from the master has no UUID, because it needs no acknowledgement.
    assert (dropped.uuid, dropped.source) == ("", "SOURCE_MASTER")


HTTP_PORT = Resource(name="ports", ranges=(PortRange(begin=80, end=80),), tags={"role": "*"})
BAD_TASKS: dict[str, tuple[dict[str, Any], str]] = {
    "no id": ({"id": ""}, "ID must not be empty"),
    "a path": ({"id": "a/b"}, "'a/b' contains invalid characters"),
    "a folder": ({"id": ".."}, "'..' is disallowed"),
    "too long": ({"id": "x" * 256}, "ID must not be greater than 255 characters"),
    "known": ({"id": "t"}, "Task has duplicate ID: t"),
    "another agent": (
        {"agent_id": "no-such-id"},
        "Task uses invalid agent no-such-id while agent ",
    ),
    "nothing": ({"resources": ()}, "Task uses no resources"),
    "too much": ({"resources": (resource("cpus", 100.0),)}, "Total resources "),
    "not offered": ({"resources": (HTTP_PORT,)}, "Total resources "),
    "executor": ({"executor_id": "a/b"}, "'a/b' contains invalid characters"),
}


def test_invalid_tasks_fail_and_a_valid_task_in_the_same_launch_runs(
    start_mesos: StartMesos,
) -> None:
    """Each of BAD_TASKS has an invalid ID, agent or resources, and the start of Mesos' message.

    One of them repeats the ID of the running task `t`.
    """
    session = subscribe(start_mesos())
    session.run_task("t")
    session.submit_and_wait(Revive())
    offer = session.wait_for_offer()
    tasks = [session.build_task(offer, name, **changes) for name, (changes, _) in BAD_TASKS.items()]
    good = session.build_task(offer, "good", "TASK_RUNNING")
    session.submit_and_wait(Launch(offer_ids=(offer.id,), tasks=(*tasks, good)))
    for task, (_, message) in zip(tasks, BAD_TASKS.values(), strict=True):
        error = session.wait_for_status(task.id, TaskState.ERROR, "REASON_TASK_INVALID")
        assert error.message.startswith(message)
        assert (error.uuid, error.source) == ("", "SOURCE_MASTER")
    session.acknowledge_until("good", TaskState.RUNNING)


def test_an_invalid_resource_fails_every_task_in_the_same_launch(start_mesos: StartMesos) -> None:
    session = subscribe(start_mesos())
    offer = session.wait_for_offer()
    bad = session.build_task(offer, "bad", resources=(resource("cpus", -1.0),))
    session.submit_and_wait(
        Launch(offer_ids=(offer.id,), tasks=(session.build_task(offer, "good"), bad))
    )
    for task_id in ("good", "bad"):
        error = session.wait_for_status(task_id, TaskState.ERROR, "REASON_TASK_INVALID")
        assert error.message == (
            "Resource 'cpus:-1' is invalid: Invalid scalar resource: value <= 0"
        )


def test_a_second_scheduler_takes_over_and_the_first_is_disconnected(
    start_mesos: StartMesos,
) -> None:
    stand = start_mesos()
    first = subscribe(stand)
    first.run_task("t")
    second = subscribe(stand, first.framework_id)
    assert second.framework_id == first.framework_id
    assert first.wait_for_event(FrameworkRefused).message == "Framework failed over"
    first.wait_for_event(Disconnected)
    assert "not subscribed" in first.submit_and_get_failure(Revive())
    second.submit_and_wait(Reconcile(tasks=()))
    second.wait_for_status("t", TaskState.RUNNING, RECONCILIATION)


def test_a_framework_that_was_torn_down_never_comes_back(start_mesos: StartMesos) -> None:
    session = subscribe(start_mesos())
    session.run_task("t")
    session.submit(Teardown())
    session.wait_for_event(Disconnected)
    session.submit(Subscribe(framework_id=session.framework_id))
    assert session.wait_for_event(FrameworkRefused).message == "Framework has been removed"
    assert read_state(session).frameworks == ()


def test_a_scheduler_that_exceeds_its_failover_timeout_loses_its_framework(
    start_mesos: StartMesos,
) -> None:
    stand = start_mesos()
    session = stand.new_session(failover=0.3)
    session.subscribe()
    session.close()
    other = stand.new_session(session.framework_id)
    assert not stand.pass_time(lambda: False, 0.8)
    other.submit(Subscribe(framework_id=session.framework_id))
    assert other.wait_for_event(FrameworkRefused).message == "Framework has been removed"


def test_a_task_on_a_lost_agent_is_unreachable_until_the_agent_reregisters(
    start_mesos: StartMesos,
) -> None:
    """The only agent is frozen, and misses the master's pings for 2 s (`short_pings`)."""
    stand = start_mesos(short_pings=True)
    session = subscribe(stand)
    offer = session.run_task("t")
    stand.pause(1)
    lost = session.wait_for_status("t", TaskState.UNREACHABLE, "REASON_AGENT_REMOVED")
    assert (lost.uuid, lost.message) == ("", "health check timed out")
    assert session.wait_for_event(AgentLost).agent_id == offer.agent_id
    master_state = read_state(session)
    # No agent is registered, and one is unreachable.
    assert (master_state.registered_agents, master_state.unreachable_agents) == (frozenset(), 1)
    # The answer is UNREACHABLE with the agent's ID, and UNKNOWN without it.
    session.submit_and_wait(Reconcile(tasks=(("t", offer.agent_id), ("t", ""))))
    session.wait_for_status("t", TaskState.UNREACHABLE, RECONCILIATION)
    session.wait_for_status("t", TaskState.UNKNOWN, RECONCILIATION)
    # Implicit reconciliation covers only the tasks of registered agents.
    session.submit_and_wait(Reconcile(tasks=()))
    session.assert_no_event(TaskUpdated, lambda _: True, seconds=0.3)
    stand.resume(1)
    session.wait_for_status("t", TaskState.RUNNING, "REASON_AGENT_REREGISTERED")
    assert read_state(session).registered_agents == {offer.agent_id}


def test_offers_are_rescinded_as_soon_as_their_agent_dies(start_mesos: StartMesos) -> None:
    stand = start_mesos()
    session = subscribe(stand)
    offer = session.wait_for_offer()
    # Kill the process of agent 1, which is the only agent.
    stand.kill(1)
    session.wait_for_event(OfferRescinded, lambda event: event.offer_id == offer.id)


def test_a_restarted_agent_keeps_only_tasks_that_executors_reregister(
    start_mesos: StartMesos,
) -> None:
    """A task is GONE if its executor stays away, and DROPPED if the executor never reports it.

    In mode "once" an executor does not resubscribe, and in mode "forgets" it resubscribes without
    listing its task.  The step "message:" sends a message, but no status update.
    """
    stand = start_mesos()
    session = subscribe(stand)
    offer = session.wait_for_offer()
    tasks = (
        session.build_task(offer, "back", "TASK_RUNNING"),
        session.build_task(offer, "away", "TASK_RUNNING", mode="once"),
        session.build_task(offer, "named", "message:"),
        session.build_task(offer, "forgotten", "message:", mode="forgets"),
    )
    session.submit_and_wait(Launch(offer_ids=(offer.id,), tasks=tasks))
    session.acknowledge_until("away", TaskState.RUNNING)
    running = session.wait_for_status("back", TaskState.RUNNING)
    for _ in ("named", "forgotten"):
        session.wait_for_event(ExecutorSaid)
    stand.restart(1)
    gone = session.acknowledge_until("away", TaskState.GONE)
    assert gone.reason == "REASON_EXECUTOR_REREGISTRATION_TIMEOUT"
    assert gone.message == "Executor did not reregister within 2secs"
    lost = session.wait_for_event(ExecutorLost, lambda event: event.executor_id == "executor-away")
    # The agent has killed the executor with SIGKILL.
    assert lost.wait_status == 9
    dropped = session.acknowledge_until("forgotten", TaskState.DROPPED)
    assert (dropped.source, dropped.reason) == ("SOURCE_AGENT", "REASON_AGENT_RESTARTED")
    # An unacknowledged update is sent again, and a surviving executor receives messages.
    assert session.acknowledge_until("back", TaskState.RUNNING).uuid == running.uuid
    session.submit_and_wait(
        SendMessage(executor_id="executor-back", agent_id=offer.agent_id, data=b"still?")
    )
    # The other executors repeat their first message if the agent died before it answered them.
    echo = session.wait_for_event(ExecutorSaid, lambda event: event.executor_id == "executor-back")
    assert echo.data == b"still?"
    session.submit_and_wait(Reconcile(tasks=()))
    session.wait_for_status("named", TaskState.STAGING, RECONCILIATION)


def test_version_8_uuids_are_refused_and_crash_a_restarted_agent(
    start_mesos: StartMesos, tmp_path: Path
) -> None:
    """In mode "uuid8", the executor's updates have UUIDs of version 8, so the task stays STAGING.

    After the agent's restart, the executor's SUBSCRIBE lists the refused update, and the agent
    crashes.
    """
    stand = start_mesos()
    session = subscribe(stand)
    # The message follows the update, so its arrival shows that the update was sent.
    session.launch("t", "TASK_RUNNING", "message:sent", mode="uuid8")
    session.wait_for_event(ExecutorSaid)
    session.submit_and_wait(Reconcile(tasks=()))
    session.wait_for_status("t", TaskState.STAGING, RECONCILIATION)
    stand.restart(1)
    assert stand.pass_time(lambda: not stand.is_running(1), 60.0)
    for log in tmp_path.glob("agent1/log"):  # Apache Mesos' abort would fail the test at its end.
        assert "Not a valid UUID" in aborts_in(log.read_text(errors="replace"))[0]
        log.write_text("")


def test_an_executor_that_exits_fails_its_task(start_mesos: StartMesos) -> None:
    session = subscribe(start_mesos())
    offer = session.wait_for_offer()
    # Each value is the executor's last step and its wait status.  Exit code 3 gives 3 << 8.
    exits = {"killed": ("signal:9", 9), "failed": ("exit:3", 768)}
    tasks = [
        session.build_task(offer, name, "TASK_RUNNING", last_step)
        for name, (last_step, _) in exits.items()
    ]
    session.submit_and_wait(Launch(offer_ids=(offer.id,), tasks=tuple(tasks)))
    for name, (_, wait_status) in exits.items():
        session.acknowledge_until(name, TaskState.RUNNING)
        failed = session.acknowledge_until(name, TaskState.FAILED)
        assert (failed.source, failed.reason) == ("SOURCE_AGENT", "REASON_EXECUTOR_TERMINATED")
        assert failed.message == "Executor terminated"
        lost = session.wait_for_event(
            ExecutorLost, lambda event, name=name: name in event.executor_id
        )
        assert lost.wait_status == wait_status


def test_an_executor_can_ignore_a_task_kill_but_is_killed_if_it_ignores_a_shutdown(
    start_mesos: StartMesos,
) -> None:
    """A "stubborn" executor ignores both KILL and SHUTDOWN.

    After SHUTDOWN and a grace period of 0.5 s, the agent kills it with SIGKILL (9).
    """
    session = subscribe(start_mesos())
    offer = session.run_task("t", mode="stubborn")
    session.submit_and_wait(Kill(task_id="t", agent_id=offer.agent_id))
    session.assert_no_event(TaskUpdated, lambda _: True, seconds=0.6)
    session.submit_and_wait(Shutdown(executor_id="executor-t", agent_id=offer.agent_id))
    session.acknowledge_until("t", TaskState.FAILED)
    assert session.wait_for_event(ExecutorLost).wait_status == 9


def test_framework_messages_reach_the_executor_and_the_scheduler(start_mesos: StartMesos) -> None:
    """The test executor echoes each message.

    The master also accepts one for an unknown executor.
    """
    session = subscribe(start_mesos())
    offer = session.run_task("t")
    session.submit_and_wait(
        SendMessage(executor_id="executor-t", agent_id=offer.agent_id, data=b"\x00hello")
    )
    echo = session.wait_for_event(ExecutorSaid)
    assert (echo.executor_id, echo.agent_id) == ("executor-t", offer.agent_id)
    assert echo.data == b"\x00hello"
    to_unknown_executor = SendMessage(executor_id="none", agent_id="none", data=b"")
    session.submit(to_unknown_executor)
    session.wait_for_event(CommandDone, lambda event: event.command is to_unknown_executor)


def resubscribe(stand: Stand, session: Session) -> None:
    """Retry SUBSCRIBE until it succeeds.  A newly elected master refuses the first attempts."""

    def try_subscribe() -> bool:
        session.submit(Subscribe(framework_id=session.framework_id))
        result = session.wait_for_event(
            Event, lambda event: isinstance(event, Subscribed | Disconnected)
        )
        return isinstance(result, Subscribed)

    while not try_subscribe():
        stand.pass_time(lambda: False, 0.05)


def test_a_new_master_reconciles_a_task_only_after_its_agent_reregisters(
    start_mesos: StartMesos,
) -> None:
    """The master does not answer a reconciliation for a task whose agent is still missing."""
    stand = start_mesos(agents=2)
    session = subscribe(stand)
    offers = session.wait_for_event(OffersReceived).offers
    for name, offer in zip(("present", "absent"), offers, strict=True):
        task = session.build_task(offer, name, "TASK_RUNNING")
        session.submit_and_wait(Launch(offer_ids=(offer.id,), tasks=(task,)))
        session.acknowledge_until(name, TaskState.RUNNING)
    present, absent = offers
    # `pause` takes the agent's number.  Only the address of agent 1 ends with 1.
    number = 1 if absent.hostname.endswith("1") else 2
    stand.pause(number)
    stand.fail_over()
    session.wait_for_event(Disconnected)
    assert "not subscribed" in session.submit_and_get_failure(Revive())
    resubscribe(stand, session)
    session.wait_for_offer(present.agent_id)
    master_state = read_state(session)
    # An outstanding agent is in the master's registry, but has not registered again.
    assert (master_state.registered_agents, master_state.outstanding_agents) == (
        {present.agent_id},
        1,
    )
    session.submit_and_wait(
        Reconcile(tasks=(("absent", absent.agent_id), ("present", present.agent_id)))
    )
    session.wait_for_status("present", TaskState.RUNNING, RECONCILIATION)
    session.assert_no_event(TaskUpdated, lambda _: True, seconds=0.3)
    stand.resume(number)
    session.wait_for_offer(absent.agent_id)
    session.submit_and_wait(Reconcile(tasks=(("absent", absent.agent_id),)))
    session.wait_for_status("absent", TaskState.RUNNING, RECONCILIATION)


def fail_over(stand: Stand, session: Session) -> None:
    """Fail the master over, and wait until `session` has resubscribed."""
    stand.fail_over()
    session.wait_for_event(Disconnected)
    resubscribe(stand, session)


def test_an_exited_task_is_listed_until_its_update_is_acknowledged(start_mesos: StartMesos) -> None:
    stand = start_mesos()
    session = subscribe(stand)
    # The executor sends TASK_FAILED.  The test acknowledges it only after a master failover.
    session.launch("t", "TASK_FAILED")
    session.wait_for_status("t", TaskState.FAILED)
    fail_over(stand, session)
    status = session.wait_for_status("t", TaskState.FAILED)
    assert [task.state for task in read_state(session).frameworks[0].tasks] == [TaskState.FAILED]
    session.submit_and_wait(Acknowledge(status=status))
    assert not read_state(session).frameworks[0].tasks


def test_an_unacknowledged_end_is_resent_to_a_new_scheduler_and_holds_up_a_drain(
    start_mesos: StartMesos,
) -> None:
    stand = start_mesos()
    first = subscribe(stand)
    agent_id = first.launch("t", "TASK_FAILED").agent_id
    first.wait_for_status("t", TaskState.FAILED)
    session = subscribe(stand, first.framework_id)
    status = session.wait_for_status("t", TaskState.FAILED)

    def is_draining() -> bool:
        session.submit(ReadAgents(agent_ids=(agent_id,), subscription=1, drains_only=True))
        return session.wait_for_event(AgentsRead).agents[0].draining

    assert not is_draining()
    stand.call_operator_api("DRAIN_AGENT", agent_id)
    stand.pass_time(lambda: False, 0.5)
    assert is_draining()
    session.submit_and_wait(Acknowledge(status=status))
    stand.pass_time(lambda: False, 1.0)
    assert not is_draining()


def test_a_task_with_an_unacknowledged_end_is_reported_as_unreachable_with_its_agent(
    start_mesos: StartMesos,
) -> None:
    stand = start_mesos(short_pings=True)
    session = subscribe(stand)
    session.launch("t", "TASK_FAILED")
    session.wait_for_status("t", TaskState.FAILED)
    stand.pause(1)
    session.wait_for_status("t", TaskState.UNREACHABLE)
    assert [task.state for task in read_state(session).frameworks[0].tasks] == [TaskState.FAILED]
    stand.resume(1)
    session.wait_for_status("t", TaskState.FAILED)


def test_an_agent_that_is_marked_gone_after_a_failover_stays_outstanding(
    start_mesos: StartMesos,
) -> None:
    """The new master waits for the dead agent to register again, even after MARK_AGENT_GONE.

    It does not answer a reconciliation of that agent's tasks, so the first answer is for the second
    task.
    """
    stand = start_mesos()
    session = subscribe(stand)
    agent_id = session.wait_for_offer().agent_id
    stand.kill(1)
    fail_over(stand, session)
    stand.call_operator_api("MARK_AGENT_GONE", agent_id)
    assert read_state(session).outstanding_agents == 1
    session.submit_and_wait(
        Reconcile(tasks=(("on-gone-agent", agent_id), ("later", "unknown-agent")))
    )
    assert session.wait_for_event(TaskUpdated).status.task_id == "later"


def test_a_drained_agent_stays_deactivated_after_a_restart(start_mesos: StartMesos) -> None:
    """The drained agent and the master both restart.

    `withheld` lists the agents whose resources the master does not offer, each with the reason.
    """
    stand = start_mesos()
    session = subscribe(stand)
    agent_id = session.wait_for_offer().agent_id
    stand.call_operator_api("DRAIN_AGENT", agent_id)
    session.wait_for_event(OfferRescinded)
    stand.kill(1)
    fail_over(stand, session)
    stand.restart(1)
    while not read_state(session).registered_agents:
        session.assert_no_event(OffersReceived, lambda _: True, seconds=0.1)
    assert read_state(session).withheld == {agent_id: "deactivation"}
    session.submit(ReadMasterState(subscription=1, agents_only=True))
    assert session.wait_for_event(MasterStateRead).state.withheld == {agent_id: "deactivation"}
    session.assert_no_event(OffersReceived, lambda _: True, seconds=0.3)
    stand.call_operator_api("REACTIVATE_AGENT", agent_id)
    session.wait_for_offer(agent_id)


@pytest.fixture(scope="module", autouse=True)
def unacknowledged(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Session | None]:
    """Leave an update unacknowledged on a real Mesos, if available, while the other tests run."""
    if not real_mesos.is_installed():
        yield None
        return
    stand = RealStand(1, False, tmp_path_factory.mktemp("mesos"))
    try:
        session = subscribe(stand)
        session.launch("t", "TASK_RUNNING")
        yield session
    finally:
        stand.close()


@pytest.mark.real
@needed
def test_an_unacknowledged_update_is_resent_after_a_timeout(unacknowledged: Session) -> None:
    """The fixture has launched `t`, and never acknowledges its TASK_RUNNING.

    Each wait consumes one update.  The timeout is 10 s, and Mesos has no option to shorten it.
    """
    running = unacknowledged.wait_for_status("t", TaskState.RUNNING)
    assert unacknowledged.wait_for_status("t", TaskState.RUNNING) == running
