"""Tests of the executor's adapter for the Mesos agent, against a scripted agent."""

import base64
import json
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator

import pytest

from etcdmesos.adapters.mesos.executor import MesosExecutor
from etcdmesos.executor import events as ev
from etcdmesos.executor.commands import SendMessage, SendUpdate, Subscribe
from etcdmesos.executor.model import Update
from etcdmesos.statemachine.step import Event
from tests.adapters.mesos.executor_events import Posted
from tests.executor.scripted_agent import ScriptedAgent
from tests.support.waiting import until

UPDATE = Update(
    task_id="etcd-1-1",
    uuid="000102030405068708090a0b0c0d0e0f",
    state="TASK_RUNNING",
    message="m",
    reason="REASON_TASK_INVALID",
    healthy=False,
    data='{"pid": "1"}',
)
SUBSCRIBE = Subscribe(tasks=(), updates=())


@pytest.fixture
def agent(monkeypatch: pytest.MonkeyPatch) -> Iterator[ScriptedAgent]:
    agent = ScriptedAgent()
    monkeypatch.setenv("MESOS_AGENT_ENDPOINT", agent.endpoint)
    monkeypatch.setenv("MESOS_FRAMEWORK_ID", "f")
    monkeypatch.setenv("MESOS_EXECUTOR_ID", "e")
    agent.start()
    yield agent
    agent.stop()


@pytest.fixture
def posted() -> Posted:
    return Posted()


@pytest.fixture
def port(agent: ScriptedAgent, posted: Posted) -> Iterator[MesosExecutor]:
    port = MesosExecutor(posted)
    yield port
    port.close()


def test_events_from_the_agent_are_passed_to_the_executor_in_order(
    agent: ScriptedAgent, posted: Posted, port: MesosExecutor
) -> None:
    """`port` is the executor's adapter.  `posted.next` asserts the type of its next event."""
    port.submit(SUBSCRIBE)
    posted.next(ev.Subscribed)
    agent.launch("etcd-1-1", b"data")
    launched = posted.next(ev.TaskLaunched)
    assert (launched.task_id, launched.data) == ("etcd-1-1", b"data")
    assert json.loads(launched.task_info)["name"] == "etcd-server"
    agent.kill("etcd-1-1")
    assert posted.next(ev.KillAsked) == ev.KillAsked(task_id="etcd-1-1", grace_seconds=None)
    agent.kill("etcd-1-1", 2.5)  # with a grace period
    assert posted.next(ev.KillAsked).grace_seconds == 2.5
    agent.send({"type": "MESSAGE", "message": {"data": base64.b64encode(b"hello").decode()}})
    assert posted.next(ev.MessageReceived).data == b"hello"
    agent.send({"type": "HEARTBEAT"})  # causes no event
    agent.send({"type": "SHUTDOWN"})
    posted.next(ev.ShutdownAsked)


@pytest.mark.parametrize(
    ("status", "text", "outcome"),
    [
        (400, "Failed to validate Executor::Call: Not a valid UUID", ev.UpdateRefused),
        (401, "401 Unauthorized.", ev.CommandFailed),
        (403, "Executor is not subscribed", ev.CommandFailed),
        (404, "", ev.CommandFailed),
        (503, "Agent has not finished recovery", ev.CommandFailed),
        (500, "", ev.CommandUnknown),
    ],
)
def test_a_status_update_counts_as_permanently_rejected_only_on_http_400(
    agent: ScriptedAgent,
    posted: Posted,
    port: MesosExecutor,
    status: int,
    text: str,
    outcome: type[Event],
) -> None:
    """The other statuses concern the executor or the agent's state, not the update."""
    agent.refuses_updates = (status, text)
    port.submit(SUBSCRIBE)
    posted.next(ev.Subscribed)
    port.submit(SendUpdate(update=UPDATE))
    event = posted.next(outcome)
    assert type(event) is outcome
    assert event.reason == f"the agent answered {status}: {text}".removesuffix(": ")


def test_every_call_carries_the_authentication_token(
    agent: ScriptedAgent, posted: Posted, port: MesosExecutor, monkeypatch: pytest.MonkeyPatch
) -> None:
    """An agent that requires authentication gives its executors a token."""
    agent.token = "eyJhbGciOiJIUzI1NiJ9.e30.c2lnbmF0dXJl"
    port.submit(SUBSCRIBE)
    assert "answered 401" in posted.next(ev.Disconnected).reason
    monkeypatch.setenv("MESOS_EXECUTOR_AUTHENTICATION_TOKEN", agent.token)
    port.submit(SUBSCRIBE)
    posted.next(ev.Subscribed)
    port.submit(SendMessage(data=b"{}"))
    posted.next(ev.CommandDone)
    port.submit(SendUpdate(update=UPDATE))
    assert {type(posted.next(Event)) for _ in range(2)} == {ev.CommandDone, ev.UpdateAcknowledged}


def test_an_update_reaches_the_agent_intact_and_is_acknowledged(
    agent: ScriptedAgent, posted: Posted, port: MesosExecutor
) -> None:
    """`UPDATE` is an unhealthy TASK_RUNNING, with the message "m" and the data {"pid": "1"}."""
    port.submit(SUBSCRIBE)
    posted.next(ev.Subscribed)
    port.submit(SendUpdate(update=UPDATE))
    first = agent.next_update()
    # The 202 and the ACKNOWLEDGED come over two connections, in either order.
    outcomes = {type(posted.next(Event)) for _ in range(2)}
    assert outcomes == {ev.CommandDone, ev.UpdateAcknowledged}
    assert first["uuid"] == base64.b64encode(bytes.fromhex(UPDATE.uuid)).decode()
    assert first["source"] == "SOURCE_EXECUTOR"
    assert (first["state"], first["healthy"], first["message"]) == ("TASK_RUNNING", False, "m")
    assert json.loads(base64.b64decode(first["data"])) == {"pid": "1"}


