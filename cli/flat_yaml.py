"""Reads a YAML mapping whose values are texts or lists of texts, with their line numbers.

It uses only the parser's events.  So `no`, `010` and `12:30` stay as they were typed, and no alias
is expanded.  Errors never quote the document, which may contain a password.
"""

from collections.abc import Iterator

import yaml
from attrs import field, frozen

_NULL_SPELLINGS = ("", "~", "null", "Null", "NULL")
_SYNTAX_HINT = "write each setting as `name: value` on its own line"
_QUOTING_HINT = "put single quotes around a value with special characters"


class Malformed(ValueError):
    """The document has a mistake at `line`."""

    def __init__(self, line: int, problem: str) -> None:
        super().__init__(problem)
        self.line = line


@frozen
class Scalar:
    """A key or a value."""

    text: str = field(repr=False)
    line: int


@frozen
class Entry:
    """A key with its value, or with the items of its list."""

    key: Scalar
    values: tuple[Scalar, ...]
    is_list: bool = False


def entries(document: str) -> Iterator[Entry]:
    """Yield the entries in their order, including repeated keys.  Raises Malformed."""
    events = _events(document)
    for event in events:
        if isinstance(event, yaml.MappingStartEvent):
            while not isinstance(key := next(events), yaml.MappingEndEvent):
                yield _read_entry(_scalar(key), events)
            break
        if _has_content(event):
            raise Malformed(_line_number(event), f"not a setting: {_SYNTAX_HINT}")
    if extra := next(filter(_has_content, events), None):
        raise Malformed(_line_number(extra), "a second YAML document starts here: remove the `---`")


def _events(document: str) -> Iterator[yaml.Event]:
    """Yield the YAML parser's events.  Raises Malformed in place of the parser's errors."""
    try:
        # PyYAML rejects tabs even where YAML allows them.  Without nesting, they are unambiguous.
        # No-break spaces come from text that was copied from a web page.
        yield from yaml.parse(document.replace("\t", " ").replace("\xa0", " "), yaml.BaseLoader)
    except yaml.reader.ReaderError as error:
        line = document.count("\n", 0, error.position) + 1
        raise Malformed(line, "the line contains a control character: remove it") from None
    except yaml.MarkedYAMLError as error:
        # An unclosed quote or bracket is noticed later, so the line where it opens is reported.
        in_block = "block" in (error.context or "")
        mark = error.problem_mark if in_block else error.context_mark or error.problem_mark
        line = mark.line + 1 if mark else 1
        raise Malformed(line, f"not valid YAML: {_SYNTAX_HINT}, and {_QUOTING_HINT}") from None
    except ValueError, OverflowError:  # PyYAML does not check the number in "\U00110000"
        line = document.count("\n", 0, max(document.find("\\U"), 0)) + 1
        raise Malformed(line, f"not valid YAML: {_QUOTING_HINT}") from None


def _read_entry(key: Scalar, events: Iterator[yaml.Event]) -> Entry:
    """Read the value of `key`.  An entry without a value has no `values`, and is not a list."""
    event = next(events)
    if not isinstance(event, yaml.SequenceStartEvent):
        value = _scalar(event)
        return Entry(key, () if _is_null(event) else (value,))
    items = []
    while not isinstance(event := next(events), yaml.SequenceEndEvent):
        items.append(_scalar(event))
        if _is_null(event):
            raise Malformed(_line_number(event), "the list item has no value: remove it")
    return Entry(key, tuple(items), is_list=True)


def _scalar(event: yaml.Event) -> Scalar:
    """Convert `event` to a Scalar.  Raises Malformed unless it is one line of printable text."""
    line = _line_number(event)
    if getattr(event, "anchor", None) or getattr(event, "tag", None):
        raise Malformed(line, f"YAML anchors, aliases and tags are not supported: {_QUOTING_HINT}")
    if not isinstance(event, yaml.ScalarEvent):
        raise Malformed(line, "settings cannot be nested: use a value, or a list of values")
    text = event.value.strip()
    # YAML would silently append an indented line to the value above it.
    # A scalar without a style is unquoted.  Marks count lines from 0, but `line` from 1.
    continues = not event.style and event.end_mark and event.end_mark.line >= line
    if continues or "\n" in text:
        raise Malformed(line, f"the value continues on the next line: {_SYNTAX_HINT}")
    if not text.isprintable():
        raise Malformed(line, "the line contains an invisible character: type it again")
    return Scalar(text, line)


def _is_null(event: yaml.Event) -> bool:
    return (
        isinstance(event, yaml.ScalarEvent) and not event.style and event.value in _NULL_SPELLINGS
    )


def _has_content(event: yaml.Event) -> bool:
    return isinstance(event, yaml.NodeEvent) and not _is_null(event)


def _line_number(event: yaml.Event) -> int:
    return event.start_mark.line + 1 if event.start_mark else 1
