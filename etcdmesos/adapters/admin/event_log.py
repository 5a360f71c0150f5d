"""Keeps the recent events with their timestamps in memory, for GET /v1/events.

It has this scheduler's events, and those loaded from the store when the scheduler became active.
`etcdmesos.cluster.status` decides what counts as an event.
"""

import itertools
import re
import secrets
import threading
from collections import Counter
from collections.abc import Hashable, Iterable, Mapping
from contextlib import suppress
from datetime import UTC, datetime
from typing import Any

from attrs import define, evolve, frozen

from etcdmesos.cluster.requests.history import pending_request_of
from etcdmesos.cluster.requests.order import PendingRequest
from etcdmesos.cluster.status.entry import HistoryEntry, HistoryKind

KEPT = 5000
"""Events in memory.  Operators' commands are evicted last, but may take only half of the space."""
LOG_AGAIN_SECONDS = 600.0
"""Seconds after which an event that keeps repeating is logged again."""
REPEAT_WINDOW_SECONDS = 3600.0
"""An event that recurs after a longer pause than this gets a new entry."""
MAX_FLAPPING_ENTRIES = 5
"""An event that alternates with others gets this many entries, and is then only counted."""
MAX_CAUSES = 3
"""A repeated failure gets an entry for each of this many causes, and one for all others."""
MAX_SERIES = 200
"""The number of different events that are watched for repeats at one time."""

_GLOBAL_ID = re.compile("([0-9a-f]{8})-([0-9]{1,18})")


@frozen(kw_only=True)
class Entry:
    """An event in the log, with its ID, its time and the number of its occurrences."""

    id: int
    """A serial number, which starts at 1 in each scheduler process."""
    origin: str
    """The random ID of the scheduler process that logged the event."""
    time: datetime
    event: HistoryEntry
    position: int = 0
    """The log's position when this entry was added.  Each added or repeated event advances it."""
    count: int = 1
    last_time: datetime
    """The time of the last occurrence.  `time` is that of the first."""
    last_position: int = 0
    """The log's position at the last occurrence."""

    @property
    def is_command(self) -> bool:
        """Return whether this is an operator's command, or the result of one."""
        return self.event.kind is HistoryKind.ORDER

    @property
    def global_id(self) -> str:
        """Return the entry's ID in /v1, which is the same on all schedulers."""
        return f"{self.origin}-{self.id}"

    def to_json(self) -> dict[str, Any]:
        """Return the entry as GET /events shows it, with times in UTC and ISO 8601."""
        last_time = self.last_time.isoformat(timespec="milliseconds")
        return {
            "id": self.id,
            "time": self.time.isoformat(timespec="milliseconds"),
            "kind": self.event.kind.value,
            "text": self.event.text,
            "reason": self.event.reason,
            "warning": self.event.warning,
            "about": dict(self.event.about),
            **({"count": self.count, "last_time": last_time} if self.count > 1 else {}),
        }

    def to_v1_json(self) -> dict[str, Any]:
        """Return the entry as GET /v1/events shows it."""
        return {**self.to_json(), "id": self.global_id}

    @classmethod
    def from_v1_json(cls, data: Mapping[str, Any]) -> Entry:
        """Parse the output of `to_v1_json`.  Raises ValueError, KeyError and TypeError."""
        origin, number = _parse_global_id(data["id"])
        event = HistoryEntry(
            kind=HistoryKind(data["kind"]),
            text=str(data["text"]),
            reason=str(data["reason"]),
            warning=bool(data["warning"]),
            about=dict(data["about"]),
        )
        return cls(
            id=number,
            origin=origin,
            time=datetime.fromisoformat(data["time"]).astimezone(UTC),
            event=event,
            count=int(data.get("count", 1)),
            last_time=datetime.fromisoformat(data.get("last_time", data["time"])).astimezone(UTC),
        )


def _parse_global_id(global_id: str) -> tuple[str, int]:
    """Split an event's ID into the scheduler process's random ID and the serial number."""
    match = _GLOBAL_ID.fullmatch(global_id)
    if match is None:
        raise ValueError(f"{global_id[:40]!r} is not the id of an event")
    return match[1], int(match[2])


