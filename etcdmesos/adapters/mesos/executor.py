"""The executor's port to its agent: carries out what is asked of it, posts what it hears.

Built on pymesos' executor driver: its requests, its dispatch of events.  Overridden is what would
hurt: it keeps no updates for the agent's return (the core does, and names them in Subscribe), it
kills its own process group when the agent goes or says SHUTDOWN (etcd is to be stopped in order),
any exception or refusal ends its thread and interrupts the main one, and it reconnects by itself.
"""

from __future__ import annotations

import base64
import binascii
import contextlib
import json
import math
import os
import select
import threading
import time
from collections.abc import Callable, Mapping
from functools import partial
from http import HTTPStatus
from typing import Any

from attrs import evolve, field, frozen
from pymesos import MesosExecutorDriver

from etcdmesos.adapters.certificates.identity import (
    Identity,
    IdentityProvider,
    certificates_in,
    key_in,
)
from etcdmesos.adapters.http.client import Cancellation
from etcdmesos.adapters.mesos.http import MasterAddress, NotSent, Refused, call
from etcdmesos.adapters.mesos.stream import (
    EventStream,
    Redirected,
    StreamEnded,
)
from etcdmesos.adapters.processes.child_process import TOKEN_VARIABLE
from etcdmesos.errors import BadUsage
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
from etcdmesos.loggers import get_logger
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Command, CommandDone, Event
from etcdmesos.statemachine.threads import OrderedWorker, Port

# Where an executor finds its agent, and how it speaks to it, as the environment says.
#
# An agent with TLS says so in no variable of its own.  Its operator hands executors those of
# Mesos' library (`--executor_environment_variables`), which Mesos' own executors read, too.


_TLS = "LIBPROCESS_SSL_"


@frozen(kw_only=True)
class Agent:
    """As one of its executors sees it."""

    address: MasterAddress
    headers: Mapping[str, str] = field(repr=False)
    """What every request proves itself with, if the agent demands it."""
    tls_identity: IdentityProvider | None = field(repr=False)
    """Who we are over HTTPS."""


def agent_of(environment: Mapping[str, str]) -> Agent:
    """The agent that started this process.  Raises BadUsage."""
    address = MasterAddress.parse(environment.get("MESOS_AGENT_ENDPOINT", ""))
    secure = _says(environment, "ENABLED")
    # There if the agent demands it (`--authenticate_http_executors`).
    token = environment.get(TOKEN_VARIABLE)
    return Agent(
        address=evolve(address, secure=secure),
        headers={"Authorization": f"Bearer {token}"} if token else {},
        tls_identity=partial(_identity, environment) if secure else None,
    )


def _identity(environment: Mapping[str, str]) -> Identity:
    """Raises BadUsage."""
    verifies = _says(environment, "VERIFY_SERVER_CERT") or _says(environment, "VERIFY_CERT")
    if verifies and not environment.get(f"{_TLS}CA_FILE"):
        raise BadUsage(f"{_TLS}VERIFY_SERVER_CERT is set, but {_TLS}CA_FILE is not")
    return Identity(
        authorities=_file(environment, "CA_FILE", certificates_in) if verifies else b"",
        certificate=_file(environment, "CERT_FILE", certificates_in),
        key=_file(environment, "KEY_FILE", key_in),
        local=True,
    )


def _says(environment: Mapping[str, str], name: str) -> bool:
    return environment.get(_TLS + name, "").lower() in ("1", "true")


def _file(environment: Mapping[str, str], name: str, read: Callable[[str, str], bytes]) -> bytes:
    path = environment.get(_TLS + name, "")
    return read(path, f"{_TLS}{name}={path}") if path else b""


log = get_logger(__name__)

SUBSCRIBE_WITHIN = 10.0
CALL_WITHIN = 10.0
CLOSE_WITHIN = 2.0
_PATH = "/api/v1/executor"


class Rejected(StreamEnded):
    """The agent has recovered, and knows neither this executor nor its task."""


class AgentStream(EventStream):
    """An agent's event stream, which carries no stream id."""

    peer = "agent"
    fenced = False

    def read(self) -> None:
        """As in EventStream.  Raises Rejected if the agent does not know this executor."""
        try:
            super().read()
        except StreamEnded as ended:
            if self._parser.get_status_code() == HTTPStatus.BAD_REQUEST:
                raise Rejected(str(ended)) from ended
            raise


