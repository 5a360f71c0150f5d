"""Makes text from members, Mesos and agents safe to store and to print.

Such text is truncated where it is received, and escaped where it is printed.
"""

MAX_MESSAGE_CHARACTERS = 2000
"""No message that is meant for people is longer than this."""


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
