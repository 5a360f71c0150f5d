"""Reads commands and tables from the manual, so that the bed has no second copy of them."""

import re
import textwrap

from tests.hosts.folders import PROJECT


def section(link: str) -> str:
    """Return the text of a section, such as "guide/security.md#ports", up to the next heading."""
    page, _, anchor = link.partition("#")
    parts = re.split(r"(?m)^#+ (.*)\n", (PROJECT / "docs" / page).read_text())
    for heading, text in zip(parts[1::2], parts[2::2], strict=True):
        if re.sub(r"[^\w -]", "", heading).lower().replace(" ", "-") == anchor:
            return text
    raise LookupError(f"the manual has no section {link}")


def code_blocks(link: str) -> list[str]:
    """Return the indented code blocks of a section, including those in a list."""
    blocks = re.findall(r"(?m)(?<=\n\n)(?: {4}.*\n)+", "\n" + section(link))
    return [textwrap.dedent(block) for block in blocks]


def table(link: str) -> list[dict[str, str]]:
    """Return the rows of a section's only table, with the column headings as keys."""
    lines = re.findall(r"(?m)^\|(.*)\|$", section(link))
    header, _, *rows = ([cell.strip() for cell in line.split("|")] for line in lines)
    return [dict(zip(header, row, strict=True)) for row in rows]


def substitute(text: str, old: str, new: str) -> str:
    """Replace a name in an example.  Raises LookupError if the manual no longer has that name."""
    if old not in text:
        raise LookupError(f"{old} is not in these commands:\n{text}")
    return text.replace(old, new)