class MesosExecutor(Port):
    """A CommandPort for one executor.

    Subscribe ends within `SUBSCRIBE_WITHIN` seconds in Subscribed or Disconnected; an established
    subscription ends in exactly one Disconnected.  SendUpdate ends within `CALL_WITHIN` seconds of
    its turn in CommandDone (the agent took it), UpdateRefused (it never will), CommandFailed
    (not reached, or not now) or CommandUnknown (the answer was lost); so does SendMessage, on a
    thread of its own, whose refusals are all failures.
    """

    carries_out = (Subscribe, SendUpdate, SendMessage)
    process = "executor"
    close_seconds = CLOSE_WITHIN

    def __init__(self, post: Post[Event]) -> None:
        """Connects to nothing yet.  The agent is told by MESOS_* variables, as pymesos reads."""
        messages = OrderedWorker("agent-messages")
        super().__init__(post, OrderedWorker("agent-calls"), {SendMessage: messages})
        self._stamps = Timestamps()
        self._subscription: AgentSubscription | None = None

    def submit(self, command: Command, /) -> None:
        """Begin `command`.  Returns at once."""
        if isinstance(command, Subscribe):
            self._subscribe(command)
            return
        subscription = self._subscription
        self._begin(command, lambda: self._send(command, subscription))

    def _interrupt_commands(self) -> None:
        if self._subscription is not None:
            self._subscription.stop()
            self._subscription.join(CLOSE_WITHIN)

    def _subscribe(self, command: Subscribe) -> None:
        if self._subscription is not None:
            self._subscription.stop()
        try:
            self._subscription = AgentSubscription(command, self._post, self._stamps)
            self._subscription.start()
        except (OSError, RuntimeError, BadUsage) as error:
            self._post(Disconnected(reason=f"could not start the subscription: {error}"))

    def _send(self, command: Command, subscription: AgentSubscription | None) -> Event:
        if subscription is None:
            raise NotSent("not subscribed")
        if isinstance(command, SendMessage):
            subscription.sendFrameworkMessage(base64.b64encode(command.data).decode("ascii"))
            return CommandDone(command=command)
        assert isinstance(command, SendUpdate)
        try:
            subscription.sendStatusUpdate(status_json(command.update, self._stamps))
        except Refused as error:
            self._stamps.forget(command.update.uuid)
            return UpdateRefused(uuid=command.update.uuid, reason=str(error))
        return CommandDone(command=command)


