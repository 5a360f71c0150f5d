"""Incidents: the periods in which the cluster was at risk or down, summarised from the events.

Nothing is stored for them, so they last as long as their events.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Mapping, Sequence
from datetime import datetime
from typing import Any

from attrs import asdict

from etcdmesos.cluster.reason import Code
from etcdmesos.cluster.state.availability import State
from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.status.entry import HistoryKind, verdict_label
from etcdmesos.cluster.status.reseed import recovery_history_entry
from etcdmesos.units import duration, iso, iso_ms

Event = Mapping[str, Any]
"""As /v1/events shows it."""

_DOWN, _AT_RISK, _UNKNOWN = State.DOWN.value, State.AT_RISK.value, State.UNKNOWN.value


def incidents(events: Sequence[Event], record: Record, now: float) -> list[dict[str, Any]]:
    """The incidents in `events`, oldest first.  `now` is a Unix time."""
    events = sorted([*events, *_unlogged(events, record)], key=_time)
    found = [_incident(verdicts, events, now) for verdicts in _periods(events)]
    _add_lost_writes(found, events)
    return [{**one, "report": _report(one, record.cluster_name)} for one in found]


def _unlogged(events: Sequence[Event], record: Record) -> Iterator[Event]:
    """Reseeds and restores that only the record has, because their scheduler was killed before it
    could store its last events."""
    logged = {event["text"] for event in events}
    for one in record.recoveries:
        if (entry := recovery_history_entry(one)).text not in logged:
            earliest = iso_ms(one.at - 0.5)  # the record rounds to whole seconds
            yield {**asdict(entry), "id": "", "kind": entry.kind.value, "time": earliest}


def _periods(events: Sequence[Event]) -> Iterator[list[Event]]:
    """The verdicts of each incident, including the one that ended it."""
    period: list[Event] = []
    for event in events:
        if event["kind"] != HistoryKind.AVAILABILITY.value:
            continue
        if period or _state(event) in (_DOWN, _AT_RISK):
            period.append(event)
        if period and _ends_incident(event):
            yield period
            period = []
    if period:
        yield period


def _incident(verdicts: list[Event], events: Sequence[Event], now: float) -> dict[str, Any]:
    start, over = min(map(_since, verdicts)), _ends_incident(verdicts[-1])
    first = bisect_left(events, min(start, _time(verdicts[0])), key=_time)
    last = bisect_right(events, _time(verdicts[-1]), key=_time) if over else len(events)
    during = events[first:last]
    worst = next((one for one in verdicts if _state(one) == _DOWN), verdicts[0])
    losses = [str(one["about"]["data"]) for one in during if "data" in one["about"]]
    intact = "No data was lost." if over else "No data has been discarded so far."
    seconds, exact = _without_writes(verdicts, now)
    return {
        "id": verdicts[0]["id"],
        "severity": _state(worst),
        "cause": worst["about"].get("cause", ""),
        "started_at": iso(start),
        "ended_at": iso(_since(verdicts[-1])) if over else "",
        "seconds_without_writes": round(seconds, 1),
        "exact": exact,
        "actions": [
            {"time": iso(_time(one)), "text": one["about"].get("repair") or one["text"]}
            for one in during
            if one["about"].get("repair") or one["about"].get("accepted")
        ],
        "data": "  ".join(losses) or intact,
        "data_lost": any(one["warning"] for one in during if "data" in one["about"]),
        "events": [one["id"] for one in during if one["id"]],
    }


def _without_writes(verdicts: list[Event], now: float) -> tuple[float, bool]:
    """The seconds without writes, and whether a scheduler saw each outage end."""
    seconds, exact = 0.0, True
    began: float | None = None
    for previous, event in zip([verdicts[0], *verdicts], verdicts, strict=False):
        if _state(event) == _DOWN and began is None:
            began = _since(event)
        elif _state(event) not in (_DOWN, _UNKNOWN) and began is not None:
            exact &= _state(previous) == _DOWN and _scheduler(previous) == _scheduler(event)
            seconds, began = seconds + max(0.0, _since(event) - began), None
    if began is None:
        return seconds, exact
    return seconds + max(0.0, now - began), exact and _state(verdicts[-1]) == _DOWN


def _add_lost_writes(found: list[dict[str, Any]], events: Sequence[Event]) -> None:
    """A former member may return days later, and show which writes were lost."""
    for event in events:
        if event["reason"] == str(Code.WRITES_LOST):
            earlier = (one for one in found if one["started_at"] <= iso(_time(event)))
            for one in [one for one in earlier if one["data_lost"]][-1:]:
                if event["text"] not in one["data"]:
                    one["data"] += f"  {event['text']}."


def _report(incident: Mapping[str, Any], cluster: str) -> str:
    """Markdown for a post-mortem."""
    start, end = incident["started_at"], incident["ended_at"]
    ended = f"{end}, after {duration(_unix(end) - _unix(start))}" if end else "not over yet"
    outage = "none seen"
    if incident["severity"] == _DOWN:
        bound = "" if incident["exact"] else " at most (no scheduler saw the outage end)"
        outage = duration(incident["seconds_without_writes"]) + bound
    actions = [f"  - {one['time']} {one['text']}" for one in incident["actions"]]
    return "\n".join(
        [
            f"## Incident {incident['id']}: {cluster} {verdict_label(incident['severity'])}",
            "",
            f"- Cause: {incident['cause']}",
            f"- Start: {start}",
            f"- End: {ended}",
            f"- Time without writes: {outage}",
            f"- Data: {incident['data']}",
            "- Actions:" if actions else "- Actions: none",
            *actions,
        ]
    )


def _ends_incident(verdict: Event) -> bool:
    return _state(verdict) not in (_DOWN, _AT_RISK, _UNKNOWN)


def _state(verdict: Event) -> str:
    return str(verdict["about"]["state"])


def _scheduler(event: Event) -> str:
    return str(event["id"]).partition("-")[0]


def _since(verdict: Event) -> float:
    return _unix(verdict["about"]["since"])


def _time(event: Event) -> float:
    return _unix(event["time"])


def _unix(text: str) -> float:
    return datetime.fromisoformat(text).timestamp()
