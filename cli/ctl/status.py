"""etcd-mesos-ctl status, members, endpoints, volumes, events and logs: what is to be seen."""

from __future__ import annotations

import io
import json
import math
import platform
import re
import tarfile
import time
from collections.abc import Callable, Iterator, Mapping
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

from etcdmesos.cli.logs import BOLD, GREEN, RED, YELLOW, complain, without_seconds
from etcdmesos.cluster.status.entry import text_with_count
from etcdmesos.errors import BadUsage, EtcdMesosError
from etcdmesos.version import VERSION

from .client import LEADER, AdminClient, NoAnswer, Refused
from .output import Line, Output, for_pasting, table

Values = Mapping[str, Any]

MEMBERS = {
    "NAME": "name",
    "HOST": "hostname",
    "ROLE": "role",
    "STATE": "state",
    "VERSION": "version",
    "DB": "db",
    "AGE": "age",
}
"""The columns of the members that a status shows."""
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


class NotServing(EtcdMesosError):
    """No member serves clients."""


def status(client: AdminClient, values: Values, output: Output) -> None:
    """Phase, why, and the members; with -w again after each change, or, where the old one can't be
    replaced, what has changed."""
    if not values["watch"]:
        told = client.get("status")
        output.show(told, _lines(told, output.width))
        return
    known: set[str] = set()
    for message in client.follow("status"):
        told = message.told
        if message.kind == "cut":
            complain(f"{told}: trying again")
        elif output.redraws:
            output.redraw(_lines(told, output.width))
        else:
            now = {without_seconds(line.text): line for line in _short(told)}
            new = [line for text, line in now.items() if text not in known]
            lines = _changed(new) if known else [*_lines(told, output.width), Line()]
            output.follow(told, lines)
            known = set(now)


def _short(status: Mapping[str, Any]) -> Iterator[Line]:
    """The status without figures that always change."""
    yield _headline(status)
    if (doing := status["under_way"]) is not None:
        yield Line(under_way(doing), YELLOW)
    for row in (_row(status, member) for member in status["members"]):
        about = ", ".join(filter(None, (row["role"], row["state"])))
        yield Line(f"{row['name']} on {row['hostname']}: {about}")


def _changed(lines: list[Line]) -> Iterator[Line]:
    """With the time, as `events` shows it."""
    now = datetime.now(UTC).isoformat(timespec="seconds")
    return (Line(f"{now} {line.text}", line.colour) for line in lines)


def _headline(status: Mapping[str, Any]) -> Line:
    return Line(f"{status['cluster_name']}: {status['phase']}, {status['why']}", _colour(status))


def _lines(status: Mapping[str, Any], width: int | None) -> Iterator[Line]:
    yield _headline(status)
    if status["role"] != LEADER:
        yield Line(f"as known to a {status['role']}, from the record", YELLOW)
    yield Line(
        f"{status['cluster_size']} members wanted, generation {status['generation']}, "
        f"epoch {status['epoch']}, revision {status['highest_revision']}"
    )
    yield Line(f"etcd's cluster {status['cluster_id'] or 'not known yet'}")
    yield Line(
        f"framework {status['framework_id'] or 'not known yet'} at "
        f"{status['master'] or 'no Mesos master'}"
    )
    yield from _restorable((status["backups"] or {}).get("change_log"))
    for told in (*status["reseeds"][-1:], *status["restores"][-1:]):
        yield Line(told["text"])
    for leftover in status.get("leftovers", ()):
        if leftover["state"] in ("awaited", "measuring", "corrupt"):  # the others are findings
            yield Line(leftover["text"])
    if (doing := status["under_way"]) is not None:
        yield Line(under_way(doing), YELLOW)
    yield from _outside(status.get("outside"), width)
    for finding in status["findings"]:
        colour = RED if finding["name"] == "no_quorum" else YELLOW
        yield Line(f"{finding['name']}: {finding['text']}", colour)
    if status["members"]:
        yield Line()
        yield from _table(status, MEMBERS, width)


