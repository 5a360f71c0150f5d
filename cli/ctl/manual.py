"""Reads sections of the manual as plain text for a terminal.

A section's address is its link from the folder docs/, such as `reference/etcd.md#the-quota`.
"""

import pkgutil
import posixpath
import re
from collections.abc import Iterable, Iterator
from functools import cache

from etcdmesos import docs

LINK = re.compile(r"\[([^]]*)\]\(([^)]*)\)")
_INDENT = "    "
_LIST_ITEM = re.compile(r"(- |\d+\. )")


def section(address: str) -> list[str]:
    """Return the manual's section at `page.md#anchor` as plain lines, or [] if there is none."""
    page, _, anchor = address.removeprefix("docs/").partition("#")
    try:
        lines = _without_fences(read(page).splitlines())
    except OSError:
        return []
    return list(_paragraphs(_section_lines(lines, anchor), page))


def strip_markup(text: str, page: str = "") -> str:
    """Remove the markup from a text of `page`.  A link becomes the command that prints it."""

    def replace_link(match: re.Match[str]) -> str:
        label, target = match.groups()
        if "://" in target:
            return f"{label} ({target})"
        if target.startswith("#"):
            target = posixpath.basename(page) + target
        path = posixpath.normpath(posixpath.join("docs", posixpath.dirname(page), target))
        if path.startswith("docs/") and ".md" in path:
            return f"{label} (explain {path.removeprefix('docs/')})"
        return f"{label} ({path})"

    return re.sub(r"\*\*|`", "", LINK.sub(replace_link, text)).replace(" <br> ", "; ")


@cache
def read(name: str) -> str:
    """Return the text of a file in docs/.  Raises OSError."""
    return (pkgutil.get_data(docs.__name__, name) or b"").decode()


def _without_fences(lines: Iterable[str]) -> Iterator[str]:
    """Turn fenced code into indented code, and leave out comments."""
    fenced = False
    for line in lines:
        if line.startswith("```"):
            fenced = not fenced
        elif not line.lstrip().startswith("<!--"):
            yield _INDENT + line if fenced else line


def _section_lines(lines: Iterable[str], anchor: str) -> Iterator[str]:
    """Yield the lines under the anchor's heading, or under the title if `anchor` is empty."""
    section_level = 0  # until the heading is found
    for line in lines:
        level, title = _parse_heading(line)
        if section_level:
            if 0 < level <= section_level:
                return
            yield line
        elif level and (not anchor or anchor_of(title) == anchor):
            section_level = level


def _parse_heading(line: str) -> tuple[int, str]:
    """Return a Markdown heading's level and title, or (0, "") for any other line."""
    hashes, _, title = line.partition(" ")
    return (len(hashes), title) if set(hashes) == {"#"} else (0, "")


def anchor_of(title: str) -> str:
    """Return the anchor that GitHub gives a heading."""
    bare = LINK.sub(r"\1", title).lower()
    return re.sub(r"[^\w\- ]", "", bare).replace(" ", "-")


def _paragraphs(lines: Iterator[str], page: str) -> Iterator[str]:
    """Yield one plain line for each Markdown paragraph, item, heading, row and line of code."""
    paragraph = ""
    in_table = False
    for line in [*lines, ""]:
        ends_paragraph = not line or line.startswith(("|", _INDENT, "#")) or _LIST_ITEM.match(line)
        if ends_paragraph and paragraph:
            yield strip_markup(paragraph, page)
            paragraph = ""
        if line.startswith("|"):
            yield from _plain_table_row(line, page, is_header=not in_table)
        elif line.startswith(_INDENT):
            yield line
        elif line.startswith("#"):
            yield strip_markup(f"{line.lstrip('# ')}:", page)
        elif line:
            paragraph = f"{paragraph} {line.strip()}".strip()
        in_table = line.startswith("|")


def _plain_table_row(line: str, page: str, *, is_header: bool) -> Iterator[str]:
    """Yield a Markdown table's header as a caption, or its row as a list item.  Skip `---` rows."""
    parts = re.split(r"(?<!\\)\|", line)[1:-1]  # at each | that is not escaped
    cells = [part.strip() for part in parts if part.strip()]
    if is_header and cells:
        yield strip_markup(f"{', '.join(cells)}:", page)
    elif "".join(cells).strip("-"):
        yield strip_markup(f"- {': '.join(cells)}", page)
