"""Prints a command's answer: lines for people, or a document for programs.

On a terminal, lines are coloured (unless NO_COLOR is set) and wrapped; elsewhere they are left as
they are, for programs such as grep.
"""

import json
import math
import re
import shlex
import shutil
import sys
import textwrap
from collections.abc import Iterable, Mapping
from datetime import UTC, datetime
from typing import Any, Self

from attrs import frozen
lazy import yaml

from etcdmesos.cli.logs import print_line, print_stderr
from etcdmesos.cli.settings import FlagValues
from etcdmesos.errors import BadUsage, EtcdMesosError
from etcdmesos.units import duration
from etcdmesos.untrusted_text import printable
lazy from etcdmesos.client.admin import Client

Values = FlagValues

CURSOR_HOME, ERASE_TO_LINE_END, ERASE_TO_SCREEN_END = "\x1b[H", "\x1b[K", "\x1b[J"


@frozen
class Line:
    """One line of human-readable output.  `colour` is a constant of `cli.logs`, or empty."""

    text: str = ""
    colour: str = ""
    no_wrap: bool = False
    """Whether to print the line without wrapping it, so that it can be copied and pasted."""


Lines = Iterable[Line]


class Output:
    """Prints to standard output in the format `form`: table, json or yaml.

    A document is printed at the end of the `with` block, together with the block's error.
    """

    def __init__(self, form: str, environment: Mapping[str, str]) -> None:
        self.form = form
        self.cluster_name = ""
        """The cluster that the command works on, once that is known."""
        self._names_cluster = False
        self._printed_name = ""
        self.is_terminal = sys.stdout.isatty()
        plain = environment.get("NO_COLOR") or environment.get("TERM") == "dumb"
        self._coloured = self.is_terminal and not plain
        self._document: Any = None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        failure = {"error": _error_json(error)} if isinstance(error, EtcdMesosError) else {}
        if isinstance(self._document, Mapping):
            print_document(self.form, {**self._document, **failure})
        elif self._document is not None:
            print_document(self.form, self._document)
        elif failure:
            self.show_stream_item(failure, [])

    @property
    def width(self) -> int | None:
        """Return the terminal's width in columns, or None if stdout is not a terminal."""
        return shutil.get_terminal_size().columns if self.is_terminal else None

    @property
    def can_redraw(self) -> bool:
        """Return whether new output can replace the old output on the screen."""
        return self.is_terminal and self.form == "table"

    def show(self, body: Any, lines: Lines) -> None:
        """Print `lines` if the format is table, and otherwise `body` as JSON or YAML."""
        if self.form == "table":
            self._print_lines(lines)
        else:
            self._document = body

    def name_cluster(self) -> None:
        """Begin the next output with the cluster's name, unless that was printed already.

        It gets its own line, because scripts parse the others.
        """
        self._names_cluster = True

    def show_result(self, body: Mapping[str, Any], lines: Lines) -> None:
        """Show the result of an operation or a dry run, with the cluster's name."""
        self.name_cluster()
        name = {"cluster_name": self.cluster_name} if self.cluster_name else {}
        self.show({**name, **body}, lines)

    def show_stream_item(self, body: Any, lines: Lines) -> None:
        """Print one item of a stream: a line of JSON, a YAML document after `---`, or `lines`."""
        if self.form == "json":
            print(json.dumps(body), flush=True)
        elif self.form == "yaml":
            print("---")
            print_document(self.form, body)
        elif lines:
            self._print_lines(lines)

    def note(self, text: str, *, no_wrap: bool = False) -> None:
        """Print a message that is not part of the result.  With JSON or YAML, it goes to stderr."""
        if self.form == "table":
            self._print_lines([Line(text, no_wrap=no_wrap)])
        else:
            print_stderr(text)

    def redraw(self, lines: Lines) -> None:
        """Replace the content of the terminal by `lines`."""
        width, rows_left = shutil.get_terminal_size()
        print(CURSOR_HOME, end="")
        for line in self._wrap_lines(lines):
            rows = max(1, math.ceil(len(line.text) / width))
            if (rows_left := rows_left - rows) < 1:
                break
            print(end=ERASE_TO_LINE_END if rows == 1 else ERASE_TO_SCREEN_END)
            self._print_line(line)
        print(end=ERASE_TO_SCREEN_END, flush=True)

    def _print_lines(self, lines: Lines) -> None:
        if self._names_cluster and self._printed_name != self.cluster_name:
            self._printed_name = self.cluster_name
            self._print_line(Line(f"cluster {self.cluster_name}:"))
        for line in self._wrap_lines(lines):
            self._print_line(line)

    def _print_line(self, line: Line) -> None:
        print_line(line.text, line.colour if self._coloured else "")

    def _wrap_lines(self, lines: Lines) -> list[Line]:
        """Return `lines` wrapped to the terminal's width, or unchanged without a terminal."""
        width = self.width
        if width is None:
            return list(lines)
        return [Line(part, line.colour) for line in lines for part in wrap_line(line, width)]


def _error_json(error: EtcdMesosError) -> dict[str, Any]:
    """Describe an error for scripts.  Its code is the name of its class in the Python library."""
    code = re.sub(r"(?<=.)(?=[A-Z])", "_", type(error).__name__).lower()
    code = "failed" if type(error) is EtcdMesosError else code
    return {
        "code": code,
        "text": str(error),
        "exit_status": 2 if isinstance(error, BadUsage) else 1,
    }


def wrap_line(line: Line, width: int) -> list[str]:
    """Return the printable text of `line`, wrapped to `width` unless it is marked `no_wrap`."""
    text = printable(line.text)
    if line.no_wrap:
        return [text]
    return textwrap.wrap(text, width, subsequent_indent="  ", break_on_hyphens=False) or [""]


def now_of(client: Client) -> datetime:
    """Return the time on the scheduler's clock, from which all ages are measured."""
    return datetime.fromtimestamp(client.connection.now(), UTC)


def age(since: str, now: datetime | None = None) -> str:
    """Return the time since an ISO 8601 timestamp, such as 45s, 1h30m or 3d."""
    return duration(((now or datetime.now(UTC)) - datetime.fromisoformat(since)).total_seconds())


def multiline_command(command: str) -> list[str]:
    """Split a shell command into one line per option, continued with backslashes."""
    program, *options = (shlex.quote(argument) for argument in shlex.split(command))
    *continued, last = (program, *(f"  {option}" for option in options))
    return [*(f"{line} \\" for line in continued), last]


def print_document(form: str, body: Any) -> None:
    """Print `body` as indented JSON or YAML.

    The text is escaped to ASCII, so that no control characters reach the terminal.
    """
    if form == "json":
        print(json.dumps(body, indent=2), flush=True)
    else:
        text = yaml.safe_dump(body, sort_keys=False, width=100)
        print(text, end="", flush=True)
