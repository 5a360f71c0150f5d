"""How the event log behind GET /events merges repeated events and evicts old ones."""

from etcdmesos.adapters.admin.event_log import (
    KEPT,
    LOG_AGAIN_SECONDS,
    MAX_FLAPPING_ENTRIES,
    REPEAT_WINDOW_SECONDS,
    EventLog,
)
from etcdmesos.cluster.status.entry import HistoryEntry, HistoryKind

DISCONNECTED = HistoryEntry(kind=HistoryKind.MASTER, text="disconnected: refused", warning=True)
SUBSCRIBED = HistoryEntry(kind=HistoryKind.MASTER, text="subscribed: 10.0.0.1:5050")


def texts_and_counts(events: EventLog) -> list[tuple[str, int]]:
    return [(entry.event.text, entry.count) for entry in events.after(0)]


def test_a_repeated_failure_is_counted_and_logged_only_periodically() -> None:
    """Otherwise hours of retries would evict the events that show how the outage began.

    `add` returns whether to write the event to the scheduler's log too.  LOG_AGAIN_SECONDS is 600,
    so the repeat at 605 s is too soon after that line.
    """
    events = EventLog()
    logged = [
        events.add(DISCONNECTED, now)
        for now in (0.0, 15.0, LOG_AGAIN_SECONDS - 1, LOG_AGAIN_SECONDS, 605.0)
    ]
    assert logged == [True, False, False, True, False]
    assert texts_and_counts(events) == [(DISCONNECTED.text, 5)]
    assert events.counts()[HistoryKind.MASTER] == 5


def test_a_failure_is_logged_again_after_a_recovery() -> None:
    """`add` returns whether to log the event.

    SUBSCRIBED is the recovery from DISCONNECTED.  An unrelated failure in between is no recovery,
    so the repeats after it are not logged.
    """
    events = EventLog()
    assert [events.add(entry, 1.0) for entry in (DISCONNECTED, SUBSCRIBED, DISCONNECTED)] == [
        True,
        True,
        True,
    ]
    store_failure = HistoryEntry(
        kind=HistoryKind.RECORD, text="record unavailable: refused", warning=True
    )
    assert [events.add(entry, 1.0) for entry in (store_failure, DISCONNECTED, store_failure)] == [
        True,
        False,
        False,
    ]


def test_repeated_attempts_to_kill_a_task_are_stored_once_with_a_count() -> None:
    """This holds although they alternate, and other events come in between."""
    kill = HistoryEntry(kind=HistoryKind.END, text="kills etcd-1-1")
    shutdown = HistoryEntry(kind=HistoryKind.END, text="shuts etcd-1-1 down", warning=True)
    events = EventLog()
    # One attempt every 20 s for a day makes 4,320 attempts.
    for now in range(0, 86400, 20):
        for entry in (kill, shutdown, *([SUBSCRIBED] if now == 600 else [])):
            events.add(entry, now)
    assert texts_and_counts(events) == [
        (kill.text, 4320),
        (shutdown.text, 4320),
        (SUBSCRIBED.text, 1),
    ]


def test_two_alternating_failures_are_each_stored_once_with_a_count() -> None:
    other = HistoryEntry(kind=HistoryKind.MASTER, text="disconnected: timeout", warning=True)
    events = EventLog()
    for entry in 3 * (DISCONNECTED, other):
        events.add(entry, 1.0)
    assert texts_and_counts(events) == [(DISCONNECTED.text, 3), (other.text, 3)]


def test_a_flapping_state_stops_adding_entries_and_increments_their_counts_instead() -> None:
    """Each of the two events occurs 100 times, and gets MAX_FLAPPING_ENTRIES entries.

    Its last entry counts all the remaining occurrences.
    """
    events = EventLog()
    for entry in 100 * (DISCONNECTED, SUBSCRIBED):
        events.add(entry, 1.0)
    first = (MAX_FLAPPING_ENTRIES - 1) * [(DISCONNECTED.text, 1), (SUBSCRIBED.text, 1)]
    assert texts_and_counts(events) == [
        *first,
        (DISCONNECTED.text, 101 - MAX_FLAPPING_ENTRIES),
        (SUBSCRIBED.text, 101 - MAX_FLAPPING_ENTRIES),
    ]


def test_repeated_cluster_phase_changes_each_get_their_own_entry() -> None:
    """The dashboard draws its timeline from these entries."""
    events = EventLog()
    for phase in 20 * ("degraded", "healthy"):
        events.add(HistoryEntry(kind=HistoryKind.PHASE, text=phase, about={"phase": phase}), 1.0)
    assert len(texts_and_counts(events)) == 40


def test_an_event_after_a_long_pause_gets_a_new_entry() -> None:
    """`add` returns False for a repeat that it only counts, and True for a new entry."""
    events = EventLog()
    assert [events.add(SUBSCRIBED, now) for now in (0.0, 1.0, REPEAT_WINDOW_SECONDS + 2)] == [
        True,
        False,
        True,
    ]
    assert texts_and_counts(events) == [(SUBSCRIBED.text, 2), (SUBSCRIBED.text, 1)]
    assert [entry.id for entry in events.after(1)] == [2]


def test_a_full_event_log_keeps_half_of_its_entries_for_operator_commands() -> None:
    """The log holds KEPT entries.

    ORDER events are operators' commands, and are evicted last.  They may fill only half of the log,
    so each kind loses its ten oldest.
    """
    events = EventLog()
    for kind in (HistoryKind.ORDER, HistoryKind.TASK):
        for number in range(KEPT // 2 + 10):
            events.add(HistoryEntry(kind=kind, text=str(number)), number * REPEAT_WINDOW_SECONDS)
    newest = [(str(number), 1) for number in range(10, KEPT // 2 + 10)]
    assert texts_and_counts(events) == 2 * newest
