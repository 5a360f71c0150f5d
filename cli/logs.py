"""What a program says: to the operator's terminal, and to its log."""

from __future__ import annotations

import json
import logging
import logging.handlers
import math
import os
import sys
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from logfmter import Logfmter

from etcdmesos.errors import BadUsage
from etcdmesos.loggers import get_logger, with_summary_only
from etcdmesos.untrusted_text import printable

from . import flags as f

# The operator's terminal: control characters in foreign text have no effect there.

GREEN, YELLOW, RED, BOLD = "\x1b[32m", "\x1b[33m", "\x1b[31m", "\x1b[1m"
PLAIN = "\x1b[0m"


def say(line: str, colour: str = "") -> None:
    """Print one line, at once; in a colour where the caller knows that it is understood."""
    # An older terminal may not support Unicode.
    encoding = sys.stdout.encoding or "utf-8"
    text = printable(line).encode(encoding, "replace").decode(encoding)
    print(f"{colour}{text}{PLAIN}" if colour and text else text, flush=True)


def complain(line: str) -> None:
    """The same on stderr."""
    print(printable(line), file=sys.stderr, flush=True)


# A daemon's log: on stderr and in a rotated file under -log_dir, in one of three formats.


FILE_BYTES = 64 * 1024 * 1024
FILES_KEPT = 5
SAID_AGAIN = 600.0
"""Seconds after which it is said again that a log file cannot be written."""

LOG_DIR = f.Flag("log_dir", f.text, "", "folder for log files, in addition to the log on stderr")
LOG_FORMAT = f.Flag(
    "log-format",
    f.OneOf(("logfmt", "json")),
    "",
    "format of log lines; logfmt and json have the keys ts, level, logger, event and msg",
    unset="key=value pairs with the keys at, level, where and said",
)


class _LogFile(logging.handlers.RotatingFileHandler):
    """Opens a new file when another program, such as logrotate, has moved or deleted this one."""

    _silent_until = -math.inf

    def emit(self, record: logging.LogRecord) -> None:
        try:
            if (stream := self.stream) is not None and not self._is_in_place(stream.fileno()):
                self.stream = None
                stream.close()
        except OSError:
            self.handleError(record)
        super().emit(record)

    def _is_in_place(self, descriptor: int) -> bool:
        try:
            return os.path.samestat(os.stat(self.baseFilename), os.fstat(descriptor))
        except FileNotFoundError:
            return False

    def handleError(self, record: logging.LogRecord) -> None:  # noqa: N802 - logging's name
        """Otherwise a full disk would lead to a traceback on stderr for every line."""
        error = sys.exc_info()[1]
        if not isinstance(error, OSError):
            super().handleError(record)
        elif time.monotonic() >= self._silent_until:
            self._silent_until = time.monotonic() + SAID_AGAIN
            said = {"file": self.baseFilename, "reason": error.strerror}
            get_logger(__name__).warning("a log file cannot be written", extra=said)


class _Formatter(logging.Formatter):
    def fields(self, record: logging.LogRecord) -> dict[str, Any]:
        """The record's fields, named as in etcd and most programs in Go."""
        record = with_summary_only(record)
        extra = Logfmter.get_extra(record)
        level = record.levelname.lower()
        fields = {
            "ts": self.formatTime(record),
            "level": "warn" if level == "warning" else level,
            "logger": record.name,
        }
        # What happened has a name of its own, and a text.
        text = extra.pop("said", None)
        if text is None:
            fields["msg"] = record.getMessage()
        else:
            fields |= {"event": record.getMessage(), "msg": text}
        fields |= {key: value for key, value in extra.items() if key not in fields}
        if record.exc_info:
            fields["stacktrace"] = self.formatException(record.exc_info)
        return fields


class _Logfmt(_Formatter):
    def format(self, record: logging.LogRecord) -> str:
        return printable(Logfmter.format_params(self.fields(record)))


class _Json(_Formatter):
    def format(self, record: logging.LogRecord) -> str:
        return json.dumps(self.fields(record), default=str)


class _KnownToScripts(Logfmter):
    """The format of earlier versions, which scripts may read; only ASCII's control characters are
    escaped in values."""

    def __init__(self) -> None:
        super().__init__(
            keys=["at", "level", "where"],
            mapping={"at": "asctime", "level": "levelname", "where": "name"},
            ignored_keys=["code"],
        )

    def format(self, record: logging.LogRecord) -> str:
        return printable(super().format(with_summary_only(record)))


_FORMATTERS: Mapping[str, Callable[[], logging.Formatter]] = {
    "": _KnownToScripts,
    "logfmt": _Logfmt,
    "json": _Json,
}


def log_to(program: str, directory: str, line_format: str = "", *, on_stderr: bool = True) -> None:
    """Log everything of this process, in one of LOG_FORMAT's.  Raises BadUsage when `directory`
    cannot be written to."""
    handlers: list[logging.Handler] = [logging.StreamHandler()] if on_stderr else []
    if directory:
        path = Path(directory) / f"{program}.log"
        try:
            path.parent.mkdir(parents=True, exist_ok=True)
            handlers.append(
                _LogFile(
                    path,
                    maxBytes=FILE_BYTES,
                    backupCount=FILES_KEPT,
                    encoding="utf-8",
                    errors="backslashreplace",
                )
            )
        except OSError as error:
            raise BadUsage(f"-log_dir={directory}: cannot write {path}: {error.strerror}") from None
    formatter = _FORMATTERS[line_format]()
    # UTC to the millisecond: lines of several hosts are read side by side.
    formatter.converter = time.gmtime
    formatter.default_time_format = "%Y-%m-%dT%H:%M:%S"
    formatter.default_msec_format = "%s.%03dZ"
    for handler in handlers:
        handler.setFormatter(formatter)
    logging.basicConfig(level=logging.INFO, handlers=handlers, force=True)
