"""Generates docs/reference/codes.md from cluster/reason.py and advice.yaml."""

import inspect
import posixpath
import re
from collections import defaultdict
from collections.abc import Iterator, Sequence

from etcdmesos.cluster.reason import Code
from etcdmesos.cluster.status.advice import Advice, read_advice

from . import markdown as md

INTRODUCTION = """
# Findings and reasons

A **finding** is a kind of problem.  A **reason** is one message of the status: what exactly is
wrong, or what the scheduler is doing or waiting for.  Their codes appear under `findings` and
`reasons` in `/v1/status`.  The codes never change, but the messages may.

`etcd-mesos-ctl explain CODE` prints the whole message and the advice for any code.  For an alert,
start at its [runbook](../guide/runbooks.md).  `make statecharts` generates this page.

Each topic has a table of the reasons that have their own advice.  The other reasons are listed by
code.  They belong to a finding, or their messages report progress or say what to do.
"""
PLACEHOLDERS = """
## Placeholders

A placeholder is in italics here, and in capitals in `explain`.  The JSON of a reason has its value
under `about`.  The key is the placeholder's name, with these exceptions:
"""
_LONG_END = re.compile(r"(?<=.{30})[:;] .{40,}")
"""The second half of a long message.  It is usually the remedy, which the next cell has too."""


def page() -> str:
    """Return the Markdown reference of the problems and reason codes that the status reports."""
    advice = read_advice()
    topics = _codes_by_topic()
    findings = (
        (md.code_list(finding.names), _relink(finding.meaning), _relink(finding.remedy))
        for finding in advice.findings
    )
    keys = sorted(
        (f"*{label}*", f"`{key.rpartition('.')[2]}`") for key, label in advice.placeholders.items()
    )
    return md.document(
        INTRODUCTION,
        "## Findings",
        md.table(("finding", "meaning", "what to do"), findings),
        *(
            block
            for title, codes in topics.items()
            for block in _topic_section(title, codes, advice)
        ),
        PLACEHOLDERS,
        md.table(("placeholder", "key"), dict.fromkeys(keys)),
    )


def _codes_by_topic() -> dict[str, list[Code]]:
    """Group the members of `Code` by the heading comments in that enum's source."""
    _, *parts = re.split(r"\n\n    # (.+)", inspect.getsource(Code))
    return {
        title: [Code[name] for name in re.findall(r"^    (\w+) = ", source, re.MULTILINE)]
        for title, source in zip(parts[::2], parts[1::2], strict=True)
    }


def _topic_section(title: str, codes: Sequence[Code], advice: Advice) -> Iterator[str]:
    """Yield one section.  Reasons with the same advice share a row."""
    by_action = defaultdict(list)
    by_finding = defaultdict(list)
    for code in codes:
        if finding := advice.finding_of(code):
            by_finding[finding.names].append(code)
        else:
            by_action[_relink(advice.action(code))].append(code)
    others = by_action.pop("", [])
    rows = [(_messages(group, advice), action) for action, group in by_action.items()]
    yield f"## {title}"
    yield md.table(("reason", "what to do"), rows)
    yield "\n".join(
        f"- {md.code_list(map(str, group))}: see {md.link('Findings', md.code_list(names))}"
        for names, group in by_finding.items()
    )
    if others:
        yield md.paragraph(f"Without advice: {md.code_list(map(str, others))}.")


def _messages(codes: Sequence[Code], advice: Advice) -> str:
    texts = {code: advice.message(code, "*{}*".format, optional_parts=False) for code in codes}
    return " <br> ".join(f"`{code}`: {_LONG_END.sub(' …', text)}" for code, text in texts.items())


def _relink(text: str) -> str:
    """Make links that are relative to docs/ relative to this page."""
    return re.sub(r"(?<=\]\()[^):]+(?=\))", lambda m: posixpath.relpath(m[0], "reference"), text)
