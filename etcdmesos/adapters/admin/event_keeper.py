"""Stores the active scheduler's events, so that the history continues after a failover.

The history is stored in pieces, with one line for each event.  A scheduler adds events only to its
own pieces, so two that both act as the leader do not overwrite each other's.  It continues the last
piece by copying that piece's lines into its own.  When an event of a full piece is repeated, its
line is written again to the open piece.  If a scheduler is killed, the events of its last second
and the repeats of its last minute may be missing.
"""

import itertools
import json
import re
import threading
import time
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime, timedelta

from attrs import frozen

from etcdmesos.adapters.admin.event_log import Entry, EventLog
from etcdmesos.adapters.stores.history import HistoryStore
from etcdmesos.errors import StoreUnavailable
from etcdmesos.loggers import get_logger
from etcdmesos.statemachine import waiting

log = get_logger(__name__)


PIECE_BYTES = 32 * 1024
"""The approximate size of a full piece.  The open piece is rewritten for each new event."""


MAX_TOTAL_BYTES = 1024 * 1024
"""Bytes of all pieces.  Operators' commands are evicted last, but may take only half of them."""


MAX_AGE = timedelta(days=31)


WRITE_INTERVAL_SECONDS = 1.0
"""Seconds between two writes."""


COUNTS_INTERVAL_SECONDS = 60.0
"""Seconds between two writes that only update the counts of repeated events."""


RETRY_SECONDS = 10.0
"""Seconds after which a store that failed is tried again."""


_CLOSE_SECONDS = 2.0


_NEVER = datetime.min.replace(tzinfo=UTC)


_PIECE_NAME = re.compile("[0-9]+-[0-9a-f]+")
"""Names in the store that do not match this pattern are not pieces."""


@frozen
class _Piece:
    """What eviction needs to know about a stored piece."""

    size: int
    last_event_time: datetime
    only_commands: bool

    @classmethod
    def from_entries(cls, data: bytes, entries: Sequence[Entry]) -> _Piece:
        """Summarise one stored piece of the event history, from its bytes and its events."""
        last = max((entry.last_time for entry in entries), default=_NEVER)
        return cls(len(data), last, bool(entries) and all(entry.is_command for entry in entries))


