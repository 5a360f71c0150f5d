"""How Mesos writes: JSON, read whole or piece by piece, and RecordIO, the framing of its streams.

Mesos passes on what operators and other frameworks gave it, also where that is no text: a byte that
is not UTF-8, half of a surrogate pair.  Both are read as U+FFFD here.
"""

from __future__ import annotations

import codecs
import json
import re
from collections.abc import Callable, Mapping
from typing import Any

from attrs import define

_HALVES = re.compile("[\ud800-\udfff]")
"""Surrogates, which stand for bytes that are no UTF-8, too (`surrogateescape`)."""


def loads(data: bytes) -> Any:
    """The document in `data`.  Raises ValueError or RecursionError when it is no JSON."""
    text = data.decode("utf-8", "surrogateescape")
    value = json.loads(text)
    return legible(value) if may_be_illegible(text) else value


def may_be_illegible(text: str) -> bool:
    """Whether `legible` may change what the JSON `text` holds; much quicker than that."""
    return "\\u" in text or not text.isascii()


def legible(value: Any) -> Any:
    """`value`, as JSON was read, with U+FFFD for what is no character.

    An agent's resources must go back to the master exactly as they came.  Where they could not,
    they are left out: an offer without any is declined.
    """
    match value:
        case str():
            return _HALVES.sub("\ufffd", value)
        case list():
            return [legible(each) for each in value]
        case dict():
            read = {legible(key): legible(each) for key, each in value.items()}
            if "resources" in read and read["resources"] != value["resources"]:
                read["resources"] = []
            return read
    return value


# A document taken apart while it arrives, so that no more than one piece is held at a time.  A
# master's state may have a hundred megabytes, of which a reader wants a few kilobytes.  (ijson does
# the same, but is compiled, or slow.)

Path = tuple[str | int, ...]
"""Keys of objects and indexes of arrays, from the root on."""

PIECE_CHARACTERS_MAX = 16 * 1024 * 1024

_DELIMITERS = frozenset(" \t\n\r,]}")
_SPACE = re.compile(r"[ \t\n\r]*")
_DECODER = json.JSONDecoder()


@define
class _Open:
    """A container that is being walked through."""

    is_object: bool
    at: str | int = -1
    """The key, or index, of the value that comes or came last."""


