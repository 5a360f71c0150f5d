"""The last happenings with the time of day, for GET /v1/events: those that this scheduler noted,
and those that were kept when it began to lead.

What counts as one is decided in `etcdmesos.cluster.status`.
"""

from __future__ import annotations

import itertools
import re
import secrets
import threading
from collections import Counter
from collections.abc import Iterable, Mapping
from datetime import UTC, datetime
from typing import Any

from attrs import define, evolve, frozen

from etcdmesos.cluster.requests.history import order_of
from etcdmesos.cluster.requests.order import Order
from etcdmesos.cluster.status.entry import HistoryEntry, HistoryKind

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
        self._lock = threading.Condition()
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
            self._lock.notify_all()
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
        elif "order" in about and (order := order_of(about, entry.time.timestamp())) is not None:
            self._orders[order.id] = order

    def orders(self) -> list[Order]:
        """Those whose end has not been noted."""
        with self._lock:
            return list(self._orders.values())

    def await_order_id(self, number: int, timeout: float) -> str | None:
        """Return the ID of this scheduler's request `number`, or None after `timeout` seconds.

        The scheduler adds a request to this log just after it has sent the answer.
        """

        def find() -> str | None:
            own = (e for e in reversed(self._entries.values()) if e.origin == self.origin)
            ids = (str(entry.happening.about.get("order", "")) for entry in own)
            return next((order_id for order_id in ids if order_id.endswith(f".{number}")), None)

        with self._lock:
            return self._lock.wait_for(find, timeout)

    def order_state(self, order_id: str) -> tuple[str, str] | None:
        """Return the state and the result of a request, or None if this log does not have it."""
        with self._lock:
            if order_id in self._orders:
                return "in_progress", ""
            for entry in reversed(self._entries.values()):
                event = entry.happening
                if event.about.get("ended") == order_id:
                    # Older schedulers stored the result only in the text.
                    result = str(event.about.get("result", event.text))
                    return "failed" if event.warning else "succeeded", result
                if event.about.get("order") == order_id:  # It ended with the answer.
                    return "succeeded" if event.about.get("accepted") else "failed", event.text
        return None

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