class StoredEvents:
    """The stored copy of one EventLog.  Only one thread may call `save`."""

    def __init__(self, events: EventLog, store: HistoryStore) -> None:
        """Prepare to save `events` in `store`, split into pieces of about PIECE_BYTES."""
        self._events = events
        self._store = store
        self._read_position = 0
        """How far the changes in `events` have been read."""
        self._pieces: dict[str, _Piece] | None = None
        """The pieces by name, oldest first, or None before they are loaded."""
        self._open_piece = ""
        """The piece that is being written."""
        self._lines: dict[int, bytes] = {}
        """The open piece's lines by event ID.  Lines copied from another scheduler are under 0."""
        self._has_unwritten_lines = False
        self._last_event_time = _NEVER
        self._continued_piece = ""
        """Another scheduler's piece, whose lines were copied into the open piece."""

    def save(self, *, counts: bool = True) -> None:
        """Write this scheduler's new events.  The first call also loads the stored history.

        The history is stored in pieces, and new events go to the last (open) one.  If `counts` is
        false, nothing is written when only the repeat counts of old events have changed.  Raises
        StoreUnavailable, and the next call then continues where this one failed.
        """
        if self._pieces is None:
            self._load()
        # A position is a value of the event log's counter of changes.  An entry has that of its
        # first occurrence (`position`), and that of its latest repeat (`last_position`).
        changes, end_position = self._events.changes_since(self._read_position)
        own_entries = [entry for entry in changes if entry.origin == self._events.origin]
        if counts or any(entry.position > self._read_position for entry in own_entries):
            for entry in sorted(own_entries, key=lambda entry: entry.last_position):
                self._append(entry)
            self._read_position = end_position
        if self._has_unwritten_lines:
            self._write_open_piece()
            self._evict_old_pieces()

    def _append(self, entry: Entry) -> None:
        """Put `entry` into the history's open piece, or into a new piece if that is full."""
        if sum(map(len, self._lines.values())) > PIECE_BYTES:
            self._write_open_piece()
            self._start_new_piece()
        self._lines[entry.id] = _encode_entry(entry)
        self._last_event_time = entry.last_time
        self._read_position = entry.last_position
        self._has_unwritten_lines = True

    def _load(self) -> None:
        """Load the stored history into the event log, and start a piece for new events.

        The history is stored in pieces, and a scheduler appends only to its own.  So if the last
        piece has room, the new one starts as a copy of it, and later replaces it.
        """
        pieces: dict[str, _Piece] = {}
        entries: list[Entry] = []
        last_data = b""
        for name in filter(_PIECE_NAME.fullmatch, self._store.names()):
            data = self._store.read(name)
            piece_entries = list(_decode_entries(data))
            entries += piece_entries
            pieces[name] = _Piece.from_entries(data, piece_entries)
            last_data = data
        self._pieces = pieces
        self._start_new_piece()
        if pieces and len(last_data) < PIECE_BYTES:
            self._continued_piece = list(pieces)[-1]
            # The keys are this scheduler's event IDs, which start at 1, so 0 is free.
            self._lines = {0: b"".join(line + b"\n" for line in last_data.splitlines())}
        self._events.merge_stored(entries)

    def _start_new_piece(self) -> None:
        """Start an empty piece of the stored history, with a name that sorts after all others."""
        assert self._pieces is not None
        number = max((int(name.partition("-")[0]) for name in self._pieces), default=0) + 1
        self._open_piece = f"{number:08}-{self._events.origin}"
        self._lines = {}

    def _write_open_piece(self) -> None:
        """Store the piece of the event history that this scheduler is appending to.

        If it began as a copy of the previous scheduler's last piece, that one is then deleted.
        """
        assert self._pieces is not None
        data = b"".join(self._lines.values())
        self._store.write(self._open_piece, data)
        self._pieces[self._open_piece] = _Piece(
            len(data), self._last_event_time, only_commands=False
        )
        self._has_unwritten_lines = False
        if self._continued_piece:
            self._remove(self._continued_piece)
            self._continued_piece = ""

    def _evict_old_pieces(self) -> None:
        """Delete the oldest pieces of the stored history, to keep its age and size limits."""
        pieces = self._pieces
        assert pieces is not None
        for name, piece in list(pieces.items()):
            if name != self._open_piece and self._last_event_time - piece.last_event_time > MAX_AGE:
                self._remove(name)
        while len(pieces) > 1 and sum(piece.size for piece in pieces.values()) > MAX_TOTAL_BYTES:
            self._shrink_oldest(pieces)

    def _shrink_oldest(self, pieces: dict[str, _Piece]) -> None:
        """Free space in the stored history, whose `pieces` are batches of events, oldest first.

        Old pieces are reduced, one per call, to just the operators' commands.  The oldest is
        deleted once those take half of the space, or only the piece being written is left.
        """
        names = list(pieces)
        reduced = list(itertools.takewhile(lambda name: pieces[name].only_commands, names))
        next_to_reduce = names[len(reduced)]  # the last piece is never reduced
        reduced_bytes = sum(pieces[name].size for name in reduced)
        if next_to_reduce == self._open_piece or reduced_bytes > MAX_TOTAL_BYTES // 2:
            self._remove(names[0])
        elif reduced and pieces[reduced[-1]].size < PIECE_BYTES:
            # The last reduced piece has room, so merge the commands of both into it.
            self._keep_commands(reduced[-1], next_to_reduce)
        else:
            self._keep_commands(next_to_reduce)

    def _keep_commands(self, *names: str) -> None:
        """Merge these pieces of the stored history into one, keeping only operators' commands."""
        assert self._pieces is not None
        stored = (entry for name in names for entry in _decode_entries(self._store.read(name)))
        commands = [entry for entry in stored if entry.is_command]
        if commands:
            data = b"".join(map(_encode_entry, commands))
            self._store.write(names[0], data)
            self._pieces[names[0]] = _Piece.from_entries(data, commands)
        for name in names[1:] if commands else names:
            self._remove(name)

    def _remove(self, name: str) -> None:
        """Delete one piece of the stored event history."""
        assert self._pieces is not None
        self._store.remove(name)
        del self._pieces[name]


def _encode_entry(entry: Entry) -> bytes:
    return json.dumps(entry.to_v1_json()).encode() + b"\n"


def _decode_entries(data: bytes) -> Iterator[Entry]:
    """Yield the events in stored JSON lines.  Skip damaged lines and unknown formats."""
    for line in data.splitlines():
        try:
            yield Entry.from_v1_json(json.loads(line))
        except ValueError, KeyError, TypeError, AttributeError, OverflowError:
            continue


class EventKeeper:
    """Saves events on a thread, from `start` until `close`, and retries if the store fails."""

    def __init__(self, events: EventLog, store: HistoryStore) -> None:
        self._events = events
        self._store = store
        self._closed = threading.Event()
        self._thread: threading.Thread | None = None

    def start(self) -> None:
        """Start the thread that saves events.  Call this once this scheduler is active."""
        if self._thread is None:
            stored = StoredEvents(self._events, self._store)
            self._thread = threading.Thread(
                target=self._run, args=(stored,), name="event-keeper", daemon=True
            )
            self._thread.start()

    def close(self) -> None:
        """Write the unsaved events, and stop.  Waits at most 2 s."""
        self._closed.set()
        if self._thread is not None:
            waiting.join(self._thread, _CLOSE_SECONDS)

    def _run(self, stored: StoredEvents) -> None:
        """Save new events until `close`.  The repeat counts of old events are saved less often."""
        last_error = ""
        closing = False
        counts_due = 0.0
        while not closing:
            closing = self._closed.is_set()  # if so, save one last time
            save_counts = closing or time.monotonic() >= counts_due
            if save_counts:
                counts_due = time.monotonic() + COUNTS_INTERVAL_SECONDS
            try:
                stored.save(counts=save_counts)
                last_error = ""
            except StoreUnavailable as error:
                if not last_error:
                    log.warning("events cannot be stored", extra={"reason": str(error)})
                last_error = str(error)
            except Exception:
                log.exception("events are no longer stored because of an internal error")
                return
            self._closed.wait(RETRY_SECONDS if last_error else WRITE_INTERVAL_SECONDS)