class AgentSubscription(MesosExecutorDriver):  # type: ignore[misc]
    """One SUBSCRIBE and, if the agent takes it, the stream of events until it ends."""

    def __init__(self, command: Subscribe, post: Post[Event], stamps: Timestamps) -> None:
        """Raises BadUsage when MESOS_AGENT_ENDPOINT is no host:port."""
        super().__init__(None)
        self._agent = agent_of(os.environ)
        self._master = self._agent.address.place
        self._post = post
        self._stamps = stamps
        # pymesos names these two in its SUBSCRIBE.
        self.tasks = dict(enumerate(json.loads(task) for task in command.tasks))
        self.updates = {u.uuid: {"status": status_json(u, stamps)} for u in command.updates}
        self._subscribed = False
        self._stopped = False
        self._calls = Cancellation()
        self._wakeup_fds: tuple[int, int] | None = None

    def start(self) -> None:
        """Begin on a thread of its own.  Raises OSError or RuntimeError if there can be none."""
        self._wakeup_fds = os.pipe()
        self._started = True
        self._io_thread = threading.Thread(target=self._run, name="agent-events", daemon=True)
        self._io_thread.start()

    def stop(self) -> None:
        """End the subscription and whatever call is under way.  Returns at once."""
        with self._lock:
            self._stopped = True
            self._started = self._subscribed = False
        self._calls.cancel()
        self._notify()

    def join(self, seconds: float = CLOSE_WITHIN) -> None:
        """Wait for the thread to end, at most `seconds`."""
        if self._io_thread is not None:
            self._io_thread.join(seconds)

    def change_master(self, master: str) -> None:
        """Nothing: an executor has one agent."""

    def on_close(self) -> None:
        """Nothing: the end is told once, with its reason, by `_run`."""

    # The thread

    def _run(self) -> None:
        reason, rejected = "an internal error: see the log", False
        try:
            self._read()
        except StreamEnded as ended:
            reason, rejected = str(ended), isinstance(ended, Rejected)
        except Redirected as redirected:
            reason = f"the agent {redirected}"
        except Exception:
            log.exception("the subscription failed with an internal error")
        finally:
            with self._lock:
                self._started = self._subscribed = False
                descriptors: tuple[int, ...] = self._wakeup_fds or ()
                self._wakeup_fds = None
            for descriptor in descriptors:
                os.close(descriptor)
            self._post(Disconnected(reason=reason, rejected=rejected))

    def _read(self) -> None:
        """Raises StreamEnded or Redirected, never returns."""
        assert self._wakeup_fds is not None
        deadline = time.monotonic() + SUBSCRIBE_WITHIN
        agent = self._agent
        opening = AgentStream(agent.address, self, agent.tls_identity, self._calls)
        with contextlib.closing(opening) as stream:
            poll = select.poll()
            poll.register(self._wakeup_fds[0], select.POLLIN)
            poll.register(stream.fileno(), select.POLLIN | select.POLLOUT)
            while True:
                # Agents promise no heartbeat; they are on this host, and their end is seen.
                wait = None if self._subscribed else max(0.0, deadline - time.monotonic())
                ready = dict(poll.poll(None if wait is None else math.ceil(wait * 1000)))
                if self._stopped:
                    raise StreamEnded("closed")
                events = ready.get(stream.fileno(), 0)
                if not events:
                    raise StreamEnded(f"{stream.state()} within {SUBSCRIBE_WITHIN:g} s")
                if events & select.POLLOUT and stream.want_write():
                    stream.write()
                if not stream.want_write():
                    poll.modify(stream.fileno(), select.POLLIN)
                if events & ~select.POLLOUT:
                    stream.read()

    def gen_request(self) -> bytes:
        """pymesos' SUBSCRIBE, with what proves who we are."""
        first, rest = super().gen_request().split(b"\r\n", 1)
        proof = [f"{name}: {value}".encode() for name, value in self._agent.headers.items()]
        return b"\r\n".join([first, *proof, rest])

    # Events

    def process_event(self, event: object) -> None:
        """Hand on one event; whatever is wrong with it is logged and skipped."""
        try:
            super().process_event(event)
        except StreamEnded:
            raise
        except Exception:
            kind = event.get("type") if isinstance(event, Mapping) else None
            log.exception("skipped an event that could not be read", extra={"type": str(kind)[:80]})

    def on_subscribed(self, info: Mapping[str, Any]) -> None:
        del info
        with self._lock:
            self._subscribed = not self._stopped
        self._post(Subscribed())

    def on_launch(self, event: Mapping[str, Any]) -> None:
        self._launched(event["task"])

    def on_launch_group(self, event: Mapping[str, Any]) -> None:
        for task in event["task_group"]["tasks"]:
            self._launched(task)

    def _launched(self, task: Mapping[str, Any]) -> None:
        data = str(task.get("data", ""))
        try:
            decoded = base64.b64decode(data, validate=True)
        except binascii.Error:
            decoded = data.encode()  # the core will say what is wrong with it
        self._post(
            TaskLaunched(task_id=task["task_id"]["value"], data=decoded, task_info=json.dumps(task))
        )

    def on_kill(self, event: Mapping[str, Any]) -> None:
        period = event.get("kill_policy", {}).get("grace_period")
        grace = None if period is None else float(period["nanoseconds"]) / 1e9
        self._post(KillAsked(task_id=event["task_id"]["value"], grace_seconds=grace))

    def on_acknowledged(self, event: Mapping[str, Any]) -> None:
        uuid = base64.b64decode(event["uuid"]).hex()
        self._stamps.forget(uuid)
        self._post(UpdateAcknowledged(task_id=event["task_id"]["value"], uuid=uuid))

    def on_message(self, event: Mapping[str, Any]) -> None:
        self._post(MessageReceived(data=base64.b64decode(event["data"])))

    def on_error(self, event: Mapping[str, Any]) -> None:
        raise StreamEnded(f"the agent sent ERROR: {event.get('message', '')}")

    def on_shutdown(self) -> None:
        self._post(ShutdownAsked(by="requested by the agent"))

    # Calls

    def _send(self, body: Mapping[str, Any]) -> dict[str, Any]:
        """One call, one connection.  Raises NotSent or AnswerLost."""
        with self._lock:
            if not self._subscribed:
                raise NotSent("not subscribed")
        call(
            "the agent",
            self._agent.address,
            _PATH,
            body,
            headers=self._agent.headers,
            seconds=CALL_WITHIN,
            cancellation=self._calls,
            tls_identity=self._agent.tls_identity,
        )
        return {}


class Timestamps:
    """When each update was first put into words; one sent again says the same.  Thread-safe."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._of: dict[str, float] = {}

    def of(self, uuid: str) -> float:
        """Seconds since the epoch."""
        with self._lock:
            return self._of.setdefault(uuid, time.time())  # noqa: TID251

    def forget(self, uuid: str) -> None:
        """The update is not sent again."""
        with self._lock:
            self._of.pop(uuid, None)


def status_json(update: Update, stamps: Timestamps) -> dict[str, Any]:
    """The v1 API's TaskStatus of an update."""
    status: dict[str, Any] = {
        "task_id": {"value": update.task_id},
        "executor_id": {"value": os.environ["MESOS_EXECUTOR_ID"]},
        "state": update.state,
        "source": "SOURCE_EXECUTOR",
        "uuid": base64.b64encode(bytes.fromhex(update.uuid)).decode("ascii"),
        "timestamp": stamps.of(update.uuid),
    }
    if update.message:
        status["message"] = update.message
    if update.reason:
        status["reason"] = update.reason
    if update.healthy is not None:
        status["healthy"] = update.healthy
    if update.data:
        status["data"] = base64.b64encode(update.data.encode()).decode("ascii")
    return status
