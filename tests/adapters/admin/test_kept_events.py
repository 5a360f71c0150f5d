"""Events are stored across scheduler restarts, within a size limit."""

import json
from datetime import timedelta
from pathlib import Path

import pytest

from etcdmesos.adapters.admin.event_keeper import (
    MAX_TOTAL_BYTES,
    PIECE_BYTES,
    EventKeeper,
    StoredEvents,
)
from etcdmesos.adapters.admin.event_log import EventLog
from etcdmesos.adapters.stores.history import FileHistory
from etcdmesos.cluster.status.entry import HistoryEntry, HistoryKind
from etcdmesos.errors import StoreUnavailable
from tests.adapters.admin.sample_events import NOON, event_texts, member_event


def test_the_event_history_and_its_ids_survive_scheduler_restarts(tmp_path: Path) -> None:
    """Each iteration is a new scheduler, whose first `save` also loads the stored history.

    All events end up in one file, and a watcher can resume from an earlier scheduler's event ID.
    """
    store = FileHistory(tmp_path, "")
    for number in range(20):
        events = EventLog()
        events.add(member_event(f"event {number}"), 0.0, NOON + timedelta(seconds=number))
        StoredEvents(events, store).save()
    assert event_texts(events) == [f"event {number}" for number in range(20)]
    assert len(store.names()) == 1
    last = events.since(None)[0][-2].global_id
    assert [entry.event.text for entry in events.since(last)[0]] == ["event 19"]


def test_a_watching_client_gets_the_previous_schedulers_events_once_they_are_loaded(
    tmp_path: Path,
) -> None:
    """`first` and `second` are the event logs of two successive schedulers.

    The client reads `second` before its first `save` loads the history, and gets each event once.
    """
    store, first, second = FileHistory(tmp_path, ""), EventLog(), EventLog()
    first.add(member_event("before"), 0.0, NOON)
    StoredEvents(first, store).save()
    second.add(member_event("since"), 0.0)
    entries, position = second.since(None)
    StoredEvents(second, store).save()
    entries += second.changes_since(position)[0]
    assert [entry.event.text for entry in entries] == ["since", "before"]


def test_stored_history_is_bounded_and_keeps_the_newest_events(tmp_path: Path) -> None:
    """About 2 MB of events go into a history of at most MAX_TOTAL_BYTES, which is 1 MiB.

    The history is stored in files of about PIECE_BYTES, which are evicted whole.
    """
    store, events = FileHistory(tmp_path, ""), EventLog()
    stored = StoredEvents(events, store)
    events.add(member_event("long ago"), 0.0, NOON - timedelta(days=40))
    stored.save()
    for number in range(2000):
        events.add(member_event(f"{number} {1000 * 'x'}"), 0.0, NOON)
        if number % 100 == 0:
            stored.save()
    stored.save()
    sizes = [len(store.read(name)) for name in store.names()]
    assert MAX_TOTAL_BYTES - 2 * PIECE_BYTES < sum(sizes) <= MAX_TOTAL_BYTES
    assert max(sizes) < 2 * PIECE_BYTES
    reloaded = EventLog()
    StoredEvents(reloaded, store).save()
    assert event_texts(reloaded)[-1].startswith("1999 ")


def test_events_are_saved_after_the_store_recovers(tmp_path: Path) -> None:
    store, events = FileHistory(tmp_path, ""), EventLog()
    stored = StoredEvents(events, store)
    events.add(member_event("while it is broken"), 0.0)
    # A file at the path of the store's folder makes every save fail.
    (tmp_path / "history").write_text("in the way")
    for _ in range(2):
        with pytest.raises(StoreUnavailable):
            stored.save()
    (tmp_path / "history").unlink()
    stored.save()
    assert b"while it is broken" in store.read(store.names()[0])


def test_damaged_lines_and_unknown_event_kinds_are_skipped(tmp_path: Path) -> None:
    store, events = FileHistory(tmp_path, ""), EventLog()
    events.add(member_event("whole"), 0.0)
    StoredEvents(events, store).save()
    (name,) = store.names()
    data = store.read(name)
    # Two invalid lines, an unknown kind, the intact event, and a truncated line.
    store.write(name, b'{"id": 1}\n[]\n' + data.replace(b"member", b"dream") + data + data[:30])
    reloaded = EventLog()
    # The first `save` loads the stored events into `reloaded`.
    StoredEvents(reloaded, store).save()
    assert event_texts(reloaded) == ["whole"]


