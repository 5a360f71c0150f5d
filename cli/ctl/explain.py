"""etcd-mesos-ctl explain: what the scheduler's terms mean, and what to do about them."""

import difflib
import re
from collections import defaultdict
from collections.abc import Iterator, Mapping
from functools import cache
from itertools import groupby
from typing import Any

from attrs import asdict, frozen

from etcdmesos.client.admin import Client
from etcdmesos.cluster.reason import Code
from etcdmesos.cluster.status.advice import read_advice
from etcdmesos.cluster.status.entry import overruling_verdict
from etcdmesos.errors import BadUsage
from etcdmesos.statemachine import definition
from etcdmesos.statemachine.strict_yaml import load

from .manual import LINK, read, section, strip_markup
from .output import Line, Output, now_of
from .overview import summary


@frozen
class Entry:
    """The explanation of one term.  Its field names are the keys of the JSON output."""

    kind: str
    """Where the name appears, such as "phase", "finding" or "alert"."""
    name: str
    means: str
    do: str = ""
    """The recommended action, or "" if there is none."""
    steps: tuple[str, ...] = ()
    """The lines of a section of the manual, which take the place of `do`."""


def explain(client: Client, values: Mapping[str, Any], output: Output) -> None:
    """Explain a term or a section of the manual, or else the current status."""
    if ".md" in values["word"]:
        lines = section(values["word"])
        if not lines:
            raise BadUsage(f"{values['word']!r:.80} is not in the manual")
        output.show({"text": lines}, map(Line, lines))
        return
    glossary = _all_entries()
    header: list[Line] = []
    if values["word"]:
        entries = _look_up(values["word"], glossary)
    else:
        status = client.get("status")
        header = [*summary(status, now_of(client)), Line()]
        entries = _entries_for_status(status, glossary)
    output.show([asdict(entry) for entry in entries], [*header, *_entry_lines(entries)])


def names() -> list[str]:
    """Return every term that has an explanation."""
    return sorted({entry.name for entry in _all_entries()})


def _entry_lines(entries: list[Entry]) -> Iterator[Line]:
    """Yield the lines for `entries`.  Advice that consecutive entries share is shown once."""
    for (action, steps), group in groupby(entries, key=lambda entry: (entry.do, entry.steps)):
        yield from (Line(f"{entry.name} ({entry.kind}): {entry.means}") for entry in group)
        if action:
            yield Line(f"  what to do: {action}")
        yield from (Line(f"    {step}") for step in steps)


def _look_up(term: str, glossary: tuple[Entry, ...]) -> list[Entry]:
    """Return the entries for `term`.  Raises BadUsage, with suggestions, if there are none."""
    wanted = _normalized(term)
    if entries := [entry for entry in glossary if _normalized(entry.name) == wanted]:
        return entries
    spellings = {_normalized(entry.name): entry.name for entry in glossary}
    suggestions = [spellings[name] for name in difflib.get_close_matches(wanted, spellings, n=3)]
    hint = f": did you mean {' or '.join(suggestions)}?" if suggestions else ""
    raise BadUsage(f"{term!r:.80} is not a term of status, events or alerts{hint}")


def _normalized(term: str) -> str:
    return term.strip().lower().replace("-", "_").replace(" ", "_")


def _entries_for_status(status: Mapping[str, Any], glossary: tuple[Entry, ...]) -> list[Entry]:
    """Return explanations of the status: its phase, its reasons, and its findings (problems).

    Reasons and findings both have a code under the key "reason".  The glossary lists a reason under
    that code, but a finding under its name.
    """
    by_kind_and_name = {(entry.kind, entry.name): entry for entry in glossary}
    finding_name_by_code = {item["reason"]: item["name"] for item in status["findings"]}
    verdict = overruling_verdict(status)
    entries = [by_kind_and_name[("verdict", verdict) if verdict else ("phase", status["phase"])]]
    codes = {reason["reason"] for reason in status["reasons"]}
    other_findings = [item for item in status["findings"] if item["reason"] not in codes]
    for reason in (*status["reasons"], *other_findings):
        code = reason["reason"]
        finding_entry = by_kind_and_name.get(("finding", finding_name_by_code.get(code, "")))
        entry = finding_entry or by_kind_and_name.get(("reason", code))
        action_and_steps = (entry.do, entry.steps) if entry else ()
        entries.append(Entry("reason", code, reason["text"], *action_and_steps))
    return entries


@cache
def _all_entries() -> tuple[Entry, ...]:
    return tuple(_load_entries())


def _load_entries() -> Iterator[Entry]:
    """Yield an entry for each term in the statecharts, the advice and the alerting rules."""
    chart = definition.read("cluster")
    yield from (Entry("phase", name, meaning) for name, meaning in chart.states.items())
    advice = read_advice()
    yield from (Entry("verdict", name, meaning) for name, meaning in advice.verdicts.items())
    for finding in advice.findings:
        for name in finding.names:
            yield Entry(
                "finding", name, strip_markup(finding.meaning), *_parse_advice(finding.remedy)
            )
    for code in Code:
        message = advice.message(code, lambda label: label.upper().replace(" ", "_"))
        yield Entry("reason", str(code), message, *_parse_advice(advice.action(code)))
    member_states = definition.read("member").states
    yield from (
        Entry("state of a member", name, meaning) for name, meaning in member_states.items()
    )
    yield from (Entry("in the status", name, meaning) for name, meaning in advice.figures.items())
    yield from (Entry("event", name, meaning) for name, meaning in advice.events.items())
    yield from (Entry("event", name, meaning) for name, meaning in chart.events.items())
    steps = tuple(section("guide/operating.md#upgrade"))
    yield Entry("procedure", "upgrade", "a change to a newer etcd or etcd-mesos", steps=steps)
    yield from _alerts()


def _alerts() -> Iterator[Entry]:
    """Yield each alert with its runbook.  Several rules may have the same name."""
    summaries = defaultdict(list)
    for group in load(read("alerts.yaml"), "alerts.yaml")["groups"]:
        for rule in group["rules"]:
            if "record" in rule:
                continue  # a Prometheus recording rule, not an alert
            annotations = rule["annotations"]
            summary = annotations["summary"].removeprefix("{{ $labels.job }}: ")
            runbook_url = annotations["runbook_url"]
            summaries[rule["alert"], runbook_url].append(summary)
    for (name, runbook_url), texts in summaries.items():
        yield Entry("alert", name, "; or ".join(texts), steps=tuple(section(runbook_url)))


def _parse_advice(text: str) -> tuple[str, tuple[str, ...]]:
    """Return advice as (plain text, ()), or as ("", a manual section) if it only links to one."""
    if match := re.fullmatch(rf"See {LINK.pattern}", text):
        return "", tuple(section(match[2]))
    return strip_markup(text), ()
