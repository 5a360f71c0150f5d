"""Incidents: the periods in which the cluster was at risk or down, summarised from the events.

Nothing is stored for them, so they last as long as their events.
"""

import html
import re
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
from etcdmesos.untrusted_text import printable

Event = Mapping[str, Any]
"""An event in the JSON format of /v1/events."""

_DOWN, _AT_RISK, _UNKNOWN = State.DOWN.value, State.AT_RISK.value, State.UNKNOWN.value
_STEP_SECONDS = 1.0
_MARKUP = re.compile(r"[\\`*\[\]~$@]|(?<![^\W_])_|_(?![^\W_])|:(?=//)|(?<=www)\.", re.IGNORECASE)
"""Characters that start markup or a link within a line.  An underscore inside a word does not."""


def incidents(events: Sequence[Event], record: Record, now: float) -> list[dict[str, Any]]:
    """Summarise each period in which the cluster was at risk or down, up to the Unix time `now`."""
    events = sorted([*events, *_unlogged_recoveries(events, record)], key=_event_time)
    summaries = [
        _summarise_incident(verdicts, events, now) for verdicts in _group_by_incident(events)
    ]
    _add_lost_writes(summaries, events)
    return [
        {**summary, "report": _markdown_report(summary, record.cluster_name)}
        for summary in summaries
    ]


def _unlogged_recoveries(events: Sequence[Event], record: Record) -> Iterator[Event]:
    """Yield an event for each reseed or restore that is in the record, but not in `events`.

    That happens if a scheduler is killed before it can store its last events.
    """
    logged = {event["text"] for event in events}
    for recovery in record.recoveries:
        if (entry := recovery_history_entry(recovery)).text not in logged:
            earliest = iso_ms(recovery.at - 0.5)  # the record rounds to whole seconds
            yield {**asdict(entry), "id": "", "kind": entry.kind.value, "time": earliest}


def _group_by_incident(events: Sequence[Event]) -> Iterator[list[Event]]:
    """Yield one list per incident: its availability events, up to the one that ended it."""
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


def _summarise_incident(
    verdicts: list[Event], events: Sequence[Event], now: float
) -> dict[str, Any]:
    """Return one incident as JSON.  `verdicts` are its changes of availability."""
    start = min(map(_state_began_at, verdicts))
    has_ended = _ends_incident(verdicts[-1])
    during = _events_during(verdicts, events, start)
    worst = next((event for event in verdicts if _state(event) == _DOWN), verdicts[0])
    # A reseed's or restore's event has "data", a text on which writes may be missing.
    recoveries = [event for event in during if "data" in event["about"]]
    losses = [str(event["about"]["data"]) for event in recoveries]
    intact = "No data was lost." if has_ended else "No data has been discarded so far."
    seconds, exact = _seconds_without_writes(verdicts, now)
    return {
        "id": verdicts[0]["id"],
        "severity": _state(worst),
        "cause": worst["about"].get("cause", ""),
        "started_at": iso(start),
        "ended_at": iso(_state_began_at(verdicts[-1])) if has_ended else "",
        "seconds_without_writes": round(seconds, 1),
        "exact": exact,
        "actions": list(_actions(during)),
        "data": "  ".join(losses) or intact,
        "data_lost": any(event["warning"] for event in recoveries),
        "events": [event["id"] for event in during if event["id"]],
    }


def _events_during(verdicts: list[Event], events: Sequence[Event], start: float) -> Sequence[Event]:
    """Return the events from an incident's `start` to its end, if it has one.

    `verdicts` are its changes of availability, and `events` are sorted by time.
    """
    first = bisect_left(events, min(start, _event_time(verdicts[0])), key=_event_time)
    if not _ends_incident(verdicts[-1]):
        return events[first:]
    end = bisect_right(events, _event_time(verdicts[-1]), key=_event_time)
    # The repair that ends an incident is logged in the same step, just after the verdict.
    step_end = bisect_right(events, _event_time(verdicts[-1]) + _STEP_SECONDS, key=_event_time)
    return [*events[first:end], *(e for e in events[end:step_end] if "repair" in e["about"])]


