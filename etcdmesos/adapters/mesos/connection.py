"""One attempt to subscribe at a Mesos master, and the calls made under that subscription.

The class reuses the calls, event dispatch and wakeup pipe of the pymesos driver.  Unlike that
driver, it sends TEARDOWN only for a Teardown command, never reconnects by itself, enforces a
heartbeat deadline, lets no exception end the process, and sends calls only while subscribed.  The
`scheduler` module queues and orders the calls.
"""

import contextlib
import json
import math
import os
import select
import threading
import time
from collections.abc import Callable, Mapping
from typing import Any

from attrs import evolve, frozen
from pymesos import MesosSchedulerDriver

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.http.client import Cancellation
from etcdmesos.adapters.mesos.events import SubscriptionEvents
from etcdmesos.adapters.mesos.framework import FrameworkDescription
from etcdmesos.adapters.mesos.http import Credentials, MasterAddress, NotSent, call
from etcdmesos.adapters.mesos.master_detection import MasterDetector
from etcdmesos.adapters.mesos.stream import (
    EventStream,
    NotReady,
    Redirected,
    StreamEnded,
)
from etcdmesos.errors import BadUsage
from etcdmesos.loggers import get_logger
from etcdmesos.statemachine import waiting

logger = get_logger(__name__)

_SCHEDULER_PATH = "/api/v1/scheduler"
_REDIRECTS_MAX = 3
_HEARTBEAT_SECONDS = 15.0
_PRINCIPAL_CHANGED = "Changing framework's principal is not allowed"
_EVENT_TYPES = frozenset(
    {
        "SUBSCRIBED",
        "OFFERS",
        "INVERSE_OFFERS",
        "RESCIND",
        "RESCIND_INVERSE_OFFER",
        "UPDATE",
        "UPDATE_OPERATION_STATUS",
        "MESSAGE",
        "FAILURE",
        "ERROR",
        "HEARTBEAT",
    }
)


@frozen(kw_only=True)
class Limits:
    """Timeouts for the connection to a master."""

    subscribe_seconds: float = 10.0
    """Timeout from the start of the attempt to the SUBSCRIBED event, including redirects."""
    call_seconds: float = 10.0
    """Timeout for a call's wait in the queue, and again for its response."""
    missed_heartbeats: float = 3.0
    """How many heartbeat intervals may pass without any event."""


class PrincipalRefused(StreamEnded):
    """The framework was registered with another principal, or with none."""

    def __init__(self) -> None:
        super().__init__(
            "Mesos cannot change a registered cluster's principal: set "
            "-mesos-authentication-principal to the previous principal, or restart the masters "
            "while the agents are stopped (tasks keep running)"
        )


def _unchanged(value: Any) -> Any:
    """Return `value` as it is.  This replaces the function with which pymesos copies offers."""
    return value


