"""A scheduler sees the same behaviour from the real, the embedded and the simulated Mesos."""

from __future__ import annotations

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
from tests.support.real_mesos import needed

Start = Callable[..., Stand]

RECONCILIATION = "REASON_RECONCILIATION"


def resource(name: str, amount: float) -> Resource:
    return Resource(name=name, amount=amount, tags={"role": "*"})


STANDS: dict[str, Callable[[int, bool, Path], Stand]] = {
    "real": RealStand,
    "embedded": EmbeddedStand,
    "simulated": lambda agents, impatient, _: SimulatedStand(agents, impatient),
}


@pytest.fixture(
    params=[pytest.param("real", marks=[pytest.mark.real, needed]), "embedded", "simulated"]
)
def start(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Start]:
    """Yield a function that starts a Mesos.  With `impatient`, agents time out after 2 s."""
    with ExitStack() as stack:

        def begin(agents: int = 1, impatient: bool = False) -> Stand:
            stand = STANDS[request.param](agents, impatient, tmp_path)
            stack.callback(stand.close)
            return stand

        yield begin


def subscribed(stand: Stand, framework_id: str = "") -> Session:
    """Return a new, subscribed scheduler."""
    session = stand.scheduler(framework_id)
    session.subscribe()
    return session


def state(session: Session) -> MasterState:
    """Read the master's state."""
    session.submit(ReadMasterState(subscription=1))
    return session.wait(MasterStateRead).state


def test_a_new_framework_gets_an_id_and_an_offer_from_every_agent(start: Start) -> None:
    session = subscribed(start(agents=2))
    offers = session.wait(OffersReceived).offers
    assert len({offer.agent_id for offer in offers}) == 2
    for offer in offers:
        assert scalar_total(offer.resources, "cpus") == 4.0
        assert scalar_total(offer.resources, "mem") == 4096.0
        assert sum(map(len, port_ranges(offer.resources))) == 100
        assert offer.address == offer.hostname
    seen = state(session)
    assert seen.registered_agents == {offer.agent_id for offer in offers}
    assert [(f.id, f.connected) for f in seen.frameworks] == [(session.framework_id, True)]


def test_a_declined_offer_comes_back_after_a_while_or_upon_revive(start: Start) -> None:
    session = subscribed(start())
    session.do(Decline(offer_ids=(session.offer().id,), refuse_seconds=1.0))
    session.none_of(OffersReceived, lambda _: True, seconds=0.5)
    session.do(Decline(offer_ids=(session.offer().id,), refuse_seconds=600.0))
    session.none_of(OffersReceived, lambda _: True, seconds=0.3)
    session.do(Revive())
    session.offer()


def test_a_suppressed_framework_gets_no_offers_until_it_revives(start: Start) -> None:
    session = subscribed(start())
    offer = session.offer()
    session.do(Suppress())
    session.do(Decline(offer_ids=(offer.id,), refuse_seconds=0.0))
    session.none_of(OffersReceived, lambda _: True, seconds=0.4)
    session.do(Revive())
    session.offer()


@pytest.mark.parametrize("role", ["", "etcd"])
def test_a_framework_that_subscribes_suppressed_gets_no_offers_until_it_revives(
    start: Start, role: str
) -> None:
    stand = start()
    first = stand.scheduler(role=role)
    first.subscribe()
    first.offer()
    successor = stand.scheduler(first.framework_id, role=role)
    successor.submit(Subscribe(framework_id=first.framework_id, suppressed=True))
    successor.wait(Subscribed)
    successor.none_of(OffersReceived, lambda _: True, seconds=1.5)
    successor.do(Revive())
    successor.offer()


