"""Tables that are made from the source, within pages that people write."""

import shutil
from pathlib import Path

import pytest

from etcdmesos.cli import statecharts
from etcdmesos.errors import EtcdMesosError
from tests.docs.test_links import ROOT


@pytest.fixture
def docs(tmp_path, monkeypatch):
    """A copy of the manual, in which `statecharts` looks."""
    monkeypatch.chdir(tmp_path)
    return shutil.copytree(ROOT / "docs", tmp_path / "docs")


def test_a_stale_row_is_taken_out(docs):
    """And the rest of the page stays as it is."""
    page, name = docs / "reference/http-api.md", Path("docs", "reference/http-api.md")
    head = "| dry run |\n|---|---|---|---|\n"
    as_made = statecharts.pages_with_tables()[name]
    page.write_text(as_made.replace(head, f"{head}| `gone` | | | yes |\n"))
    assert statecharts.pages_with_tables()[name] == as_made == (ROOT / name).read_text()


def test_a_table_that_is_gone_is_named(docs):
    """Otherwise a page would lose it without a word."""
    (docs / "reference/http-api.md").write_text("# Monitoring\n")
    with pytest.raises(EtcdMesosError, match=r"http-api\.md: lacks the line \| operation"):
        statecharts.pages_with_tables()
