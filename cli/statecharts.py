"""Writes what is made from the source: `statecharts/*.md`, and pages and tables of docs/.

In another project it only draws the charts in `statecharts/`, as `python -m etcdmesos.statemachine`
does with any.
"""

from __future__ import annotations

import pkgutil
import re
import sys
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import dropwhile, groupby
from pathlib import Path
from typing import Any

from etcdmesos.adapters.admin.operations import OPERATIONS
from etcdmesos.change_log import controller as follower
from etcdmesos.cli import ctl, executor, local, scheduler_flags, sim
from etcdmesos.cli import proxy as proxy_program
from etcdmesos.cli.flags import ENVIRONMENT_PREFIX, Flag, boolean, wanted
from etcdmesos.cli.flags import default as default_of
from etcdmesos.cluster import controller as cluster
from etcdmesos.cluster.decisions import MEMBER, Machine
from etcdmesos.cluster.migration.decisions import MOVE
from etcdmesos.cluster.reason import Code, pattern
from etcdmesos.cluster.reseed.decisions import RESEED
from etcdmesos.cluster.restore.decisions import RESTORE
from etcdmesos.errors import EtcdMesosError
from etcdmesos.executor import controller as executor_core
from etcdmesos.proxy import controller as proxy
from etcdmesos.simulation import oracles
from etcdmesos.simulation.invariants import Invariant
from etcdmesos.statemachine.definition import Definition, parse
from etcdmesos.statemachine.picture import markdown
from etcdmesos.statemachine.strict_yaml import load

# Tables that are made from the source, within pages of docs/ that people write.


DOCS = Path("docs")

Row = tuple[str, ...]


def pages_with_tables() -> dict[Path, str]:
    """Each page as it should be, by its path in the project's folder.  Raises EtcdMesosError."""
    made = {
        "reference/codes.md": (("finding or reason", "means", "what to do"), _codes()),
        "reference/http-api.md": (
            ("operation", "what it does", "parameters", "dry run"),
            _operations(),
        ),
    }
    return {DOCS / name: _filled(DOCS / name, *table) for name, table in made.items()}


def _filled(path: Path, head: Row, rows: Iterable[Row]) -> str:
    """The page with `rows` below its line `head`, in place of those that are there."""
    lines = path.read_text(encoding="utf-8").split("\n")
    if (first := _line(head)) not in lines:
        raise EtcdMesosError(f"{path}: lacks the line {first}")
    start = lines.index(first)
    rest = dropwhile(lambda line: line.startswith("|"), lines[start:])
    return "\n".join([*lines[:start], first, "|---" * len(head) + "|", *map(_line, rows), *rest])


def _line(cells: Row) -> str:
    return "|" + "".join(f" {cell} |" if cell else " |" for cell in cells)


def _codes() -> Iterator[Row]:
    """What status can say: first what has a remedy."""
    advice = load((pkgutil.get_data("etcdmesos.cluster.status", "advice.yaml") or b"").decode(), "")
    told = set()
    for names, about in advice["findings"].items():
        told |= {*names.split(", ")}
        yield _marked(names), *(about[key].replace("](", "](../") for key in ("means", "do"))
    remedies = {name: do for names, do in advice["reasons"].items() for name in names.split(", ")}
    codes = {str(code): pattern(code, "*{}*".format) for code in Code}
    for name in (*remedies, *(code for code in codes if code not in remedies)):
        if name not in told:
            yield _marked(name), codes[name], remedies.get(name, "").replace("](", "](../")


def _marked(names: str) -> str:
    return ", ".join(f"`{name}`" for name in names.split(", "))


def _operations() -> Iterator[Row]:
    for one in OPERATIONS:
        told = ".  ".join(f"`{name}`: {about}" for name, about in one.about.items())
        yield f"`{one.name}`", one.summary, told, "yes" if one.dry_run else ""


# docs/reference/commands.md: every command with its flags, made from the parsers.


HEAD = f"""\
# Commands

This page lists every program and its flags.  `make statecharts` generates it from the source.

- `-NAME=VALUE`, `--NAME=VALUE` and `--NAME VALUE` are equivalent.  A boolean flag needs no value:
  `-auto-defrag`.
- You can set any flag in the environment: `{ENVIRONMENT_PREFIX}CLUSTER_NAME=mycluster` means
  `-cluster-name=mycluster`.  The command line takes precedence, and a
  [configuration file](configuration.md) comes last.
- A TIME is `30s`, `1h30m`, `7d` or `1y`.  A plain number means seconds, or minutes for `-minutes`.
- A SIZE is `256MB` or `1GiB`, where 1 KB has 1024 bytes, as in Mesos.  A plain number means MiB.
- `-help` prints the flags in the terminal, and `-version` prints the version.

| program | what it does |
|---|---|
"""

