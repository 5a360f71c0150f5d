"""The architecture page and the lists of invariants and formats are complete."""

import re

import pytest

from etcdmesos.backups import changes, index, manifest
from etcdmesos.cluster.state.record import SCHEMA
from etcdmesos.simulation.invariants import Invariant, Violation
from tests.docs.manual_pages import LINK, ROOT

CHARTS = sorted(f"statecharts/{path.stem}.md" for path in (ROOT / "statecharts").glob("*.yaml"))


@pytest.mark.parametrize("target", [*CHARTS, "etcdmesos/cluster/safety/gate.py"])
def test_the_architecture_page_links_to_every_statechart_and_the_safety_checks(target):
    assert f"../../{target}" in LINK.findall(
        (ROOT / "docs" / "internals/architecture.md").read_text()
    )


def test_invariants_have_the_same_numbers_in_the_docs_and_in_violation_messages():
    page = (ROOT / "docs" / "internals/invariants.md").read_text()
    for number, invariant in enumerate(Invariant, 1):
        row = rf"^\| {number} \| {re.escape(invariant.quote)} \|"
        assert re.search(row, page, re.MULTILINE)
        assert str(Violation(invariant, "oracle", "")).startswith(f"invariant {number} (")


@pytest.mark.parametrize(
    ("name", "newest"),
    [
        ("record", SCHEMA),
        ("manifest", max(manifest.FORMATS)),
        ("manifest index", index.FORMAT),
        ("change log", changes.FORMAT),
    ],
)
def test_the_formats_page_lists_every_version_of_each_data_format(name, newest):
    page = (ROOT / "docs" / "reference/formats.md").read_text()
    # A row has the format's name, which may be a link, and its version.
    row = rf"^\| (?:{name}|\[{name}\]\S+) \| (\d+) \|"
    assert list(map(int, re.findall(row, page, re.MULTILINE))) == list(range(1, newest + 1))
