"""Formats flags as tables in which no row appears twice."""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence

from etcdmesos.cli import ctl
from etcdmesos.cli.flags import default_text as default_of
from etcdmesos.cli.flags import value_placeholder
from etcdmesos.flags import Flag, boolean

from . import markdown as md

_ACTIONS = "|".join(
    re.escape(f"{command.name} {action}")
    for command in ctl.COMMANDS
    if command.positionals == ("action",)
    for action in command.first_argument_choices()
)
_LITERAL = re.compile(
    rf"""(?<![\w`])                    # a whole word
    (?: (?:export\ )?\w+=\$\(.*?\)  # a shell command
      | etcd-mesos-ctl\ (?:{_ACTIONS}|[\w-]+)
      | --?[a-zA-Z][\w-]*(?:=\w+)?    # a flag
      | \w[\w()]*://[^\s;]*[\w/]      # an address
      | \S*[*<_]\S*[\w*>]            # a pattern, a placeholder, a variable
    )""",
    re.VERBOSE,
)


class FlagTables:
    """Describes a flag where it first appears on the page, and links to it afterwards.

    Two flags are the same if their rows are equal.
    """

    def __init__(self) -> None:
        self._headings: dict[tuple[str, ...], str] = {}
        """The heading above each row that has been written."""

    def table(self, heading: str, flags: Iterable[Flag]) -> str:
        """Return a table of the flags that are not described yet, to go below `heading`."""
        new = {row: heading for row in map(_row, flags) if row not in self._headings}
        self._headings |= new
        return md.table(("flag", "default", "description"), new)

    def groups(self, flags: Sequence[Flag]) -> Iterator[str]:
        """Yield a heading and a table for each group with flags that are not described yet."""
        for title in dict.fromkeys(flag.group for flag in flags if flag.group):
            if table := self.table(title, (flag for flag in flags if flag.group == title)):
                yield from (f"### {title}", table)

    def links(self, flags: Iterable[Flag]) -> str:
        """Return a list that links to the flags that are described already."""
        names = defaultdict(list)
        for flag in flags:
            if heading := self._headings.get(_row(flag)):
                names[heading].append(f"-{flag.name}")
        return "\n".join(f"- {md.link(title)}: {md.code_list(names[title])}" for title in names)


def help_as_markdown(text: str) -> str:
    """Mark flags, addresses and patterns as code, so that Markdown does not change them."""
    return _LITERAL.sub(r"`\g<0>`", text)


def _row(flag: Flag) -> tuple[str, ...]:
    """Return the flag's cells: its usage, default and description."""
    usage = f"-{flag.short}, -{flag.name}" if flag.short else f"-{flag.name}"
    description = help_as_markdown(flag.help + ("; can be repeated" if flag.repeatable else ""))
    if flag.kind is boolean and not (flag.default or flag.unset):
        return f"`{usage}`", "", description
    default = default_of(flag)
    default = help_as_markdown(default) if flag.unset or not default else f"`{default}`"
    return f"`{usage}={value_placeholder(flag)}`", default, description