def test_resubscribing_resends_unacknowledged_updates_unchanged(
    agent: ScriptedAgent, posted: Posted, port: MesosExecutor
) -> None:
    """Even the timestamp is the same, because the agent may have stored the first copy."""
    agent.acknowledges = False
    port.submit(SUBSCRIBE)
    posted.next(ev.Subscribed)
    port.submit(SendUpdate(update=UPDATE))
    posted.next(ev.CommandDone)
    first = agent.next_update()
    agent.cut()
    posted.next(ev.Disconnected)
    agent.next_subscription()  # discards the first SUBSCRIBE call
    task = '{"task_id": {"value": "etcd-1-1"}}'
    port.submit(Subscribe(tasks=(task,), updates=(UPDATE,)))
    posted.next(ev.Subscribed)
    subscription = agent.next_subscription()
    assert subscription["unacknowledged_updates"] == [{"status": first}]
    assert subscription["unacknowledged_tasks"] == [json.loads(task)]


@pytest.mark.parametrize(
    "disconnect",
    [
        pytest.param(lambda agent: agent.cut(), id="the stream ends"),
        pytest.param(lambda agent: agent.stop(), id="the agent dies"),
        pytest.param(
            lambda agent: agent.send({"type": "ERROR", "error": {"message": "no"}}), id="ERROR"
        ),
    ],
)
def test_a_lost_subscription_is_reported_once_and_not_renewed(
    agent: ScriptedAgent,
    posted: Posted,
    port: MesosExecutor,
    disconnect: Callable[[ScriptedAgent], None],
) -> None:
    """The adapter must not subscribe again by itself, because the executor's logic decides that."""
    port.submit(SUBSCRIBE)
    posted.next(ev.Subscribed)
    agent.next_subscription()  # takes the first SUBSCRIBE call out of `agent.subscriptions`
    disconnect(agent)
    posted.next(ev.Disconnected)
    port.submit(SendUpdate(update=UPDATE))
    assert posted.next(ev.CommandFailed).reason == "not subscribed"
    assert posted.queue.empty()
    assert agent.subscriptions.empty()


@pytest.mark.parametrize(
    ("status", "text"),
    [(503, "Agent has not finished recovery"), (400, "Framework cannot be found"), (404, "")],
)
def test_a_refused_subscription_is_reported_as_a_disconnect_with_the_reason(
    agent: ScriptedAgent, posted: Posted, port: MesosExecutor, status: int, text: str
) -> None:
    """Only 400 counts as `rejected`, which means that the agent does not know this executor."""
    agent.refuses = (status, text)
    port.submit(SUBSCRIBE)
    disconnected = posted.next(ev.Disconnected)
    assert f"answered {status}" in disconnected.reason
    assert text in disconnected.reason
    assert disconnected.rejected is (status == 400)


@pytest.mark.parametrize(
    "record",
    [
        b"no JSON",
        b"[]",
        b'{"type": "UNHEARD_OF", "unheard_of": {}}',
        b'{"type": "KILL"}',
        b'{"type": "KILL", "kill": {}}',
        b'{"type": "ACKNOWLEDGED", "acknowledged": {"uuid": 7}}',
        b'{"type": "MESSAGE", "message": {"data": 1}}',
    ],
)
def test_a_malformed_event_is_skipped(
    agent: ScriptedAgent, posted: Posted, port: MesosExecutor, record: bytes
) -> None:
    port.submit(SUBSCRIBE)
    posted.next(ev.Subscribed)
    agent.send_bytes(record)
    agent.kill("etcd-1-1")
    assert posted.next(ev.KillAsked).task_id == "etcd-1-1"


def test_task_data_that_is_not_base64_is_passed_on_unchanged(
    agent: ScriptedAgent, posted: Posted, port: MesosExecutor
) -> None:
    """The core fails such a task.  It could not do so if the adapter dropped the event."""
    port.submit(SUBSCRIBE)
    posted.next(ev.Subscribed)
    task = {"task_id": {"value": "t"}, "data": "%%%"}
    agent.send({"type": "LAUNCH", "launch": {"task": task}})
    assert posted.next(ev.TaskLaunched).data == b"%%%"


def test_closing_the_agent_adapter_leaves_no_thread_running(
    agent: ScriptedAgent, posted: Posted
) -> None:
    port = MesosExecutor(posted)
    port.submit(SUBSCRIBE)
    posted.next(ev.Subscribed)
    port.close()
    posted.next(ev.Disconnected)
    thread_names = ("agent-events", "agent-calls")
    until(lambda: not [t for t in threading.enumerate() if t.name in thread_names])


def test_importing_the_agent_adapter_does_not_change_the_sigint_handler() -> None:
    """pymesos installs a handler on import, and the adapter restores the previous one."""
    program = (
        "import signal\n"
        "before = signal.getsignal(signal.SIGINT)\n"
        "import etcdmesos.adapters.mesos.executor\n"
        "assert signal.getsignal(signal.SIGINT) is before\n"
    )
    subprocess.run([sys.executable, "-c", program], check=True, timeout=60)
