"""Writes the table of modules in `etcdmesos/released_names.py`: where those of a release are now.

`make released-names` runs it after modules were moved or merged: those that are gone lead to the
one with most of their names.
"""

from __future__ import annotations

import ast
import importlib.util
import subprocess
from collections.abc import Iterator, Mapping
from pathlib import Path

RELEASES = ("4a3379c", "87afa97", "31c2569", "8a2d5d6", "a09f743")
TABLE = Path("etcdmesos/released_names.py")


def main() -> None:
    """Run in the project's folder, with the releases' commits at hand."""
    there = {module_of(path): names_in(path.read_text()) for path in sources()}
    before = _table()
    table = {}
    for release in RELEASES:
        for path in _git("ls-tree", "-r", "--name-only", release, "etcdmesos", "cli").split():
            module = module_of(Path(path))
            if not path.endswith(".py") or module in there:
                continue
            names = names_in(_git("show", f"{release}:{path}"))
            if home := home_of(module, names, there, before):
                table[module] = home
    for module, home in sorted(table.items()):
        # A package that defines no names follows its modules.
        if (package := module.rpartition(".")[0]) not in there:
            table.setdefault(package, home.rpartition(".")[0])
    for module, home in sorted(table.items()):
        # `from old_package import name` looks in the new package, which the module may have left.
        package, _, name = module.rpartition(".")
        new = table.get(package)
        if new and Path(*new.split(".")).is_dir() and f"{new}.{name}" not in there:
            table.setdefault(f"{new}.{name}", home)
    text = TABLE.read_text()
    rows = "".join(f'    "{old}": "{new}",\n' for old, new in sorted(table.items()))
    begin = text.index("{\n", text.index("MODULES:")) + 2
    TABLE.write_text(text[:begin] + rows + text[text.index("}\n", begin) :])


def sources() -> Iterator[Path]:
    """What there is now, each file once."""
    for folder in ("etcdmesos", "cli"):
        for path in Path(folder).rglob("*.py"):
            if not path.is_relative_to("etcdmesos/cli"):  # a link
                yield path


def module_of(path: Path) -> str:
    """As it is imported."""
    parts = [part for part in path.with_suffix("").parts if part != "__init__"]
    return ".".join(parts if parts[0] == "etcdmesos" else ["etcdmesos", *parts])


def names_in(source: str) -> frozenset[str]:
    """What a module defines itself."""
    found = set()
    for node in ast.parse(source).body:
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
            found.add(node.name)
        elif isinstance(node, ast.Assign | ast.AnnAssign):
            targets = node.targets if isinstance(node, ast.Assign) else [node.target]
            found |= {target.id for target in targets if isinstance(target, ast.Name)}
    return frozenset(found - {"log", "logger"})


def home_of(
    module: str,
    names: frozenset[str],
    there: Mapping[str, frozenset[str]],
    before: Mapping[str, str],
) -> str:
    """Where the table has it so far, or the module with most of `names`, the nearest first; "" when
    there is none of them."""
    known = before.get(module, "")
    while known in before and known not in there:  # a module may return to an old path
        known = before[known]
    if known in there:
        return known

    def order(one: str) -> tuple[int, int]:
        near = len([1 for a, b in zip(one.split("."), module.split("."), strict=False) if a == b])
        return len(names & there[one]), near

    best = max(sorted(there), key=order)
    return best if names & there[best] else ""


def _table() -> Mapping[str, str]:
    spec = importlib.util.spec_from_file_location("released_names", TABLE)
    assert spec is not None
    assert spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    modules: Mapping[str, str] = module.MODULES
    return modules


def _git(*arguments: str) -> str:
    return subprocess.run(["git", *arguments], check=True, capture_output=True, text=True).stdout


if __name__ == "__main__":
    main()
