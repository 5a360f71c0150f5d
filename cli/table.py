"""Formats rows of named fields as a table with aligned columns."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from etcdmesos.untrusted_text import printable, truncate_text

GAP = "   "
MIN_TRUNCATED_WIDTH = 8
"""The fewest characters to which a cell is truncated."""
TRUNCATABLE_COLUMNS = frozenset({"HOST", "WHY"})
"""The other columns stay complete, because users copy their names and addresses into commands."""


def table(
    rows: Sequence[Mapping[str, Any]], columns: Mapping[str, str], width: int | None = None
) -> str:
    """Return a header line and one line per row.  `columns` maps each header to a row's key.

    Columns are truncated if that makes the lines fit into `width`.
    """
    lines = [list(columns)]
    for row in rows:
        lines.append([_format_cell(row.get(key)) for key in columns.values()])
    cells = list(zip(*lines, strict=True))
    widths = [max(map(len, column)) for column in cells]
    if width is not None:
        gaps_width = len(GAP) * (len(widths) - 1)
        widths = _shrink_widths(widths, map(_min_column_width, cells), width - gaps_width)
    return "\n".join(_join_cells(line, widths) for line in lines)


def _join_cells(cells: Iterable[str], widths: Iterable[int]) -> str:
    """Return one line of a table, with each cell truncated or padded to its column's width."""
    fitted = (
        truncate_text(cell, width).ljust(width) for cell, width in zip(cells, widths, strict=True)
    )
    return GAP.join(fitted).rstrip()


def _shrink_widths(widths: list[int], min_widths: Iterable[int], max_total: int) -> list[int]:
    """Shrink `widths`, the widest first, until their sum is at most `max_total`.

    If even `min_widths` do not fit, the lines wrap anyway, so nothing is shrunk.
    """
    widths, min_widths = list(widths), list(min_widths)
    if sum(min_widths) > max_total:
        return widths
    while sum(widths) > max_total:
        _, widest = max((width, i) for i, width in enumerate(widths) if width > min_widths[i])
        widths[widest] -= 1
    return widths


def _min_column_width(column: Sequence[str]) -> int:
    """Return the smallest allowed width at which different cells still differ when truncated."""
    full_width = max(map(len, column))
    if column[0] not in TRUNCATABLE_COLUMNS:  # the first cell is the header
        return full_width
    distinct_count = len(set(column))
    for width in range(MIN_TRUNCATED_WIDTH, full_width):
        if len({truncate_text(cell, width) for cell in column}) == distinct_count:
            return width
    return full_width


def _format_cell(value: Any) -> str:
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, list):
        value = ", ".join(map(str, value))
    return "-" if value in ("", None) else printable(" ".join(str(value).split()))
