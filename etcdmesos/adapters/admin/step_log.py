"""Reports each step of the scheduler to its log, and to the event log behind GET /events."""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Iterator, Sequence

from etcdmesos.adapters.admin.event_log import SAID_AGAIN, EventLog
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


LASTING = 2.0
"""Seconds after which a minor reason is worth a line: while members start there are many."""


DEAR = 0.01
"""Seconds.  Reasons that take longer, because of thousands of agents, are not worked out at every
step."""


def step_log(events: EventLog) -> Callable[[Event, Model, Step[Model, Record]], None]:
    """A function that the runtime calls after each step; it writes to the log and to `events`."""
    waits = Waits()
    look_again = 0.0

    def say_why(before: Model, after: Model, now: float) -> None:
        nonlocal look_again
        if now < look_again:
            return
        found = reasons(after, now)
        took = time.monotonic() - now
        look_again = now + 20 * took if took > DEAR else 0.0
        # The line about a change of phase includes the reasons.
        if waits.worth_a_line(found, now) and after.phase == before.phase:
            _say(logging.INFO, "waiting", join_reasons(found), str(found[0].code))

    def say(event: Event, before: Model, step: Step[Model, Record]) -> None:
        now = time.monotonic()
        for happening in happenings(events, event, before, step, now):
            if events.add(happening, now):
                level = logging.WARNING if happening.warning else logging.INFO
                _say(level, happening.kind.value, happening.text, happening.reason)
        say_why(before, step.model, time.monotonic())
        for command in step.commands:
            scheduler_log.debug("command", extra={"command": type(command).__name__})

    return say


def happenings(
    events: EventLog, event: Event, before: Model, step: Step[Model, Record], now: float
) -> Iterator[HistoryEntry]:
    """What came of a step, for people: orders of operators, what happened, and which of the orders
    in `events` have ended."""
    yield from request_entries(event, step)
    yield from history_of(event, before, step, now)
    # The caller has added the request to `events` by now, so it can end in the same step.
    for order in events.orders():
        if (end := result_entry(order, before, step.model, now)) is not None:
            yield end


def _say(level: int, event: str, text: str, code: str) -> None:
    scheduler_log.log(level, event, extra={"said": text, **({"code": code} if code else {})})


class Waits:
    """Remembers which reasons for waiting were logged lately."""

    def __init__(self) -> None:
        self._since: dict[Code, float] = {}
        self._said_at: dict[Code, float] = {}

    def worth_a_line(self, found: Sequence[Reason], now: float) -> bool:
        """Whether `found`, the main one first, has one that was not logged lately."""
        self._since = {reason.code: self._since.get(reason.code, now) for reason in found}
        main = found[0].code
        told = [code for code, at in self._since.items() if code is main or now - at >= LASTING]
        news = any(now - self._said_at.get(code, -SAID_AGAIN) >= SAID_AGAIN for code in told)
        if news:
            self._said_at.update(dict.fromkeys(self._since, now))
        return news
