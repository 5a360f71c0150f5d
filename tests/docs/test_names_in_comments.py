"""Every name in backticks in a comment or docstring exists.

A name exists if the source has it outside of comments, or if a file has that name.  A plain word
could occur in any string by chance, so it must be an identifier somewhere, or appear in the code of
the same file.
"""

import ast
import builtins
import keyword
import re
from functools import cache

import yaml

from tests.docs.test_links import ROOT

FOLDERS = ("etcdmesos", "cli", "packaging", "bench", "compat", "tests")
SOURCES = sorted(path for folder in FOLDERS for path in (ROOT / folder).rglob("*.py"))
COMMENT = re.compile(r"(?:^|  )# (.*)$")
QUOTED = re.compile(r"`([^`\n]+)`")
FILE = re.compile(r"[\w./-]+\.(?:py|yaml|md|txt|lock)")
MODULE = re.compile(r"(?:etcdmesos|adapters)(?:\.\w+)+")
NAME = re.compile(r"[A-Za-z_]\w*(?:\.[A-Za-z_]\w*)*(?:\(\))?")
WORD = re.compile(r"[A-Za-z_]\w*")
PLAIN = re.compile(r"[a-z]+")
OTHERS = {
    *("Constraints.scala", "MustSync", "du", "errstr", "etcdutl", "libmesos.so", "pgrep"),
    *("etcdmesos._vendor", "exitN", "unreachableTasks"),
}
"""Names in other projects' sources, their programs and files; a folder of wheels; and a pattern."""


@cache
def parsed(path):
    """Return a file's (line, comment or docstring) pairs, identifiers, and words in strings."""
    text = path.read_text(encoding="utf-8")
    said = [(n, m[1]) for n, line in enumerate(text.splitlines(), 1) if (m := COMMENT.search(line))]
    names, words, documents = set(), set(), set()
    for node in ast.walk(ast.parse(text)):
        if isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant):
            documents.add(node.value)
            said.append((node.lineno, str(node.value.value)))
        elif isinstance(node, ast.Constant) and isinstance(node.value, str | bytes):
            if node not in documents:
                words.update(WORD.findall(str(node.value)))
        else:
            for field in ("id", "attr", "name", "arg", "asname", "module"):
                if isinstance(name := getattr(node, field, None), str):
                    names.update(name.split("."))
    return said, names, words


@cache
def known():
    """Return the names that any file may mention."""
    found = {*OTHERS, *dir(builtins), *keyword.kwlist}
    for path in SOURCES:
        if path.name != "released_names.py":  # it lists obsolete names
            _, names, words = parsed(path)
            found |= names | {word for word in words if not PLAIN.fullmatch(word)}
            found |= {path.stem, path.parent.name}
    for chart in (ROOT / "statecharts").glob("*.yaml"):
        told = yaml.safe_load(chart.read_text(encoding="utf-8"))
        found |= {chart.stem, *told, *told["states"], *told["events"]}
    return found


@cache
def paths():
    """Return one /path line for each file and folder, with and without its suffix."""
    found = [
        path.relative_to(ROOT)
        for folder in (*FOLDERS, "docs", "statecharts")
        for path in (ROOT / folder).rglob("*")
    ]
    return "".join(f"/{path}\n/{path.with_suffix('')}\n" for path in found)


def is_there(quoted, path):
    if quoted in OTHERS:
        return True
    if FILE.fullmatch(quoted):
        return f"/{quoted.lstrip('./')}\n" in paths()
    if MODULE.fullmatch(quoted):
        parts = quoted.split(".")
        # The last parts may be a name in the module, and an attribute of that name.
        ends = (len(parts), len(parts) - 1, len(parts) - 2)
        return any(f"/{'/'.join(parts[:end])}\n" in paths() for end in ends if end > 1)
    if NAME.fullmatch(quoted):
        _, names, words = parsed(path)
        return not set(quoted.removesuffix("()").split(".")) - known() - names - words
    return True  # not a name: a command, for example


def test_code_names_quoted_in_comments_exist():
    missing = [
        f"{path.relative_to(ROOT)}:{line}: {quoted}"
        for path in SOURCES
        for line, text in parsed(path)[0]
        for quoted in QUOTED.findall(text)
        if not is_there(quoted, path)
    ]
    assert not missing
