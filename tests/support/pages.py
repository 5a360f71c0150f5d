"""The code on the pages of the docs, as the files that a reader would create."""

import re
import shutil
import subprocess
import sys
from importlib.util import module_from_spec, spec_from_file_location
from pathlib import Path

import pytest

DOCS = Path(__file__).resolve().parents[2] / "docs"
CANARY = DOCS.parent / "examples" / "canary"
RELEASE = "30e420d1"


def released_text(path):
    """Return a file of the release.  Skip the test without git or the project's history."""
    git = ["git", "-C", DOCS]
    if not shutil.which("git") or subprocess.call([*git, "cat-file", "-e", RELEASE]):
        pytest.skip(f"needs commit {RELEASE}: git fetch --unshallow")
    return subprocess.check_output([*git, "show", f"{RELEASE}:{path}"], text=True)


def public_names(text):
    """Return (module, name) for each name in the tables of names.md, whose `text` this is."""
    rows = re.findall(r"^\| `(etcdmesos[\w.]*)` \| (.*?) \|", text, re.MULTILINE)
    assert len(rows) > 10
    return {(module, name) for module, names in rows for name in re.findall(r"`(\w+)`", names)}


def blocks(page, *replaced, released=False):
    """Return the fenced blocks of a page in order, after replacing each (old, new) pair."""
    text = released_text(f"docs/{page}") if released else (DOCS / page).read_text()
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
