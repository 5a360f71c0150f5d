"""Remembers how and where each flag was set, so that errors and warnings can name the place."""

import os
import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any

from attrs import field, frozen

from etcdmesos.errors import BadUsage

_FLAG = re.compile(r"(?<![\w/-])-([a-z][\w-]*)")
_LOGIN = re.compile(r"(?<=://)(?!\[)\S*@|(?<=['=])[\w.-]+:[^\s/,]+@")
"""The user and password of a URL.  A bracket starts the description of a URL's syntax."""
_STRAY_SYNTAX = {
    r"(^|\s)#|#\s": "the comment after # is part of the value: put comments on their own lines",
    r"""^["'\u2018-\u201e]|^[^"']*["']$""": "a quotation mark is part of the value: remove it",
    r"\$\{\w+\}|(^|/)\$[A-Z_]+": "a $VARIABLE in the value was not expanded: write its value",
}


@frozen
class Setting:
    """The unparsed text of one flag."""

    name: str
    """The flag with its dash, the variable, or the key in `file`."""
    texts: tuple[str, ...] = field(repr=False)
    file: str = ""
    line: int = 0
    value_lines: tuple[int, ...] = ()
    """The line of each of `texts`."""

    @property
    def text(self) -> str:
        return " ".join(self.texts).strip()

    @property
    def shell_syntax_hint(self) -> str:
        """Describe shell syntax that stayed in the value, as it does in an EnvironmentFile.

        Returns "" if there is none.
        """
        causes = (
            cause for pattern, cause in _STRAY_SYNTAX.items() if re.search(pattern, self.text)
        )
        return next(causes, "")

    def with_syntax_hint(self, error: str) -> str:
        """Append a hint about stray shell syntax in the value, if any, unless `error` has it."""
        return error if self.shell_syntax_hint in error else f"{error}; {self.shell_syntax_hint}"

    def file_and_line(self, text: str | None = None) -> str:
        """Return FILE:LINE of the value `text`, or by default of the key."""
        lines = dict(zip(self.texts, self.value_lines, strict=False))
        return f"{self.file}:{lines.get(text or '', self.line)}"

    def origin(self, text: str | None = None) -> str:
        """Return the prefix for a message about the setting: its name, after FILE:LINE if any."""
        return f"{self.file_and_line(text)}: {self.name}" if self.file else self.name


class FlagValues(dict[str, Any]):
    """The parsed values by their keys.  `settings` has the flags that were set, by their names."""

    def __init__(self, values: Mapping[str, Any], settings: Mapping[str, Setting]) -> None:
        super().__init__(values)
        self.settings = settings
        self.from_file = {name: setting for name, setting in settings.items() if setting.file}
        self.ignored: list[str] = []
        """A warning for each argument that the parser has dropped."""

    def on_command_line(self, flag: str) -> bool:
        """Return whether the command line gave `flag` a value, and not a variable or the file."""
        setting = self.settings.get(flag)
        return setting is not None and setting.name == f"-{flag}" and bool(setting.text)

    def with_location(self, message: str) -> str:
        """Add the file, the line and the likely cause to a message that names a flag or a path.

        The message is about the first flag that it names.  The variable or FILE:LINE that sets it
        becomes a prefix.  If the file only sets a later flag, FILE:LINE follows as a remark.
        """
        names = self._flags_mentioned(message)
        if not names:
            return message
        main_flag = names[0]
        # A shared file also has keys that this command does not read, and those cause no error.
        used = {name: s for name, s in self.settings.items() if name.replace("-", "_") in self}
        if main := used.get(main_flag):
            message = main.with_syntax_hint(message)
            if not main.file and main.name not in message:
                message = f"{main.name}: {message}"
        file_flag = next((name for name in names if name in used and used[name].file), None)
        if file_flag is None:
            return message
        setting = self.from_file[file_flag]
        # In a list, point to the line of the longest item that the message quotes.
        quoted = (text for text in setting.texts if text in message)
        location = setting.file_and_line(max(quoted, key=len, default=None))
        if file_flag == main_flag:
            return f"{location}: {without_logins(message)}"
        return f"{without_logins(message)} ({location} sets {setting.name})"

    def _flags_mentioned(self, message: str) -> list[str]:
        """Return the flags that `message` names, then the file's flags whose path starts it."""
        names: list[str] = _FLAG.findall(message)
        for name, setting in self.from_file.items():
            if any(text.startswith("/") and message.startswith(text) for text in setting.texts):
                names.append(name)
        return names

    @contextmanager
    def errors_with_location(self) -> Iterator[None]:
        """Add the variable or the line to a BadUsage error, because checks know only flag names."""
        try:
            yield
        except BadUsage as error:
            message = str(error)
            # Leave the message alone if it already starts with FILE:LINE, of whichever file.
            if not os.path.exists(re.split(r":\d+: ", message)[0]):
                error.args = (self.with_location(message),)
            raise


def without_logins(message: str) -> str:
    """Hide the users and passwords of the URLs in `message`."""
    return _LOGIN.sub("***@", message)
