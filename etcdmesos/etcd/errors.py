"""Classifies etcd's error messages, and finds in etcd's log why it exited."""

import json
import re
from collections.abc import Mapping
from itertools import takewhile
from typing import Any

from etcdmesos.protocol.fixed_texts import DAMAGED_LOG_MESSAGE
from etcdmesos.untrusted_text import printable, truncate_text

# The prefix is "auth:" for a snapshot, and "etcdserver:" for all other requests.  It is required,
# because the rest also occurs in other errors: a firewall causes "permission denied", too.
_ACCESS_DENIED = re.compile(
    r"\b(?:etcdserver|auth): (?:"
    r"user name is empty"
    r"|permission denied"
    r"|invalid auth token"
    r"|authentication failed"
    r"|revision of auth store is old"
    r")"
)

_LOGIN_REQUIRED = re.compile(r"user name is empty|invalid auth token|revision of auth store is old")

NO_USER_ERROR = "etcdserver: user name is empty"
"""etcd's answer to a client that has not logged in."""
NO_LEADER_ERROR = "etcdserver: no leader"
CORRUPT_ERROR = "corrupt cluster"
UNHEALTHY_CLUSTER_ERROR = "unhealthy cluster"
"""etcd rejects a membership change until its members have been connected for long enough."""


def is_access_denied(message: str) -> bool:
    """Return whether the error `message` means that etcd's authentication denied the request."""
    return _ACCESS_DENIED.search(message) is not None


def login_may_help(message: str, token: str) -> bool:
    """Return whether a login may fix the error `message`.  The failed request carried `token`.

    If the request had no token, a login may fix any denial, even "permission denied": with TLS,
    etcd identifies such a client by its certificate, as a user without permissions.  If it had a
    token, a login helps only if etcd did not accept that token.
    """
    if not is_access_denied(message):
        return False
    return not token or _LOGIN_REQUIRED.search(message) is not None


def is_auth_disabled_error(message: str) -> bool:
    """Return whether the error `message` means that a login failed as authentication is off."""
    return "authentication is not enabled" in message


def is_compacted(message: str) -> bool:
    """Return whether the error `message` means that the requested revision was compacted."""
    return "required revision has been compacted" in message


MAX_ERROR_CHARACTERS = 300
"""The maximum number of characters in the result of `last_error_in_log`."""
_DAMAGE_MESSAGES = (
    DAMAGED_LOG_MESSAGE,
    "Page expected to be",
    "failed to get all reachable pages",
    "invalid page type",
    "invalid freelist page",
    "unexpected fault address",  # a damaged page leads bbolt beyond its memory map
    "invalid database",
    "checksum error",
    "failed to recover v3 backend from snapshot",
    "crc mismatch",
)


def is_damage_error(error: str) -> bool:
    """Return whether etcd exited with `error` because its database or its log is damaged."""
    return any(message in error for message in _DAMAGE_MESSAGES)


_ERROR_LEVELS = ("error", "dpanic", "panic", "fatal")


def last_error_in_log(log: str) -> str:
    """Return the last error in etcd's `log` as one printable line, or "" if there is none.

    Only an entry's message and error are shown, because its other fields may contain anything.
    """
    lines = [line for line in log.splitlines() if line.strip()]
    entries = [entry for line in lines if (entry := _parse_log_entry(line)) is not None]
    trailing_text = _trailing_plain_text(lines)
    # If etcd has logged its panic as an entry, that entry is used instead of the text after it.
    panic_was_logged = bool(entries) and entries[-1].get("level") == "panic"
    if trailing_text and not panic_was_logged:
        # This is an error about a flag followed by the usage, or a Go panic followed by the stack.
        return _one_line(trailing_text[0])
    errors = [entry for entry in entries if entry.get("level") in _ERROR_LEVELS]
    # If flags contradict each other, etcd logs only a warning before it exits.
    candidates = errors or [entry for entry in entries if "error" in entry]
    return _entry_message(candidates[-1]) if candidates else ""


def tool_error(output: str) -> str:
    """Return why etcdutl or etcdctl failed: the cause of its crash, or else its last line."""
    lines = output.strip().splitlines() or [""]
    crashes = (line for line in lines if line.startswith(("panic: ", "fatal error: ")))
    line = next(crashes, lines[-1])
    return (last_error_in_log(line) if line.startswith("{") else "") or line[-300:]


def _trailing_plain_text(lines: list[str]) -> list[str]:
    """Return the lines after the last JSON entry of etcd's log, or all lines if it has none."""
    last_first = list(takewhile(lambda line: _parse_log_entry(line) is None, reversed(lines)))
    return last_first[::-1]


_LOG_ENTRY_PREFIX = '{"level":"'
_LOG_FIELDS = re.compile(r'"(level|msg|error)":("(?:[^"\\]|\\.)*")')


def _parse_log_entry(line: str) -> Mapping[str, Any] | None:
    """Parse a JSON line of etcd's log, or return None if the line is not a log entry.

    If a full disk has truncated the line, return the fields that are complete.
    """
    try:
        if line.startswith(_LOG_ENTRY_PREFIX) and not line.endswith("}"):
            return {
                "msg": "",
                **{name: json.loads(text) for name, text in _LOG_FIELDS.findall(line)},
            }
        entry = json.loads(line)
    except ValueError, RecursionError:
        return None
    return entry if isinstance(entry, dict) and "msg" in entry else None


def _entry_message(entry: Mapping[str, Any]) -> str:
    """Return the message and the error of a log entry as one line."""
    parts = (str(entry.get(part, "")) for part in ("msg", "error"))
    return _one_line(": ".join(part for part in parts if part))


def _one_line(text: str) -> str:
    return truncate_text(printable(" ".join(text.split())), MAX_ERROR_CHARACTERS)
