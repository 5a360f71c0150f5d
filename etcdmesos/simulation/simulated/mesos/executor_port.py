"""The simulated counterpart of `adapters.mesos.executor`: an executor's port to its agent.

Commands have the real adapter's outcomes and timeouts.  The port never resends an update or
resubscribes by itself.
"""

import base64
from collections import deque
from typing import Any

from etcdmesos.executor import events as e
from etcdmesos.executor.commands import SendMessage, SendUpdate, Subscribe
from etcdmesos.executor.model import Update
from etcdmesos.local_mesos.calls import Refused
from etcdmesos.local_mesos.model.process import Json
from etcdmesos.simulation.engine.channel import Channel
from etcdmesos.simulation.engine.network import CallFailure
from etcdmesos.simulation.simulated.mesos.agent import AGENT_PORT, Container, ExecutorCall
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Command, CommandDone, CommandFailed, CommandUnknown, Event

CALL_TIMEOUT_SECONDS = 10.0


class ExecutorPort:
    """A CommandPort for one executor."""

    carries_out: tuple[type, ...] = (Subscribe, SendUpdate, SendMessage)

    def __init__(self, container: Container, post: Post[Event]) -> None:
        self._container = container
        self._post = post
        self._subscription: _Subscription | None = None
        self._queued_updates: deque[SendUpdate] = deque()
        self._busy = False
        self._closed = False

    def submit(self, command: Command, /) -> None:
        """Start `command`.  Its outcome is posted as an event."""
        if isinstance(command, Subscribe):
            if self._subscription is not None:
                self._subscription.end("closed")
            self._subscription = _Subscription(self._container, self._post)
            self._subscription.start(command)
        elif isinstance(command, SendUpdate):
            self._queued_updates.append(command)
            self._send_next_update()
        elif isinstance(command, SendMessage):
            self._submit_message(command)

    def _submit_message(self, command: SendMessage) -> None:
        """Send a framework message to the scheduler, and post whether the agent accepted it."""
        if self._subscription is None or not self._subscription.up:
            self._post(CommandFailed(command=command, reason="not subscribed"))
            return

        def on_response(response: Any) -> None:
            if self._closed:
                return
            if response is None:
                self._post(CommandDone(command=command))
            else:
                self._post(CommandUnknown(command=command, reason="no word of it"))

        message = {"data": base64.b64encode(command.data).decode("ascii")}
        call = ExecutorCall(_call_body(self._container, "MESSAGE", message))
        _call_agent(self._container, call, on_response)

    def close(self) -> None:
        """Drop the queued updates and end the subscription, because the process exits."""
        self._closed = True
        self._queued_updates.clear()
        if self._subscription is not None:
            self._subscription.end("closed")

    def _send_next_update(self) -> None:
        """Send the next queued update unless one is in flight.  If unsubscribed, fail them all."""
        while self._queued_updates and not self._busy:
            command = self._queued_updates.popleft()
            if self._subscription is None or not self._subscription.up:
                self._post(CommandFailed(command=command, reason="not subscribed"))
                continue
            self._busy = True
            update = {"status": _task_status(self._container, command.update)}
            call = ExecutorCall(_call_body(self._container, "UPDATE", update))
            _call_agent(
                self._container,
                call,
                lambda response, command=command: self._on_update_response(command, response),
            )

    def _on_update_response(self, command: SendUpdate, response: Any) -> None:
        """Post the outcome of an UPDATE call, and send the next.  None means success."""
        if self._closed:
            return
        self._busy = False
        if response is None:
            self._post(CommandDone(command=command))
        elif isinstance(response, Refused):
            reason = f"the agent answered {response.status}: {response.text}"
            if response.status == 400:
                self._post(e.UpdateRefused(uuid=command.update.uuid, reason=reason))
            else:
                self._post(CommandFailed(command=command, reason=reason))
        else:
            self._post(response.outcome_of(command))
        self._send_next_update()


