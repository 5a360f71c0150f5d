"""Stores the active scheduler's events, so that the history continues after a failover.

The history is stored in pieces, with one line for each event.  A scheduler adds events only to its
own pieces, so two that both act as the leader do not overwrite each other's.  It continues the last
piece by copying that piece's lines into its own.  When an event of a full piece is repeated, its
line is written again to the open piece.  If a scheduler is killed, the events of its last second
and the repeats of its last minute may be missing.
"""

from __future__ import annotations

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

log = get_logger(__name__)


PIECE = 32 * 1024
"""Bytes, more or less: so much is written anew for one event."""


MOST = 1024 * 1024
"""Bytes of all pieces.  Operators' commands are evicted last, but may take only half of them."""


LONGEST = timedelta(days=31)


PAUSE = 1.0
"""Seconds between two writings."""


COUNTS_PAUSE = 60.0
"""Seconds between two writes that only update the counts of repeated events."""


AGAIN = 10.0
"""Seconds after which a store that failed is tried again."""


_CLOSE_SECONDS = 2.0


_NEVER = datetime.min.replace(tzinfo=UTC)


_PIECE_NAME = re.compile("[0-9]+-[0-9a-f]+")
"""What else is there is not ours."""


@frozen
class _Piece:
    """What eviction needs to know about a stored piece."""

    size: int
    last: datetime
    only_commands: bool

    @classmethod
    def of(cls, data: bytes, entries: Sequence[Entry]) -> _Piece:
        last = max((entry.last_time for entry in entries), default=_NEVER)
        return cls(len(data), last, bool(entries) and all(entry.is_command for entry in entries))


class KeptEvents:
    """What is kept of one EventLog.  `keep` does the work; it is called by one thread."""

    def __init__(self, events: EventLog, store: HistoryStore) -> None:
        self._events = events
        self._store = store
        self._place = 0
        self._pieces: dict[str, _Piece] | None = None
        """By name, in their order; None before they were read."""
        self._open = ""
        """The piece that is being written."""
        self._lines: dict[int, bytes] = {}
        """Those of the open piece, by the id of their event.  Another scheduler's are under 0."""
        self._unwritten = False
        self._last = _NEVER
        self._continued = ""
        """The piece of another scheduler whose lines are in ours."""

    def keep(self, *, counts: bool = True) -> None:
        """Recall what was kept before, the first time; write what is new.  Without `counts`,
        repeats alone cause no write.  Raises StoreUnavailable, and goes on from there the next
        time."""
        if self._pieces is None:
            self._recall()
        news, place = self._events.news(self._place)
        ours = [entry for entry in news if entry.origin == self._events.origin]
        if counts or any(entry.place > self._place for entry in ours):
            for entry in sorted(ours, key=lambda entry: entry.changed):
                if sum(map(len, self._lines.values())) > PIECE:
                    self._write()
                    self._begin()
                self._lines[entry.id] = _line(entry)
                self._last, self._place, self._unwritten = entry.last_time, entry.changed, True
            self._place = place
        if self._unwritten:
            self._write()
            self._tidy()

    def _recall(self) -> None:
        pieces: dict[str, _Piece] = {}
        entries: list[Entry] = []
        data = b""
        for name in filter(_PIECE_NAME.fullmatch, self._store.names()):
            data = self._store.read(name)
            found = list(_entries(data))
            entries += found
            pieces[name] = _Piece.of(data, found)
        self._pieces = pieces
        self._begin()
        if pieces and len(data) < PIECE:
            self._continued = list(pieces)[-1]
            self._lines = {0: b"".join(line + b"\n" for line in data.splitlines())}
        self._events.recall(entries)

    def _begin(self) -> None:
        """Another piece, whose name comes after all others."""
        assert self._pieces is not None
        number = max((int(name.partition("-")[0]) for name in self._pieces), default=0) + 1
        self._open, self._lines = f"{number:08}-{self._events.origin}", {}

    def _write(self) -> None:
        assert self._pieces is not None
        data = b"".join(self._lines.values())
        self._store.write(self._open, data)
        self._pieces[self._open], self._unwritten = _Piece(len(data), self._last, False), False
        if self._continued:
            self._remove(self._continued)
            self._continued = ""

    def _tidy(self) -> None:
        """Remove pieces that are too old, and evict the oldest events if there are too many."""
        pieces = self._pieces
        assert pieces is not None
        for name, piece in list(pieces.items()):
            if name != self._open and self._last - piece.last > LONGEST:
                self._remove(name)
        while len(pieces) > 1 and sum(piece.size for piece in pieces.values()) > MOST:
            names = list(pieces)
            spared = list(itertools.takewhile(lambda name: pieces[name].only_commands, names))
            oldest = names[len(spared)]  # the open piece is the last, and is never spared
            if oldest == self._open or sum(pieces[name].size for name in spared) > MOST // 2:
                self._remove(names[0])
            elif spared and pieces[spared[-1]].size < PIECE:
                self._keep_commands(spared[-1], oldest)
            else:
                self._keep_commands(oldest)

    def _keep_commands(self, *names: str) -> None:
        """Replace these pieces with one that has only their operators' commands."""
        assert self._pieces is not None
        stored = (entry for name in names for entry in _entries(self._store.read(name)))
        commands = [entry for entry in stored if entry.is_command]
        if commands:
            data = b"".join(map(_line, commands))
            self._store.write(names[0], data)
            self._pieces[names[0]] = _Piece.of(data, commands)
        for name in names[1:] if commands else names:
            self._remove(name)

    def _remove(self, name: str) -> None:
        assert self._pieces is not None
        self._store.remove(name)
        del self._pieces[name]


