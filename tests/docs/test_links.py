"""No link between the pages of this repository is broken."""

import re

import pytest

from tests.docs.manual_pages import LINK, PAGES, ROOT

CODE = re.compile(r"^```.*?^```|^(?: {4}|\t).*?$|`[^`\n]+`", re.DOTALL | re.MULTILINE)
HEADING = re.compile(r"^#+ +(.+?)\s*$", re.MULTILINE)


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_links_point_to_existing_files_and_headings(page):
    text = CODE.sub("", page.read_text())
    broken = [link for link in LINK.findall(text) if not has_target(link, page)]
    assert not broken


def test_the_index_lists_every_page():
    index = ROOT / "docs/README.md"
    linked = {index.parent / link for link in LINK.findall(index.read_text())}
    assert {*index.parent.rglob("*.md")} - linked == {index}  # only the index itself has no link


def test_every_docs_link_in_source_and_config_files_has_an_existing_target():
    files = [ROOT / "pyproject.toml", ROOT / "Makefile"]
    for folder in ("bench", "cli", "docs", "etcdmesos", "examples", "packaging", "statecharts"):
        for suffix in ("py", "yaml", "js", "json", "html"):
            files += (ROOT / folder).rglob(f"*.{suffix}")
    links = {
        link
        for file in files
        for link in re.findall(r"(?<![\w/])docs/[\w/-]+\.\w+(?:#[\w-]+)?", file.read_text())
    }
    assert "docs/guide/runbooks.md#etcdquorumlost" in links
    assert [link for link in links if not has_target(link, ROOT / "README.md")] == []


def has_target(link, page):
    if re.match(r"[a-z]+:", link):
        return True  # external links are not checked
    path, _, anchor = link.partition("#")
    target = (page.parent / path).resolve() if path else page
    if not target.exists():
        return False
    return not anchor or anchor in anchors(target)


def anchors(page):
    """Return the anchors that GitHub generates from the page's headings."""
    page_anchors = set()
    text = re.sub(r"^```.*?^```", "", page.read_text(), flags=re.DOTALL | re.MULTILINE)
    for heading in HEADING.findall(text):
        bare = re.sub(r"\[([^]]*)\]\([^)]*\)", r"\1", heading).lower()
        anchor = re.sub(r"[^\w\- ]", "", bare).replace(" ", "-")
        pattern = rf"{re.escape(anchor)}(-\d+)?"
        repeats = sum(re.fullmatch(pattern, earlier) is not None for earlier in page_anchors)
        page_anchors.add(f"{anchor}-{repeats}" if repeats else anchor)
    return page_anchors
