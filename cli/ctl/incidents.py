"""etcd-mesos-ctl incidents: each outage or member failure as one entry."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from etcdmesos.client.admin import Client
from etcdmesos.errors import BadUsage

from .output import Line, Output
from .status import event_line

LATEST = "latest"


def incidents(client: Client, values: Mapping[str, Any], output: Output) -> None:
    """Each incident in Markdown; with an ID, that incident and its events."""
    found = client.get("incidents")["incidents"]
    if not values["id"]:
        lines = [line for one in found for line in (Line(), *_report(one))][1:]
        output.show({"incidents": found}, lines or [Line("The event history has no incidents.")])
        return
    chosen = [one for one in found if values["id"] in (one["id"], LATEST)][-1:]
    if not chosen:
        raise BadUsage(f"there is no incident {values['id']!r:.80}: run incidents to list them")
    ids = set(chosen[0]["events"])
    events = [event for event in client.get("events")["events"] if event["id"] in ids]
    quoted = (Line(f"    {one.text}", one.colour, whole=True) for one in map(event_line, events))
    lines = [*_report(chosen[0]), Line(), Line("### Events"), Line(), *quoted]
    output.show({"incidents": chosen, "events": events}, lines)


def _report(incident: Mapping[str, Any]) -> Iterator[Line]:
    return (Line(text, whole=True) for text in incident["report"].splitlines())