def _line(entry: Entry) -> bytes:
    return json.dumps(entry.shown()).encode() + b"\n"


def _entries(data: bytes) -> Iterator[Entry]:
    """The events in a piece, but for lines that another version wrote, or nobody."""
    for line in data.splitlines():
        try:
            yield Entry.of(json.loads(line))
        except (ValueError, KeyError, TypeError, AttributeError, OverflowError):
            continue


class EventKeeper:
    """Keeps events on a thread, from `begin` to `close`.  A store that fails is tried again."""

    def __init__(self, events: EventLog, store: HistoryStore) -> None:
        self._events = events
        self._store = store
        self._closed = threading.Event()
        self._thread: threading.Thread | None = None

    def begin(self) -> None:
        """This scheduler leads: from now on keep what it notes, and has noted.  Returns at once."""
        if self._thread is None:
            kept = KeptEvents(self._events, self._store)
            self._thread = threading.Thread(
                target=self._run, args=(kept,), name="event-keeper", daemon=True
            )
            self._thread.start()

    def close(self) -> None:
        """Write what is left.  2 s at the very most."""
        self._closed.set()
        if self._thread is not None:
            self._thread.join(_CLOSE_SECONDS)

    def dissolve(self) -> None:
        """After `close`, when the cluster has ended: remove all that is kept."""
        try:
            self._store.dissolve()
        except StoreUnavailable as error:
            log.warning("the history could not be deleted", extra={"reason": str(error)})

    def _run(self, kept: KeptEvents) -> None:
        trouble = ""
        closing, counts_due = False, 0.0
        while not closing:
            closing = self._closed.is_set()  # once more, for what came last
            if counts := closing or time.monotonic() >= counts_due:
                counts_due = time.monotonic() + COUNTS_PAUSE
            try:
                kept.keep(counts=counts)
                trouble = ""
            except StoreUnavailable as error:
                if not trouble:
                    log.warning("events cannot be stored", extra={"reason": str(error)})
                trouble = str(error)
            except Exception:
                log.exception("events are no longer stored because of an internal error")
                return
            self._closed.wait(AGAIN if trouble else PAUSE)
