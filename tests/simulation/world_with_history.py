"""A simulated world that keeps the event history, for tests of what operators see."""

from datetime import UTC, datetime, timedelta
from pathlib import Path

from etcdmesos.adapters.admin.event_keeper import WRITE_INTERVAL_SECONDS, StoredEvents
from etcdmesos.adapters.admin.event_log import EventLog
from etcdmesos.adapters.admin.step_log import entries_of_step
from etcdmesos.adapters.stores.history import FileHistory
from etcdmesos.cluster.state.model import Model
from etcdmesos.simulation.facts import Fact, Stepped
from etcdmesos.simulation.options import Options
from etcdmesos.simulation.world import World


class WorldWithHistory(World):
    """A world whose schedulers log and store their events, as real schedulers do."""

    def __init__(self, options: Options, folder: Path) -> None:
        super().__init__(options)
        self.store = FileHistory(folder, "")
        self.event_logs: dict[int, tuple[EventLog, StoredEvents]] = {}
        """The event log and its storage, by scheduler process."""
        self.saved_at = 0.0
        self.started_at = datetime.now(UTC) - timedelta(days=1)
        self.latest_model: tuple[Model, float]
        """The latest model, and the time on its scheduler's clock."""

    def see(self, fact: Fact) -> None:
        super().see(fact)
        if not isinstance(fact, Stepped):
            return
        if fact.process not in self.event_logs:
            log = EventLog()
            self.event_logs[fact.process] = log, StoredEvents(log, self.store)
        log, stored_events = self.event_logs[fact.process]
        self.latest_model = fact.step.model, fact.now
        at = self.started_at + timedelta(seconds=self.clock.now)
        for entry in entries_of_step(log, fact.event, fact.before, fact.step, fact.now):
            log.add(entry, fact.now, at)
        if (
            fact.step.model.may_change_record
            and self.clock.now >= self.saved_at + WRITE_INTERVAL_SECONDS
        ):
            self.saved_at = self.clock.now
            stored_events.save()

    @property
    def events(self) -> EventLog:
        """The event log of the active scheduler."""
        return self.event_logs[self.scheduler.process][0]
