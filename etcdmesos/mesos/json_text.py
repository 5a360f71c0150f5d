"""Parses Mesos' JSON, whole or as a stream, and encodes and decodes RecordIO.

Mesos passes on whatever operators and other frameworks gave it, even if it is not valid text: bytes
that are not UTF-8, or half of a surrogate pair.  Both are replaced by U+FFFD here.
"""

import codecs
import json
import re
from collections.abc import Callable, Mapping
from typing import Any

from attrs import define

_SURROGATES = re.compile("[\ud800-\udfff]")
"""Surrogates also stand for bytes that are not UTF-8 (see `surrogateescape`)."""


def loads(data: bytes) -> Any:
    """Parse the JSON document in `data`.  Raises ValueError or RecursionError if it is invalid."""
    text = data.decode("utf-8", "surrogateescape")
    value = json.loads(text)
    return replace_surrogates(value) if may_have_surrogates(text) else value


def may_have_surrogates(text: str) -> bool:
    """Return whether the parsed JSON `text` may need `replace_surrogates`, which is slow."""
    return "\\u" in text or not text.isascii()


def replace_surrogates(value: Any) -> Any:
    """Return a parsed JSON value in which every surrogate is replaced by U+FFFD.

    An agent's resources must be sent back to the master exactly as they came.  If the replacement
    would change them, they are all dropped, and the empty offer is then declined.
    """
    match value:
        case str():
            return _SURROGATES.sub("\ufffd", value)
        case list():
            return [replace_surrogates(item) for item in value]
        case dict():
            cleaned = {
                replace_surrogates(key): replace_surrogates(item) for key, item in value.items()
            }
            if "resources" in cleaned and cleaned["resources"] != value["resources"]:
                cleaned["resources"] = []
            return cleaned
    return value


# Streaming JSON

Path = tuple[str | int, ...]
"""The object keys and array indexes that lead from the root to a value."""

PIECE_CHARACTERS_MAX = 16 * 1024 * 1024

_DELIMITERS = frozenset(" \t\n\r,]}")
_SPACE = re.compile(r"[ \t\n\r]*")
_DECODER = json.JSONDecoder()


@define
class _OpenContainer:
    """An object or array whose closing bracket has not been parsed yet."""

    is_object: bool
    key: str | int = -1
    """The key or index of the current value, or of the previous one between two values."""


