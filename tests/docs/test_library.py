"""The public names in docs/library/names.md exist, and the examples use no others."""

import ast
import importlib
import re

from tests.docs.manual_pages import ROOT


def public_names():
    """Return (module, name) for each name in the page's tables."""
    page = (ROOT / "docs" / "library/names.md").read_text()
    rows = re.findall(r"^\| `(etcdmesos[\w.]+)` \| (.*?) \|", page, re.MULTILINE)
    assert len(rows) > 10
    return {(module, name) for module, names in rows for name in re.findall(r"`(\w+)`", names)}


def test_every_public_name_exists():
    for module, name in public_names():
        assert hasattr(importlib.import_module(module), name), f"{module}.{name}"


def test_the_examples_import_only_public_names():
    """All of etcdmesos.errors is public."""
    imported = {
        (getattr(node, "module", alias.name), alias.name)
        for path in (ROOT / "examples").rglob("*.py")
        for node in ast.walk(ast.parse(path.read_text()))
        if isinstance(node, ast.Import | ast.ImportFrom)
        for alias in node.names
    }
    own_imports = {pair for pair in imported if re.match(r"etcdmesos\.(?!errors$)", pair[0])}
    assert ("etcdmesos.daemons.scheduler", "Scheduler") in own_imports
    assert own_imports - public_names() == set()
