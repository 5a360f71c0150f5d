"""Prints a command's answer: lines for people, or a document for programs.

On a terminal, lines are coloured (unless NO_COLOR is set) and wrapped; elsewhere they are left as
they are, for programs such as grep.
"""

from __future__ import annotations

import json
import math
import shlex
import shutil
import sys
import textwrap
from collections.abc import Iterable, Mapping, Sequence
from datetime import UTC, datetime
from typing import Any

from attrs import frozen

from etcdmesos.cli.logs import complain, say
from etcdmesos.units import duration
from etcdmesos.untrusted_text import printable, truncate_text

Values = Mapping[str, Any]

HOME, REST_OF_LINE, REST = "\x1b[H", "\x1b[K", "\x1b[J"


@frozen
class Line:
    """One line for people; `colour` of `cli.logs`."""

    text: str = ""
    colour: str = ""
    whole: bool = False
    """Whether only the terminal itself may break it, so that it can be copied and pasted."""


Lines = Iterable[Line]


class Output:
    """Standard output, in the given `form`."""

    def __init__(self, form: str, environment: Mapping[str, str]) -> None:
        self.form = form
        self.is_terminal = sys.stdout.isatty()
        plain = environment.get("NO_COLOR") or environment.get("TERM") == "dumb"
        self._coloured = self.is_terminal and not plain

    @property
    def width(self) -> int | None:
        """Columns of the terminal; None where there is none."""
        return shutil.get_terminal_size().columns if self.is_terminal else None

    @property
    def redraws(self) -> bool:
        """Whether a new state can replace the old one on the screen."""
        return self.is_terminal and self.form == "table"

    def show(self, body: Any, lines: Lines) -> None:
        """Print `body` as a document, or else the lines."""
        if self.form == "table":
            self._print(lines)
        else:
            say_document(self.form, body)

    def follow(self, body: Any, lines: Lines) -> None:
        """The same for one item of a stream: JSON in one line each, YAML with `---` between."""
        if self.form == "json":
            print(json.dumps(body), flush=True)
        elif self.form == "yaml":
            print("---")
            say_document(self.form, body)
        else:
            self._print(lines)

    def note(self, text: str, *, whole: bool = False) -> None:
        """Print something beside the answer; `whole` as in Line."""
        if self.form == "table":
            self._print([Line(text, whole=whole)])
        else:
            complain(text)

    def redraw(self, lines: Lines) -> None:
        """Replace the content of the terminal by `lines`."""
        width, left = shutil.get_terminal_size()
        print(HOME, end="")
        for line in self._broken(lines):
            rows = max(1, math.ceil(len(line.text) / width))
            if (left := left - rows) < 1:
                break
            print(end=REST_OF_LINE if rows == 1 else REST)
            self._say(line)
        print(end=REST, flush=True)

    def _print(self, lines: Lines) -> None:
        for line in self._broken(lines):
            self._say(line)

    def _say(self, line: Line) -> None:
        say(line.text, line.colour if self._coloured else "")

    def _broken(self, lines: Lines) -> list[Line]:
        """`lines`, none longer than the terminal is wide but those that stay whole."""
        width = self.width
        if width is None:
            return list(lines)
        return [Line(part, line.colour) for line in lines for part in wrapped(line, width)]


def wrapped(line: Line, width: int) -> list[str]:
    """The rows that `line` takes on a terminal."""
    text = printable(line.text)
    if line.whole:
        return [text]
    return textwrap.wrap(text, width, subsequent_indent="  ", break_on_hyphens=False) or [""]


def age(since: str, now: datetime | None = None) -> str:
    """The time since an ISO 8601 timestamp, as in 45s, 1h30m or 3d."""
    return duration(((now or datetime.now(UTC)) - datetime.fromisoformat(since)).total_seconds())


def for_pasting(command: str) -> list[str]:
    """`command` with one option a line, for a terminal."""
    program, *options = (shlex.quote(word) for word in shlex.split(command))
    *begun, last = (program, *(f"  {option}" for option in options))
    return [*(f"{line} \\" for line in begun), last]


def say_document(form: str, body: Any) -> None:
    """`body` as JSON or YAML over several lines; only in ASCII, so no control characters reach the
    terminal."""
    if form == "json":
        print(json.dumps(body, indent=2), flush=True)
    else:
        import yaml  # slow to import, and rarely needed

        text = yaml.safe_dump(body, sort_keys=False, width=100)
        print(text, end="", flush=True)


# Rows of named fields as a table in aligned columns

GAP = "   "
NARROWEST = 8
"""Characters that stay of a cell that is cut."""
MAY_BE_CUT = frozenset({"HOST", "WHY"})
"""Heads of columns.  Names and addresses in the others are copied into commands."""


def table(
    rows: Sequence[Mapping[str, Any]], columns: Mapping[str, str], width: int | None = None
) -> str:
    """One line for the heads, one for each of `rows`; `columns` are heads and the fields below.

    Columns are cut if that makes the lines fit into `width`.
    """
    lines = [list(columns), *([_cell(row.get(f)) for f in columns.values()] for row in rows)]
    cells = list(zip(*lines, strict=True))
    widths = [max(map(len, column)) for column in cells]
    if width is not None:
        widths = _narrowed(widths, map(_least, cells), width - len(GAP) * (len(widths) - 1))
    return "\n".join(
        GAP.join(
            truncate_text(cell, n).ljust(n) for cell, n in zip(line, widths, strict=True)
        ).rstrip()
        for line in lines
    )


def _narrowed(widths: list[int], least: Iterable[int], most: int) -> list[int]:
    """`widths` with a sum of `most`, the widest column cut first; as they are if `least` is more:
    lines that are broken all the same need not lack anything."""
    widths, least = list(widths), list(least)
    if sum(least) > most:
        return widths
    while sum(widths) > most:
        _, widest = max((n, i) for i, n in enumerate(widths) if n > least[i])
        widths[widest] -= 1
    return widths


def _least(column: Sequence[str]) -> int:
    """How wide a column has to be: different cells still differ when they are cut."""
    full = max(map(len, column))
    if column[0] not in MAY_BE_CUT:
        return full
    different = len(set(column))
    return next(
        (
            n
            for n in range(NARROWEST, full)
            if len({truncate_text(one, n) for one in column}) == different
        ),
        full,
    )


def _cell(value: Any) -> str:
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, list):
        value = ", ".join(map(str, value))
    return "-" if value in ("", None) else printable(" ".join(str(value).split()))
