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
from collections.abc import Iterable, Mapping
from datetime import UTC, datetime
from typing import Any

from attrs import frozen

from etcdmesos.cli.logs import complain, say
from etcdmesos.units import duration
from etcdmesos.untrusted_text import printable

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
