"""Builds pieces of Markdown."""

import textwrap
from collections.abc import Iterable, Sequence

from etcdmesos.cli.ctl.manual import anchor_of

WIDTH = 120


def document(*blocks: str) -> str:
    """Join the headings, paragraphs and tables that are not empty."""
    return "\n\n".join(block.strip("\n") for block in blocks if block) + "\n"


def paragraph(text: str) -> str:
    return textwrap.fill(text, WIDTH, break_long_words=False, break_on_hyphens=False)


def table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Return a table, or "" if there are no rows."""
    lines = [row(cells) for cells in rows]
    return "\n".join([row(header), "|---" * len(header) + "|", *lines]) if lines else ""


def row(cells: Sequence[str]) -> str:
    escaped = (cell.replace("|", r"\|") for cell in cells)
    return "|" + "".join(f" {cell} |" if cell else " |" for cell in escaped)


def code_list(names: Iterable[str]) -> str:
    return ", ".join(f"`{name}`" for name in names)


def link(heading: str, label: str = "") -> str:
    """Return a link to a heading of the same page."""
    return f"[{label or heading}](#{anchor_of(heading)})"
