"""The last happenings with the time of day, for GET /v1/events: those that this scheduler noted,
and those that were kept when it began to lead.

What counts as one is decided in `etcdmesos.cluster.status`.
"""

from __future__ import annotations

import itertools
import json
import logging
import re
import secrets
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from typing import Any

from attrs import define, evolve, frozen

from etcdmesos.adapters.stores.history import HistoryStore
from etcdmesos.cluster.reason import Code, Reason, sentence
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.status.entry import HistoryEntry, HistoryKind
from etcdmesos.cluster.status.history import history_of
from etcdmesos.cluster.status.orders import Order, end_of, orders
from etcdmesos.cluster.status.why import reasons
from etcdmesos.errors import StoreUnavailable
from etcdmesos.statemachine.step import Event, Step

KEPT = 5000
"""Events in memory.  Operators' commands are evicted last, but may take only half of the space."""
SAID_AGAIN = 600.0
"""Seconds after which an event that keeps repeating is logged again."""
REPEATS_WITHIN = 3600.0
"""Seconds.  An event that recurs after a longer pause gets a new entry."""
FLAPS = 5
"""Entries for an event that alternates with others.  Further occurrences are only counted."""
SERIES = 200
"""Different events that are watched for repeats at one time."""

_SHOWN_ID = re.compile("([0-9a-f]{8})-([0-9]{1,18})")


@frozen(kw_only=True)
class Entry:
    """A happening, and when it was noted."""

    id: int
    """Up by one from 1 in each scheduler's process."""
    origin: str
    """Tells the ids of one process from those of another."""
    time: datetime
    happening: HistoryEntry
    place: int = 0
    """Up by one with each that came into this log, whoever noted it."""
    count: int = 1
    last_time: datetime
    """Of the last occurrence; `time` is that of the first."""
    changed: int = 0
    """The place of the last occurrence."""

    @property
    def is_command(self) -> bool:
        """Whether it is an operator's command, or the result of one."""
        return self.happening.kind is HistoryKind.ORDER

    @property
    def shown_id(self) -> str:
        """Its id in /v1, which is the same at all schedulers."""
        return f"{self.origin}-{self.id}"

    def to_json(self) -> dict[str, Any]:
        """As GET /events shows it; the time in UTC, ISO 8601."""
        last_time = self.last_time.isoformat(timespec="milliseconds")
        return {
            "id": self.id,
            "time": self.time.isoformat(timespec="milliseconds"),
            "kind": self.happening.kind.value,
            "text": self.happening.text,
            "reason": self.happening.reason,
            "warning": self.happening.warning,
            "about": dict(self.happening.about),
            **({"count": self.count, "last_time": last_time} if self.count > 1 else {}),
        }

    def shown(self) -> dict[str, Any]:
        """As /v1 shows it."""
        return {**self.to_json(), "id": self.shown_id}

    @classmethod
    def of(cls, shown: Mapping[str, Any]) -> Entry:
        """The one that was shown so.  Raises ValueError, KeyError and TypeError."""
        origin, number = _parts(shown["id"])
        happening = HistoryEntry(
            kind=HistoryKind(shown["kind"]),
            text=str(shown["text"]),
            reason=str(shown["reason"]),
            warning=bool(shown["warning"]),
            about=dict(shown["about"]),
        )
        return cls(
            id=number,
            origin=origin,
            time=datetime.fromisoformat(shown["time"]).astimezone(UTC),
            happening=happening,
            count=int(shown.get("count", 1)),
            last_time=datetime.fromisoformat(shown.get("last_time", shown["time"])).astimezone(UTC),
        )


def _parts(shown_id: str) -> tuple[str, int]:
    found = _SHOWN_ID.fullmatch(shown_id)
    if found is None:
        raise ValueError(f"{shown_id[:40]!r} is not the id of an event")
    return found[1], int(found[2])


@define(kw_only=True)
class _Series:
    """The recent occurrences of one event."""

    shown_id: str
    """Of its newest entry."""
    entries: int
    seen: float
    logged: float
    superseded: bool = False


