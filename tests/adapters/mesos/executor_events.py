"""Collects the events that an executor's or a proxy's adapter posts."""

import queue

from etcdmesos.executor import events as ev
from etcdmesos.statemachine.step import Event


class Posted:
    """Collects posted events in place of the runtime."""

    def __init__(self) -> None:
        self.queue: queue.Queue[Event] = queue.Queue()

    def __call__(self, event: Event, /) -> None:
        self.queue.put(event)

    def next[E: Event](self, kind: type[E], seconds: float = 60.0) -> E:
        event = self.queue.get(timeout=seconds)
        assert isinstance(event, kind), event
        return event

    def exit_after_signal(self) -> ev.EtcdExited:
        """Return the exit event, which may arrive before or after the signal's result."""
        events = {type(event): event for event in (self.next(Event), self.next(Event))}
        assert events.keys() == {ev.CommandDone, ev.EtcdExited}
        return events[ev.EtcdExited]
