"""Sample events for tests of the event log."""

from datetime import UTC, datetime

from etcdmesos.adapters.admin.event_log import EventLog
from etcdmesos.cluster.status.entry import HistoryEntry, HistoryKind

NOON = datetime(2026, 12, 21, 12, tzinfo=UTC)


def member_event(text: str) -> HistoryEntry:
    return HistoryEntry(kind=HistoryKind.MEMBER, text=text)


def event_texts(events: EventLog) -> list[str]:
    return [entry.event.text for entry in events.since(None)[0]]
