"""No link between the pages of this repository is broken."""

import re
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
PAGES = sorted(
    path
    for folder in (".", "bench", "docs/**", "statecharts", "tests")
    for path in ROOT.glob(f"{folder}/*.md")
)
CODE = re.compile(r"^```.*?^```|^(?: {4}|\t).*?$|`[^`\n]+`", re.DOTALL | re.MULTILINE)
LINK = re.compile(r"\]\(([^()\s]+)\)")
HEADING = re.compile(r"^#+ +(.+?)\s*$", re.MULTILINE)


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_links_point_to_existing_files_and_headings(page):
    text = CODE.sub("", page.read_text())
    broken = [link for link in LINK.findall(text) if not leads_somewhere(link, page)]
    assert not broken


def test_the_index_lists_every_page():
    index = ROOT / "docs/README.md"
    linked = {index.parent / link for link in LINK.findall(index.read_text())}
    assert {*index.parent.rglob("*.md")} - linked == {index}


def test_every_docs_link_in_source_and_config_files_has_an_existing_target():
    files = [ROOT / "pyproject.toml", ROOT / "Makefile"]
    for folder in ("bench", "cli", "docs", "etcdmesos", "examples", "packaging", "statecharts"):
        for suffix in ("py", "yaml", "js", "json", "html"):
            files += (ROOT / folder).rglob(f"*.{suffix}")
    named = {
        link
        for file in files
        for link in re.findall(r"(?<![\w/])docs/[\w/-]+\.\w+(?:#[\w-]+)?", file.read_text())
    }
    assert "docs/guide/runbooks.md#etcdquorumlost" in named
    assert [link for link in named if not leads_somewhere(link, ROOT / "README.md")] == []


def leads_somewhere(link, page):
    if re.match(r"[a-z]+:", link):
        return True  # external links are not checked
    path, _, anchor = link.partition("#")
    target = (page.parent / path).resolve() if path else page
    if not target.exists():
        return False
    return not anchor or anchor in anchors(target)


def anchors(page):
    """Return the anchors that GitHub generates from the page's headings."""
    found = set()
    text = re.sub(r"^```.*?^```", "", page.read_text(), flags=re.DOTALL | re.MULTILINE)
    for heading in HEADING.findall(text):
        bare = re.sub(r"\[([^]]*)\]\([^)]*\)", r"\1", heading).lower()
        anchor = re.sub(r"[^\w\- ]", "", bare).replace(" ", "-")
        again = sum(re.fullmatch(rf"{re.escape(anchor)}(-\d+)?", one) is not None for one in found)
        found.add(f"{anchor}-{again}" if again else anchor)
    return found