PROGRAMS: tuple[tuple[str, str, Sequence[Flag]], ...] = (
    (scheduler_flags.PROGRAM, "runs one etcd cluster on Mesos, and repairs it after failures",
     scheduler_flags.FLAGS),
    (ctl.PROGRAM, "shows a cluster's state, and controls its scheduler", ctl.FLAGS),
    (proxy_program.PROGRAM, "gives applications one fixed address for the cluster",
     proxy_program.FLAGS),
    (local.PROGRAM, "runs Mesos and an etcd cluster on this machine for testing",
     local.OWN_FLAGS),
    (sim.PROGRAM, "tests the scheduler and executors with simulated failures", sim.FLAGS),
    (executor.PROGRAM, "runs one member (only Mesos agents start this program)", executor.FLAGS),
)  # fmt: skip
"""Name, description and flags."""

BAR = r"\|"
"""How a Markdown table contains a bar."""
_ACTIONS = "|".join(
    re.escape(f"{command.name} {action}")
    for command in ctl.COMMANDS
    if command.words == ("action",)
    for action in command.first_words()
)
LITERAL = re.compile(
    rf"""(?<![\w`])                    # a whole word
    (?: (?:export\ )?\w+=\$\(.*?\)  # what a shell is to do
      | etcd-mesos-ctl\ (?:{_ACTIONS}|[\w-]+)
      | --?[a-zA-Z][\w-]*(?:=\w+)?    # a flag
      | [\w()]+://[^\s;]*[\w/]       # an address
      | \S*[*<_]\S*[\w*>]            # a pattern, a placeholder, a variable
    )""",
    re.VERBOSE,
)


def page() -> str:
    """The whole page."""
    lines = [f"| [`{name}`](#{name}) | {about} |" for name, about, _ in PROGRAMS]
    for name, about, flags in PROGRAMS:
        lines += ["", f"## {name}", "", f"{about[0].upper()}{about[1:]}."]
        lines += _groups(flags)
        if name == ctl.PROGRAM:
            lines += _commands()
        if name == local.PROGRAM:
            left_out = ", ".join(f"`-{flag}`" for flag in local.NOT_PASSED_ON)
            link = f"[`{scheduler_flags.PROGRAM}`](#{scheduler_flags.PROGRAM})"
            lines += ["", f"It also accepts all flags of {link} except {left_out}."]
    return HEAD + "\n".join([*lines, ""])


def flag_names() -> str:
    """`cli/flag_names.py`: what every program knows of the flags of all others."""
    of_commands = (command.own_flags() for command in ctl.COMMANDS)
    groups = (*(flags for _, _, flags in PROGRAMS), *of_commands)
    names = {flag.name for flags in groups for flag in flags if not flag.without_effect}
    # The token itself may stand in the environment, and nowhere else.
    lines = [f'    "{name}",' for name in sorted({*names, "token"})]
    head = [
        '"""Made from the flags of all programs by `make statecharts`."""',
        "",
        "from __future__ import annotations",
        "",
        "OF_ANY_PROGRAM = (",
    ]
    about = '"""One file of variables may be meant for several programs."""'
    return "\n".join([*head, *lines, ")", about, ""])


def _groups(flags: Iterable[Flag]) -> list[str]:
    """A table for each heading of -help."""
    lines = []
    shown = [flag for flag in flags if not flag.without_effect]
    for title, members in groupby(shown, key=lambda flag: flag.group):
        lines += ["", f"### {title}"] if title else []
        lines += _table(members)
    return lines


def _commands() -> list[str]:
    lines = []
    for task, commands in ctl.TASKS.items():
        lines += ["", f"### {task}", "", "| command | what it does |", "|---|---|"]
        lines += [f"| {_code(c.usage)} | {_text(c.help)} |" for c in commands]
    lines += ["", " ".join(ctl.EXIT_STATUSES.split())]
    for command in ctl.COMMANDS:
        if own := [flag for flag in command.own_flags() if not flag.hidden]:
            lines += ["", f"### {ctl.PROGRAM} {command.name}", *_table(own)]
    return lines


def _table(flags: Iterable[Flag]) -> list[str]:
    return ["", "| flag | default | description |", "|---|---|---|", *map(_row, flags)]


