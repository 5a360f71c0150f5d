"""The executor's port to its agent: it sends the executor's calls and posts the agent's events.

It reuses the requests and event dispatch of the pymesos executor driver, with these differences:

- Unacknowledged updates come from the controller, which passes them in Subscribe.
- SHUTDOWN or a lost agent does not kill the process group, so that etcd can stop cleanly.
- An exception or a rejected call never interrupts the main thread.
- It never reconnects by itself.
"""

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
    read_certificates,
    read_private_key,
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
from etcdmesos.executor import events as e
from etcdmesos.executor.commands import SendMessage, SendUpdate, Subscribe
from etcdmesos.executor.model import Update
from etcdmesos.loggers import get_logger
from etcdmesos.statemachine import waiting
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Command, CommandDone, Event
from etcdmesos.statemachine.threads import OrderedWorker, Port

# An agent does not tell its executors that it uses TLS.  The operator passes them libprocess's
# variables with `--executor_environment_variables`, as Mesos' own executors also require.
_TLS_PREFIX = "LIBPROCESS_SSL_"


@frozen(kw_only=True)
class Agent:
    """The address and credentials that an executor uses to connect to its agent."""

    address: MasterAddress
    headers: Mapping[str, str] = field(repr=False)
    """The Authorization header for every request, if the agent requires one."""
    tls_identity: IdentityProvider | None = field(repr=False)
    """The executor's TLS identity, or None for plain HTTP."""


def agent_from_environment(environment: Mapping[str, str]) -> Agent:
    """Return the agent that started this process.  Raises BadUsage."""
    address = MasterAddress.parse(environment.get("MESOS_AGENT_ENDPOINT", ""))
    secure = _tls_flag_is_set(environment, "ENABLED")
    # The token is set when executors must authenticate (`--authenticate_http_executors`).
    token = environment.get(TOKEN_VARIABLE)
    return Agent(
        address=evolve(address, secure=secure),
        headers={"Authorization": f"Bearer {token}"} if token else {},
        tls_identity=partial(_load_tls_identity, environment) if secure else None,
    )


def _load_tls_identity(environment: Mapping[str, str]) -> Identity:
    """Load the TLS files that the LIBPROCESS_SSL_* variables name.  Raises BadUsage."""
    verifies = _tls_flag_is_set(environment, "VERIFY_SERVER_CERT") or _tls_flag_is_set(
        environment, "VERIFY_CERT"
    )
    if verifies and not environment.get(f"{_TLS_PREFIX}CA_FILE"):
        raise BadUsage(f"{_TLS_PREFIX}VERIFY_SERVER_CERT is set, but {_TLS_PREFIX}CA_FILE is not")
    return Identity(
        authorities=_read_tls_file(environment, "CA_FILE", read_certificates) if verifies else b"",
        certificate=_read_tls_file(environment, "CERT_FILE", read_certificates),
        key=_read_tls_file(environment, "KEY_FILE", read_private_key),
        # The agent is on this machine, so its host name is not checked.
        local=True,
    )


def _tls_flag_is_set(environment: Mapping[str, str], name: str) -> bool:
    return environment.get(_TLS_PREFIX + name, "").lower() in ("1", "true")


def _read_tls_file(
    environment: Mapping[str, str], name: str, read: Callable[[str, str], bytes]
) -> bytes:
    """Read the file that LIBPROCESS_SSL_<name> points to.  Return b"" if it is unset."""
    path = environment.get(_TLS_PREFIX + name, "")
    return read(path, f"{_TLS_PREFIX}{name}={path}") if path else b""


log = get_logger(__name__)

SUBSCRIBE_TIMEOUT = 10.0
CALL_TIMEOUT = 10.0
CLOSE_TIMEOUT = 2.0
_EXECUTOR_API_PATH = "/api/v1/executor"


class Rejected(StreamEnded):
    """The agent has recovered, and knows neither this executor nor its task."""


class AgentStream(EventStream):
    """An agent's event stream, which carries no stream id."""

    peer = "agent"
    peer_is_master = False

    def read(self) -> None:
        """Read the next block of events.

        Raises Rejected if the agent does not know the executor.
        """
        try:
            super().read()
        except StreamEnded as ended:
            if self._parser.get_status_code() == HTTPStatus.BAD_REQUEST:
                raise Rejected(str(ended)) from ended
            raise