def _call_agent(container: Container, call: ExecutorCall, done: Any) -> None:
    host = container.host.name
    container.channels.network.call(host, (host, AGENT_PORT), call, CALL_TIMEOUT_SECONDS, done)


def _call_body(container: Container, kind: str, body: Json) -> Json:
    """Build a Mesos v1 executor call of the type `kind`, such as "UPDATE"."""
    framework_id, executor_id = {"value": container.framework_id}, {"value": container.executor_id}
    ids = {"framework_id": framework_id, "executor_id": executor_id}
    return {**ids, "type": kind, kind.lower(): body}


def _task_status(container: Container, update: Update) -> Json:
    """Return an update as the v1 API's TaskStatus."""
    status: Json = {
        "task_id": {"value": update.task_id},
        "executor_id": {"value": container.executor_id},
        "state": update.state,
        "source": "SOURCE_EXECUTOR",
        "uuid": base64.b64encode(bytes.fromhex(update.uuid)).decode("ascii"),
        "message": update.message,
        "reason": update.reason,
        "data": base64.b64encode(update.data.encode()).decode("ascii"),
    }
    return status if update.healthy is None else {**status, "healthy": update.healthy}


class _Subscription:
    """One SUBSCRIBE call and, if the agent accepts it, the stream of events until it ends."""

    def __init__(self, container: Container, post: Post[Event]) -> None:
        host = container.host.name
        self._container = container
        self._channel: Channel = container.channels.open(host, host)
        self._channel.client.on_end = lambda: self.end("the agent closed the connection")
        self._post = post
        self._ended = False
        self.up = False

    def start(self, command: Subscribe) -> None:
        """Send SUBSCRIBE to the agent, with the unacknowledged tasks and updates."""
        updates = [{"status": _task_status(self._container, update)} for update in command.updates]
        tasks = [{"task_id": {"value": task_id}} for task_id in command.tasks]
        unacknowledged = {"unacknowledged_updates": updates, "unacknowledged_tasks": tasks}
        body = _call_body(self._container, "SUBSCRIBE", unacknowledged)
        call = ExecutorCall(body, self._channel.server, self._on_event)
        _call_agent(self._container, call, self._on_response)

    def _on_response(self, response: Any) -> None:
        if isinstance(response, Refused):
            self.end(
                f"the agent answered {response.status}: {response.text}",
                rejected=response.status == 400,
            )
        elif isinstance(response, CallFailure):
            self.end(response.value)

    def end(self, reason: str, *, rejected: bool = False) -> None:
        """Close the subscription and post Disconnected, unless it has already ended."""
        if self._ended:
            return
        self._ended = True
        self.up = False
        self._channel.client.close()
        self._post(e.Disconnected(reason=reason, rejected=rejected))

    def _on_event(self, event: Json) -> None:
        """Translate an event from the agent into the executor's event, and post it."""
        kind = event["type"]
        body = event.get(kind.lower(), {})
        match kind:
            case "SUBSCRIBED":
                self.up = True
                self._post(e.Subscribed())
            case "LAUNCH":
                task = body["task"]
                task_id = task["task_id"]["value"]
                data = base64.b64decode(task["data"])
                self._post(e.TaskLaunched(task_id=task_id, data=data, task_info=task_id))
            case "KILL":
                period = body.get("kill_policy", {}).get("grace_period")
                grace = None if period is None else period["nanoseconds"] / 1e9
                self._post(e.KillAsked(task_id=body["task_id"]["value"], grace_seconds=grace))
            case "ACKNOWLEDGED":
                uuid = base64.b64decode(body["uuid"]).hex()
                self._post(e.UpdateAcknowledged(task_id=body["task_id"]["value"], uuid=uuid))
            case "MESSAGE":
                self._post(e.MessageReceived(data=base64.b64decode(body["data"])))
            case "SHUTDOWN":
                self._post(e.ShutdownAsked(by="the agent says so"))
