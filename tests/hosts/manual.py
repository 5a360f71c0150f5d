"""Reads commands and tables from the manual, so that the bed has no second copy of them.

A procedure is a section.  Its steps are its indented code blocks, and the steps of each section
that a numbered item begins with a link to.  A block's first line may say where it runs.  If some of
its lines begin with "$ ", the others are output.  A comment `<!-- not run: REASON -->` before a
block leaves that block out.
"""

import posixpath
import re
import textwrap

from attrs import frozen

from etcdmesos.cli.ctl.manual import anchor_of
from tests.hosts.folders import PROJECT

DEFAULT_PLACE = "one scheduler machine"
_BLOCK = r"(?P<skipped><!-- not run: \w.* -->\n\n)?(?<=\n\n)(?P<block>(?: {4}.*\n)+)"
_CALL = r"^\d+\. \[[^]]*\]\((?P<link>[^)]*)\)"
_PLACE = re.compile(r"# As root on (.*)\n")


@frozen
class Step:
    section: str
    commands: str
    place: str
    """Where the block says that it runs, or else DEFAULT_PLACE."""


def sections(page: str) -> dict[str, str]:
    """Return the text from each heading of a page to the next, by the heading's link."""
    parts = re.split(r"(?m)^#+ (.*)\n", (PROJECT / "docs" / page).read_text())
    links = (f"{page}#{anchor_of(heading)}" for heading in parts[1::2])
    return dict(zip(links, parts[2::2], strict=True))


def section(link: str) -> str:
    """Return the text of a section, such as "guide/security.md#ports".  Raises LookupError."""
    return sections(link.partition("#")[0])[link]


def steps(link: str) -> list[Step]:
    """Return the steps of a procedure in their order."""
    found = []
    for match in re.finditer(f"(?m){_BLOCK}|{_CALL}", "\n" + section(link)):
        if match["link"]:
            found += steps(_resolved(match["link"], link))
        elif not match["skipped"]:
            found.append(_step(link, textwrap.dedent(match["block"])))
    return found


def preface(link: str) -> str:
    """Return the commands under the title of the link's page, which all its procedures need."""
    title = next(iter(sections(link.partition("#")[0])))
    return "".join(step.commands for step in steps(title))


def code_blocks(link: str) -> list[str]:
    """Return the indented code blocks of a section, including those in a list."""
    return [textwrap.dedent(block) for _, block in re.findall(_BLOCK, "\n" + section(link))]


def _step(link: str, block: str) -> Step:
    place = _PLACE.match(block)
    lines = block[place.end() if place else 0 :].splitlines(keepends=True)
    typed = [line.removeprefix("$ ") for line in lines if line.startswith("$ ")]
    return Step(link, "".join(typed or lines), place[1] if place else DEFAULT_PLACE)


def _resolved(target: str, link: str) -> str:
    """Return the link from docs/ for a `target` that stands in the section `link`."""
    page = link.partition("#")[0]
    if target.startswith("#"):
        return page + target
    return posixpath.normpath(posixpath.join(posixpath.dirname(page), target))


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
