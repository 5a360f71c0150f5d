"""Waits for an operation that the scheduler has accepted, or for a healthy cluster."""

from __future__ import annotations

import math
import time
from collections.abc import Callable

from etcdmesos.client.connection import Connection
from etcdmesos.client.errors import NoAnswer, Refused, WaitTimeout
from etcdmesos.client.outcomes import Outcome, Steps
from etcdmesos.client.status import HEALTHY, Status
from etcdmesos.cluster.status.entry import phase_and_why
from etcdmesos.units import shown_seconds, without_seconds

POLL_SECONDS = 1.0


class Operation:
    """An operation that the scheduler has accepted.  It continues even if the caller exits."""

    def __init__(self, message: str, wait_until: Callable[[float], str] | None = None) -> None:
        """`wait_until` takes a deadline and returns the result.  Without it, the operation is
        already complete."""
        self.message = message
        """The scheduler's response to the request."""
        self._wait_until = wait_until
        self._result = message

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
            self._result = self._wait_until(_deadline(timeout))
            self._wait_until = None
        return self._result


def _deadline(timeout: float | None) -> float:
    return math.inf if timeout is None else time.monotonic() + timeout


def timed_out(state: str) -> WaitTimeout:
    """Return the error for an operation that was still in `state` at the deadline."""
    return WaitTimeout(f"timed out while waiting for the operation, which continues: {state}")


def await_outcome(connection: Connection, outcome: Outcome, steps: Steps, deadline: float) -> str:
    """Follow the status until `outcome` has a result, and report each of the `steps` once."""
    reported, state = set[str](), "no status was received"
    for message in connection.follow("status", deadline):
        if message.kind == "cut":
            state = message.body
            connection.reporter.warning(f"{state}: trying again")
            continue
        status, state = message.body, message.body["why"]
        if status["phase"] == "recovering":
            continue  # this scheduler does not know the cluster's state yet
        for line in steps(status):
            if without_seconds(line) not in reported:
                connection.reporter.info(line)
                reported.add(without_seconds(line))
        if (result := outcome(status)) is not None:
            return result
    raise timed_out(state)


def await_healthy(connection: Connection, timeout: float | None) -> Status:
    """Poll until the cluster is healthy, and report each change.  Raises WaitTimeout."""
    deadline, reported = _deadline(timeout), ""
    while True:
        try:
            status = Status(connection.get("status"))
            if status.healthy:
                return status
            state = ", ".join(phase_and_why(status.document))
        except (NoAnswer, Refused) as error:
            state = str(error)
        if timeout is not None and time.monotonic() >= deadline:
            raise WaitTimeout(f"not {HEALTHY} within {shown_seconds(timeout)}: {state}")
        if without_seconds(state) != reported:
            connection.reporter.info(state)
            reported = without_seconds(state)
        time.sleep(POLL_SECONDS)