class JsonPieces:
    """Feed it the bytes of one document, then `finish`.  What is no text in it is read as by
    `json_text.loads`.

    `depths` says by key of the root object how long the path of a piece is; for other keys it is
    `depth`.  Scalars nearer to the root are pieces, too.
    """

    def __init__(
        self,
        *,
        opened: Callable[[Path, bool], None],
        piece: Callable[[Path, Any], None],
        depths: Mapping[str, int],
        depth: int = 2,
    ) -> None:
        """`opened` is told of each container walked into, and whether it is an object; `piece` of
        each piece.  What they raise comes out of `feed` and `finish`."""
        self._tell_opened, self._tell_piece = opened, piece
        self._depths, self._depth = depths, depth
        self._utf8 = codecs.getincrementaldecoder("utf-8")("surrogateescape")
        self._text = ""
        self._may_be_illegible = False
        self._at = 0
        self._wanted = 1
        self._open: list[_Open] = []
        self._expected: Callable[[str, bool], bool] = self._value
        self._ended = False

    def feed(self, data: bytes) -> None:
        """Take in the next bytes.  Raises ValueError or RecursionError when they are no JSON.

        A piece that is no JSON may be noticed only with the end of the document.
        """
        self._append(self._utf8.decode(data))
        if len(self._text) >= self._wanted:
            self._go(last=False)
            rest = len(self._text) - self._at
            if rest > PIECE_CHARACTERS_MAX:
                raise ValueError(f"a value has more than {PIECE_CHARACTERS_MAX} characters")
            # A large piece is tried again only when there is twice as much of it.
            self._wanted = 2 * rest

    def finish(self) -> None:
        """The document is complete.  Raises ValueError or RecursionError when it is not JSON."""
        self._append(self._utf8.decode(b"", final=True))
        self._go(last=True)
        if not self._ended or self._at < len(self._text):
            raise ValueError("the document ends early")

    def _append(self, text: str) -> None:
        self._text = self._text[self._at :] + text
        self._at = 0
        self._may_be_illegible = may_be_illegible(self._text)

    def _decode(self) -> tuple[Any, int]:
        """The value that begins here, and where it ends.  Raises JSONDecodeError."""
        value, end = _DECODER.raw_decode(self._text, self._at)
        return (legible(value) if self._may_be_illegible else value), end

    def _go(self, *, last: bool) -> None:
        while True:
            # Always a match, of nothing if need be.
            space = _SPACE.match(self._text, self._at)
            self._at = space.end() if space else self._at
            if self._at == len(self._text):
                return
            if self._ended:
                raise ValueError("unexpected data after the document")
            if not self._expected(self._text[self._at], last):
                return

    # What may come next.  Each takes in one thing and returns True, or False for want of text.

    def _value(self, char: str, last: bool) -> bool:
        path = tuple(each.at for each in self._open)
        if char in "{[" and len(path) < self._depth_at(path):
            self._tell_opened(path, char == "{")
            self._open.append(_Open(is_object=char == "{"))
            self._expected = self._first_key if char == "{" else self._first_element
            self._at += 1
            return True
        try:
            value, end = self._decode()
        except json.JSONDecodeError:
            if last:
                raise
            return False
        if not last and char not in '{["' and self._text[end : end + 1] not in _DELIMITERS:
            return False  # a number may go on
        self._at = end
        self._tell_piece(path, value)
        self._after_value()
        return True

    def _depth_at(self, path: Path) -> int:
        return self._depths.get(str(path[0]), self._depth) if path else 1

    def _first_element(self, char: str, last: bool) -> bool:
        return self._close() if char == "]" else self._element(char, last)

    def _element(self, char: str, last: bool) -> bool:
        here = self._open[-1]
        before = here.at
        here.at = int(before) + 1
        if self._value(char, last):
            return True
        here.at = before
        return False

    def _first_key(self, char: str, last: bool) -> bool:
        return self._close() if char == "}" else self._key(char, last)

    def _key(self, char: str, last: bool) -> bool:
        if char != '"':
            raise ValueError(f"a key was expected, not {char!r}")
        try:
            key, end = self._decode()
        except json.JSONDecodeError:
            if last:
                raise
            return False
        colon = _SPACE.match(self._text, end)
        end = colon.end() if colon else end
        if end == len(self._text):
            return False
        if self._text[end] != ":":
            raise ValueError(f"a colon was expected, not {self._text[end]!r}")
        self._open[-1].at = key
        self._at = end + 1
        self._expected = self._value
        return True

    def _comma_or_end(self, char: str, _last: bool) -> bool:
        here = self._open[-1]
        if char == ("}" if here.is_object else "]"):
            return self._close()
        if char != ",":
            raise ValueError(f"a comma or a closing bracket was expected, not {char!r}")
        self._at += 1
        self._expected = self._key if here.is_object else self._element
        return True

    def _close(self) -> bool:
        self._at += 1
        self._open.pop()
        self._after_value()
        return True

    def _after_value(self) -> None:
        self._ended = not self._open
        self._expected = self._comma_or_end


# RecordIO: the framing of Mesos' event streams, as pure functions on bytes.
#
# A record is its length in decimal digits, a newline, and that many bytes. Both
# sides use it: the adapters decode, the embedded Mesos encodes. No I/O and no
# JSON belongs here.


RECORD_BYTES_MAX = 256 * 1024 * 1024
"""The largest event offers all agents at once: 5 KB for each of 50,000."""
# A length of more digits than this is garbage, not a record somebody sends.
_LENGTH_DIGITS_MAX = 20


def encode(record: bytes) -> bytes:
    """Frame one record."""
    return b"%d\n%b" % (len(record), record)


class Decoder:
    """Takes bytes in pieces of any size, gives back whole records.

    The work is linear in the number of bytes fed, however small the pieces are.
    After a ValueError the stream is lost: there is no way to find the next record.
    """

    def __init__(self) -> None:
        self._length = b""
        self._missing: int | None = None
        self._pieces: list[bytes] = []

    def feed(self, data: bytes) -> list[bytes]:
        """Return the records completed by `data`.

        Raises ValueError on a length that is malformed, or above RECORD_BYTES_MAX.
        """
        records: list[bytes] = []
        position = 0
        while position < len(data) or self._missing == 0:
            if self._missing is None:
                position = self._read_length(data, position)
                continue
            piece = data[position : position + self._missing]
            position += len(piece)
            self._missing -= len(piece)
            self._pieces.append(piece)
            if self._missing == 0:
                records.append(b"".join(self._pieces))
                self._pieces = []
                self._missing = None
        return records

    def _read_length(self, data: bytes, position: int) -> int:
        end = data.find(b"\n", position)
        digits = data[position:] if end < 0 else data[position:end]
        self._length += digits[: _LENGTH_DIGITS_MAX + 1]
        if not self._length.isdigit() or len(self._length) > _LENGTH_DIGITS_MAX:
            raise ValueError(f"invalid record length: {self._length[:40]!r}")
        if end < 0:
            return len(data)
        self._missing = int(self._length)
        if self._missing > RECORD_BYTES_MAX:
            raise ValueError(
                f"a record of {self._missing} bytes exceeds the limit of {RECORD_BYTES_MAX}"
            )
        self._length = b""
        return end + 1