@define(kw_only=True)
class _Series:
    """The recent occurrences of one event."""

    global_id: str
    """The ID of the event's newest entry."""
    entry_count: int
    seen_at: float
    logged_at: float
    superseded: bool = False

    def absorbs_repeats(self) -> bool:
        """Return whether a repeat of the event is only counted, instead of getting a new entry.

        It is, unless another event has superseded this one since.  An event that keeps alternating
        with another is counted even then.
        """
        return not self.superseded or self.entry_count >= MAX_FLAPPING_ENTRIES

    def note_repeat(self, now: float) -> bool:
        """Record that the event has occurred again, and return whether to log it again."""
        self.seen_at = now
        log_again = now - self.logged_at >= LOG_AGAIN_SECONDS
        if log_again:
            self.logged_at = now
        return log_again


class EventLog:
    """A bounded, thread-safe log of events, which also tracks operators' unfinished requests."""

    def __init__(self) -> None:
        # A random ID of this process, which keeps event IDs unique across schedulers.
        self.origin = secrets.token_hex(4)
        self._lock = threading.Condition()
        self._numbers = itertools.count(1)
        self._last_position = 0
        """The position of the latest added or repeated event."""
        self._entries: dict[str, Entry] = {}
        """The entries by their global ID, oldest first."""
        # The operators' unfinished requests, by ID.
        self._unfinished_orders: dict[str, PendingRequest] = {}
        self._counts: Counter[HistoryKind] = Counter()
        self._series: dict[tuple[Hashable, str], _Series] = {}
        """The repeats of each event by `_series_key`, least recently seen first."""

    def add(self, event: HistoryEntry, now: float, at: datetime | None = None) -> bool:
        """Add `event`, and return whether it should also be written to the scheduler's log.

        A series tracks the repeats of one event.  They are counted in its newest entry, but
        normally get a new entry once another event has superseded it.  `now` is a monotonic time.
        `at` is the time of day, by default the current one.
        """
        at = at or datetime.now(UTC)
        with self._lock:
            self._counts[event.kind] += 1
            self._update_series(event, now)
            key = self._series_key(event)
            position = self._next_position()  # readers resume from this counter of changes
            # An event with details (`about`) is never merged: the timeline needs its own time.
            series = None if event.about else self._series.pop(key, None)
            if series is not None and series.absorbs_repeats():
                entry = self._entries[series.global_id]
                self._entries[series.global_id] = evolve(
                    entry, event=event, count=entry.count + 1, last_time=at, last_position=position
                )
                self._series[key] = series
                return series.note_repeat(now)
            entry = Entry(
                id=next(self._numbers),  # together with `origin`, this forms `global_id`
                origin=self.origin,
                time=at,
                event=event,
                position=position,
                last_time=at,
                last_position=position,
            )
            self._entries[entry.global_id] = entry
            if not event.about:
                entries = series.entry_count + 1 if series else 1
                self._series[key] = _Series(
                    global_id=entry.global_id, entry_count=entries, seen_at=now, logged_at=now
                )
            self._track_order(entry)  # it may start or end an operator's request
            self._evict()
            self._lock.notify_all()
            return True

    def _series_key(self, event: HistoryEntry) -> tuple[Hashable, str]:
        """Return the key of the series in which `event` is counted."""
        topic, cause = event.repeat_key()
        causes = [known_cause for known_topic, known_cause in self._series if known_topic == topic]
        return topic, cause if cause in causes or len(causes) < MAX_CAUSES else ""

    def _update_series(self, event: HistoryEntry, now: float) -> None:
        """Drop the stale series, and mark those that `event` supersedes.

        A series counts the repeats of one event in a single entry.  Once it is superseded, as a
        disconnection is by a reconnection, the next repeat normally gets a new entry.
        """
        for key, series in list(self._series.items()):
            entry = self._entries.get(series.global_id)
            if (
                entry is None
                or now - series.seen_at > REPEAT_WINDOW_SECONDS
                or len(self._series) > MAX_SERIES
            ):
                del self._series[key]
            elif event != entry.event and event.supersedes(entry.event):
                series.superseded = True

    def _evict(self) -> None:
        """Drop the oldest excess entries.  Spare operators' commands until they fill half."""
        while len(self._entries) > KEPT:
            older_half = itertools.islice(self._entries.values(), KEPT // 2 + 1)
            non_commands = (entry.global_id for entry in older_half if not entry.is_command)
            oldest_id = next(iter(self._entries))
            del self._entries[next(non_commands, oldest_id)]

    def merge_stored(self, stored: Iterable[Entry]) -> None:
        """Add the stored entries of other schedulers, unless this log already has them.

        If several have the same ID, the last one has the current count.
        """
        with self._lock:
            new = {
                entry.global_id: entry for entry in stored if entry.global_id not in self._entries
            }
            entries = list(self._entries.values())
            for entry in new.values():
                position = self._next_position()
                entries.append(evolve(entry, position=position, last_position=position))
            entries.sort(key=lambda entry: (entry.time, entry.id))
            self._entries = {entry.global_id: entry for entry in entries}
            self._evict()
            self._unfinished_orders.clear()
            for entry in entries:
                self._track_order(entry)

    def _next_position(self) -> int:
        """Advance and return the counter of changes, from which readers of the log resume."""
        self._last_position += 1
        return self._last_position

    def _track_order(self, entry: Entry) -> None:
        """Update the operators' unfinished requests (orders), if `entry` starts or ends one."""
        about = entry.event.about
        # A request's ID is in "order" when it begins, and in "ended" when it ends.
        if "ended" in about:
            self._unfinished_orders.pop(str(about["ended"]), None)
        elif (
            "order" in about
            and (order := pending_request_of(about, entry.time.timestamp())) is not None
        ):
            self._unfinished_orders[order.id] = order

    def unfinished_orders(self) -> list[PendingRequest]:
        """Return the orders (operators' requests) whose result has not been logged yet."""
        with self._lock:
            return list(self._unfinished_orders.values())

    def await_order_id(self, number: int, timeout: float) -> str | None:
        """Wait until the operator's request `number` is logged, and return its order ID.

        The scheduler logs a request just after answering it.  Returns None after `timeout` seconds.
        """

        def find() -> str | None:
            """Return the ID under which this process has logged request `number`, or None."""
            own = (e for e in reversed(self._entries.values()) if e.origin == self.origin)
            ids = (str(entry.event.about.get("order", "")) for entry in own)
            return next((order_id for order_id in ids if order_id.endswith(f".{number}")), None)

        with self._lock:
            return self._lock.wait_for(find, timeout)

    def order_state(self, order_id: str) -> tuple[str, str] | None:
        """Return the state and result of an operator's request (order), or None if unknown."""
        with self._lock:
            if order_id in self._unfinished_orders:
                return "in_progress", ""
            for entry in reversed(self._entries.values()):
                event = entry.event
                # The event that reports the end of a request has its ID in "ended".
                if event.about.get("ended") == order_id:
                    # Older schedulers stored the result only in the text.
                    result = str(event.about.get("result", event.text))
                    return "failed" if event.warning else "succeeded", result
                if event.about.get("order") == order_id:  # done or refused at once
                    return "succeeded" if event.about.get("accepted") else "failed", event.text
        return None

    def state_began_at(self, state: str, noticed_at: datetime) -> datetime:
        """Return when the current availability began, which may be before this scheduler did."""
        began_at = noticed_at
        # A damaged stored entry ends the search, because the status must always be available.
        with self._lock, suppress(KeyError, TypeError, ValueError):
            for entry in reversed(self._entries.values()):
                if entry.event.kind is not HistoryKind.AVAILABILITY:
                    continue
                if entry.event.about["state"] != state:
                    break
                began_at = min(began_at, datetime.fromisoformat(str(entry.event.about["since"])))
        return began_at

    def after(self, number: int) -> list[Entry]:
        """Return this process's entries with an ID above `number`, oldest first."""
        with self._lock:
            return [e for e in self._entries.values() if e.id > number and e.origin == self.origin]

    def since(self, global_id: str | None) -> tuple[list[Entry], int]:
        """Return the entries after `global_id`, oldest first, and the position for `changes_since`.

        If the ID is None or unknown, return all entries.  Raises ValueError if it is malformed.
        """
        wanted = None if global_id is None else _parse_global_id(global_id)
        with self._lock:
            entries = list(self._entries.values())
            newest = self._last_position
        # Counting from 1 gives the index just after the wanted entry.
        start = next((n for n, e in enumerate(entries, 1) if (e.origin, e.id) == wanted), 0)
        return entries[start:], newest

    def changes_since(self, position: int) -> tuple[list[Entry], int]:
        """Return the entries added or repeated after `position`, and the current position."""
        with self._lock:
            if position == self._last_position:  # the usual case
                return [], position
            changed = [entry for entry in self._entries.values() if entry.last_position > position]
            return changed, self._last_position

    def counts(self) -> Mapping[HistoryKind, int]:
        """Return the number of events of each kind that this process has added."""
        with self._lock:
            return {kind: self._counts[kind] for kind in HistoryKind}
