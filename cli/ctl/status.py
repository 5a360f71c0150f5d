"""etcd-mesos-ctl status, members, endpoints, volumes, events and logs."""

from __future__ import annotations

import io
import json
import platform
import re
import tarfile
import time
from collections.abc import Callable, Iterator, Mapping
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

from etcdmesos.cli.logs import BOLD, YELLOW, complain
from etcdmesos.cli.table import table
from etcdmesos.client.admin import Client
from etcdmesos.client.errors import NoAnswer, Refused
from etcdmesos.cluster.status.entry import text_with_count
from etcdmesos.errors import BadUsage
from etcdmesos.units import without_seconds
from etcdmesos.version import VERSION

from .output import Line, Output
from .overview import Status, changes, member_table, overview, size

Values = Mapping[str, Any]

ADDRESSES = {
    "NAME": "name",
    "ROLE": "role",
    "STATE": "state",
    "HOST": "hostname",
    "CLIENT": "client_url",
    "VERSION": "version",
}
"""The columns of `members`."""


VOLUMES = {"MEMBER": "member", "HOST": "hostname", "SIZE": "size", "STATE": "state"}


def status(client: Client, values: Values, output: Output) -> None:
    """The overview.  With -w, a terminal gets it again and again, and a pipe gets what changes."""

    def lines(body: Status) -> list[Line]:
        return overview(body, datetime.now(UTC), output.width, verbose=values["verbose"])

    if not values["watch"]:
        body = client.get("status")
        output.show(body, lines(body))
    elif output.redraws:
        _redraw(client, lines, output)
    else:
        _follow(client, lines, output)


def _redraw(client: Client, lines: Callable[[Status], list[Line]], output: Output) -> None:
    """Countdowns run while the status stays the same, and a stale verdict must not stay on the
    screen."""
    output.redraw(lines(client.get("status")))
    while True:
        time.sleep(AGAIN)
        try:
            output.redraw(lines(client.get("status")))
        except (NoAnswer, Refused) as error:
            output.redraw([Line(f"{error}: trying again", YELLOW)])


def _follow(client: Client, lines: Callable[[Status], list[Line]], output: Output) -> None:
    known: set[str] = set()
    for message in client.connection.follow("status"):
        if message.kind == "cut":
            complain(f"{message.body}: trying again")
            continue
        now = datetime.now(UTC)
        current = {without_seconds(line.text): line for line in changes(message.body, now)}
        new = (line for text, line in current.items() if text not in known)
        stamped = (Line(f"{now.isoformat(timespec='seconds')} {x.text}", x.colour) for x in new)
        output.follow(message.body, stamped if known else [*lines(message.body), Line()])
        known = set(current)


def members(client: Client, _values: Values, output: Output) -> None:
    """The members, one line each."""
    told = client.get("status")
    output.show(
        {"members": told["members"]}, member_table(told, ADDRESSES, datetime.now(UTC), output.width)
    )


def volumes(client: Client, _values: Values, output: Output) -> None:
    """The persistent volumes, one line each."""
    told = client.get("status").get("volumes", [])
    lines = [Line("no persistent volumes: members keep their data in their sandboxes")]
    if told:
        rows = [{**one, "size": size(one["size"] << 20), "state": _state(one)} for one in told]
        head, *others = table(rows, VOLUMES, output.width).split("\n")
        lines = [Line(head, BOLD), *map(Line, others)]
    output.show({"volumes": told}, lines)


def _state(volume: Mapping[str, Any]) -> str:
    until = volume.get("until")
    return f"{volume['state']} until {until}" if until else str(volume["state"])


def endpoints(client: Client, _values: Values, output: Output) -> None:
    """Where clients are served, for ETCDCTL_ENDPOINTS."""
    found = client.status().endpoints()
    output.show({"endpoints": found}, [Line(",".join(found))])


def events(client: Client, values: Mapping[str, Any], output: Output) -> None:
    """What happened, oldest first; with -f also what happens from now on."""
    wanted = _wanted(values)
    if not values["follow"]:
        found = [event for event in client.get("events")["events"] if wanted(event)]
        output.show({"events": found}, map(event_line, found))
        return
    for message in client.connection.follow("event"):
        if message.kind == "cut":
            complain(f"{message.body}: trying again")
        elif wanted(message.body):
            output.follow(message.body, [event_line(message.body)])


def _wanted(values: Mapping[str, Any]) -> Callable[[Mapping[str, Any]], bool]:
    """Whether an event is one of those that were asked for."""
    # Its tasks are called etcd-1-1 and so on.
    member = re.compile(rf"(?<![\w-]){re.escape(values['member'])}(?![0-9])")

    def wanted(event: Mapping[str, Any]) -> bool:
        last_time = event.get("last_time", event["time"])
        late = datetime.fromisoformat(last_time).timestamp() >= (values["since"] or 0)
        return (
            late
            and values["type"] in ("", event["kind"])
            and (not values["member"] or member.search(event["text"]) is not None)
        )

    return wanted


def event_line(event: Mapping[str, Any]) -> Line:
    """Time, kind and text, with a mark if it is a warning."""
    mark = "!" if event["warning"] else " "
    text = f"{event['time']} {mark} {event['kind']:<12} {text_with_count(event)}"
    return Line(text, YELLOW if event["warning"] else "")


WRITERS = ("executor", "etcd")
AGAIN = 1.0
"""Seconds between two requests of a command that keeps running."""