def test_the_last_events_are_saved_at_shutdown_except_on_a_standby_scheduler(
    tmp_path: Path,
) -> None:
    """Only the active scheduler starts its EventKeeper.

    A keeper that never started saves nothing.
    """
    store, events = FileHistory(tmp_path, ""), EventLog()
    standby, keeper = EventKeeper(events, store), EventKeeper(events, store)
    events.add(member_event("the end"), 0.0)
    standby.close()
    assert store.names() == []
    keeper.start()
    keeper.close()
    assert b"the end" in store.read(store.names()[0])


def reload_events(store: FileHistory) -> EventLog:
    """Return the events that the next scheduler would load."""
    events = EventLog()
    StoredEvents(events, store).save()
    return events


def test_a_repeated_event_is_stored_once_with_its_count(tmp_path: Path) -> None:
    """The history is stored in files (pieces), and the large events here fill more than one.

    Each piece has the repeated event once, and loading merges them into one entry.
    """
    store, events = FileHistory(tmp_path, ""), EventLog()
    stored, kill = StoredEvents(events, store), HistoryEntry(kind=HistoryKind.END, text="kills")
    for number in range(60):
        events.add(kill, 0.0, NOON + timedelta(minutes=number))
        events.add(member_event(f"{number} {1000 * 'x'}"), 0.0, NOON + timedelta(minutes=number))
        stored.save()
    pieces = [store.read(name) for name in store.names()]
    assert len(pieces) > 1
    assert all(piece.count(b"kills") == 1 for piece in pieces)
    (entry,) = (loaded for loaded in reload_events(store).since(None)[0] if loaded.event == kill)
    assert (entry.count, entry.time, entry.last_time) == (60, NOON, NOON + timedelta(minutes=59))


def test_saving_can_be_deferred_if_only_an_events_repeat_count_changed(tmp_path: Path) -> None:
    """With `counts=False`, `save` writes new events, but not a mere change of a repeat count."""
    store, events = FileHistory(tmp_path, ""), EventLog()
    stored = StoredEvents(events, store)
    for _ in range(3):
        events.add(member_event("again"), 0.0)
        stored.save(counts=False)
    assert [entry.count for entry in reload_events(store).since(None)[0]] == [1]
    stored.save()
    assert [entry.count for entry in reload_events(store).since(None)[0]] == [3]


@pytest.mark.parametrize(("command_every", "all_kept"), [(20, True), (2, False)])
def test_operator_commands_are_evicted_last_from_the_stored_history(
    tmp_path: Path, command_every: int, all_kept: bool
) -> None:
    """Four successive schedulers write 2,000 events of 1 KB, and the history holds about 1 MiB.

    ORDER events are commands.  They may fill half of it, so 100 all stay, but 1,000 do not.
    """
    store, commands = FileHistory(tmp_path, ""), []
    for start in range(0, 2000, 500):
        events = EventLog()
        stored = StoredEvents(events, store)
        for number in range(start, start + 500):
            kind = HistoryKind.TASK if number % command_every else HistoryKind.ORDER
            entry = HistoryEntry(kind=kind, text=f"{number} {1000 * 'x'}")
            events.add(entry, 0.0, NOON + timedelta(seconds=number))
            commands += [] if number % command_every else [entry.text]
        stored.save()
    assert sum(len(store.read(name)) for name in store.names()) <= MAX_TOTAL_BYTES
    assert len(store.names()) <= MAX_TOTAL_BYTES // PIECE_BYTES + 2
    remaining = reload_events(store).since(None)[0]
    kept_commands = [entry.event.text for entry in remaining if entry.is_command]
    assert kept_commands == (commands if all_kept else commands[-len(kept_commands) :])
    assert remaining[0].is_command
    assert 200 < len(remaining) - len(kept_commands) < 1000


def test_an_event_history_stored_by_an_earlier_release_can_be_read(tmp_path: Path) -> None:
    store = FileHistory(tmp_path, "")
    line = (
        b'{"id": "7e334467-21", "time": "2026-12-21T12:00:00.000+00:00", "kind": "end", '
        b'"text": "kills etcd-1-1", "reason": "", "warning": false, "about": {}}\n'
    )
    store.write("00000001-7e334467", line)
    assert [entry.to_v1_json() for entry in reload_events(store).since(None)[0]] == [
        json.loads(line)
    ]
