"""Prints to the operator's terminal, and sets up a daemon's log."""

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

from etcdmesos import flags as f
from etcdmesos.errors import BadUsage
from etcdmesos.loggers import get_logger, with_summary_only
from etcdmesos.untrusted_text import printable

# Terminal output.  Control characters in untrusted text are made harmless.

GREEN, YELLOW, RED, BOLD = "\x1b[32m", "\x1b[33m", "\x1b[31m", "\x1b[1m"
RESET_COLOUR = "\x1b[0m"


def print_line(line: str, colour: str = "") -> None:
    """Print one line to stdout and flush it.  Pass `colour` only if the terminal supports it."""
    text = printable(line)
    print(f"{colour}{text}{RESET_COLOUR}" if colour and text else text, flush=True)


def print_stderr(line: str) -> None:
    """Print one line to stderr and flush it."""
    print(printable(line), file=sys.stderr, flush=True)


# A daemon's log: on stderr and in a rotated file under -log_dir, in one of three formats.


FILE_BYTES = 64 * 1024 * 1024
FILES_KEPT = 5
WARNING_INTERVAL_SECONDS = 600.0
"""The minimum time between warnings that a log file cannot be written."""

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
            if (stream := self.stream) is not None and not self._path_refers_to(stream.fileno()):
                self.stream = None
                stream.close()
        except OSError:
            self.handleError(record)
        super().emit(record)

    def _path_refers_to(self, descriptor: int) -> bool:
        """Return whether the log's path still refers to the open file `descriptor`."""
        try:
            return os.path.samestat(os.stat(self.baseFilename), os.fstat(descriptor))
        except FileNotFoundError:
            return False

    def handleError(self, record: logging.LogRecord) -> None:  # noqa: N802 - logging's name
        """Log a rate-limited warning, so that a full disk does not cause a traceback per line."""
        error = sys.exc_info()[1]
        if not isinstance(error, OSError):
            super().handleError(record)
        elif time.monotonic() >= self._silent_until:
            self._silent_until = time.monotonic() + WARNING_INTERVAL_SECONDS
            details = {"file": self.baseFilename, "reason": error.strerror}
            get_logger(__name__).warning("a log file cannot be written", extra=details)


class _Formatter(logging.Formatter):
    def fields(self, record: logging.LogRecord) -> dict[str, Any]:
        """Return the record's fields, named as in the logs of etcd and most Go programs."""
        record = with_summary_only(record)
        extra = Logfmter.get_extra(record)
        level = record.levelname.lower()
        fields = {
            "ts": self.formatTime(record),
            "level": "warn" if level == "warning" else level,
            "logger": record.name,
        }
        # For an event, the log message is the event's name, and the field "said" is its text.
        text = extra.pop("said", None)
        if text is None:
            fields["msg"] = record.getMessage()
        else:
            fields |= {"event": record.getMessage(), "msg": text}
        fields |= {key: value for key, value in extra.items() if key not in fields}
        if record.exc_info:
            fields["stacktrace"] = self.formatException(record.exc_info)
        return fields


class _LogfmtFormatter(_Formatter):
    def format(self, record: logging.LogRecord) -> str:
        return printable(Logfmter.format_params(self.fields(record)))


class _JsonFormatter(_Formatter):
    def format(self, record: logging.LogRecord) -> str:
        return json.dumps(self.fields(record), default=str)


class _LegacyFormatter(Logfmter):
    """The default log format, which existing scripts may parse.

    Logfmter escapes only ASCII control characters in values, so `printable` handles the others.
    """

    def __init__(self) -> None:
        super().__init__(
            keys=["at", "level", "where"],
            mapping={"at": "asctime", "level": "levelname", "where": "name"},
            ignored_keys=["code"],
        )

    def format(self, record: logging.LogRecord) -> str:
        return printable(super().format(with_summary_only(record)))


_FORMATTERS: Mapping[str, Callable[[], logging.Formatter]] = {
    "": _LegacyFormatter,
    "logfmt": _LogfmtFormatter,
    "json": _JsonFormatter,
}


def configure_logging(
    program: str, directory: str, line_format: str = "", *, on_stderr: bool = True
) -> None:
    """Send this process's log to stderr, and to a file in `directory` if that is set.

    `line_format` is a value of -log-format.  Raises BadUsage if `directory` is not writable.
    """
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
