"""etcd-mesos-ctl status, members, endpoints, volumes, events and logs."""

import re
import time
from collections.abc import Callable, Mapping
from datetime import datetime
from functools import cache
from typing import Any
from urllib.parse import urlencode

from etcdmesos.cli.logs import BOLD, YELLOW, print_stderr
from etcdmesos.cli.table import table
from etcdmesos.client.admin import Client
from etcdmesos.client.errors import NoAnswer, Refused
from etcdmesos.cluster.status.entry import text_with_count
from etcdmesos.units import without_seconds
lazy from etcdmesos.adapters.moments import start_time

from . import paging
from .output import Line, Output, Values, now_of
from .overview import Status, format_bytes, member_table, overview, stable_lines

MEMBER_COLUMNS = {
    "NAME": "name",
    "ROLE": "role",
    "STATE": "state",
    "HOST": "hostname",
    "CLIENT": "client_url",
    "VERSION": "version",
}
"""The columns of `members`."""


VOLUME_COLUMNS = {"MEMBER": "member", "HOST": "hostname", "SIZE": "size", "STATE": "state"}


def status(client: Client, values: Values, output: Output) -> None:
    """Print the overview.  With -w, redraw it on a terminal, or print its changes to a pipe."""

    def lines(body: Status) -> list[Line]:
        return overview(body, now_of(client), output.width, verbose=values["verbose"])

    if values["check"]:
        body = client.get("status")
        applies = paging.conditions(body, client.get("events")["events"], now_of(client))
        alerts = [name for name in applies if applies[name]]
        output.show({**body, "alerts": alerts}, lines(body))
        if alerts:
            advice = f"see etcd-mesos-ctl explain {alerts[0]}"
            raise paging.WouldPage(f"{', '.join(alerts)} would page: {advice}")
    elif not values["watch"]:
        body = client.get("status")
        output.show(body, lines(body))
    elif output.can_redraw:
        _redraw(client, lines, output)
    else:
        _print_status_changes(client, lines, output, verbose=values["verbose"])


def _redraw(client: Client, lines: Callable[[Status], list[Line]], output: Output) -> None:
    """Redraw the overview every second, until the user interrupts.

    This polls, because countdowns advance while the status stays the same.  An error replaces the
    overview, so that a stale verdict never stays on the screen.
    """
    output.redraw(lines(client.get("status")))
    while True:
        time.sleep(POLL_SECONDS)
        try:
            output.redraw(lines(client.get("status")))
        except (NoAnswer, Refused) as error:
            output.redraw([Line(f"{error}: trying again", YELLOW)])


def _print_status_changes(
    client: Client, lines: Callable[[Status], list[Line]], output: Output, *, verbose: bool
) -> None:
    """Print the overview once, and then each line that changes, with a timestamp."""
    previous: set[str] = set()
    for message in client.connection.follow("status"):
        if message.kind == "cut":
            # The connection to the scheduler was lost.
            print_stderr(f"{message.body}: trying again")
            continue
        now = now_of(client)
        # Compare lines without their seconds, so that a running timer is no change.
        stable = stable_lines(message.body, now, verbose=verbose)
        current = {without_seconds(line.text): line for line in stable}
        if previous:
            timestamp = now.isoformat(timespec="seconds")
            new = (line for text, line in current.items() if text not in previous)
            stamped = (Line(f"{timestamp} {line.text}", line.colour) for line in new)
            output.show_stream_item(message.body, stamped)
        else:
            output.show_stream_item(message.body, [*lines(message.body), Line()])
        previous = set(current)


def members(client: Client, _values: Values, output: Output) -> None:
    """Print one line for each member."""
    body = client.get("status")
    output.show(
        {"members": body["members"]},
        member_table(body, MEMBER_COLUMNS, now_of(client), output.width),
    )


def volumes(client: Client, _values: Values, output: Output) -> None:
    """Print one line for each persistent volume."""
    document = client.get("status")
    entries = document["volumes"]
    if entries:
        rows = [
            {**volume, "size": format_bytes(volume["size"] << 20), "state": _volume_state(volume)}
            for volume in entries
        ]
        head, *body = table(rows, VOLUME_COLUMNS, output.width).split("\n")
        lines = [Line(head, BOLD), *map(Line, body)]
    elif document["knows_cluster"]:
        lines = [Line("no persistent volumes: members keep their data in their sandboxes")]
    else:
        lines = [Line("the volumes are unknown: the scheduler has no current record; see status")]
    output.show({"volumes": entries}, lines)


