"""Every call is sent in Mesos' format, and its outcome is done, failed or unknown."""

import base64
import threading
from typing import Any

import pytest
from attrs import evolve

from etcdmesos.adapters.mesos.connection import Limits
from etcdmesos.adapters.mesos.scheduler import MesosScheduler
from etcdmesos.cluster.state.commands import (
    AcceptInverseOffers,
    Acknowledge,
    AcknowledgeOperation,
    Command,
    Decline,
    DestroyVolumes,
    Kill,
    Launch,
    ProbeMember,
    Reconcile,
    ReconcileOperations,
    Revive,
    SendMessage,
    Shutdown,
    Subscribe,
    Suppress,
    Teardown,
)
from etcdmesos.cluster.state.events import CommandDone, CommandFailed, CommandUnknown, Subscribed
from etcdmesos.mesos.operations import OperationStatus
from etcdmesos.mesos.tasks import TaskState, TaskStatus, task_info
from tests.adapters.mesos.conftest import Posted, SchedulerFactory
from tests.adapters.mesos.samples import TASK
from tests.adapters.mesos.scripted_master import FRAMEWORK_ID, Peer, ScriptedMaster

STATUS = TaskStatus(
    task_id="etcd-1.1", state=TaskState.RUNNING, agent_id="agent-1", uuid="8z2sT0y1QyqPp1m6V1c3Zg=="
)
TASK_ID, AGENT_ID, EXECUTOR_ID = (
    {"value": "etcd-1.1"},
    {"value": "agent-1"},
    {"value": "etcd-1"},
)
OFFER_IDS = [{"value": "o-1"}, {"value": "o-2"}]
OPERATION = {"operation_id": {"value": "destroy-o-1"}, "agent_id": AGENT_ID}
CPU = TASK.resources[0].to_json()
SHORT_CALL_TIMEOUT = Limits(call_seconds=0.3)

KILL_POLICY_15_S = {"grace_period": {"nanoseconds": 15 * 10**9}}
CALLS: list[tuple[Command, str, dict[str, Any]]] = [
    (
        Launch(offer_ids=("o-1", "o-2"), tasks=(TASK,)),
        "ACCEPT",
        {
            "accept": {
                "offer_ids": OFFER_IDS,
                "operations": [
                    {"type": "LAUNCH", "launch": {"task_infos": [task_info(TASK, FRAMEWORK_ID)]}}
                ],
            }
        },
    ),
    (
        DestroyVolumes(offer_ids=("o-1", "o-2"), volumes=TASK.resources, reserved=TASK.resources),
        "ACCEPT",
        {
            "accept": {
                "offer_ids": OFFER_IDS,
                "operations": [
                    {
                        "type": "DESTROY",
                        "id": {"value": "destroy-o-1"},
                        "destroy": {"volumes": [CPU]},
                    },
                    {
                        "type": "UNRESERVE",
                        "id": {"value": "unreserve-o-1"},
                        "unreserve": {"resources": [CPU]},
                    },
                ],
                "filters": {"refuse_seconds": 0},
            }
        },
    ),
    (
        Decline(offer_ids=("o-1", "o-2"), refuse_seconds=120.0),
        "DECLINE",
        {"decline": {"offer_ids": OFFER_IDS, "filters": {"refuse_seconds": 120.0}}},
    ),
    (
        AcceptInverseOffers(offer_ids=("o-1", "o-2")),
        "ACCEPT_INVERSE_OFFERS",
        {"accept_inverse_offers": {"inverse_offer_ids": OFFER_IDS}},
    ),
    (
        AcknowledgeOperation(
            status=OperationStatus(
                id="destroy-o-1", state="OPERATION_FINISHED", agent_id="agent-1", uuid=STATUS.uuid
            )
        ),
        "ACKNOWLEDGE_OPERATION_STATUS",
        {"acknowledge_operation_status": {**OPERATION, "uuid": STATUS.uuid}},
    ),
    (
        ReconcileOperations(operations=(("destroy-o-1", "agent-1"),)),
        "RECONCILE_OPERATIONS",
        {"reconcile_operations": {"operations": [OPERATION]}},
    ),
    (Suppress(), "SUPPRESS", {}),
    (Revive(), "REVIVE", {}),
    (
        Acknowledge(status=STATUS),
        "ACKNOWLEDGE",
        {"acknowledge": {"task_id": TASK_ID, "agent_id": AGENT_ID, "uuid": STATUS.uuid}},
    ),
    (
        Reconcile(tasks=(("etcd-1.1", "agent-1"), ("t", ""))),
        "RECONCILE",
        {
            "reconcile": {
                "tasks": [
                    {"task_id": TASK_ID, "agent_id": AGENT_ID},
                    {"task_id": {"value": "t"}},
                ]
            }
        },
    ),
    (Reconcile(tasks=()), "RECONCILE", {"reconcile": {"tasks": []}}),
    (
        Kill(task_id="etcd-1.1", agent_id="agent-1"),
        "KILL",
        {"kill": {"task_id": TASK_ID, "agent_id": AGENT_ID, "kill_policy": KILL_POLICY_15_S}},
    ),
    (
        Kill(task_id="etcd-1.1", agent_id="", grace_seconds=15.0),
        "KILL",
        {"kill": {"task_id": TASK_ID, "kill_policy": KILL_POLICY_15_S}},
    ),
    (
        Shutdown(executor_id="etcd-1", agent_id="agent-1"),
        "SHUTDOWN",
        {"shutdown": {"executor_id": EXECUTOR_ID, "agent_id": AGENT_ID}},
    ),
    (
        SendMessage(executor_id="etcd-1", agent_id="agent-1", data=b"\x00\xff"),
        "MESSAGE",
        {
            "message": {
                "executor_id": EXECUTOR_ID,
                "agent_id": AGENT_ID,
                "data": base64.b64encode(b"\x00\xff").decode(),
            }
        },
    ),
    (Teardown(), "TEARDOWN", {}),
]


