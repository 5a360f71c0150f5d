"""etcd-mesos-ctl incidents: prints a summary of each outage or member failure."""

from collections.abc import Iterator, Mapping
from typing import Any

from etcdmesos.client.admin import Client
from etcdmesos.errors import BadUsage

from .output import Line, Output
from .status import event_line

LATEST = "latest"


def incidents(client: Client, values: Mapping[str, Any], output: Output) -> None:
    """Print all incidents in Markdown or, given an ID, that incident and its events."""
    all_incidents = client.get("incidents")["incidents"]
    if not values["id"]:
        _show_all(all_incidents, output)
        return
    matches = [incident for incident in all_incidents if values["id"] in (incident["id"], LATEST)]
    if not matches:
        raise BadUsage(f"there is no incident {values['id']!r:.80}: run incidents to list them")
    newest = matches[-1]
    event_ids = set(newest["events"])
    events = [event for event in client.get("events")["events"] if event["id"] in event_ids]
    event_lines = (
        Line(f"    {line.text}", line.colour, no_wrap=True) for line in map(event_line, events)
    )
    lines = [*_report_lines(newest), Line(), Line("### Events"), Line(), *event_lines]
    output.show({"incidents": [newest], "events": events}, lines)


def _show_all(all_incidents: list[dict[str, Any]], output: Output) -> None:
    """Print the report of each incident, with blank lines between them."""
    lines: list[Line] = []
    for incident in all_incidents:
        lines += [Line(), *_report_lines(incident)]
    lines = lines[1:]  # no blank line before the first incident
    output.show(
        {"incidents": all_incidents}, lines or [Line("The event history has no incidents.")]
    )


def _report_lines(incident: Mapping[str, Any]) -> Iterator[Line]:
    return (Line(text, no_wrap=True) for text in incident["report"].splitlines())