class MesosExecutor(Port):
    """A CommandPort that connects one executor to its agent.

    Subscribe results in Subscribed or Disconnected within `SUBSCRIBE_TIMEOUT` seconds.  An
    established subscription ends with exactly one Disconnected.

    Within `CALL_TIMEOUT` seconds of leaving the queue, SendUpdate results in CommandDone
    (accepted), UpdateRefused (rejected permanently), CommandFailed (agent unreachable or not ready)
    or CommandUnknown (response lost).  SendMessage works the same way on a separate thread, except
    that every rejection is a CommandFailed.
    """

    carries_out = (Subscribe, SendUpdate, SendMessage)
    process = "executor"
    close_seconds = CLOSE_TIMEOUT

    def __init__(self, post: Post[Event]) -> None:
        """Create the port without connecting.  The MESOS_* variables identify the agent."""
        messages = OrderedWorker("agent-messages")
        super().__init__(post, OrderedWorker("agent-calls"), {SendMessage: messages})
        self._timestamps = Timestamps()
        self._subscription: AgentSubscription | None = None

    def submit(self, command: Command, /) -> None:
        """Start `command` without blocking."""
        if isinstance(command, Subscribe):
            self._subscribe(command)
            return
        subscription = self._subscription
        self._begin(command, lambda: self._send(command, subscription))

    def _interrupt_commands(self) -> None:
        """End the subscription when this port closes, which also cancels the calls in progress."""
        if self._subscription is not None:
            self._subscription.stop()
            self._subscription.join(CLOSE_TIMEOUT)

    def _subscribe(self, command: Subscribe) -> None:
        if self._subscription is not None:
            self._subscription.stop()
        try:
            self._subscription = AgentSubscription(command, self._post, self._timestamps)
            self._subscription.start()
        except (OSError, RuntimeError, BadUsage) as error:
            self._post(e.Disconnected(reason=f"could not start the subscription: {error}"))

    def _send(self, command: Command, subscription: AgentSubscription | None) -> Event:
        """Send a message or status update to the agent, and return the resulting event."""
        if subscription is None:
            raise NotSent("not subscribed")
        if isinstance(command, SendMessage):
            subscription.sendFrameworkMessage(base64.b64encode(command.data).decode("ascii"))
            return CommandDone(command=command)
        assert isinstance(command, SendUpdate)
        try:
            subscription.sendStatusUpdate(status_json(command.update, self._timestamps))
        except Refused as error:
            self._timestamps.forget(command.update.uuid)
            return e.UpdateRefused(uuid=command.update.uuid, reason=str(error))
        return CommandDone(command=command)