def _restorable(log: Mapping[str, Any] | None) -> Iterator[Line]:
    """The newest window of the change log."""
    if log is None or not log["windows"]:
        return
    *earlier, newest = log["windows"]
    more = f" (and {len(earlier)} more: backup list)" if earlier else ""
    yield Line(f"restorable from {newest['since']} to {newest['until']}{more}")
    if seconds := math.ceil(log["unstored_seconds"]):
        yield Line(f"the last {seconds} s of writes are not stored yet")


def _outside(told: Mapping[str, Any] | None, width: int | None) -> Iterator[Line]:
    """Members outside: which is to be started, and which may be stopped."""
    if told is None:
        return
    if told["start"] and width is None:
        yield Line(f"start it with: {told['start']}", YELLOW)
    elif told["start"]:
        yield Line("start it with:", YELLOW)
        yield from (Line(part, whole=True) for part in for_pasting(told["start"]))
    for one in told["may_be_stopped"]:
        at = f" at {one['client_url']}" if one["client_url"] else ""
        yield Line(f"{one['name']}{at} has left the cluster, and may be stopped")


def _colour(status: Mapping[str, Any]) -> str:
    """All is well, something is amiss, or clients are failing."""
    if status["phase"] == "healthy" and not status["findings"]:
        return GREEN
    failing = not status["serving"] and status["phase"] not in ("recovering", "bootstrapping")
    return RED if failing and status["role"] == LEADER else YELLOW


def under_way(doing: Mapping[str, Any]) -> str:
    """How far it is: `replacing a member, step 3 of 6: add etcd-4 as a learner`."""
    steps = doing["steps"]
    at = next((n for n, step in enumerate(steps, 1) if step["state"] == "now"), len(steps))
    return f"{doing['what']}, step {at} of {len(steps)}: {steps[at - 1]['text']}"


def _table(status: Mapping[str, Any], columns: Mapping[str, str], width: int | None) -> list[Line]:
    rows = [_row(status, member) for member in status["members"]]
    head, *others = table(rows, columns, width).split("\n")
    colours = ["" if row["state"] in ("serving", "") else YELLOW for row in rows]
    return [Line(head, BOLD), *map(Line, others, colours)]


def _row(status: Mapping[str, Any], member: Mapping[str, Any]) -> dict[str, Any]:
    found = [f["name"] for f in status["findings"] if f["member"] == member["name"]]
    if status["phase"] == "uninstalling":
        outside = (status.get("outside") or {"members": ()})["members"]
        found = ["outside" if member["name"] in outside else "ending"]
    state = "serving" if member["serving"] else (*found, member["step"])[0]
    return {
        **member,
        "role": "leader" if member["leader"] else member["role"],
        # A standby knows the record alone.
        "state": state if status["role"] == LEADER else "",
        "db": None if member["db_size"] is None else _size(member["db_size"]),
        "age": _age(member["launched_at"]),
    }


def _size(count: float) -> str:
    for unit in ("B", "KiB", "MiB"):
        if count < 1024:
            return f"{count:.0f} {unit}"
        count /= 1024
    return f"{count:.1f} GiB"


def _age(since: str) -> str:
    """As kubectl shows it: 47s, 12m, 5h, 3d."""
    if not since:
        return ""
    seconds = max(0.0, (datetime.now(UTC) - datetime.fromisoformat(since)).total_seconds())
    for unit, length, most in (("s", 1, 120), ("m", 60, 120), ("h", 3600, 48)):
        if seconds < most * length:
            return f"{seconds // length:.0f}{unit}"
    return f"{seconds // 86400:.0f}d"


def members(client: AdminClient, _values: Values, output: Output) -> None:
    """The members, one line each."""
    told = client.get("status")
    output.show({"members": told["members"]}, _table(told, ADDRESSES, output.width))


def volumes(client: AdminClient, _values: Values, output: Output) -> None:
    """The persistent volumes, one line each."""
    told = client.get("status").get("volumes", [])
    lines = [Line("no persistent volumes: members keep their data in their sandboxes")]
    if told:
        rows = [{**one, "size": _size(one["size"] << 20), "state": _state(one)} for one in told]
        head, *others = table(rows, VOLUMES, output.width).split("\n")
        lines = [Line(head, BOLD), *map(Line, others)]
    output.show({"volumes": told}, lines)


