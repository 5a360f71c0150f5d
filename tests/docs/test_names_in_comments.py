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

from tests.docs.manual_pages import ROOT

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
    comments = [
        (n, m[1]) for n, line in enumerate(text.splitlines(), 1) if (m := COMMENT.search(line))
    ]
    names, words, documents = set(), set(), set()
    for node in ast.walk(ast.parse(text)):
        if isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant):
            documents.add(node.value)
            comments.append((node.lineno, str(node.value.value)))
        elif isinstance(node, ast.Constant) and isinstance(node.value, str | bytes):
            if node not in documents:
                words.update(WORD.findall(str(node.value)))
        else:
            for field in ("id", "attr", "name", "arg", "asname", "module"):
                if isinstance(name := getattr(node, field, None), str):
                    names.update(name.split("."))
                    names.add(name.removeprefix("do_"))  # the method of a story directive
    return comments, names, words


@cache
def known_names():
    """Return the names that any file may mention."""
    all_names = {*OTHERS, *dir(builtins), *keyword.kwlist}
    for path in SOURCES:
        _, names, words = parsed(path)
        all_names |= names | {token for token in words if not PLAIN.fullmatch(token)}
        all_names |= {path.stem, path.parent.name}
    for chart in (ROOT / "statecharts").glob("*.yaml"):
        definition = yaml.safe_load(chart.read_text(encoding="utf-8"))
        all_names |= {chart.stem, *definition, *definition["states"], *definition["events"]}
    return all_names


@cache
def paths():
    """Return one /path line for each file and folder, with and without its suffix."""
    entries = [
        path.relative_to(ROOT)
        for folder in (*FOLDERS, "docs", "statecharts")
        for path in (ROOT / folder).rglob("*")
    ]
    return "".join(f"/{path}\n/{path.with_suffix('')}\n" for path in entries)


def name_exists(quoted, path):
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
        return not set(quoted.removesuffix("()").split(".")) - known_names() - names - words
    return True  # not a name: a command, for example


def test_code_names_quoted_in_comments_exist():
    """A name in backticks, in any comment or docstring, must be a file or appear in the source."""
    missing = [
        f"{path.relative_to(ROOT)}:{line}: {quoted}"
        for path in SOURCES
        for line, text in parsed(path)[0]  # the file's comments and docstrings
        for quoted in QUOTED.findall(text)
        if not name_exists(quoted, path)
    ]
    assert not missing