def _volume_state(volume: Mapping[str, Any]) -> str:
    until = volume.get("until")
    return f"{volume['state']} until {until}" if until else str(volume["state"])


def endpoints(client: Client, _values: Values, output: Output) -> None:
    """Print the client URLs in the format of ETCDCTL_ENDPOINTS."""
    urls = client.status().endpoints()
    output.show({"endpoints": urls}, [Line(",".join(urls))])


def events(client: Client, values: Mapping[str, Any], output: Output) -> None:
    """Print the cluster's events, oldest first.  With -f, keep printing new ones."""
    matches = _event_filter(client, values)
    if not values["follow"]:
        matching = [event for event in client.get("events")["events"] if matches(event)]
        output.show({"events": matching}, map(event_line, matching))
        return
    for message in client.connection.follow("event"):
        if message.kind == "cut":
            # The connection to the scheduler was lost.
            print_stderr(f"{message.body}: trying again")
        elif matches(message.body):
            output.show_stream_item(message.body, [event_line(message.body)])


def _event_filter(client: Client, values: Mapping[str, Any]) -> Callable[[Mapping[str, Any]], bool]:
    """Return a function that tests an event against -since, -type and -member."""
    # etcd-1 must match the names of its tasks, such as etcd-1-1, but not etcd-10.
    names = "|".join(re.escape(name) for name in values["member"] if name)
    member = re.compile(rf"(?<![\w-])({names})(?![0-9])")
    # This is first called after a response, which has the scheduler's time.
    since = cache(lambda: start_time(values["since"] or "0", client.connection.now()))

    def matches(event: Mapping[str, Any]) -> bool:
        last_time = event.get("last_time", event["time"])
        is_recent = datetime.fromisoformat(last_time).timestamp() >= since()
        return (
            is_recent
            and (not values["type"] or event["kind"] in values["type"])
            and (not names or member.search(event["text"]) is not None)
        )

    return matches


def event_line(event: Mapping[str, Any]) -> Line:
    """Format an event's time, kind and text, with "!" for a warning."""
    mark = "!" if event["warning"] else " "
    text = f"{event['time']} {mark} {event['kind']:<12} {text_with_count(event)}"
    return Line(text, YELLOW if event["warning"] else "")


LOG_SOURCES = ("executor", "etcd")
POLL_SECONDS = 1.0
"""Seconds between two requests of a command that keeps running."""


def logs(client: Client, values: Mapping[str, Any], output: Output) -> None:
    """Print the last lines of a member's executor and etcd logs.  With -f, keep following them."""
    readers = {
        program: _LogReader(client, values["name"], program, values["before"])
        for program in LOG_SOURCES
    }
    # Every task has an executor log, so a failure to read that one ends the command.
    new_lines = {"executor": readers["executor"].read_new()}
    try:
        new_lines["etcd"] = readers["etcd"].read_new()
    except Refused:
        new_lines["etcd"] = []  # etcd has never run
    if not values["follow"]:
        output.show(
            new_lines,
            [
                Line(f"{program:<8} {line}")
                for program in LOG_SOURCES
                for line in new_lines[program]
            ],
        )
        return
    while True:
        for program, lines in new_lines.items():
            for line in lines:
                output.show_stream_item(
                    {"of": program, "line": line}, [Line(f"{program:<8} {line}")]
                )
        time.sleep(POLL_SECONDS)
        new_lines = {program: _poll_log(readers[program]) for program in LOG_SOURCES}


def _poll_log(log: _LogReader) -> list[str]:
    """Return a log's new lines, or none after an error.  A repeated error is printed once.

    Errors are expected while the member restarts or the scheduler fails over.
    """
    try:
        return log.read_new()
    except (NoAnswer, Refused) as error:
        if str(error) != log.last_error:
            log.last_error = str(error)
            print_stderr(f"{error}: trying again")
        return []


class _LogReader:
    """Reads one of a member's logs through the scheduler, and remembers the offset."""

    def __init__(self, client: Client, member: str, program: str, before: bool) -> None:
        self._client = client
        self._query = {"member": member, "of": program, "before": str(before).lower()}
        self._task = ""
        self.last_error = ""

    def read_new(self) -> list[str]:
        """Return the lines written since the last call.  Raises NoAnswer or Refused."""
        response = self._client.get(f"logs?{urlencode(self._query)}", with_token=True)
        if self._task not in ("", response["task"]):  # the member has a new task
            self._query.pop("offset")
            self._task = ""
            return self.read_new()
        self._task, self._query["offset"] = response["task"], str(response["end"])
        return str(response["text"]).splitlines()