class JsonStreamParser:
    """Splits one JSON document into small values ("pieces") while it arrives.

    A master's state can have a hundred megabytes, of which a reader needs a few kilobytes, so only
    one piece is held at a time.  (ijson does the same, but it is either compiled or slow.)

    Call `feed` with the bytes, and then `finish`.  Invalid text is replaced as in `loads`.

    A piece is a value whose path has the length `depth`, or a scalar with a shorter path.  `depths`
    overrides that length for some keys of the root object.
    """

    def __init__(
        self,
        *,
        opened: Callable[[Path, bool], None],
        piece: Callable[[Path, Any], None],
        depths: Mapping[str, int],
        depth: int = 2,
    ) -> None:
        """Set the callbacks, whose exceptions propagate from `feed` and `finish`.

        `opened(path, is_object)` is called for each object or array that the parser enters.
        `piece(path, value)` is called for each value that is decoded whole, which happens at
        `depth` levels of nesting.  `depths` overrides that level for some keys of the root object.
        """
        self._on_opened = opened
        self._on_piece = piece
        self._depths = depths
        self._depth = depth
        self._utf8 = codecs.getincrementaldecoder("utf-8")("surrogateescape")
        self._text = ""
        self._may_have_surrogates = False
        self._position = 0
        # `feed` parses only once the buffer `_text` has this many characters.
        self._parse_at_length = 1
        self._containers: list[_OpenContainer] = []
        self._parse_next: Callable[[str, bool], bool] = self._parse_value
        self._complete = False

    def feed(self, data: bytes) -> None:
        """Parse the next bytes.  Raises ValueError or RecursionError if they are not JSON.

        An invalid value looks like an incomplete one, so only `finish` may detect it.
        """
        self._append(self._utf8.decode(data))
        if len(self._text) >= self._parse_at_length:
            self._parse_buffer(at_eof=False)
            unparsed = len(self._text) - self._position
            if unparsed > PIECE_CHARACTERS_MAX:
                raise ValueError(f"a value has more than {PIECE_CHARACTERS_MAX} characters")
            # Parse an incomplete value again only when the buffer has doubled.
            self._parse_at_length = 2 * unparsed

    def finish(self) -> None:
        """Parse the rest of the document.  Raises ValueError or RecursionError if it is invalid."""
        self._append(self._utf8.decode(b"", final=True))
        self._parse_buffer(at_eof=True)
        if not self._complete or self._position < len(self._text):
            raise ValueError("the document ends early")

    def _append(self, text: str) -> None:
        """Drop the parsed part of the buffer, and add `text` to the rest."""
        self._text = self._text[self._position :] + text
        self._position = 0
        self._may_have_surrogates = may_have_surrogates(self._text)

    def _decode(self) -> tuple[Any, int]:
        """Return the value at the current position, and its end.  Raises JSONDecodeError."""
        value, end = _DECODER.raw_decode(self._text, self._position)
        return (replace_surrogates(value) if self._may_have_surrogates else value), end

    def _parse_buffer(self, *, at_eof: bool) -> None:
        """Parse as much of the buffer as possible.  `at_eof` means that no more text will come."""
        while True:
            # This always matches, possibly the empty string.
            space = _SPACE.match(self._text, self._position)
            self._position = space.end() if space else self._position
            if self._position == len(self._text):
                return
            if self._complete:
                raise ValueError("unexpected data after the document")
            if not self._parse_next(self._text[self._position], at_eof):
                return

    # The parser's states.  Each method gets the next character, and whether the input is complete.
    # It consumes one item and returns True, or returns False if it needs more text.

    def _parse_value(self, char: str, at_eof: bool) -> bool:
        """Enter a container, or decode a value whole.  Return False if more text is needed."""
        path = tuple(container.key for container in self._containers)
        if char in "{[" and len(path) < self._piece_depth(path):
            self._on_opened(path, char == "{")
            self._containers.append(_OpenContainer(is_object=char == "{"))
            self._parse_next = self._parse_first_key if char == "{" else self._parse_first_element
            self._position += 1
            return True
        try:
            value, end = self._decode()
        except json.JSONDecodeError:
            if at_eof:
                raise
            return False
        ends_with_bracket_or_quote = char in '{["'
        followed_by_delimiter = self._text[end : end + 1] in _DELIMITERS
        if not (at_eof or ends_with_bracket_or_quote or followed_by_delimiter):
            return False  # a number may continue in the next bytes
        self._position = end
        self._on_piece(path, value)
        self._after_value()
        return True

    def _piece_depth(self, path: Path) -> int:
        """Return the nesting depth at which values under `path` are decoded whole, not entered."""
        if not path:
            return 1  # so that the parser enters the root container
        root_key = str(path[0])
        return self._depths.get(root_key, self._depth)

    def _parse_first_element(self, char: str, at_eof: bool) -> bool:
        """Parse what follows a `[`: the end of an empty array, or its first element."""
        return self._close_container() if char == "]" else self._parse_element(char, at_eof)

    def _parse_element(self, char: str, at_eof: bool) -> bool:
        """Parse the next element of an array.  Return False if more text is needed."""
        array = self._containers[-1]
        previous_index = array.key
        array.key = int(previous_index) + 1
        if self._parse_value(char, at_eof):
            return True
        array.key = previous_index  # this element is parsed again when more text has arrived
        return False

    def _parse_first_key(self, char: str, at_eof: bool) -> bool:
        """Parse what follows a `{`: the end of an empty object, or its first key."""
        return self._close_container() if char == "}" else self._parse_key(char, at_eof)

    def _parse_key(self, char: str, at_eof: bool) -> bool:
        """Parse an object's key and the colon after it.  Return False if more text is needed."""
        if char != '"':
            raise ValueError(f"a key was expected, not {char!r}")
        try:
            key, end = self._decode()
        except json.JSONDecodeError:
            if at_eof:
                raise
            return False
        space = _SPACE.match(self._text, end)
        end = space.end() if space else end
        if end == len(self._text):
            return False
        if self._text[end] != ":":
            raise ValueError(f"a colon was expected, not {self._text[end]!r}")
        self._containers[-1].key = key
        self._position = end + 1
        self._parse_next = self._parse_value
        return True

    def _parse_comma_or_end(self, char: str, _at_eof: bool) -> bool:
        """Consume the comma or the closing bracket that follows a value."""
        container = self._containers[-1]
        if char == ("}" if container.is_object else "]"):
            return self._close_container()
        if char != ",":
            raise ValueError(f"a comma or a closing bracket was expected, not {char!r}")
        self._position += 1
        self._parse_next = self._parse_key if container.is_object else self._parse_element
        return True

    def _close_container(self) -> bool:
        """Consume a closing bracket.  Return True, which tells the parser to continue."""
        self._position += 1
        self._containers.pop()
        self._after_value()
        return True

    def _after_value(self) -> None:
        """Expect a comma or a closing bracket next, unless the value was the whole document."""
        self._complete = not self._containers
        self._parse_next = self._parse_comma_or_end


