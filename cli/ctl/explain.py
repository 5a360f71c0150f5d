"""etcd-mesos-ctl explain: what the scheduler's terms mean, and what to do about them.

It prints sections of the manual (docs/) as plain text for a terminal.  They are known by the
address that links there have, such as `etcd.md#the-quota`.
"""

from __future__ import annotations

import difflib
import pkgutil
import re
from collections.abc import Iterator, Mapping
from datetime import UTC, datetime
from functools import cache
from itertools import groupby
from typing import Any

from attrs import asdict, frozen

from etcdmesos.client.admin import Client
from etcdmesos.cluster.reason import Code, pattern
from etcdmesos.errors import BadUsage
from etcdmesos.statemachine import definition
from etcdmesos.statemachine.strict_yaml import load

from .manual import LINK, plain, section
from .output import Line, Output
from .overview import summary


@frozen
class Entry:
    """One thing that is explained."""

    kind: str
    """phase, event, finding, reason, or where else it is to be seen."""
    name: str
    means: str
    do: str = ""
    """What to do about it; "" for nothing."""
    steps: tuple[str, ...] = ()
    """The same in full, where `do` names a section of the manual alone."""


def explain(client: Client, values: Mapping[str, Any], output: Output) -> None:
    """The word that was given, or the present status."""
    known = _known()
    if ".md" in values["word"]:
        lines = section(values["word"])
        if not lines:
            raise BadUsage(f"{values['word']!r:.80} is not in the manual")
        output.show({"text": lines}, map(Line, lines))
        return
    first: list[Line] = []
    if values["word"]:
        entries = _about(values["word"], known)
    else:
        status = client.get("status")
        first, entries = [*summary(status, datetime.now(UTC)), Line()], _present(status, known)
    output.show([asdict(entry) for entry in entries], [*first, *_lines(entries)])


def names() -> list[str]:
    """Every word that is explained."""
    return sorted({entry.name for entry in _known()})


def _lines(entries: list[Entry]) -> Iterator[Line]:
    """Neighbours with the same advice share it."""
    for (do, steps), same in groupby(entries, key=lambda entry: (entry.do, entry.steps)):
        yield from (Line(f"{entry.name} ({entry.kind}): {entry.means}") for entry in same)
        if do:
            yield Line(f"  what to do: {do}")
        yield from (Line(f"    {step}") for step in steps)


def _about(word: str, known: tuple[Entry, ...]) -> list[Entry]:
    wanted = word.strip().lower().replace("-", "_").replace(" ", "_")
    if found := [entry for entry in known if entry.name.replace(" ", "_") == wanted]:
        return found
    near = difflib.get_close_matches(wanted, {entry.name for entry in known}, n=3)
    meant = f": did you mean {' or '.join(near)}?" if near else ""
    raise BadUsage(f"{word!r:.80} is not a term of status or events{meant}")


def _present(status: Mapping[str, Any], known: tuple[Entry, ...]) -> list[Entry]:
    """The present phase and each reason, with its details."""
    advice = {(entry.kind, entry.name): entry for entry in known}
    finding = {found["reason"]: found["name"] for found in status["findings"]}
    entries = [advice["phase", status["phase"]]]
    for told in status["reasons"]:
        code = told["reason"]
        entry = advice.get(("finding", finding.get(code, "")), advice.get(("reason", code)))
        about = (entry.do, entry.steps) if entry else ()
        entries.append(Entry("reason", code, told["text"], *about))
    return entries


@cache
def _known() -> tuple[Entry, ...]:
    """All there is."""
    return tuple(_read())


def _read() -> Iterator[Entry]:
    chart = definition.read("cluster")
    yield from (Entry("phase", name, means) for name, means in chart.states.items())
    advice = load((pkgutil.get_data("etcdmesos.cluster.status", "advice.yaml") or b"").decode(), "")
    yield from (Entry("verdict", name, means) for name, means in advice["verdicts"].items())
    for name, told in _each(advice["findings"]):
        yield Entry("finding", name, plain(told["means"]), *_advice(told["do"]))
    actions = dict(_each(advice["reasons"]))
    for code in Code:
        yield Entry("reason", str(code), pattern(code, str.upper), *_advice(actions.get(str(code))))
    steps = definition.read("member").states
    yield from (Entry("state of a member", name, means) for name, means in steps.items())
    yield from (Entry("in the status", name, means) for name, means in advice["figures"].items())
    yield from (Entry("event", name, means) for name, means in advice["events"].items())
    yield from (Entry("event", name, means) for name, means in chart.events.items())


def _each(part: Mapping[str, Any]) -> Iterator[tuple[str, Any]]:
    """Each name with its text; some names share one."""
    return ((name, told) for names, told in part.items() for name in names.split(", "))


def _advice(text: str | None) -> tuple[str, tuple[str, ...]]:
    """`do` and `steps` of an Entry."""
    if text and (found := re.fullmatch(rf"See {LINK.pattern}", text)):
        return "", tuple(section(found[2]))
    return plain(text or ""), ()