class Subscription(MesosSchedulerDriver):  # type: ignore[misc]
    """One SUBSCRIBE request and, if the master accepts it, the resulting event stream.

    Use an instance once: `start` it, make calls one at a time, then `stop` it.  A call returns when
    the master has accepted it, or raises NotSent (not executed) or AnswerLost (outcome unknown).
    """

    def __init__(
        self,
        *,
        detector: MasterDetector,
        framework: FrameworkDescription,
        framework_id: str,
        credentials: Credentials | None,
        events: SubscriptionEvents,
        limits: Limits,
        tls_identity: IdentityProvider | None = None,
        suppressed: bool = False,
    ) -> None:
        """Prepare to subscribe at the master that `detector` finds, and to report to `events`.

        An empty `framework_id` registers a new framework.  `suppressed` asks for no offers.
        """
        # Without failover=True, pymesos tears the framework down when the driver stops.
        super().__init__(
            events, {}, "", use_addict=False, implicit_acknowledgements=False, failover=True
        )
        # By default pymesos copies each offer into a dict, and raises if one is malformed.
        self._dict_cls = _unchanged
        if framework_id:
            self.framework_id = framework_id
        self._master_detector = detector
        self._description = framework
        self._suppressed = suppressed
        self._authorization = credentials.authorization() if credentials else None
        self._events = events
        self._limits = limits
        self._tls_identity = tls_identity
        self._stop_reason: str | None = None
        self._subscribed = False
        self._heartbeat_seconds = _HEARTBEAT_SECONDS
        self._address: MasterAddress | None = None
        self._cancellation = Cancellation()
        self._wakeup_fds: tuple[int, int] | None = None
        self._call_reached_send = False
        self.webui_url = self._description.webui_url
        self.principal_refused = False
        """Whether the master rejected a change of principal, so that none is sent."""
        self.initial_leader: str | None = None
        """The leading master according to the detector at the start, before any redirect."""

    # Lifecycle

    def start(self) -> None:
        """Subscribe on a new thread.  Raises OSError or RuntimeError if it cannot start."""
        with self._lock:
            self._wakeup_fds = os.pipe()
            self._started = self._stop_reason is None
        self._io_thread = threading.Thread(target=self._run, name="mesos-subscription", daemon=True)
        try:
            self._io_thread.start()
        except RuntimeError:
            self._close_wakeup()
            raise

    def stop(self, failover: bool = True, *, reason: str = "closed") -> None:
        """End the subscription and cancel any call in progress, without blocking.

        The framework is never torn down.  `failover` is part of the pymesos signature, and is
        ignored.
        """
        del failover
        with self._lock:
            self._stop_reason = self._stop_reason or reason
            self._started = self._subscribed = False
        self._cancellation.cancel()
        self._notify()

    def join(self, seconds: float = 2.0) -> None:
        """Wait for the thread to end, at most `seconds`."""
        if self._io_thread is not None:
            waiting.join(self._io_thread, seconds)

    def _shutdown(self) -> None:
        """Do nothing.  pymesos would send TEARDOWN here."""

    @property
    def secure(self) -> bool:
        """Return whether the master of this subscription uses HTTPS."""
        return self._address is not None and self._address.secure

    def change_master(self, master: str) -> None:
        """Do nothing.  `_subscribe_at_leader` follows redirects, and the controller retries."""

    # The thread

    def _run(self) -> None:
        """Run the subscription on this thread, then post the reason why it ended."""
        ended = StreamEnded("an internal error: see the log")
        try:
            self._subscribe_at_leader()
        except StreamEnded as error:
            ended = error
        except Exception:
            logger.exception("the Mesos subscription failed with an internal error")
        finally:
            with self._lock:
                self._started = self._subscribed = False
                self._stream_id = None
                self._close_wakeup()
            # `stop` also breaks the connection, so prefer its reason to the resulting error.
            reason = self._stop_reason or str(ended)
            # Debug level, because this repeats with every attempt.  The controller logs it once.
            logger.debug("Mesos subscription ended", extra={"reason": reason})
            self._events.post_disconnected(reason, not_ready=isinstance(ended, NotReady))

    def _close_wakeup(self) -> None:
        """Close the pipe through which `stop` wakes the subscription's thread."""
        with self._lock:
            descriptors: tuple[int, ...] = self._wakeup_fds or ()
            self._wakeup_fds = None
        for descriptor in descriptors:
            os.close(descriptor)

    def _subscribe_at_leader(self) -> None:
        """Subscribe, following redirects, and read events.  Always ends by raising StreamEnded."""
        deadline = time.monotonic() + self._limits.subscribe_seconds
        leading = self._master_detector.leader_address()
        if leading is None:
            raise StreamEnded(self._master_detector.no_leader_reason())
        self.initial_leader = leading
        try:
            address = MasterAddress.parse(leading)
        except BadUsage as error:
            raise StreamEnded(str(error)) from error
        for _ in range(1 + _REDIRECTS_MAX):
            try:
                self._subscribe_at(address, deadline)
            except Redirected as redirected:
                logger.info("redirected", extra={"master": str(redirected.address)})
                address = redirected.address
        raise StreamEnded(f"redirected more than {_REDIRECTS_MAX} times, last to {address}")

    def _subscribe_at(self, address: MasterAddress, deadline: float) -> None:
        """Subscribe at `address`, and retry without a principal if the master rejects it.

        Mesos cannot add a principal to a framework that was registered without one.  Always ends by
        raising StreamEnded or Redirected.
        """
        try:
            self._read_events(address, deadline)
        except PrincipalRefused as refused:
            if not self._description.principal:
                raise
            self.principal_refused = True
            self._description = evolve(self._description, principal="")
            self._authorization = None
            try:
                self._read_events(address, deadline)
            except PrincipalRefused:
                raise
            except StreamEnded as ended:
                if self._events.established:
                    raise  # the retry did subscribe, and its stream ended later
                raise StreamEnded(
                    f"{refused}; retrying without a principal also failed: {ended}"
                ) from ended

    def _read_events(self, address: MasterAddress, deadline: float) -> None:
        """Send SUBSCRIBE and process events, until StreamEnded or Redirected is raised."""
        with self._lock:
            if self._stop_reason is not None:
                raise StreamEnded(self._stop_reason)
            self._master = address.host_port
            self._address = address
            assert self._wakeup_fds is not None
            wakeup_fd = self._wakeup_fds[0]
        with contextlib.closing(
            EventStream(address, self, self._tls_identity, self._cancellation)
        ) as stream:
            poll = select.poll()
            poll.register(wakeup_fd, select.POLLIN)
            poll.register(stream.fileno(), select.POLLIN | select.POLLOUT)
            while True:
                wait = max(0.0, deadline - time.monotonic())
                ready = dict(poll.poll(math.ceil(wait * 1000)))
                if wakeup_fd in ready:
                    raise StreamEnded(self._stop_reason or "closed")
                if stream.fileno() not in ready:
                    raise self._timeout_error(stream)
                records_before = stream.record_count
                self._exchange_bytes(stream, ready[stream.fileno()])
                if not stream.want_write():
                    poll.modify(stream.fileno(), select.POLLIN)
                # Only a complete event extends the deadline.  After a corrupt record length, bytes
                # could keep arriving forever without completing one.
                if self._subscribed and stream.record_count > records_before:
                    deadline = time.monotonic() + self._heartbeat_timeout

    @staticmethod
    def _exchange_bytes(stream: EventStream, poll_events: int) -> None:
        """Write to `stream` if it is writable, and read on any other poll event, even an error."""
        if poll_events & select.POLLOUT and stream.want_write():
            stream.write()
        if poll_events & ~select.POLLOUT:
            stream.read()

    @property
    def _heartbeat_timeout(self) -> float:
        return self._heartbeat_seconds * self._limits.missed_heartbeats

    def _timeout_error(self, stream: EventStream) -> StreamEnded:
        if self._subscribed:
            return StreamEnded(
                f"no heartbeat from {self._address} for {self._heartbeat_timeout:g} s"
            )
        return StreamEnded(f"{stream.timeout_reason()} within {self._limits.subscribe_seconds:g} s")

    # Callbacks of the pymesos connection

    def gen_request(self) -> bytes:
        """Return the HTTP request for SUBSCRIBE.  The pymesos version cannot suppress offers."""
        framework_id = self.framework_id or ""
        subscribe = self._description.subscribe_json(framework_id, suppressed=self._suppressed)
        message: dict[str, Any] = {"type": "SUBSCRIBE", "subscribe": subscribe}
        if framework_id:
            message["framework_id"] = {"value": framework_id}
        body = json.dumps(message)
        lines = [
            f"POST {_SCHEDULER_PATH} HTTP/1.1",
            f"Host: {self.master}",
            "Content-Type: application/json",
            "Accept: application/json",
            *([f"Authorization: {self._authorization}"] if self._authorization else []),
            "Connection: close",
            f"Content-Length: {len(body)}",
        ]
        return "\r\n".join([*lines, "", body]).encode()

    def on_close(self) -> None:
        """Do nothing.  `_run` posts the end of the subscription once, with its reason."""

    def process_event(self, event: object) -> None:
        """Dispatch an event to its handler.  Log and skip an event that is invalid."""
        kind = event.get("type") if isinstance(event, dict) else None
        if not (isinstance(event, dict) and isinstance(kind, str) and kind in _EVENT_TYPES):
            logger.warning("skipped an event of an unknown type", extra={"type": str(kind)[:80]})
            return
        if not self._subscribed and kind not in ("SUBSCRIBED", "ERROR", "HEARTBEAT"):
            logger.warning("skipped an event before SUBSCRIBED", extra={"type": kind})
            return
        try:
            if kind != "HEARTBEAT" and kind.lower() not in event:
                raise KeyError(kind.lower())
            super().process_event(event)
        except StreamEnded:
            raise
        except Exception as error:
            if kind == "SUBSCRIBED":
                raise StreamEnded(f"{self._address} sent an invalid SUBSCRIBED") from error
            logger.exception("skipped an event that could not be read", extra={"type": kind})

    def on_subscribed(self, info: Mapping[str, Any]) -> None:
        """Handle SUBSCRIBED: note the heartbeat interval, master capabilities and framework ID."""
        if self._subscribed:
            logger.warning("skipped a second SUBSCRIBED")
            return
        interval = info.get("heartbeat_interval_seconds")
        if isinstance(interval, int | float) and 0 < interval < math.inf:
            self._heartbeat_seconds = float(interval)
        with self._lock:
            self.framework_id = info["framework_id"]["value"]
            self._subscribed = self._stop_reason is None
        super().on_subscribed(info)

    def on_failure(self, failure: Mapping[str, Any]) -> None:
        # The wait status is optional in Mesos' protocol, and pymesos would lose the event.
        super().on_failure({"status": -1, **failure})

    def on_error(self, event: Mapping[str, Any]) -> None:
        """Handle the master's ERROR event by raising an error that ends the subscription."""
        message = str(event.get("message", ""))
        if _PRINCIPAL_CHANGED in message:
            raise PrincipalRefused
        self.sched.error(self, message)
        raise StreamEnded(f"the master sent ERROR: {message}")

    # Calls

    def call(self, method: Callable[..., None], *arguments: object) -> None:
        """Invoke `method`, one of this driver's Mesos calls.  Raises NotSent or AnswerLost.

        pymesos silently drops a call when it is not subscribed.  This method raises NotSent
        instead.
        """
        self._call_reached_send = False  # `_send` sets this, unless pymesos drops the call
        if not self._subscribed:
            raise NotSent("not subscribed")
        method(*arguments)
        if not self._call_reached_send:
            raise NotSent("no longer subscribed")

    def send_call(self, kind: str, body: Mapping[str, Any] | None = None) -> None:
        """Make a call that pymesos lacks or makes wrongly, such as SHUTDOWN."""
        message: dict[str, Any] = {"type": kind, "framework_id": {"value": self.framework_id}}
        if body is not None:
            message[kind.lower()] = body
        self._send(message)

    def _send(self, body: Mapping[str, Any]) -> dict[str, Any]:
        """Send a call on a new connection.  Raises NotSent or AnswerLost.

        The pymesos version holds the lock during the request, which blocks incoming events.
        """
        self._call_reached_send = True
        with self._lock:
            if not self._subscribed or self._address is None:
                raise NotSent("not subscribed")
            address = self._address
            headers = {"Mesos-Stream-Id": self._stream_id or ""}
        if self._authorization is not None:
            headers["Authorization"] = self._authorization
        call(
            "the master",
            address,
            _SCHEDULER_PATH,
            body,
            headers=headers,
            seconds=self._limits.call_seconds,
            cancellation=self._cancellation,
            tls_identity=self._tls_identity,
        )
        return {}
