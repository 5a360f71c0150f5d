"""Waits for an operation that the scheduler has accepted, or for a healthy cluster."""

import math
import time
from collections.abc import Callable, Iterable
from contextlib import suppress

from etcdmesos.client.connection import Accepted, Connection
from etcdmesos.client.errors import NoAnswer, OperationFailed, Refused, WaitTimeout
from etcdmesos.client.outcomes import Outcome, Steps
from etcdmesos.client.status import HEALTHY, Document, Status
from etcdmesos.cluster.status.entry import status_line
from etcdmesos.units import exact_duration, without_seconds

POLL_SECONDS = 1.0
ORDER_POLL_SECONDS = 0.5


class Operation:
    """An operation that the scheduler has accepted.  It continues even if the caller exits."""

    def __init__(
        self, accepted: Accepted, wait_until: Callable[[float], str] | None = None
    ) -> None:
        """`wait_until` takes a deadline and returns the result.  Without it, the operation is
        already complete."""
        self.message = accepted.message
        """The scheduler's response to the request."""
        self.changed = bool(accepted.document.get("changed", True))
        """False if what was requested was already done or in progress."""
        self._wait_until = wait_until
        self._result = accepted.message

    def __repr__(self) -> str:
        return f"<Operation: {self.message}>"

    @property
    def pending(self) -> bool:
        """Whether `wait` has anything left to wait for."""
        return self._wait_until is not None

    def wait(self, timeout: float | None = None) -> str:
        """Wait until the operation is complete, and return its result in one line.

        Raises OperationFailed, or WaitTimeout after `timeout` seconds.  Raises NoAnswer if no
        scheduler responds at first.  After the last two errors, you can wait again.
        """
        if self._wait_until is not None:
            self._result = self._wait_until(deadline_after(timeout))
            self._wait_until = None
        return self._result


def deadline_after(timeout: float | None) -> float:
    """Return the monotonic time at which a wait ends.  Without a timeout, it never does."""
    return math.inf if timeout is None else time.monotonic() + timeout


def timeout_error(state: str) -> WaitTimeout:
    """Return the error for an operation that was still in `state` at the deadline."""
    return WaitTimeout(f"timed out while waiting for the operation, which continues: {state}")


def poll_request(
    connection: Connection, request_id: str, fallback: Outcome
) -> tuple[Document, Outcome]:
    """Return the current status, and a function that gives the request's result.

    Normally that function reads the request's entry in the scheduler's history.  But a request may
    have no ID, and a failover can lose the entry.  Then the function is `fallback`, which infers
    the result from the status.
    """
    # Read the status last, so that it shows everything that happened before the request ended.
    entry = None
    if request_id:
        with suppress(Refused):  # the history does not have it
            entry = connection.get(f"orders/{request_id}")
    status = connection.get("status")
    outcome: Outcome = fallback if entry is None else lambda _: _result_in_history(entry)
    return status, outcome


def _result_in_history(entry: Document) -> str | None:
    """Return a request's result from /v1/orders, or None while it runs.  Raises OperationFailed."""
    if entry["state"] == "failed":
        raise OperationFailed(entry["result"])
    return str(entry["result"]) if entry["state"] == "succeeded" else None


def await_outcome(
    connection: Connection, fallback: Outcome, steps: Steps, deadline: float, order: str = ""
) -> str:
    """Poll until the request with the ID `order` has a result, and report each step once.

    `fallback` infers the result from the status if the scheduler does not know that ID.  Raises
    NoAnswer if no scheduler responds at first.
    """
    reported, state = set[str](), ""
    while True:
        try:
            status, outcome = poll_request(connection, order, fallback)
        except (NoAnswer, Refused) as error:
            if not state:  # this is the first poll
                raise
            if str(error) != state:
                connection.reporter.warning(f"{error}: trying again")
            state = str(error)
        else:
            state = status["why"]
            _report_new_steps(connection, steps(status), reported)
            # A recovering scheduler does not know the cluster's state yet.
            if status["phase"] != "recovering" and (result := outcome(status)) is not None:
                return result
        if time.monotonic() >= deadline:
            raise timeout_error(state)
        time.sleep(ORDER_POLL_SECONDS)


def _report_new_steps(connection: Connection, lines: Iterable[str], reported: set[str]) -> None:
    """Report each line that is not yet in `reported`, ignoring its seconds, and add it there."""
    for line in lines:
        step = without_seconds(line)
        if step not in reported:
            connection.reporter.info(line)
            reported.add(step)


def await_healthy(connection: Connection, timeout: float | None) -> Status:
    """Poll until the cluster is healthy, and report each change.  Raises WaitTimeout."""
    deadline, reported = deadline_after(timeout), ""
    while True:
        try:
            status = Status(connection.get("status"))
            if status.healthy:
                return status
            state = status_line(status.document, ", ")
        except (NoAnswer, Refused) as error:
            state = str(error)
        if timeout is not None and time.monotonic() >= deadline:
            raise WaitTimeout(f"not {HEALTHY} within {exact_duration(timeout)}: {state}")
        if without_seconds(state) != reported:
            connection.reporter.info(state)
            reported = without_seconds(state)
        time.sleep(POLL_SECONDS)