@pytest.mark.real
@needed
def test_a_framework_that_subscribes_suppressed_still_gets_inverse_offers(tmp_path: Path) -> None:
    """Only Apache Mesos sends inverse offers."""
    with closing(RealStand(1, False, tmp_path)) as stand:
        first = subscribed(stand)
        offer = first.run("t")
        successor = stand.scheduler(first.framework_id)
        successor.submit(Subscribe(framework_id=first.framework_id, suppressed=True))
        successor.wait(Subscribed)
        window = {
            "machine_ids": [{"hostname": offer.hostname, "ip": offer.address}],
            "unavailability": {"start": {"nanoseconds": 4 * 10**18}},
        }
        assert post_json(stand.master, "/maintenance/schedule", {"windows": [window]})[0] == 200
        (inverse,) = successor.wait(InverseOffersReceived).offers
        assert inverse.agent_id == offer.agent_id


def test_a_task_launched_on_a_rescinded_offer_is_dropped(start: Start) -> None:
    stand = start()
    session = subscribed(stand)
    offer = session.offer()
    stand.rescind()
    session.wait(OfferRescinded, lambda event: event.offer_id == offer.id)
    session.do(Launch(offer_ids=(offer.id,), tasks=(session.task(offer, "t"),)))
    session.status("t", TaskState.DROPPED, "REASON_INVALID_OFFERS")


def test_each_update_waits_for_the_acknowledgement_of_the_previous_one(start: Start) -> None:
    session = subscribed(start())
    session.launch("t", "TASK_STARTING", "TASK_RUNNING", "TASK_FINISHED")
    starting = session.status("t", TaskState.STARTING)
    assert starting.uuid
    assert (starting.source, starting.executor_id) == ("SOURCE_EXECUTOR", "executor-t")
    session.none_of(TaskUpdated, lambda _: True, seconds=0.3)
    session.do(Acknowledge(status=starting))
    session.acknowledge("t", TaskState.RUNNING)
    session.acknowledge("t", TaskState.FINISHED)
    session.do(Reconcile(tasks=(("t", ""),)))
    session.status("t", TaskState.UNKNOWN, RECONCILIATION)


def test_an_unacknowledged_update_comes_again_when_a_scheduler_subscribes(start: Start) -> None:
    stand = start()
    first = subscribed(stand)
    first.launch("t", "TASK_RUNNING")
    running = first.status("t", TaskState.RUNNING)
    first.close()
    second = subscribed(stand, first.framework_id)
    again = second.wait(TaskUpdated, seconds=5.0).status
    assert (again.uuid, again.state) == (running.uuid, TaskState.RUNNING)


def test_the_rest_of_a_used_offer_is_withheld_and_returns_on_revive(
    start: Start,
) -> None:
    session = subscribed(start())
    offer = session.launch("t", "TASK_RUNNING")
    session.none_of(OffersReceived, lambda _: True, seconds=0.5)
    session.do(Revive())
    rest = session.offer()
    assert scalar_total(rest.resources, "cpus") == scalar_total(offer.resources, "cpus") - 0.1
    assert scalar_total(rest.resources, "mem") == scalar_total(offer.resources, "mem") - 32.0


def test_a_kill_is_passed_on_to_the_executor(start: Start) -> None:
    session = subscribed(start())
    offer = session.run("t")
    session.do(Kill(task_id="t", agent_id=offer.agent_id))
    session.acknowledge("t", TaskState.KILLED)


def test_a_kill_of_an_unknown_task_is_answered_like_a_reconciliation(start: Start) -> None:
    session = subscribed(start())
    offer = session.offer()
    session.do(Kill(task_id="none", agent_id=offer.agent_id))
    session.status("none", TaskState.GONE, RECONCILIATION)
    session.do(Kill(task_id="none", agent_id=""))
    session.status("none", TaskState.UNKNOWN, RECONCILIATION)


