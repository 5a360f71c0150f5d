"""The public names in docs/library/names.md exist, and the examples use no others."""

import ast
import importlib
import re
import subprocess
import sys

import pytest

from tests.docs.manual_pages import ROOT
from tests.support.pages import blocks, public_names

PAGE = (ROOT / "docs/library/names.md").read_text()
STATEMACHINE = {
    *(name for module, name in public_names(PAGE) if module.startswith("etcdmesos.statemachine.")),
    *("BadChart", "EtcdMesosError", "IllegalEvent", "InvariantBroken"),
}
PUBLIC = public_names(PAGE) | {("etcdmesos.statemachine", name) for name in STATEMACHINE}


def test_every_public_name_exists():
    for module, name in PUBLIC:
        assert hasattr(importlib.import_module(module), name), f"{module}.{name}"


@pytest.mark.parametrize("package", ["etcdmesos", "etcdmesos.statemachine"])
def test_a_package_exports_exactly_the_listed_names(package):
    listed = {name for module, name in PUBLIC if module == package}
    assert set(importlib.import_module(package).__all__) == listed


def test_the_short_imports_load_only_what_is_used():
    program = """
import sys
import etcdmesos.statemachine
print(*(name for name in sys.modules if name.startswith("etcdmesos") and "version" not in name))
from etcdmesos.statemachine import *
print(*{"hypothesis", "etcdmesos.cluster"} & sys.modules.keys())
"""
    output = subprocess.check_output([sys.executable, "-c", program], cwd=ROOT, text=True)
    assert output == "etcdmesos etcdmesos.statemachine\n\n"


def test_the_examples_import_only_public_names():
    """All of etcdmesos.errors is public."""
    imported = {
        (getattr(node, "module", alias.name), alias.name)
        for path in (ROOT / "examples").rglob("*.py")
        for node in ast.walk(ast.parse(path.read_text()))
        if isinstance(node, ast.Import | ast.ImportFrom)
        for alias in node.names
    }
    own_imports = {pair for pair in imported if re.match(r"etcdmesos(?!\.errors$)", pair[0])}
    assert ("etcdmesos", "Scheduler") in own_imports
    assert own_imports - PUBLIC == set()


def test_the_example_of_the_clusters_state_machine_prints_what_its_page_shows():
    program, output = blocks("library/cluster.md")
    assert subprocess.check_output([sys.executable, "-c", program], cwd=ROOT, text=True) == output
