"""Makes text from members, Mesos, agents and users' files safe to store and to print.

Such text is decoded and truncated where it is received, and escaped where it is printed.
"""

import codecs

_BYTE_ORDER_MARKS = (
    # UTF-32 comes first, because its little-endian mark begins with that of UTF-16.
    (codecs.BOM_UTF32_LE, "utf-32"),
    (codecs.BOM_UTF32_BE, "utf-32"),
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
    (codecs.BOM_UTF8, "utf-8-sig"),
)
"""The marks that editors and shells on Windows write, each with its encoding."""
MAX_MESSAGE_CHARACTERS = 2000
"""No message that is meant for people is longer than this."""


def decode_text_file(content: bytes) -> str:
    """Decode a text file according to its byte-order mark, and normalise its line endings.

    The default encoding is UTF-8.  Raises ValueError.
    """
    encoding = next((name for mark, name in _BYTE_ORDER_MARKS if content.startswith(mark)), "utf-8")
    text = content.decode(encoding)
    # UTF-16 without a mark can be valid UTF-8, with a NUL next to each ASCII character.
    if "\0" in text:
        raise ValueError("UTF-16 without a byte order mark")
    return text.replace("\r\n", "\n").replace("\r", "\n")


def truncate_text(text: str, limit: int = MAX_MESSAGE_CHARACTERS) -> str:
    """Return `text`, truncated with an ellipsis if it is longer than `limit` characters."""
    return text if len(text) <= limit else text[: limit - 1] + "…"


def truncate_name(name: str) -> str:
    """Truncate a name or a version to a length that no real one exceeds."""
    return truncate_text(name, 256)


def printable(text: str) -> str:
    """Return `text` as one line that is safe to print on a terminal.

    Line breaks, escape sequences, bidirectional controls and invalid bytes are escaped.
    """
    if text.isprintable():
        return text
    return "".join(c if c.isprintable() else c.encode("unicode_escape").decode() for c in text)
