"""Generates docs/reference/commands.md."""

from collections.abc import Iterable, Iterator

from etcdmesos.cli import ctl, local, scheduler_flags, sim
from etcdmesos.cli.ctl.definition import Command
from etcdmesos.flags import Flag

from . import markdown as md
from .flag_tables import FlagTables, help_as_markdown
from .programs import PROGRAMS

INTRODUCTION = """
# Commands

This page lists every program and its flags.  `make statecharts` generates it from the source.
A flag that several programs or commands share is described once, and the others link to its group.

[Configuration](configuration.md) explains how to set flags, and how to write a
[TIME, SIZE or MOMENT](configuration.md#values).  `-help` prints the flags in the terminal, and
`-version` prints the version.
"""
_ACCEPTS_SCHEDULER_FLAGS = f"It also accepts all flags of {md.link(scheduler_flags.PROGRAM)}"


def page() -> str:
    """Return the Markdown reference of all programs, with their commands and flags."""
    rows = [(md.link(name, f"`{name}`"), summary) for name, summary, _ in PROGRAMS]
    blocks = [INTRODUCTION, md.table(("program", "what it does"), rows)]
    tables = FlagTables()
    for name, summary, flags in PROGRAMS:
        required = "".join(f"  `-{flag.name}` is **required**." for flag in flags if flag.required)
        blocks += [f"## {name}", f"{summary[0].upper()}{summary[1:]}.{required}"]
        blocks += _flag_blocks(name, flags, tables)
        if name == ctl.PROGRAM:
            blocks += _ctl_command_blocks(tables)
        if name == local.PROGRAM:
            exceptions = md.code_list(f"-{flag}" for flag in local.EXCLUDED_FLAG_NAMES)
            blocks.append(md.paragraph(f"{_ACCEPTS_SCHEDULER_FLAGS} except {exceptions}."))
        if name == sim.PROGRAM:
            report = "[what that configuration survives](../guide/survival.md)"
            blocks.append(md.paragraph(f"{_ACCEPTS_SCHEDULER_FLAGS}, and then reports {report}."))
    return md.document(*blocks)


def _flag_blocks(heading: str, flags: Iterable[Flag], tables: FlagTables) -> Iterator[str]:
    """Yield tables of the flags that are new on the page, and links to the others."""
    visible = _visible(flags)
    links = tables.links(visible)
    yield tables.table(heading, (flag for flag in visible if not flag.group))
    if links:
        yield from ("Shared flags:", links)
    yield from tables.groups(visible)


def _ctl_command_blocks(tables: FlagTables) -> Iterator[str]:
    """Yield the Markdown blocks that list the commands of etcd-mesos-ctl and their flags."""
    yield "Every command accepts the flags above."
    yield ctl.EXIT_STATUSES
    for title, commands in ctl.COMMAND_GROUPS.items():
        yield f"### {title}"
        yield md.table(("command", "what it does"), map(_command_row, commands))
    yield from tables.groups(_visible(flag for c in ctl.COMMANDS for flag in c.own_flags()))
    for command in ctl.COMMANDS:
        if flags := command.own_flags():
            yield f"### {_heading(command)}"
            yield from _flag_blocks(_heading(command), flags, tables)
            if any(flag.hidden for flag in flags):
                yield f"{_ACCEPTS_SCHEDULER_FLAGS}."
            if command.name == "check":
                yield "For a proxy, it accepts all flags of [etcd-mesos-proxy](#etcd-mesos-proxy)."


def _command_row(command: Command) -> tuple[str, str]:
    usage = f"`{command.usage}`"
    linked = md.link(_heading(command), usage) if command.own_flags() else usage
    return linked, help_as_markdown(command.help)


def _heading(command: Command) -> str:
    return f"{ctl.PROGRAM} {command.name}"


def _visible(flags: Iterable[Flag]) -> list[Flag]:
    return [flag for flag in flags if not (flag.hidden or flag.without_effect)]
