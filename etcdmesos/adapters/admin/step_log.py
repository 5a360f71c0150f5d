"""Reports each step of the scheduler to its log, and to the event log behind GET /events."""

import logging
import time
from collections.abc import Callable, Iterator, Sequence

from etcdmesos.adapters.admin.event_log import LOG_AGAIN_SECONDS, EventLog
from etcdmesos.cluster.reason import Code, Reason, join_reasons
from etcdmesos.cluster.requests.history import request_entries, result_entry
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.status.entry import HistoryEntry
from etcdmesos.cluster.status.history import history_of
from etcdmesos.cluster.status.why import reasons
from etcdmesos.loggers import get_logger
from etcdmesos.statemachine.step import Event, Step

scheduler_log = get_logger("etcdmesos.scheduler")


MINOR_REASON_SECONDS = 2.0
"""A minor reason is logged only if it lasts this long, because starting members cause many."""


SLOW_REASONS_SECONDS = 0.01
"""If computing the reasons takes longer, as with thousands of agents, some steps skip it."""


def step_log(events: EventLog) -> Callable[[Event, Model, Step[Model, Record]], None]:
    """Return a callback for the runtime, which writes each step to the log and to `events`."""
    limiter = WaitLogLimiter()
    skip_until = 0.0

    def log_wait_reasons(before: Model, after: Model, now: float) -> None:
        """Log what the scheduler is waiting for, with a rate limit."""
        nonlocal skip_until
        if now < skip_until:
            return
        wait_reasons = reasons(after, now)
        took = time.monotonic() - now
        # Spend at most a twentieth of the time on slow computations.
        skip_until = now + 20 * took if took > SLOW_REASONS_SECONDS else 0.0
        # The line about a change of phase includes the reasons.
        if limiter.should_log(wait_reasons, now) and after.phase == before.phase:
            _log_event(
                logging.INFO, "waiting", join_reasons(wait_reasons), str(wait_reasons[0].code)
            )

    def log_step(event: Event, before: Model, step: Step[Model, Record]) -> None:
        """Log the history entries, reasons for waiting and commands of one controller step."""
        now = time.monotonic()
        for entry in entries_of_step(events, event, before, step, now):
            if events.add(entry, now):
                level = logging.WARNING if entry.warning else logging.INFO
                _log_event(level, entry.kind.value, entry.text, entry.reason)
        log_wait_reasons(before, step.model, time.monotonic())
        for command in step.commands:
            scheduler_log.debug("command", extra={"command": type(command).__name__})

    return log_step


def entries_of_step(
    events: EventLog, event: Event, before: Model, step: Step[Model, Record], now: float
) -> Iterator[HistoryEntry]:
    """Yield the history entries for one step of the controller.

    They are operators' new requests, other events, and the results of requests.  The event log
    calls a request an order.
    """
    yield from request_entries(event, step)
    yield from history_of(event, before, step, now)
    # The caller adds each entry to `events` as it is yielded, so this includes a new request.
    for order in events.unfinished_orders():
        if (end := result_entry(order, before, step.model, now)) is not None:
            yield end


def _log_event(level: int, event: str, text: str, code: str) -> None:
    scheduler_log.log(level, event, extra={"said": text, **({"code": code} if code else {})})


class WaitLogLimiter:
    """Remembers which reasons for waiting were logged lately."""

    def __init__(self) -> None:
        # For each reason for waiting: when it first appeared, and when it was last logged.
        self._since: dict[Code, float] = {}
        self._logged_at: dict[Code, float] = {}

    def should_log(self, wait_reasons: Sequence[Reason], now: float) -> bool:
        """Return whether a reason for waiting is due to be logged.  If so, mark all as logged.

        The first reason is the main one.  The others count only after MINOR_REASON_SECONDS.
        """
        self._since = {reason.code: self._since.get(reason.code, now) for reason in wait_reasons}
        main = wait_reasons[0].code
        relevant = [
            code
            for code, at in self._since.items()
            if code is main or now - at >= MINOR_REASON_SECONDS
        ]
        due = any(
            now - self._logged_at.get(code, -LOG_AGAIN_SECONDS) >= LOG_AGAIN_SECONDS
            for code in relevant
        )
        if due:
            self._logged_at.update(dict.fromkeys(self._since, now))
        return due
