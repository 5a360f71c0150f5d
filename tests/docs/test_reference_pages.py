"""The architecture page and the list of invariants are complete."""

import re

import pytest

from etcdmesos.simulation.invariants import Invariant, Violation
from tests.docs.test_links import LINK, ROOT

CHARTS = sorted(f"statecharts/{path.stem}.md" for path in (ROOT / "statecharts").glob("*.yaml"))


@pytest.mark.parametrize("target", [*CHARTS, "etcdmesos/cluster/safety/gate.py"])
def test_the_architecture_links_to_every_chart_and_the_gate(target):
    assert f"../../{target}" in LINK.findall(
        (ROOT / "docs" / "internals/architecture.md").read_text()
    )


def test_the_page_and_violations_number_invariants_in_one_sequence():
    page = (ROOT / "docs" / "internals/invariants.md").read_text()
    for number, invariant in enumerate(Invariant, 1):
        row = rf"^\| {number}( \(\S+\))? \| {re.escape(invariant.quote)} \|"
        assert re.search(row, page, re.MULTILINE)
        assert str(Violation(invariant, "oracle", "")).startswith(f"invariant {number} (")


def test_released_identifiers_of_invariants_keep_their_meaning():
    assert (Invariant.RESTORE.number, Invariant.FENCED.number) == ("B4", "5.1")
    for invariant in Invariant:
        if invariant.number.isdigit():
            assert str(invariant) == f"invariant {invariant.number}"
