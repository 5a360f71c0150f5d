"""A stage that keeps an event history, as a running scheduler does."""

import itertools
from datetime import UTC, datetime

from attrs import evolve

from etcdmesos.adapters.admin.event_log import EventLog
from etcdmesos.adapters.admin.step_log import entries_of_step
from etcdmesos.cluster.state.events import OperatorAsked
from etcdmesos.statemachine.step import Event
from tests.cluster import make
from tests.cluster.stage import Stage


class StageWithHistory(Stage):
    """A stage that adds the history entries of each step to `events`."""

    has_own_numbers = False
    """Whether each request already has a unique number, so that the stage need not assign one."""

    def __init__(self) -> None:
        super().__init__()
        self.events = EventLog()
        self._numbers = itertools.count(1)

    def feed(self, event: Event, label: str = "", quiet: bool = False) -> None:
        if isinstance(event, OperatorAsked) and not self.has_own_numbers:
            event = evolve(event, number=next(self._numbers))  # directives always use 1
        if self.model is not None and not self.ended:
            before = self.model
            at = datetime.fromtimestamp(make.UNIX_START + self.now, UTC)
            step = make.CONTROLLER.step(before, event, self.now)
            for entry in entries_of_step(self.events, event, before, step, self.now):
                self.events.add(entry, self.now, at)
        super().feed(event, label, quiet)
