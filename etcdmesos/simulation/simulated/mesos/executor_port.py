"""An executor's port to its agent, as `adapters.mesos.executor` is in reality.

Subscribe and SendUpdate with the real adapter's outcomes and time-outs; nothing is resent or
subscribed again unasked.
"""

from __future__ import annotations

import base64
from collections import deque
from typing import Any

from etcdmesos.executor.commands import SendMessage, SendUpdate, Subscribe
from etcdmesos.executor.events import (
    Disconnected,
    KillAsked,
    MessageReceived,
    ShutdownAsked,
    Subscribed,
    TaskLaunched,
    UpdateAcknowledged,
    UpdateRefused,
)
from etcdmesos.executor.model import Update
from etcdmesos.local_mesos.calls import Refused
from etcdmesos.local_mesos.model.process import Json
from etcdmesos.simulation.engine.channel import Channel
from etcdmesos.simulation.engine.network import CallFailure
from etcdmesos.simulation.simulated.mesos.agent import AGENT_PORT, Container, ExecutorCall
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Command, CommandDone, CommandFailed, CommandUnknown, Event

__all__ = ["ExecutorPort"]

WITHIN = 10.0


class ExecutorPort:
    """A CommandPort for one executor."""

    carries_out: tuple[type, ...] = (Subscribe, SendUpdate, SendMessage)

    def __init__(self, container: Container, post: Post[Event]) -> None:
        self._container = container
        self._post = post
        self._subscription: _Subscription | None = None
        self._jobs: deque[SendUpdate] = deque()
        self._busy = False
        self._closed = False

    def submit(self, command: Command, /) -> None:
        """Begin `command`."""
        if isinstance(command, Subscribe):
            if self._subscription is not None:
                self._subscription.end("closed")
            self._subscription = _Subscription(self._container, self._post)
            self._subscription.start(command)
        elif isinstance(command, SendUpdate):
            self._jobs.append(command)
            self._next()
        elif isinstance(command, SendMessage):
            self._message(command)

    def _message(self, command: SendMessage) -> None:
        if self._subscription is None or not self._subscription.up:
            self._post(CommandFailed(command=command, reason="not subscribed"))
            return

        def sent(answer: Any) -> None:
            if self._closed:
                return
            if answer is None:
                self._post(CommandDone(command=command))
            else:
                self._post(CommandUnknown(command=command, reason="no word of it"))

        self._send_message(command.data, sent)

    def send_message(self, data: bytes) -> None:
        """MESSAGE to the scheduler, as the real API has it; lost if that is how things are."""
        self._send_message(data, lambda _: None)

    def _send_message(self, data: bytes, done: Any) -> None:
        message = {"data": base64.b64encode(data).decode("ascii")}
        _call(self._container, ExecutorCall(_body(self._container, "MESSAGE", message)), done)

    def close(self) -> None:
        """The process ends."""
        self._closed = True
        self._jobs.clear()
        if self._subscription is not None:
            self._subscription.end("closed")

    def _next(self) -> None:
        while self._jobs and not self._busy:
            command = self._jobs.popleft()
            if self._subscription is None or not self._subscription.up:
                self._post(CommandFailed(command=command, reason="not subscribed"))
                continue
            self._busy = True
            update = {"status": _status(self._container, command.update)}
            call = ExecutorCall(_body(self._container, "UPDATE", update))
            _call(
                self._container, call, lambda answer, command=command: self._sent(command, answer)
            )

    def _sent(self, command: SendUpdate, answer: Any) -> None:
        if self._closed:
            return
        self._busy = False
        if answer is None:
            self._post(CommandDone(command=command))
        elif isinstance(answer, Refused):
            reason = f"the agent answered {answer.status}: {answer.text}"
            if answer.status == 400:
                self._post(UpdateRefused(uuid=command.update.uuid, reason=reason))
            else:
                self._post(CommandFailed(command=command, reason=reason))
        elif answer in (CallFailure.REFUSED, CallFailure.NO_CONNECTION):
            self._post(CommandFailed(command=command, reason=answer.value))
        else:
            self._post(CommandUnknown(command=command, reason=answer.value))
        self._next()


def _call(container: Container, call: ExecutorCall, done: Any) -> None:
    host = container.host.name
    container.channels.network.call(host, (host, AGENT_PORT), call, WITHIN, done)


def _body(container: Container, kind: str, body: Json) -> Json:
    framework_id, executor_id = {"value": container.framework_id}, {"value": container.executor_id}
    ids = {"framework_id": framework_id, "executor_id": executor_id}
    return {**ids, "type": kind, kind.lower(): body}


def _status(container: Container, update: Update) -> Json:
    """The v1 API's TaskStatus of an update."""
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
    """One SUBSCRIBE and, if the agent takes it, the stream of events until it ends."""

    def __init__(self, container: Container, post: Post[Event]) -> None:
        host = container.host.name
        self._container = container
        self._channel: Channel = container.channels.open(host, host)
        self._channel.client.on_end = lambda: self.end("the agent closed the connection")
        self._post = post
        self._ended = False
        self.up = False

    def start(self, command: Subscribe) -> None:
        updates = [{"status": _status(self._container, one)} for one in command.updates]
        tasks = [{"task_id": {"value": name}} for name in command.tasks]
        named = {"unacknowledged_updates": updates, "unacknowledged_tasks": tasks}
        body = _body(self._container, "SUBSCRIBE", named)
        call = ExecutorCall(body, self._channel.server, self._take)
        _call(self._container, call, self._answered)

    def _answered(self, answer: Any) -> None:
        if isinstance(answer, Refused):
            self.end(
                f"the agent answered {answer.status}: {answer.text}", rejected=answer.status == 400
            )
        elif isinstance(answer, CallFailure):
            self.end(answer.value)

    def end(self, reason: str, *, rejected: bool = False) -> None:
        """It is over; said once."""
        if self._ended:
            return
        self._ended = True
        self.up = False
        self._channel.client.close()
        self._post(Disconnected(reason=reason, rejected=rejected))

    def _take(self, event: Json) -> None:
        """An event of the agent."""
        kind = event["type"]
        body = event.get(kind.lower(), {})
        match kind:
            case "SUBSCRIBED":
                self.up = True
                self._post(Subscribed())
            case "LAUNCH":
                task = body["task"]
                task_id, data = task["task_id"]["value"], base64.b64decode(task["data"])
                self._post(TaskLaunched(task_id=task_id, data=data, task_info=task_id))
            case "KILL":
                period = body.get("kill_policy", {}).get("grace_period")
                grace = None if period is None else period["nanoseconds"] / 1e9
                self._post(KillAsked(task_id=body["task_id"]["value"], grace_seconds=grace))
            case "ACKNOWLEDGED":
                uuid = base64.b64decode(body["uuid"]).hex()
                self._post(UpdateAcknowledged(task_id=body["task_id"]["value"], uuid=uuid))
            case "MESSAGE":
                self._post(MessageReceived(data=base64.b64decode(body["data"])))
            case "SHUTDOWN":
                self._post(ShutdownAsked(by="the agent says so"))
