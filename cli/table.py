"""Formats rows of named fields as a table with aligned columns."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from etcdmesos.untrusted_text import printable, truncate_text

GAP = "   "
NARROWEST = 8
"""Characters that stay of a cell that is cut."""
MAY_BE_CUT = frozenset({"HOST", "WHY"})
"""Heads of columns.  Names and addresses in the others are copied into commands."""


def table(
    rows: Sequence[Mapping[str, Any]], columns: Mapping[str, str], width: int | None = None
) -> str:
    """One line for the heads, one for each of `rows`; `columns` are heads and the fields below.

    Columns are cut if that makes the lines fit into `width`.
    """
    lines = [list(columns), *([_cell(row.get(f)) for f in columns.values()] for row in rows)]
    cells = list(zip(*lines, strict=True))
    widths = [max(map(len, column)) for column in cells]
    if width is not None:
        widths = _narrowed(widths, map(_least, cells), width - len(GAP) * (len(widths) - 1))
    return "\n".join(
        GAP.join(
            truncate_text(cell, n).ljust(n) for cell, n in zip(line, widths, strict=True)
        ).rstrip()
        for line in lines
    )


def _narrowed(widths: list[int], least: Iterable[int], most: int) -> list[int]:
    """`widths` with a sum of `most`, the widest column cut first; as they are if `least` is more:
    lines that are broken all the same need not lack anything."""
    widths, least = list(widths), list(least)
    if sum(least) > most:
        return widths
    while sum(widths) > most:
        _, widest = max((n, i) for i, n in enumerate(widths) if n > least[i])
        widths[widest] -= 1
    return widths


def _least(column: Sequence[str]) -> int:
    """How wide a column has to be: different cells still differ when they are cut."""
    full = max(map(len, column))
    if column[0] not in MAY_BE_CUT:
        return full
    different = len(set(column))
    return next(
        (
            n
            for n in range(NARROWEST, full)
            if len({truncate_text(one, n) for one in column}) == different
        ),
        full,
    )


def _cell(value: Any) -> str:
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, list):
        value = ", ".join(map(str, value))
    return "-" if value in ("", None) else printable(" ".join(str(value).split()))
