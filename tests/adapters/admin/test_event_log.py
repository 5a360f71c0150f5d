"""How the event log behind GET /events merges repeated events and evicts old ones."""

from __future__ import annotations

from etcdmesos.adapters.admin.event_log import (
    KEPT,
    LOG_AGAIN_SECONDS,
    MAX_FLAPPING_ENTRIES,
    REPEAT_WINDOW_SECONDS,
    EventLog,
)
from etcdmesos.cluster.status.entry import HistoryEntry, HistoryKind

DOWN = HistoryEntry(kind=HistoryKind.MASTER, text="disconnected: refused", warning=True)
UP = HistoryEntry(kind=HistoryKind.MASTER, text="subscribed: 10.0.0.1:5050")


def counted(events: EventLog) -> list[tuple[str, int]]:
    return [(entry.event.text, entry.count) for entry in events.after(0)]


def test_a_repeated_failure_is_counted_and_logged_only_periodically() -> None:
    """Otherwise hours of retries would evict the events that show how the outage began."""
    events = EventLog()
    noted = [
        events.add(DOWN, now)
        for now in (0.0, 15.0, LOG_AGAIN_SECONDS - 1, LOG_AGAIN_SECONDS, 605.0)
    ]
    assert noted == [True, False, False, True, False]
    assert counted(events) == [(DOWN.text, 5)]
    assert events.counts()[HistoryKind.MASTER] == 5


def test_a_failure_is_logged_again_after_a_recovery() -> None:
    """An unrelated failure in between does not have that effect."""
    events = EventLog()
    assert [events.add(one, 1.0) for one in (DOWN, UP, DOWN)] == [True, True, True]
    record = HistoryEntry(kind=HistoryKind.RECORD, text="record unavailable: refused", warning=True)
    assert [events.add(one, 1.0) for one in (record, DOWN, record)] == [True, False, False]


def test_repeated_attempts_to_kill_a_task_are_stored_once_with_a_count() -> None:
    """This holds although they alternate, and other events come in between."""
    kill = HistoryEntry(kind=HistoryKind.END, text="kills etcd-1-1")
    shutdown = HistoryEntry(kind=HistoryKind.END, text="shuts etcd-1-1 down", warning=True)
    events = EventLog()
    for now in range(0, 86400, 20):
        for one in (kill, shutdown, *([UP] if now == 600 else [])):
            events.add(one, now)
    assert counted(events) == [(kill.text, 4320), (shutdown.text, 4320), (UP.text, 1)]


def test_two_alternating_failures_are_each_stored_once_with_a_count() -> None:
    other = HistoryEntry(kind=HistoryKind.MASTER, text="disconnected: timeout", warning=True)
    events = EventLog()
    for one in 3 * (DOWN, other):
        events.add(one, 1.0)
    assert counted(events) == [(DOWN.text, 3), (other.text, 3)]


def test_a_flapping_state_stops_adding_entries_and_increments_their_counts_instead() -> None:
    events = EventLog()
    for one in 100 * (DOWN, UP):
        events.add(one, 1.0)
    first = (MAX_FLAPPING_ENTRIES - 1) * [(DOWN.text, 1), (UP.text, 1)]
    assert counted(events) == [
        *first,
        (DOWN.text, 101 - MAX_FLAPPING_ENTRIES),
        (UP.text, 101 - MAX_FLAPPING_ENTRIES),
    ]


def test_repeated_cluster_phase_changes_each_get_their_own_entry() -> None:
    """The timeline is drawn from them."""
    events = EventLog()
    for phase in 20 * ("degraded", "healthy"):
        events.add(HistoryEntry(kind=HistoryKind.PHASE, text=phase, about={"phase": phase}), 1.0)
    assert len(counted(events)) == 40


def test_an_event_after_a_long_pause_gets_a_new_entry() -> None:
    events = EventLog()
    assert [events.add(UP, now) for now in (0.0, 1.0, REPEAT_WINDOW_SECONDS + 2)] == [
        True,
        False,
        True,
    ]
    assert counted(events) == [(UP.text, 2), (UP.text, 1)]
    assert [entry.id for entry in events.after(1)] == [2]


def test_a_full_event_log_keeps_half_of_its_entries_for_operator_commands() -> None:
    events = EventLog()
    for kind in (HistoryKind.ORDER, HistoryKind.TASK):
        for number in range(KEPT // 2 + 10):
            events.add(HistoryEntry(kind=kind, text=str(number)), number * REPEAT_WINDOW_SECONDS)
    newest = [(str(number), 1) for number in range(10, KEPT // 2 + 10)]
    assert counted(events) == 2 * newest