def _state(volume: Mapping[str, Any]) -> str:
    until = volume.get("until")
    return f"{volume['state']} until {until}" if until else str(volume["state"])


def endpoints(client: AdminClient, _values: Values, output: Output) -> None:
    """Where clients are served, for ETCDCTL_ENDPOINTS."""
    found = serving_urls(client)
    output.show({"endpoints": found}, [Line(",".join(found))])


def serving_urls(client: AdminClient) -> list[str]:
    """The addresses for clients of the members that serve.  Raises NotServing when none does."""
    told = client.get("status")
    if told["role"] == LEADER:
        found = [one["client_url"] for one in told["members"] if one["serving"]]
    else:
        found = [one["client_url"] for one in told["members"] if one["step"] == "voter"]
    if not found:
        raise NotServing(f"no member of {told['cluster_name']} serves: {told['why']}")
    return found


def events(client: AdminClient, values: Mapping[str, Any], output: Output) -> None:
    """What happened, oldest first; with -f also what happens from now on."""
    wanted = _wanted(values)
    if not values["follow"]:
        found = [event for event in client.get("events")["events"] if wanted(event)]
        output.show({"events": found}, map(_event, found))
        return
    for message in client.follow("event"):
        if message.kind == "cut":
            complain(f"{message.told}: trying again")
        elif wanted(message.told):
            output.follow(message.told, [_event(message.told)])


def _wanted(values: Mapping[str, Any]) -> Callable[[Mapping[str, Any]], bool]:
    """Whether an event is one of those that were asked for."""
    since = datetime.now(UTC) - timedelta(seconds=values["since"])
    # Its tasks are called etcd-1-1 and so on.
    member = re.compile(rf"(?<![\w-]){re.escape(values['member'])}(?![0-9])")

    def wanted(event: Mapping[str, Any]) -> bool:
        last_time = event.get("last_time", event["time"])
        late = not values["since"] or datetime.fromisoformat(last_time) >= since
        return (
            late
            and values["type"] in ("", event["kind"])
            and (not values["member"] or member.search(event["text"]) is not None)
        )

    return wanted


def _event(event: Mapping[str, Any]) -> Line:
    mark = "!" if event["warning"] else " "
    text = f"{event['time']} {mark} {event['kind']:<10} {text_with_count(event)}"
    return Line(text, YELLOW if event["warning"] else "")


WRITERS = ("executor", "etcd")
AGAIN = 1.0
"""Seconds until it is looked whether there is more."""


def logs(client: AdminClient, values: Mapping[str, Any], output: Output) -> None:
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
    def __init__(self, client: AdminClient, member: str, of: str, before: bool) -> None:
        self._client = client
        self._asked = {"member": member, "of": of, "before": str(before).lower()}
        self._task = ""
        self.trouble = ""

    def more(self) -> list[str]:
        """What was written since the last time.  Raises NoAnswer, and Refused."""
        told = self._client.get_with_token(f"logs?{urlencode(self._asked)}")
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


def report(client: AdminClient, values: Mapping[str, Any], output: Output) -> None:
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


def _contents(
    client: AdminClient, status: Mapping[str, Any]
) -> Iterator[tuple[str, Callable[[], str]]]:
    """Each file's name, and what reads it, which raises NoAnswer and Refused."""

    def answer(path: str) -> str:
        return _document(client.get_with_token(path))

    def log(member: str, of: str) -> str:
        return str(client.get_with_token(f"logs?{urlencode({'member': member, 'of': of})}")["text"])

    programs = {"etcd-mesos-ctl": VERSION, "python": platform.python_version()}
    yield "versions.json", partial(_document, {**programs, "platform": platform.platform()})
    yield "status.json", partial(_document, status)
    yield "metrics.txt", client.metrics
    for path in ("events", "backups", "record", "measurements"):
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
