"""etcd-mesos-ctl explain: what the scheduler's terms mean, and what to do about them."""

from __future__ import annotations

import difflib
import re
from collections import defaultdict
from collections.abc import Iterator, Mapping
from datetime import UTC, datetime
from functools import cache
from itertools import groupby
from typing import Any

from attrs import asdict, frozen

from etcdmesos.client.admin import Client
from etcdmesos.cluster.reason import Code
from etcdmesos.cluster.status.advice import read_advice
from etcdmesos.errors import BadUsage
from etcdmesos.statemachine import definition
from etcdmesos.statemachine.strict_yaml import load

from .manual import LINK, plain, read, section
from .output import Line, Output
from .overview import summary


@frozen
class Entry:
    """One thing that is explained."""

    kind: str
    """Where the name appears, such as "phase", "finding" or "alert"."""
    name: str
    means: str
    do: str = ""
    """What to do about it; "" for nothing."""
    steps: tuple[str, ...] = ()
    """The lines of a section of the manual, which take the place of `do`."""


def explain(client: Client, values: Mapping[str, Any], output: Output) -> None:
    """Explain a word or a section of the manual, or else the current status."""
    if ".md" in values["word"]:
        lines = section(values["word"])
        if not lines:
            raise BadUsage(f"{values['word']!r:.80} is not in the manual")
        output.show({"text": lines}, map(Line, lines))
        return
    known = _known()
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
    wanted = _normalized(word)
    if entries := [entry for entry in known if _normalized(entry.name) == wanted]:
        return entries
    spellings = {_normalized(entry.name): entry.name for entry in known}
    near = [spellings[name] for name in difflib.get_close_matches(wanted, spellings, n=3)]
    hint = f": did you mean {' or '.join(near)}?" if near else ""
    raise BadUsage(f"{word!r:.80} is not a term of status, events or alerts{hint}")


def _normalized(word: str) -> str:
    return word.strip().lower().replace("-", "_").replace(" ", "_")


def _present(status: Mapping[str, Any], known: tuple[Entry, ...]) -> list[Entry]:
    """The present phase and each reason and finding, with its details."""
    advice = {(entry.kind, entry.name): entry for entry in known}
    finding = {item["reason"]: item["name"] for item in status["findings"]}
    entries = [advice["phase", status["phase"]]]
    codes = {reason["reason"] for reason in status["reasons"]}
    other_findings = [item for item in status["findings"] if item["reason"] not in codes]
    for reason in (*status["reasons"], *other_findings):
        code = reason["reason"]
        entry = advice.get(("finding", finding.get(code, "")), advice.get(("reason", code)))
        about = (entry.do, entry.steps) if entry else ()
        entries.append(Entry("reason", code, reason["text"], *about))
    return entries


@cache
def _known() -> tuple[Entry, ...]:
    return tuple(_read())


def _read() -> Iterator[Entry]:
    chart = definition.read("cluster")
    yield from (Entry("phase", name, means) for name, means in chart.states.items())
    advice = read_advice()
    yield from (Entry("verdict", name, means) for name, means in advice.verdicts.items())
    for finding in advice.findings:
        for name in finding.names:
            yield Entry("finding", name, plain(finding.means), *_advice(finding.do))
    for code in Code:
        message = advice.message(code, lambda label: label.upper().replace(" ", "_"))
        yield Entry("reason", str(code), message, *_advice(advice.action(code)))
    steps = definition.read("member").states
    yield from (Entry("state of a member", name, means) for name, means in steps.items())
    yield from (Entry("in the status", name, means) for name, means in advice.figures.items())
    yield from (Entry("event", name, means) for name, means in advice.events.items())
    yield from (Entry("event", name, means) for name, means in chart.events.items())
    yield from _alerts()


def _alerts() -> Iterator[Entry]:
    """Yield each alert with its runbook.  Several rules may have the same name."""
    summaries = defaultdict(list)
    for group in load(read("alerts.yaml"), "alerts.yaml")["groups"]:
        for rule in group["rules"]:
            if "record" in rule:
                continue
            annotations = rule["annotations"]
            meaning = annotations["summary"].removeprefix("{{ $labels.job }}: ")
            address = annotations["runbook_url"]
            summaries[rule["alert"], address].append(meaning)
    for (name, address), texts in summaries.items():
        yield Entry("alert", name, "; or ".join(texts), steps=tuple(section(address)))


def _advice(text: str) -> tuple[str, tuple[str, ...]]:
    """Return `do` and `steps` of an Entry."""
    if match := re.fullmatch(rf"See {LINK.pattern}", text):
        return "", tuple(section(match[2]))
    return plain(text), ()
