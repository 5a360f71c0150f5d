"""What others say: members, Mesos, agents, and people in files.  Decoded and cut where it comes in,
escaped where it is printed."""

from __future__ import annotations

import codecs

_MARKS = (
    # UTF-32's begins as UTF-16's does.
    (codecs.BOM_UTF32_LE, "utf-32"),
    (codecs.BOM_UTF32_BE, "utf-32"),
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
    (codecs.BOM_UTF8, "utf-8-sig"),
)
"""Byte-order marks, as editors and shells on Windows write them, and what they stand for."""
MOST_CHARACTERS = 2000
"""More than any message that somebody reads."""


def decoded(saved: bytes) -> str:
    """The text of a file, whatever editor saved it, with "\\n" between its lines.

    Raises ValueError.
    """
    encoding = next((name for mark, name in _MARKS if saved.startswith(mark)), "utf-8")
    text = saved.decode(encoding)
    if "\0" in text:
        raise ValueError("UTF-16 without a byte order mark")
    return text.replace("\r\n", "\n").replace("\r", "\n")


def cut(text: str, most: int = MOST_CHARACTERS) -> str:
    """`text`, or its beginning if it is longer than `most` characters."""
    return text if len(text) <= most else text[: most - 1] + "…"


def cut_name(name: str) -> str:
    """A name or a version, as far as one is."""
    return cut(name, 256)


def printable(text: str) -> str:
    """`text` as one line that a terminal shows and does not obey.

    Escaped are line breaks, escape sequences, what turns the direction of writing, and bytes that
    are no text.
    """
    if text.isprintable():
        return text
    return "".join(c if c.isprintable() else c.encode("unicode_escape").decode() for c in text)