def _actions(events: Sequence[Event]) -> Iterator[dict[str, str]]:
    """Yield the time and text of each repair, and of each accepted request of an operator."""
    for event in events:
        repair = event["about"].get("repair")
        if repair or event["about"].get("accepted"):
            yield {"time": iso(_event_time(event)), "text": repair or event["text"]}


def _seconds_without_writes(verdicts: list[Event], now: float) -> tuple[float, bool]:
    """Return an incident's seconds without writes, and whether that figure is exact.

    It is exact only if one scheduler saw both the outage and its end, for each outage.  `verdicts`
    are the incident's changes of availability.
    """
    seconds = 0.0
    exact = True
    # The start of the current outage.  An unknown state does not end it.
    began: float | None = None
    for previous, event in zip([verdicts[0], *verdicts], verdicts, strict=False):
        if _state(event) == _DOWN and began is None:
            began = _state_began_at(event)
        elif _state(event) not in (_DOWN, _UNKNOWN) and began is not None:
            exact &= _state(previous) == _DOWN and _scheduler_id(previous) == _scheduler_id(event)
            seconds += max(0.0, _state_began_at(event) - began)
            began = None
    if began is None:
        return seconds, exact
    # The last outage has not ended yet.
    return seconds + max(0.0, now - began), exact and _state(verdicts[-1]) == _DOWN


def _add_lost_writes(summaries: list[dict[str, Any]], events: Sequence[Event]) -> None:
    """Append each report of lost writes to the last incident before it that lost data.

    A former member may return days later, and show which writes were lost.
    """
    for event in events:
        if event["reason"] != str(Code.WRITES_LOST):
            continue
        incident = _last_data_loss_before(event, summaries)
        if incident is not None and event["text"] not in incident["data"]:
            incident["data"] += f"  {event['text']}."


def _last_data_loss_before(event: Event, summaries: list[dict[str, Any]]) -> dict[str, Any] | None:
    """Return the last incident that lost data and had started by the time of `event`, or None."""
    for incident in summaries[::-1]:
        if incident["started_at"] <= iso(_event_time(event)) and incident["data_lost"]:
            return incident
    return None


def _markdown_report(incident: Mapping[str, Any], cluster: str) -> str:
    """Return the incident as Markdown for a post-mortem."""
    start, end = incident["started_at"], incident["ended_at"]
    ended = (
        f"{end}, after {duration(_parse_unix_time(end) - _parse_unix_time(start))}"
        if end
        else "not over yet"
    )
    outage = "none seen"
    if incident["severity"] == _DOWN:
        bound = "" if incident["exact"] else " at most (no scheduler saw the outage end)"
        outage = duration(incident["seconds_without_writes"]) + bound
    actions = [f"  - {step['time']} {_literal(step['text'])}" for step in incident["actions"]]
    return "\n".join(
        [
            f"## Incident {incident['id']}: {cluster} {verdict_label(incident['severity'])}",
            "",
            f"- Cause: {_literal(incident['cause'])}",
            f"- Start: {start}",
            f"- End: {ended}",
            f"- Time without writes: {outage}",
            f"- Data: {_literal(incident['data'])}",
            "- Actions:" if actions else "- Actions: none",
            *actions,
        ]
    )


def _literal(text: str) -> str:
    """Escape text that may quote keys or operators, so that Markdown shows it as it is."""
    return _MARKUP.sub(r"\\\g<0>", html.escape(printable(text), quote=False))


def _ends_incident(verdict: Event) -> bool:
    """Return whether an availability event shows that the cluster is no longer down or at risk."""
    return _state(verdict) not in (_DOWN, _AT_RISK, _UNKNOWN)


def _state(verdict: Event) -> str:
    """Return the cluster's state, such as "down", from an availability event."""
    return str(verdict["about"]["state"])


def _scheduler_id(event: Event) -> str:
    """Return the ID of the scheduler process that logged `event`."""
    return str(event["id"]).partition("-")[0]


def _state_began_at(verdict: Event) -> float:
    """Return the Unix time at which the state in an availability event began."""
    return _parse_unix_time(verdict["about"]["since"])


def _event_time(event: Event) -> float:
    return _parse_unix_time(event["time"])


def _parse_unix_time(text: str) -> float:
    return datetime.fromisoformat(text).timestamp()