def _row(flag: Flag) -> str:
    short = f"-{flag.short}, " if flag.short else ""
    again = "; can be repeated" if flag.repeatable else ""
    written, default = f"{short}-{flag.name}", default_of(flag)
    if flag.kind is boolean and not flag.default:
        default = ""
    else:
        written += f"={wanted(flag)}"
    shown = _text(default) if flag.unset or not default else _code(default)
    shown = "**required**" if flag.required else shown
    return f"| {_code(written)} | {shown} | {_text(flag.help + again)} |"


def _code(said: str) -> str:
    return f"`{said.replace('|', BAR)}`"


def _text(said: str) -> str:
    """`said`, with flags, addresses and patterns as code: Markdown would change them."""
    return LITERAL.sub(lambda found: _code(found[0]), said)


FOLDER = Path("statecharts")
INVARIANTS = Path("docs", "internals/invariants.md")
COMMANDS = Path("docs", "reference/commands.md")
FLAG_NAMES = Path("cli", "flag_names.py")

MACHINES: tuple[Machine[Any], ...] = (MEMBER, MOVE, RESEED, RESTORE)
WORDS: Mapping[str, Mapping[str, Callable[..., Any]]] = {
    **{
        one.chart.definition.name: {**one.chart.conditions, **one.chart.actions}
        for one in (
            cluster.Controller(),
            executor_core.Controller(),
            proxy.Controller(),
            follower.controller(),
        )
    },
    **{one.name: {**one.conditions, **one.actions} for one in MACHINES},
}
"""By chart of ours: what the names of its conditions and actions mean."""


def main() -> None:
    """Run in the project's folder.  Exit status 1 when a check fails or a source is bad."""
    try:
        pages = {path.with_suffix(".md"): _of_chart(path) for path in sorted(FOLDER.glob("*.yaml"))}
        if Path("cli", "statecharts.py").resolve() == Path(__file__).resolve():
            pages |= pages_with_tables()
            pages |= {INVARIANTS: _invariants(), COMMANDS: page(), FLAG_NAMES: flag_names()}
    except EtcdMesosError as error:
        sys.exit(str(error))
    if stale := [path for path, text in pages.items() if not _fresh(path, text)]:
        sys.exit("\n".join(f"{path} is out of date: run make statecharts" for path in stale))


def _fresh(path: Path, text: str) -> bool:
    if "--check" in sys.argv[1:]:
        return path.is_file() and path.read_text(encoding="utf-8") == text
    path.write_text(text, encoding="utf-8")
    return True


def _of_chart(path: Path) -> str:
    definition = parse(path.read_text(encoding="utf-8"), str(path))
    return "\n".join([markdown(definition), *_files(definition)])


def _files(definition: Definition) -> Iterator[str]:
    """Where the conditions and actions of a chart of ours are."""
    named = {name for row in definition.transitions for name in (*row.conditions, *row.before)}
    files = defaultdict(list)
    for name, word in WORDS.get(definition.name, {}).items():
        if name in named:
            files[f"{word.__module__.replace('.', '/')}.py"].append(f"`{name}`")
    if files:
        yield from ("## Source files", "", "| file | conditions and actions |", "|---|---|")
        for file, names in sorted(files.items()):
            yield f"| [{file.removeprefix('etcdmesos/')}](../{file}) | {', '.join(names)} |"
        yield ""


def _invariants() -> str:
    """Every invariant by its number, with the oracles of the simulation that check it."""
    lines = [
        "# Invariants",
        "",
        "These rules hold under any failure.  `etcdmesos/cluster/invariants/` checks each step of",
        "the scheduler before its commands are sent.",
        "The [simulation](../library/simulation.md) checks whole",
        "runs with the oracles listed here.  A label in parentheses is the invariant's identifier",
        "in programs (`Invariant.number`), where that differs from its number on this page.",
        "",
        "`make statecharts` generates this page from `etcdmesos/simulation/invariants.py`.",
        "",
        "| number | invariant | oracles |",
        "|---|---|---|",
    ]
    for invariant in Invariant:
        names = ", ".join(f"`{o.name}`" for o in oracles.registered() if o.invariant is invariant)
        label = "" if invariant.number == str(invariant.position) else f" ({invariant.number})"
        lines.append(f"| {invariant.position}{label} | {invariant.quote} | {names} |")
    return "\n".join([*lines, ""])


if __name__ == "__main__":
    main()