def test_reconciliation_reports_running_gone_and_unknown_tasks(start: Start) -> None:
    session = subscribed(start())
    offer = session.run("t")
    asked = (("t", offer.agent_id), ("none", offer.agent_id), ("none2", "no-such-agent"))
    session.do(Reconcile(tasks=asked))
    known = session.status("t", TaskState.RUNNING, RECONCILIATION)
    assert (known.uuid, known.source) == ("", "SOURCE_MASTER")
    session.status("none", TaskState.GONE, RECONCILIATION)
    session.status("none2", TaskState.UNKNOWN, RECONCILIATION)
    session.do(Reconcile(tasks=()))
    session.status("t", TaskState.RUNNING, RECONCILIATION)
    (framework,) = state(session).frameworks
    (listed,) = framework.tasks
    assert (listed.id, listed.agent_id, listed.state) == ("t", offer.agent_id, TaskState.RUNNING)
    assert dict(listed.labels) == {"role": "test"}


def test_an_offer_is_good_for_one_launch(start: Start) -> None:
    session = subscribed(start())
    offer = session.launch("t", "TASK_RUNNING")
    session.do(Launch(offer_ids=(offer.id,), tasks=(session.task(offer, "t2"),)))
    dropped = session.status("t2", TaskState.DROPPED, "REASON_INVALID_OFFERS")
    assert (dropped.uuid, dropped.source) == ("", "SOURCE_MASTER")


HTTP_PORT = Resource(name="ports", ranges=(PortRange(begin=80, end=80),), tags={"role": "*"})
BAD_TASKS: dict[str, tuple[dict[str, Any], str]] = {
    "no id": ({"id": ""}, "ID must not be empty"),
    "a path": ({"id": "a/b"}, "'a/b' contains invalid characters"),
    "a folder": ({"id": ".."}, "'..' is disallowed"),
    "too long": ({"id": "x" * 256}, "ID must not be greater than 255 characters"),
    "known": ({"id": "t"}, "Task has duplicate ID: t"),
    "another agent": ({"agent_id": "nobody"}, "Task uses invalid agent nobody while agent "),
    "nothing": ({"resources": ()}, "Task uses no resources"),
    "too much": ({"resources": (resource("cpus", 100.0),)}, "Total resources "),
    "not offered": ({"resources": (HTTP_PORT,)}, "Total resources "),
    "executor": ({"executor_id": "a/b"}, "'a/b' contains invalid characters"),
}


def test_invalid_tasks_fail_and_a_valid_task_in_the_same_launch_runs(start: Start) -> None:
    session = subscribed(start())
    session.run("t")
    session.do(Revive())
    offer = session.offer()
    tasks = [session.task(offer, name, **changes) for name, (changes, _) in BAD_TASKS.items()]
    good = session.task(offer, "good", "TASK_RUNNING")
    session.do(Launch(offer_ids=(offer.id,), tasks=(*tasks, good)))
    for task, (_, message) in zip(tasks, BAD_TASKS.values(), strict=True):
        error = session.status(task.id, TaskState.ERROR, "REASON_TASK_INVALID")
        assert error.message.startswith(message)
        assert (error.uuid, error.source) == ("", "SOURCE_MASTER")
    session.acknowledge("good", TaskState.RUNNING)


def test_an_invalid_resource_fails_every_task_in_the_same_launch(start: Start) -> None:
    session = subscribed(start())
    offer = session.offer()
    bad = session.task(offer, "bad", resources=(resource("cpus", -1.0),))
    session.do(Launch(offer_ids=(offer.id,), tasks=(session.task(offer, "good"), bad)))
    for task_id in ("good", "bad"):
        error = session.status(task_id, TaskState.ERROR, "REASON_TASK_INVALID")
        assert error.message == (
            "Resource 'cpus:-1' is invalid: Invalid scalar resource: value <= 0"
        )


def test_a_second_scheduler_takes_over_and_the_first_is_disconnected(start: Start) -> None:
    stand = start()
    first = subscribed(stand)
    first.run("t")
    second = subscribed(stand, first.framework_id)
    assert second.framework_id == first.framework_id
    assert first.wait(FrameworkRefused).message == "Framework failed over"
    first.wait(Disconnected)
    assert "not subscribed" in first.refused(Revive())
    second.do(Reconcile(tasks=()))
    second.status("t", TaskState.RUNNING, RECONCILIATION)