def logs(client: Client, values: Mapping[str, Any], output: Output) -> None:
    """The last lines of both; with -f also what they write from now on."""
    read = {of: _Log(client, values["name"], of, values["before"]) for of in WRITERS}
    # Without its executor's there is nothing: that one says why.
    told = {"executor": read["executor"].more()}
    try:
        told["etcd"] = read["etcd"].more()
    except Refused:
        told["etcd"] = []  # it never ran
    if not values["follow"]:
        output.show(told, [Line(f"{of:<8} {line}") for of in WRITERS for line in told[of]])
        return
    while True:
        for of, lines in told.items():
            for line in lines:
                output.follow({"of": of, "line": line}, [Line(f"{of:<8} {line}")])
        time.sleep(AGAIN)
        told = {of: _tried(read[of]) for of in WRITERS}


def _tried(log: _Log) -> list[str]:
    """The member may be between two tasks, and its scheduler between two processes."""
    try:
        return log.more()
    except (NoAnswer, Refused) as error:
        if str(error) != log.trouble:
            log.trouble = str(error)
            complain(f"{error}: trying again")
        return []


class _Log:
    def __init__(self, client: Client, member: str, of: str, before: bool) -> None:
        self._client = client
        self._asked = {"member": member, "of": of, "before": str(before).lower()}
        self._task = ""
        self.trouble = ""

    def more(self) -> list[str]:
        """What was written since the last time.  Raises NoAnswer, and Refused."""
        told = self._client.get(f"logs?{urlencode(self._asked)}", with_token=True)
        if self._task not in ("", told["task"]):  # the member goes on in another one
            self._asked.pop("offset")
            self._task = ""
            return self.more()
        self._task, self._asked["offset"] = told["task"], str(told["end"])
        return str(told["text"]).splitlines()


# etcd-mesos-ctl report: one file with all that helps to understand a cluster, without a secret.


HIDDEN = "***"
_SECRETS = (
    # By design none of these is in what is packed; but members' logs quote others.
    re.compile(r"(?<=://)[^/\s@\"']+(?=@)"),
    re.compile(r"(?<=[Bb]earer )[\w.~+/=-]+"),
    re.compile(r"(?<=[Pp]assword[=:])[^\s&,;\"']+|(?<=[Pp]assword\":\")[^\"]+"),
    # etcd names its users' tokens: one that it refused, and one it gave when that took it long.
    re.compile(r"(?<=\"token\":\")[^\"]+|(?<=simple_token:)[\w.-]+|(?<=invalid auth token: )\S+"),
    re.compile(r"-----BEGIN [A-Z ]*PRIVATE KEY-----.*?(-----END [A-Z ]*PRIVATE KEY-----|\Z)", re.S),
)


def report(client: Client, values: Mapping[str, Any], output: Output) -> None:
    """Write it, and say what is in it.  Raises EtcdMesosError."""
    status = client.get("status")
    now = datetime.now(UTC)
    name = f"etcd-mesos-report-{status['cluster_name']}-{now:%Y%m%dT%H%M%SZ}"
    path = Path(values["file"] or f"{name}.tar.gz")
    packed, missing = dict[str, str](), list[str]()
    for file, read in _contents(client, status):
        try:
            packed[file] = without_secrets(read())
        except (NoAnswer, Refused) as error:
            missing.append(f"{file}: {error}")
    if missing:
        packed["missing.txt"] = "".join(f"{line}\n" for line in missing)
    try:
        with path.open("xb") as made:
            path.chmod(0o600)
            made.write(_archive(name, packed, now))
    except OSError as error:
        raise BadUsage(f"{path}: {error.strerror}") from None
    lines = [f"{path} has {', '.join(packed)}", *(f"not in it: {line}" for line in missing)]
    output.show({"file": str(path), "packed": list(packed), "missing": missing}, map(Line, lines))


def _contents(client: Client, status: Mapping[str, Any]) -> Iterator[tuple[str, Callable[[], str]]]:
    """Each file's name, and what reads it, which raises NoAnswer and Refused."""

    def answer(path: str) -> str:
        return _document(client.get(path, with_token=True))

    def log(member: str, of: str) -> str:
        query = urlencode({"member": member, "of": of})
        return str(client.get(f"logs?{query}", with_token=True)["text"])

    programs = {"etcd-mesos-ctl": VERSION, "python": platform.python_version()}
    yield "versions.json", partial(_document, {**programs, "platform": platform.platform()})
    yield "status.json", partial(_document, status)
    yield "metrics.txt", client.connection.metrics
    for path in ("events", "incidents", "backups", "record", "measurements"):
        yield f"{path}.json", partial(answer, path)
    for member in status["members"]:
        for of in WRITERS:
            yield f"logs/{member['name']}.{of}.log", partial(log, member["name"], of)


def _document(told: Any) -> str:
    return json.dumps(told, indent=2) + "\n"


def without_secrets(text: str) -> str:
    """`text` with three stars for whatever looks like a password, a token or a private key."""
    for secret in _SECRETS:
        text = secret.sub(HIDDEN, text)
    return text


def _archive(folder: str, files: Mapping[str, str], now: datetime) -> bytes:
    made = io.BytesIO()
    with tarfile.open(fileobj=made, mode="w:gz") as archive:
        for name, text in files.items():
            data = text.encode(errors="replace")
            entry = tarfile.TarInfo(f"{folder}/{name}")
            entry.size, entry.mtime, entry.mode = len(data), int(now.timestamp()), 0o600
            archive.addfile(entry, io.BytesIO(data))
    return made.getvalue()