class EventLog:
    """Safe to use from any thread."""

    def __init__(self) -> None:
        self.origin = secrets.token_hex(4)
        self._lock = threading.Lock()
        self._numbers = itertools.count(1)
        self._newest = 0
        """The place of what came in last."""
        self._entries: dict[str, Entry] = {}
        """By shown id, oldest first."""
        self._orders: dict[str, Order] = {}
        self._counts: Counter[HistoryKind] = Counter()
        self._series: dict[tuple[HistoryKind, str, bool], _Series] = {}
        """The least recently seen comes first."""

    def add(self, happening: HistoryEntry, now: float, at: datetime | None = None) -> bool:
        """Note `happening`, at `now` on a clock that never goes back; whether it is worth a line.

        A repeated event is counted in the entry that it already has.  `at` is the time of day, by
        default the present one.
        """
        at = at or datetime.now(UTC)
        with self._lock:
            self._counts[happening.kind] += 1
            self._update_series(happening, now)
            key, place = (happening.kind, happening.text, happening.warning), self._next_place()
            # The timeline needs each event with `about` at its own time.
            series = None if happening.about else self._series.pop(key, None)
            if series is not None and (not series.superseded or series.entries >= FLAPS):
                entry = self._entries[series.shown_id]
                self._entries[series.shown_id] = evolve(
                    entry, count=entry.count + 1, last_time=at, changed=place
                )
                series.seen, self._series[key] = now, series
                if due := now - series.logged >= SAID_AGAIN:
                    series.logged = now
                return due
            entry = Entry(
                id=next(self._numbers),
                origin=self.origin,
                time=at,
                happening=happening,
                place=place,
                last_time=at,
                changed=place,
            )
            self._entries[entry.shown_id] = entry
            if not happening.about:
                entries = series.entries + 1 if series else 1
                self._series[key] = _Series(
                    shown_id=entry.shown_id, entries=entries, seen=now, logged=now
                )
            self._follow(entry)
            self._evict()
            return True

    def _update_series(self, happening: HistoryEntry, now: float) -> None:
        """Forget the series that are over, and mark those that `happening` supersedes."""
        for key, series in list(self._series.items()):
            entry = self._entries.get(series.shown_id)
            if entry is None or now - series.seen > REPEATS_WITHIN or len(self._series) > SERIES:
                del self._series[key]
            elif happening != entry.happening and happening.supersedes(entry.happening):
                series.superseded = True

    def _evict(self) -> None:
        while len(self._entries) > KEPT:
            older_half = itertools.islice(self._entries.values(), KEPT // 2 + 1)
            others = (entry.shown_id for entry in older_half if not entry.is_command)
            del self._entries[next(others, None) or next(iter(self._entries))]

    def recall(self, kept: Iterable[Entry]) -> None:
        """Take in what other schedulers noted, as far as it is not here yet.  Of several entries
        with one id, the last has the current count."""
        with self._lock:
            new = {entry.shown_id: entry for entry in kept if entry.shown_id not in self._entries}
            every = list(self._entries.values())
            for entry in new.values():
                place = self._next_place()
                every.append(evolve(entry, place=place, changed=place))
            every.sort(key=lambda entry: (entry.time, entry.id))
            self._entries = {entry.shown_id: entry for entry in every}
            self._evict()
            self._orders.clear()
            for entry in every:
                self._follow(entry)

    def _next_place(self) -> int:
        self._newest += 1
        return self._newest

    def _follow(self, entry: Entry) -> None:
        about = entry.happening.about
        if "ended" in about:
            self._orders.pop(str(about["ended"]), None)
        elif "order" in about and (order := Order.of(about, entry.time.timestamp())) is not None:
            self._orders[order.id] = order

    def orders(self) -> list[Order]:
        """Those whose end has not been noted."""
        with self._lock:
            return list(self._orders.values())

    def after(self, number: int) -> list[Entry]:
        """Those of this process with a higher id than `number`, oldest first."""
        with self._lock:
            return [e for e in self._entries.values() if e.id > number and e.origin == self.origin]

    def since(self, shown_id: str | None) -> tuple[list[Entry], int]:
        """Those later than the one that was shown under this id, all if it is not known, oldest
        first; and from where on to ask for `news`.  Raises ValueError if it is no id."""
        wanted = None if shown_id is None else _parts(shown_id)
        with self._lock:
            every, newest = list(self._entries.values()), self._newest
        at = next((n for n, e in enumerate(every, 1) if (e.origin, e.id) == wanted), 0)
        return every[at:], newest

    def news(self, place: int) -> tuple[list[Entry], int]:
        """What has come in or was repeated since `place`, oldest first, and from where on to ask
        the next time."""
        with self._lock:
            if place == self._newest:  # as nearly always
                return [], place
            return [e for e in self._entries.values() if e.changed > place], self._newest

    def counts(self) -> Mapping[HistoryKind, int]:
        """How many this process noted of each kind."""
        with self._lock:
            return {kind: self._counts[kind] for kind in HistoryKind}


# Keeps what a scheduler that leads notes, so that the history goes on when another one takes over.
#
# It is in pieces of some lines, one for each event.  A scheduler adds events only to its own
# pieces, so two that both act as the leader do not overwrite each other's; it goes on with the last
# one by taking that one's lines into its own.  When an event of a full piece is repeated, its line
# is written again to the open piece.  If a scheduler is killed, the events of its last second and
# the repeats of its last minute may be missing.


log = logging.getLogger(__name__)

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


# Reports each step of the scheduler to its log, and to the event log behind GET /events.


scheduler_log = logging.getLogger("etcdmesos.scheduler")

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
            _say(logging.INFO, "waiting", sentence(found), str(found[0].code))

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
    open_before = events.orders()
    yield from orders(event, step)
    yield from history_of(event, before, step, now)
    for order in open_before:
        if (end := end_of(order, before, step.model, now)) is not None:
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