def test_a_framework_that_was_torn_down_never_comes_back(start: Start) -> None:
    session = subscribed(start())
    session.run("t")
    session.submit(Teardown())
    session.wait(Disconnected)
    session.submit(Subscribe(framework_id=session.framework_id))
    assert session.wait(FrameworkRefused).message == "Framework has been removed"
    assert state(session).frameworks == ()


def test_a_scheduler_that_stays_away_too_long_loses_its_framework(start: Start) -> None:
    stand = start()
    session = stand.scheduler(failover=0.3)
    session.subscribe()
    session.close()
    other = stand.scheduler(session.framework_id)
    assert not stand.pass_time(lambda: False, 0.8)
    other.submit(Subscribe(framework_id=session.framework_id))
    assert other.wait(FrameworkRefused).message == "Framework has been removed"


def test_a_task_on_a_lost_agent_is_unreachable_until_the_agent_reregisters(start: Start) -> None:
    stand = start(impatient=True)
    session = subscribed(stand)
    offer = session.run("t")
    stand.pause(1)
    lost = session.status("t", TaskState.UNREACHABLE, "REASON_AGENT_REMOVED")
    assert (lost.uuid, lost.message) == ("", "health check timed out")
    assert session.wait(AgentLost).agent_id == offer.agent_id
    seen = state(session)
    assert (seen.registered_agents, seen.unreachable_agents) == (frozenset(), 1)
    session.do(Reconcile(tasks=(("t", offer.agent_id), ("t", ""))))
    session.status("t", TaskState.UNREACHABLE, RECONCILIATION)
    session.status("t", TaskState.UNKNOWN, RECONCILIATION)
    # Implicit reconciliation covers only the tasks of registered agents.
    session.do(Reconcile(tasks=()))
    session.none_of(TaskUpdated, lambda _: True, seconds=0.3)
    stand.resume(1)
    session.status("t", TaskState.RUNNING, "REASON_AGENT_REREGISTERED")
    assert state(session).registered_agents == {offer.agent_id}


def test_offers_are_rescinded_as_soon_as_their_agent_dies(start: Start) -> None:
    stand = start()
    session = subscribed(stand)
    offer = session.offer()
    stand.kill(1)
    session.wait(OfferRescinded, lambda event: event.offer_id == offer.id)


def test_a_restarted_agent_keeps_only_tasks_that_executors_reregister(start: Start) -> None:
    """A task is GONE if its executor stays away, and DROPPED if the executor never reports it."""
    stand = start()
    session = subscribed(stand)
    offer = session.offer()
    tasks = (
        session.task(offer, "back", "TASK_RUNNING"),
        session.task(offer, "away", "TASK_RUNNING", mode="once"),
        session.task(offer, "named", "message:"),
        session.task(offer, "forgotten", "message:", mode="forgets"),
    )
    session.do(Launch(offer_ids=(offer.id,), tasks=tasks))
    session.acknowledge("away", TaskState.RUNNING)
    running = session.status("back", TaskState.RUNNING)
    for _ in ("named", "forgotten"):
        session.wait(ExecutorSaid)
    stand.restart(1)
    gone = session.acknowledge("away", TaskState.GONE)
    assert gone.reason == "REASON_EXECUTOR_REREGISTRATION_TIMEOUT"
    assert gone.message == "Executor did not reregister within 2secs"
    lost = session.wait(ExecutorLost, lambda event: event.executor_id == "executor-away")
    assert lost.wait_status == 9
    dropped = session.acknowledge("forgotten", TaskState.DROPPED)
    assert (dropped.source, dropped.reason) == ("SOURCE_AGENT", "REASON_AGENT_RESTARTED")
    # An unacknowledged update is sent again, and a surviving executor receives messages.
    assert session.acknowledge("back", TaskState.RUNNING).uuid == running.uuid
    session.do(SendMessage(executor_id="executor-back", agent_id=offer.agent_id, data=b"still?"))
    # The other executors repeat their first message if the agent died before it answered them.
    echo = session.wait(ExecutorSaid, lambda event: event.executor_id == "executor-back")
    assert echo.data == b"still?"
    session.do(Reconcile(tasks=()))
    session.status("named", TaskState.STAGING, RECONCILIATION)