@pytest.mark.parametrize(("command", "kind", "body"), CALLS)
def test_each_command_is_sent_as_its_mesos_v1_api_call(
    subscribed: MesosScheduler,
    master: ScriptedMaster,
    posted: Posted,
    command: Command,
    kind: str,
    body: dict[str, Any],
) -> None:
    """`CALLS` pairs each command with the type and the JSON body that the master must receive."""
    subscribed.submit(command)
    assert posted.next(CommandDone).command == command
    expected = {"type": kind, "framework_id": {"value": FRAMEWORK_ID}, **body}
    assert master.wait_for(kind).message == expected
    posted.assert_no_more_events(0.05)


def test_every_mesos_command_except_subscribe_has_a_test_case() -> None:
    assert {type(c) for c, _, _ in CALLS} | {Subscribe} == set(MesosScheduler.carries_out)


def test_an_update_without_uuid_needs_no_acknowledgement(
    subscribed: MesosScheduler, master: ScriptedMaster, posted: Posted
) -> None:
    """The command succeeds without a call, which the master would reject with 400."""
    status = TaskStatus(task_id="t", state=TaskState.UNKNOWN)
    subscribed.submit(Acknowledge(status=status))
    posted.next(CommandDone)
    assert master.types() == ["SUBSCRIBE"]


def test_a_launch_without_tasks_fails(
    subscribed: MesosScheduler, master: ScriptedMaster, posted: Posted
) -> None:
    """pymesos would turn it into a DECLINE."""
    subscribed.submit(Launch(offer_ids=("o-1",), tasks=()))
    assert posted.next(CommandFailed).reason == "there is no task to launch"
    assert master.types() == ["SUBSCRIBE"]


def test_a_command_meant_for_another_adapter_fails_as_unsupported(
    subscribed: MesosScheduler, posted: Posted
) -> None:
    """Submitting never raises."""
    subscribed.submit(ProbeMember(member="etcd-1", client_url="http://127.0.0.1:1"))
    assert "does not support ProbeMember" in posted.next(CommandFailed).reason


@pytest.mark.parametrize(
    ("status", "body", "outcome", "message"),
    [
        ("400 Bad Request", b"Framework cannot be found", CommandFailed, "cannot be found"),
        ("403 Forbidden", b"Framework is not subscribed", CommandFailed, "403: Framework is not"),
        ("401 Unauthorized", b"", CommandFailed, "401"),
        ("307 Temporary Redirect", b"", CommandFailed, "307"),
        ("503 Service Unavailable", b"not finished recovery", CommandFailed, "recovery"),
        ("500 Internal Server Error", b"oops", CommandUnknown, "500: oops"),
        ("504 Gateway Timeout", b"", CommandUnknown, "504"),
    ],
)
def test_http_errors_are_classified_as_failed_or_outcome_unknown(
    subscribed: MesosScheduler,
    master: ScriptedMaster,
    posted: Posted,
    status: str,
    body: bytes,
    outcome: type[CommandFailed | CommandUnknown],
    message: str,
) -> None:
    """A refusal is a failure.  An error that may follow the call's effect is unknown."""
    master.on_call = lambda peer: peer.answer(status, body)
    subscribed.submit(Revive())
    assert message in posted.next(outcome).reason
    # The subscription has survived the error.
    master.on_call = lambda peer: peer.answer("202 Accepted")
    subscribed.submit(Revive())
    posted.next(CommandDone)


@pytest.mark.parametrize(
    "answer",
    [b"", b"HTTP/1.1 20", b"garbage\r\n\r\n", b"HTTP/1.1 100 Continue\r\n\r\n", b"\x00" * 100_000],
)
def test_a_truncated_or_garbled_response_makes_the_outcome_unknown(
    subscribed: MesosScheduler, master: ScriptedMaster, posted: Posted, answer: bytes
) -> None:
    """The master received the call, and may have carried it out."""
    master.on_call = lambda peer: peer.send(answer)
    subscribed.submit(Revive())
    assert "no answer from" in posted.next(CommandUnknown).reason


