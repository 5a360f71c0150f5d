"""Generates the reference of the stories' directives in README.md from their docstrings.

A directive's docstring has the form "`SYNTAX`: What it does."  It may end with a list of options,
each of the form "- `OPTION`: What it means."
"""

import inspect
import re
from collections.abc import Callable, Iterable
from pathlib import Path

from attrs import frozen

from tests.cluster.stage import Stage
from tests.cluster.stage_agents import AgentDirectives
from tests.cluster.stage_backups import BackupDirectives
from tests.cluster.stage_closing import ClosingDirectives
from tests.cluster.stage_defrag import DefragDirectives
from tests.cluster.stage_log import LogDirectives
from tests.cluster.stage_moving import MovingDirectives
from tests.cluster.stage_restores import RestoreDirectives

README = Path(__file__).with_name("README.md")
MARKER = "<!-- The rest of this page is generated.  Edit the docstrings in stage*.py. -->"
HEADINGS = {
    Stage: "Scheduler, Mesos, etcd and operator",
    AgentDirectives: "Operations on reservations",
    BackupDirectives: "Backups",
    RestoreDirectives: "Restores",
    LogDirectives: "The change log in a reseed",
    ClosingDirectives: "Closing and reopening",
    DefragDirectives: "Defragmentation",
    MovingDirectives: "Adoption and move-out",
}
"""The heading for the directives of `Stage`, and of each of its mixins."""


@frozen
class Directive:
    """The documentation of one directive."""

    syntax: str
    description: str
    options: dict[str, str]
    """The meaning of each option, by its syntax."""

    @property
    def name(self) -> str:
        return self.syntax.split()[0]


def parse_docstring(method: Callable[..., None]) -> Directive:
    """Return the documentation of the directive that `method` implements."""
    entries = []
    for entry in (inspect.getdoc(method) or "").split("\n- "):
        match = re.fullmatch(r"`([^`]+)`: (.+)", " ".join(entry.split()))
        if match is None:
            raise ValueError(f"{method.__name__}: expected '`SYNTAX`: Text.', got {entry!r}")
        entries.append((match[1], match[2]))
    (syntax, description), *options = entries
    return Directive(syntax, description, dict(options))


def directives_of(owner: type) -> list[Directive]:
    """Return the directives that the class `owner` defines itself, sorted by name."""
    methods = [method for name, method in vars(owner).items() if name.startswith("do_")]
    if owner is Stage:
        methods.append(Stage._send_task_updates)
    return sorted(map(parse_docstring, methods), key=lambda directive: directive.name)


def with_current_reference(readme: str) -> str:
    """Return the text `readme` with a newly generated reference after MARKER."""
    sections = [readme[: readme.index(MARKER)] + MARKER, "## Directives"]
    with_options = []
    for owner, heading in HEADINGS.items():
        directives = directives_of(owner)
        rows = [(directive.syntax, _description_with_link(directive)) for directive in directives]
        sections += [f"### {heading}", _table("directive", "what it does", rows)]
        with_options += [directive for directive in directives if directive.options]
    sections.append("## Options")
    for directive in with_options:
        table = _table("option", "meaning", directive.options.items())
        sections += [f"### Options of `{directive.name}`", table]
    return "\n\n".join(sections) + "\n"


def _description_with_link(directive: Directive) -> str:
    if not directive.options:
        return directive.description
    return f"{directive.description} See its [options](#options-of-{directive.name.lower()})."


def _table(left_heading: str, right_heading: str, rows: Iterable[tuple[str, str]]) -> str:
    lines = [f"| {left_heading} | {right_heading} |", "|---|---|"]
    for syntax, text in rows:
        cells = (cell.replace("|", r"\|") for cell in (f"`{syntax}`", text))
        lines.append(f"| {' | '.join(cells)} |")
    return "\n".join(lines)