def test_version_8_uuids_are_refused_and_crash_a_restarted_agent(start: Start) -> None:
    """The agent crashes when SUBSCRIBE lists the refused update."""
    stand = start()
    session = subscribed(stand)
    session.launch("t", "TASK_RUNNING", "message:said so", mode="uuid8")
    session.wait(ExecutorSaid)
    session.do(Reconcile(tasks=()))
    session.status("t", TaskState.STAGING, RECONCILIATION)
    stand.restart(1)
    assert stand.pass_time(lambda: not stand.runs(1), 60.0)


def test_an_executor_that_ends_fails_its_task(start: Start) -> None:
    session = subscribed(start())
    offer = session.offer()
    ends = {"killed": ("signal:9", 9), "failed": ("exit:3", 768)}
    tasks = [session.task(offer, name, "TASK_RUNNING", end) for name, (end, _) in ends.items()]
    session.do(Launch(offer_ids=(offer.id,), tasks=tuple(tasks)))
    for name, (_, wait_status) in ends.items():
        session.acknowledge(name, TaskState.RUNNING)
        failed = session.acknowledge(name, TaskState.FAILED)
        assert (failed.source, failed.reason) == ("SOURCE_AGENT", "REASON_EXECUTOR_TERMINATED")
        assert failed.message == "Executor terminated"
        lost = session.wait(ExecutorLost, lambda event, name=name: name in event.executor_id)
        assert lost.wait_status == wait_status


def test_an_executor_can_ignore_a_task_kill_but_is_killed_if_it_ignores_a_shutdown(
    start: Start,
) -> None:
    session = subscribed(start())
    offer = session.run("t", mode="stubborn")
    session.do(Kill(task_id="t", agent_id=offer.agent_id))
    session.none_of(TaskUpdated, lambda _: True, seconds=0.6)
    session.do(Shutdown(executor_id="executor-t", agent_id=offer.agent_id))
    session.acknowledge("t", TaskState.FAILED)
    assert session.wait(ExecutorLost).wait_status == 9


def test_framework_messages_reach_the_executor_and_the_scheduler(start: Start) -> None:
    session = subscribed(start())
    offer = session.run("t")
    session.do(SendMessage(executor_id="executor-t", agent_id=offer.agent_id, data=b"\x00hello"))
    said = session.wait(ExecutorSaid)
    assert (said.executor_id, said.agent_id) == ("executor-t", offer.agent_id)
    assert said.data == b"\x00hello"
    nobody = SendMessage(executor_id="none", agent_id="none", data=b"")
    session.submit(nobody)
    session.wait(CommandDone, lambda event: event.command is nobody)


def subscribed_again(stand: Stand, session: Session) -> None:
    """Retry SUBSCRIBE until it succeeds.  A newly elected master refuses the first attempts."""

    def tried() -> bool:
        session.submit(Subscribe(framework_id=session.framework_id))
        answer = session.wait(Event, lambda event: isinstance(event, Subscribed | Disconnected))
        return isinstance(answer, Subscribed)

    while not tried():
        stand.pass_time(lambda: False, 0.05)


