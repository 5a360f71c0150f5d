"""Creates the package's loggers, whose messages are readable with any formatter.

Our code logs a constant summary, and passes the details in `extra`.  Python's own formatter ignores
`extra`, so these loggers also append the details to the message.
"""

import copy
import logging
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any

from etcdmesos.untrusted_text import printable

_collected: ContextVar[list[str] | None] = ContextVar("collected", default=None)


class _Message(str):
    """Equals the summary, so that filters can match `record.msg`, and prints with the details."""

    summary: str
    details: Mapping[str, object]

    def __str__(self) -> str:
        fields = dict(self.details)
        text = self.summary
        # The field "said" has the text of a cluster event, whose name is the summary.
        if event_text := fields.pop("said", ""):
            text += f": {event_text}"
        if fields:
            pairs = ", ".join(f"{name}={value}" for name, value in fields.items())
            text += f" ({pairs})"
        return printable(text)


class _DetailedLogger(logging.LoggerAdapter[logging.Logger]):
    def log(self, level: int, msg: object, *args: object, **kwargs: Any) -> None:
        """Log `msg` so that any formatter also prints the fields in `extra`."""
        if level >= logging.WARNING and (warnings := _collected.get()) is not None:
            reason = kwargs.get("extra", {}).get("reason")
            warnings.append(
                (str(msg) % args if args else str(msg)) + (f": {reason}" if reason else "")
            )
            return
        if not self.isEnabledFor(level):
            return
        if details := kwargs.get("extra"):
            # Apply the arguments now, because the details may contain a percent sign.
            summary = str(msg) % args if args else str(msg)
            args = ()
            msg = _Message(summary)
            msg.summary = summary
            msg.details = details
        # The record must have the caller's file and line, and not those of this method.
        kwargs["stacklevel"] = kwargs.get("stacklevel", 1) + 1
        self.logger.log(level, msg, *args, **kwargs)


def get_logger(name: str) -> logging.LoggerAdapter[logging.Logger]:
    """Return the logger `name`, adapted so that its messages include the fields of `extra`."""
    return _DetailedLogger(logging.getLogger(name))  # noqa: TID251


@contextmanager
def collect_warnings() -> Iterator[list[str]]:
    """Yield a list that gets this thread's warnings instead of the log, for a report."""
    warnings: list[str] = []
    token = _collected.set(warnings)
    try:
        yield warnings
    finally:
        _collected.reset(token)


def with_summary_only(record: logging.LogRecord) -> logging.LogRecord:
    """Return `record` without the details in its message, for code that prints the fields."""
    if not isinstance(record.msg, _Message):
        return record
    shortened = copy.copy(record)  # other handlers get the same record
    shortened.msg = record.msg.summary
    return shortened
