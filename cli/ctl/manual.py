"""Reads sections of the manual as plain text."""

from __future__ import annotations

import pkgutil
import posixpath
import re
from collections.abc import Iterator

from etcdmesos import docs

LINK = re.compile(r"\[([^]]*)\]\(([^)]*)\)")
CODE = "    "
_ITEM = re.compile(r"(- |\d+\. )")


def section(address: str) -> list[str]:
    """Its lines, each a paragraph, an item or a row; [] if there is none."""
    page, _, anchor = address.partition("#")
    try:
        text = (pkgutil.get_data(docs.__name__, page) or b"").decode()
    except OSError:
        return []
    return list(_paragraphs(_below(text.splitlines(), anchor), page))


def plain(text: str, page: str = "") -> str:
    """Markdown of `page` without its marks.  Links name what `explain` shows."""

    def link(found: re.Match[str]) -> str:
        to = found[2]
        if to.startswith("#"):
            to = page + to
        elif "://" not in to:
            to = posixpath.normpath(posixpath.join(posixpath.dirname(page), to))
        return f"{found[1]} ({'' if '://' in to else 'explain '}{to})"

    return re.sub(r"\*\*|`", "", LINK.sub(link, text))


def _below(lines: list[str], anchor: str) -> Iterator[str]:
    """What is under the heading of that anchor, or under that of the page."""
    level = 0
    for line in lines:
        marks, _, title = line.partition(" ")
        if marks and not marks.strip("#"):
            if level and len(marks) <= level:
                return
            if not level and (not anchor or _anchor(title) == anchor):
                level = len(marks)
                continue
        if level:
            yield line


def _anchor(title: str) -> str:
    """As GitHub makes it of a heading."""
    bare = LINK.sub(r"\1", title).lower()
    return re.sub(r"[^\w\- ]", "", bare).replace(" ", "-")


def _paragraphs(lines: Iterator[str], page: str) -> Iterator[str]:
    text, in_table = "", False
    for line in [*lines, ""]:
        apart = not line or line.startswith(("|", CODE, "#")) or _ITEM.match(line)
        if apart and text:
            yield plain(text, page)
            text = ""
        if line.startswith("|"):
            cells = list(filter(None, map(str.strip, re.split(r"(?<!\\)\|", line)[1:-1])))
            if not in_table and cells:
                yield plain(f"{', '.join(cells)}:", page)
            elif "".join(cells).strip("-"):
                yield plain(f"- {': '.join(cells)}", page)
        elif line.startswith(CODE):
            yield line
        elif line:
            text = f"{text} {line.strip()}".strip()
        in_table = line.startswith("|")