class AgentSubscription(MesosExecutorDriver):  # type: ignore[misc]
    """One SUBSCRIBE request and, if the agent accepts it, the resulting event stream."""

    def __init__(self, command: Subscribe, post: Post[Event], stamps: Timestamps) -> None:
        """Prepare the SUBSCRIBE request.  Raises BadUsage if MESOS_AGENT_ENDPOINT is invalid.

        `post` delivers the agent's events.  `stamps` gives resent updates their original times.
        """
        super().__init__(None)
        self._agent = agent_from_environment(os.environ)
        # pymesos calls its peer the master, even if that is an agent.
        self._master = self._agent.address.host_port
        self._post = post
        self._timestamps = stamps
        # pymesos sends these as the unacknowledged tasks and updates of its SUBSCRIBE.
        self.tasks = dict(enumerate(json.loads(task) for task in command.tasks))
        self.updates = {u.uuid: {"status": status_json(u, stamps)} for u in command.updates}
        self._subscribed = False
        self._stopped = False
        self._cancellation = Cancellation()
        self._wakeup_fds: tuple[int, int] | None = None

    def start(self) -> None:
        """Subscribe on a new thread.  Raises OSError or RuntimeError if it cannot start."""
        self._wakeup_fds = os.pipe()
        self._started = True
        self._io_thread = threading.Thread(target=self._run, name="agent-events", daemon=True)
        self._io_thread.start()

    def stop(self) -> None:
        """End the subscription and cancel any call in progress, without blocking."""
        with self._lock:
            self._stopped = True
            self._started = self._subscribed = False
        self._cancellation.cancel()
        self._notify()

    def join(self, seconds: float = CLOSE_TIMEOUT) -> None:
        """Wait for the thread to end, at most `seconds`."""
        if self._io_thread is not None:
            waiting.join(self._io_thread, seconds)

    def change_master(self, master: str) -> None:
        """Do nothing, because an executor's agent never changes."""

    def on_close(self) -> None:
        """Do nothing.  `_run` posts the end of the subscription once, with its reason."""

    # The thread

    def _run(self) -> None:
        """Run the subscription on this thread, then post Disconnected with the reason."""
        reason = "an internal error: see the log"
        rejected = False
        try:
            self._read_events()
        except StreamEnded as ended:
            reason = str(ended)
            rejected = isinstance(ended, Rejected)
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
            self._post(e.Disconnected(reason=reason, rejected=rejected))

    def _read_events(self) -> None:
        """Send SUBSCRIBE and process events, until StreamEnded or Redirected is raised."""
        assert self._wakeup_fds is not None
        deadline = time.monotonic() + SUBSCRIBE_TIMEOUT
        agent = self._agent
        connection = AgentStream(agent.address, self, agent.tls_identity, self._cancellation)
        with contextlib.closing(connection) as stream:
            poll = select.poll()
            # Another thread can end the wait through this pipe.
            poll.register(self._wakeup_fds[0], select.POLLIN)
            poll.register(stream.fileno(), select.POLLIN | select.POLLOUT)
            while True:
                # No deadline once subscribed: agents do not guarantee heartbeats.  The agent is on
                # this host, so the socket closes if it dies.
                wait = None if self._subscribed else max(0.0, deadline - time.monotonic())
                ready = dict(poll.poll(None if wait is None else math.ceil(wait * 1000)))
                if self._stopped:
                    raise StreamEnded("closed")
                events = ready.get(stream.fileno(), 0)
                if not events:
                    raise StreamEnded(f"{stream.timeout_reason()} within {SUBSCRIBE_TIMEOUT:g} s")
                if events & select.POLLOUT and stream.want_write():
                    stream.write()
                if not stream.want_write():
                    poll.modify(stream.fileno(), select.POLLIN)
                # The socket is readable, closed or in error.
                if events & ~select.POLLOUT:
                    stream.read()

    def gen_request(self) -> bytes:
        """Return the SUBSCRIBE request of pymesos, with the authentication headers added."""
        request_line, rest = super().gen_request().split(b"\r\n", 1)
        headers = [f"{name}: {value}".encode() for name, value in self._agent.headers.items()]
        return b"\r\n".join([request_line, *headers, rest])

    # Events

    def process_event(self, event: object) -> None:
        """Dispatch an event to its handler.  Log and skip an event that is invalid."""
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
        self._post(e.Subscribed())

    def on_launch(self, event: Mapping[str, Any]) -> None:
        self._post_task_launched(event["task"])

    def on_launch_group(self, event: Mapping[str, Any]) -> None:
        for task in event["task_group"]["tasks"]:
            self._post_task_launched(task)

    def _post_task_launched(self, task: Mapping[str, Any]) -> None:
        data = str(task.get("data", ""))
        try:
            decoded = base64.b64decode(data, validate=True)
        except binascii.Error:
            decoded = data.encode()  # the controller reports the invalid data
        self._post(
            e.TaskLaunched(
                task_id=task["task_id"]["value"], data=decoded, task_info=json.dumps(task)
            )
        )

    def on_kill(self, event: Mapping[str, Any]) -> None:
        period = event.get("kill_policy", {}).get("grace_period")
        grace = None if period is None else float(period["nanoseconds"]) / 1e9
        self._post(e.KillAsked(task_id=event["task_id"]["value"], grace_seconds=grace))

    def on_acknowledged(self, event: Mapping[str, Any]) -> None:
        """Report that the agent has acknowledged a status update, which needs no more retries."""
        uuid = base64.b64decode(event["uuid"]).hex()
        self._timestamps.forget(uuid)
        self._post(e.UpdateAcknowledged(task_id=event["task_id"]["value"], uuid=uuid))

    def on_message(self, event: Mapping[str, Any]) -> None:
        self._post(e.MessageReceived(data=base64.b64decode(event["data"])))

    def on_error(self, event: Mapping[str, Any]) -> None:
        raise StreamEnded(f"the agent sent ERROR: {event.get('message', '')}")

    def on_shutdown(self) -> None:
        self._post(e.ShutdownAsked(by="requested by the agent"))

    # Calls

    def _send(self, body: Mapping[str, Any]) -> dict[str, Any]:
        """Send a call on a new connection.  Raises NotSent or AnswerLost."""
        with self._lock:
            if not self._subscribed:
                raise NotSent("not subscribed")
        call(
            "the agent",
            self._agent.address,
            _EXECUTOR_API_PATH,
            body,
            headers=self._agent.headers,
            seconds=CALL_TIMEOUT,
            cancellation=self._cancellation,
            tls_identity=self._agent.tls_identity,
        )
        return {}


class Timestamps:
    """Remembers each update's first timestamp, so that a retry is identical.  Thread-safe."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._by_uuid: dict[str, float] = {}

    def get_or_assign(self, uuid: str) -> float:
        """Return the Unix time of the update.  The first call assigns the current time."""
        with self._lock:
            return self._by_uuid.setdefault(uuid, time.time())  # noqa: TID251

    def forget(self, uuid: str) -> None:
        """Drop the timestamp of an update that will not be sent again."""
        with self._lock:
            self._by_uuid.pop(uuid, None)


def status_json(update: Update, stamps: Timestamps) -> dict[str, Any]:
    """Convert an update to the TaskStatus of the v1 API."""
    status: dict[str, Any] = {
        "task_id": {"value": update.task_id},
        "executor_id": {"value": os.environ["MESOS_EXECUTOR_ID"]},
        "state": update.state,
        "source": "SOURCE_EXECUTOR",
        "uuid": base64.b64encode(bytes.fromhex(update.uuid)).decode("ascii"),
        "timestamp": stamps.get_or_assign(update.uuid),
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