def test_the_http_status_decides_a_calls_outcome_even_if_the_body_is_truncated(
    subscribed: MesosScheduler, master: ScriptedMaster, posted: Posted
) -> None:
    master.on_call = lambda peer: peer.send(b"HTTP/1.1 202 Accepted\r\nContent-Length: 9\r\n\r\nx")
    subscribed.submit(Revive())
    posted.next(CommandDone)
    master.on_call = lambda peer: peer.send(b"HTTP/1.1 400 No\r\nContent-Length: 9\r\n\r\nbad")
    subscribed.submit(Revive())
    assert posted.next(CommandFailed).reason == "the master answered 400: bad"


def test_a_call_that_times_out_has_an_unknown_outcome(
    master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted
) -> None:
    """The timeout applies even while bytes keep trickling in."""

    def trickle(peer: Peer) -> None:
        peer.send(b"HTTP/1.1 202 Accepted\r\n")
        while not peer._stopping.wait(0.05) and not isinstance(posted.all[-1], CommandUnknown):
            peer.send(b"X: y\r\n")

    scheduler = new_scheduler(master.address, limits=SHORT_CALL_TIMEOUT)
    scheduler.submit(Subscribe(framework_id=""))
    posted.next(Subscribed)
    for script in (Peer.hold, trickle):
        master.on_call = script
        scheduler.submit(Revive())
        reason = posted.next(CommandUnknown).reason
        assert "no answer from" in reason


def test_calls_queued_behind_a_hanging_call_time_out_without_being_sent(
    master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted
) -> None:
    """The master never answers a call, and calls are sent one at a time with a timeout of 0.3 s.

    Each command finishes within twice that timeout, however long the queue is.
    """
    master.on_call = Peer.hold
    scheduler = new_scheduler(master.address, limits=SHORT_CALL_TIMEOUT)
    scheduler.submit(Subscribe(framework_id=""))
    posted.next(Subscribed)
    for _ in range(20):
        scheduler.submit(Revive())
    posted.next(CommandUnknown)
    outcomes = [posted.next(CommandFailed | CommandUnknown) for _ in range(19)]  # type: ignore[arg-type]
    assert any(isinstance(o, CommandFailed) and "after 0.3 s" in o.reason for o in outcomes)
    assert len(master.types()) < 5  # few of the 20 calls were sent


def test_a_call_whose_connection_is_refused_is_reported_as_a_definite_failure(
    subscribed: MesosScheduler, master: ScriptedMaster, posted: Posted
) -> None:
    """The master stops listening, but the subscription stays open.  The call is never sent."""
    address = master.address
    master._listener.shutdown(2)
    master._listener.close()
    subscribed.submit(Revive())
    reason = posted.next(CommandFailed).reason
    assert reason == f"could not connect to {address}: connection refused"


def test_calls_without_a_subscription_fail(new_scheduler: SchedulerFactory, posted: Posted) -> None:
    """Nothing is sent before Subscribed."""
    scheduler = new_scheduler("127.0.0.1:1")
    for command, _, _ in CALLS:
        scheduler.submit(command)
        assert posted.next(CommandFailed).reason == "not subscribed"


def test_calls_go_out_in_the_order_of_submission(
    subscribed: MesosScheduler, master: ScriptedMaster, posted: Posted
) -> None:
    commands = [command for command, _, _ in CALLS]
    for command in commands:
        subscribed.submit(command)
    assert [posted.next(CommandDone).command for _ in commands] == commands
    assert master.types() == ["SUBSCRIBE", *(kind for _, kind, _ in CALLS)]


def test_submitting_a_call_returns_before_the_master_responds(
    subscribed: MesosScheduler, master: ScriptedMaster, posted: Posted
) -> None:
    """`submit` does not block."""
    may_respond = threading.Event()

    def script(peer: Peer) -> None:
        may_respond.wait(60)
        peer.answer("202 Accepted")

    master.on_call = script
    subscribed.submit(Revive())
    master.wait_for("REVIVE")
    assert [type(event) for event in posted.all] == [Subscribed]
    may_respond.set()
    posted.next(CommandDone)


def test_the_operations_before_a_launch_have_ids(
    master: ScriptedMaster, subscribed: MesosScheduler
) -> None:
    task = evolve(TASK, reserve=TASK.resources, create=TASK.resources)
    subscribed.submit(Launch(offer_ids=("o-1",), tasks=(task,)))
    operations = master.wait_for("ACCEPT").message["accept"]["operations"]
    assert [(each["type"], each.get("id", {}).get("value")) for each in operations] == [
        ("RESERVE", "reserve-etcd-1.1@o-1"),
        ("CREATE", "create-etcd-1.1@o-1"),
        ("LAUNCH", None),
    ]
