"""etcd's errors: how it refuses for want of a user or a certificate, and why it ended.

Such a refusal is the answer of a member that lives.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from itertools import takewhile
from typing import Any

from etcdmesos.untrusted_text import cut, printable

# Snapshots are refused by "auth: …", everything else by "etcdserver: …".  The words after it are
# also those of other errors: a firewall's is "permission denied", too.
_REFUSED = re.compile(
    r"\b(?:etcdserver|auth): (?:"
    r"user name is empty"
    r"|permission denied"
    r"|invalid auth token"
    r"|authentication failed"
    r"|revision of auth store is old"
    r")"
)

_WITHOUT_LOGIN = re.compile(r"user name is empty|invalid auth token|revision of auth store is old")

NO_USER = "etcdserver: user name is empty"
"""etcd's answer to a client that has not logged in."""

HAS_A_COMMON_NAME = "with authentication, etcd's JSON gateway rejects a certificate's common name"

# As our HTTP client and gRPC say it.
_DISTRUSTS = re.compile(
    r"certificate is not trusted|TLS: .*(?:certificate|unknown ca)|CERTIFICATE_VERIFY_FAILED"
    f"|{HAS_A_COMMON_NAME}"
)


def refuses(said: str) -> bool:
    """Whether somebody was there who would not speak to us."""
    return lacks_access(said) or distrusts(said)


def distrusts(said: str) -> bool:
    """Whether one side did not accept the other's certificate."""
    return _DISTRUSTS.search(said) is not None


def lacks_access(said: str) -> bool:
    """Whether etcd refused because of who asked (its users are on), and not because of what."""
    return _REFUSED.search(said) is not None


def wants_login(said: str, token: str) -> bool:
    """Whether another token may change that refusal, with which etcd met `token`.

    Any may where there was none: with TLS etcd knows who asks by the certificate, as nobody.
    """
    return lacks_access(said) and (not token or _WITHOUT_LOGIN.search(said) is not None)


def users_are_off(said: str) -> bool:
    """Whether etcd gives no token because it has no users."""
    return "authentication is not enabled" in said


def is_compacted(said: str) -> bool:
    """Whether etcd refused a revision that is no longer in its history."""
    return "required revision has been compacted" in said


LONGEST = 300
_ERRORS = ("error", "dpanic", "panic", "fatal")


def last_words(log: str) -> str:
    """The last error in `log`, in one printable line; "" when there is none.

    Of an entry only the message and the error are shown: its other fields may hold anything.
    """
    lines = [line for line in log.splitlines() if line.strip()]
    entries = [entry for line in lines if (entry := _entry(line)) is not None]
    plain = list(takewhile(lambda line: _entry(line) is None, reversed(lines)))
    if plain and not (entries and entries[-1].get("level") == "panic"):
        # What it says of its flags, or a panic of Go's: the usage follows, or the stack.
        return _one_line(plain[-1])
    errors = [entry for entry in entries if entry.get("level") in _ERRORS]
    # Of flags that contradict each other it only warns, and ends.
    found = errors or [entry for entry in entries if "error" in entry]
    return _said(found[-1]) if found else ""


_BEGINNING = '{"level":"'
_FIELDS = re.compile(r'"(level|msg|error)":("(?:[^"\\]|\\.)*")')


def _entry(line: str) -> Mapping[str, Any] | None:
    """A line of etcd's log, if it is one; of one that a full disk has cut off, what there is."""
    try:
        if line.startswith(_BEGINNING) and not line.endswith("}"):
            return {"msg": "", **{name: json.loads(text) for name, text in _FIELDS.findall(line)}}
        entry = json.loads(line)
    except (ValueError, RecursionError):
        return None
    return entry if isinstance(entry, dict) and "msg" in entry else None


def _said(entry: Mapping[str, Any]) -> str:
    parts = (str(entry.get(part, "")) for part in ("msg", "error"))
    return _one_line(": ".join(part for part in parts if part))


def _one_line(text: str) -> str:
    return cut(printable(" ".join(text.split())), LONGEST)