def test_a_new_master_reconciles_a_task_only_after_its_agent_reregisters(start: Start) -> None:
    """It does not answer a reconciliation for a task whose agent has not re-registered."""
    stand = start(agents=2)
    session = subscribed(stand)
    offers = session.wait(OffersReceived).offers
    for name, offer in zip(("here", "away"), offers, strict=True):
        task = session.task(offer, name, "TASK_RUNNING")
        session.do(Launch(offer_ids=(offer.id,), tasks=(task,)))
        session.acknowledge(name, TaskState.RUNNING)
    here, away = offers
    number = 1 if away.hostname.endswith("1") else 2
    stand.pause(number)
    stand.fail_over()
    session.wait(Disconnected)
    assert "not subscribed" in session.refused(Revive())
    subscribed_again(stand, session)
    session.offer(here.agent_id)
    seen = state(session)
    assert (seen.registered_agents, seen.outstanding_agents) == ({here.agent_id}, 1)
    session.do(Reconcile(tasks=(("away", away.agent_id), ("here", here.agent_id))))
    session.status("here", TaskState.RUNNING, RECONCILIATION)
    session.none_of(TaskUpdated, lambda _: True, seconds=0.3)
    stand.resume(number)
    session.offer(away.agent_id)
    session.do(Reconcile(tasks=(("away", away.agent_id),)))
    session.status("away", TaskState.RUNNING, RECONCILIATION)


def fail_over(stand: Stand, session: Session) -> None:
    stand.fail_over()
    session.wait(Disconnected)
    subscribed_again(stand, session)


def test_an_exited_task_is_listed_until_its_update_is_acknowledged(start: Start) -> None:
    stand = start()
    session = subscribed(stand)
    session.launch("t", "TASK_FAILED")
    session.status("t", TaskState.FAILED)
    fail_over(stand, session)
    status = session.status("t", TaskState.FAILED)
    assert [task.state for task in state(session).frameworks[0].tasks] == [TaskState.FAILED]
    session.do(Acknowledge(status=status))
    assert not state(session).frameworks[0].tasks


def test_an_agent_that_is_marked_gone_after_a_failover_stays_outstanding(start: Start) -> None:
    """The master does not even answer a reconciliation of the agent's tasks."""
    stand = start()
    session = subscribed(stand)
    agent_id = session.offer().agent_id
    stand.kill(1)
    fail_over(stand, session)
    stand.call_operator_api("MARK_AGENT_GONE", agent_id)
    assert state(session).outstanding_agents == 1
    session.do(Reconcile(tasks=(("on-gone-agent", agent_id), ("later", "unknown-agent"))))
    assert session.wait(TaskUpdated).status.task_id == "later"


def test_a_drained_agent_stays_deactivated_after_a_restart(start: Start) -> None:
    stand = start()
    session = subscribed(stand)
    agent_id = session.offer().agent_id
    stand.call_operator_api("DRAIN_AGENT", agent_id)
    session.wait(OfferRescinded)
    stand.kill(1)
    fail_over(stand, session)
    stand.restart(1)
    while not state(session).registered_agents:
        session.none_of(OffersReceived, lambda _: True, seconds=0.1)
    assert state(session).withheld == {agent_id: "deactivation"}
    session.submit(ReadMasterState(subscription=1, agents_only=True))
    assert session.wait(MasterStateRead).state.withheld == {agent_id: "deactivation"}
    session.none_of(OffersReceived, lambda _: True, seconds=0.3)
    stand.call_operator_api("REACTIVATE_AGENT", agent_id)
    session.offer(agent_id)


@pytest.fixture(scope="module", autouse=True)
def unacknowledged(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Session | None]:
    """Leave an update unacknowledged on a real Mesos, if available, while the other tests run."""
    if not real_mesos.is_installed():
        yield None
        return
    stand = RealStand(1, False, tmp_path_factory.mktemp("mesos"))
    try:
        session = subscribed(stand)
        session.launch("t", "TASK_RUNNING")
        yield session
    finally:
        stand.close()


@pytest.mark.real
@needed
def test_an_unacknowledged_update_is_resent_after_a_timeout(unacknowledged: Session) -> None:
    """The timeout is 10 s, and Mesos has no option to shorten it."""
    running = unacknowledged.status("t", TaskState.RUNNING)
    assert unacknowledged.status("t", TaskState.RUNNING) == running