# RecordIO frames Mesos' event streams.  A record is its length in decimal digits, a newline, and
# that many bytes.  The adapters decode it, and the embedded Mesos encodes it.


RECORD_BYTES_MAX = 256 * 1024 * 1024
"""The largest event is an offer of all agents at once: 5 KB for each of 50,000 agents."""
# A length with more digits than this is garbage.
_LENGTH_DIGITS_MAX = 20


def encode_record(record: bytes) -> bytes:
    """Return `record` with its RecordIO length prefix."""
    return b"%d\n%b" % (len(record), record)


class RecordIoDecoder:
    """Splits a RecordIO stream, which arrives in chunks of any size, into whole records.

    The work is linear in the number of bytes, however small the chunks are.  After a ValueError the
    stream is unusable, because the start of the next record cannot be found.
    """

    def __init__(self) -> None:
        self._length_digits = b""
        self._missing_bytes: int | None = None
        self._pieces: list[bytes] = []

    def feed(self, data: bytes) -> list[bytes]:
        """Return the records completed by `data`.

        Raises ValueError on a length that is malformed, or above RECORD_BYTES_MAX.
        """
        records: list[bytes] = []
        position = 0
        # An empty record is complete even if its length prefix was the end of `data`.
        while position < len(data) or self._missing_bytes == 0:
            if self._missing_bytes is None:  # the next length prefix has not been read yet
                position = self._read_length(data, position)
                continue
            piece = data[position : position + self._missing_bytes]
            position += len(piece)
            self._missing_bytes -= len(piece)
            self._pieces.append(piece)
            if self._missing_bytes == 0:
                records.append(b"".join(self._pieces))
                self._pieces = []
                self._missing_bytes = None
        return records

    def _read_length(self, data: bytes, position: int) -> int:
        """Read a record's length prefix, or the part of it in `data`.  Return the next position."""
        end = data.find(b"\n", position)
        digits = data[position:] if end < 0 else data[position:end]
        # Keep one digit more than is allowed, which is enough to detect an overlong prefix.
        self._length_digits += digits[: _LENGTH_DIGITS_MAX + 1]
        if not self._length_digits.isdigit() or len(self._length_digits) > _LENGTH_DIGITS_MAX:
            raise ValueError(f"invalid record length: {self._length_digits[:40]!r}")
        if end < 0:
            return len(data)
        self._missing_bytes = int(self._length_digits)
        if self._missing_bytes > RECORD_BYTES_MAX:
            raise ValueError(
                f"a record of {self._missing_bytes} bytes exceeds the limit of {RECORD_BYTES_MAX}"
            )
        self._length_digits = b""
        return end + 1
