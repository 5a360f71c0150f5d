"""The code on the pages of the docs, as the files that a reader would create."""

import re
import sys
from importlib.util import module_from_spec, spec_from_file_location
from pathlib import Path

DOCS = Path(__file__).resolve().parents[2] / "docs"
CANARY = DOCS.parent / "examples" / "canary"


def blocks(page, *replaced):
    """Return the fenced blocks of a page in order, after replacing each (old, new) pair."""
    text = (DOCS / page).read_text()
    for old, new in replaced:
        assert old in text
        text = text.replace(old, new)
    return re.findall(r"^```\w+\n(.*?)^```", text, re.MULTILINE | re.DOTALL)


def write_canary(folder, *replaced):
    """Copy examples/canary into `folder`, after replacing each (old, new) pair."""
    names = ("canary.yaml", "canary.py", "test_canary.py", "deploy.py")
    texts = {name: (CANARY / name).read_text() for name in names}
    for old, new in replaced:
        assert any(old in text for text in texts.values())
        texts = {name: text.replace(old, new) for name, text in texts.items()}
    for name, text in texts.items():
        (folder / name).write_text(text)


def load(path, monkeypatch):
    """Import a file for the duration of one test."""
    module = module_from_spec(spec_from_file_location(path.stem, path))
    monkeypatch.setitem(sys.modules, path.stem, module)
    exec(compile(path.read_text(), path, "exec"), vars(module))  # noqa: S102 - code from the docs
    return module
