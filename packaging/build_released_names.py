"""Writes the table in `released_names.py` that maps released modules to current ones.

Run `make released-names` after you move or merge modules.  A module that no longer exists maps to
the one whose text is most similar.  That is a guess, so check the new rows.  You can correct a row
by hand: it is kept for as long as its target exists.
"""

import ast
import math
import re
import runpy
import subprocess
from collections import Counter
from collections.abc import Container, Iterator, Mapping
from pathlib import Path

RELEASES = ("4a3379c", "87afa97", "31c2569", "8a2d5d6", "a09f743", "4fb5086", "6ce3272", "24f66cf")
TABLE = Path("etcdmesos/_compat/released_names.py")


def main() -> None:
    """Regenerate the table that maps the module paths of earlier releases to the current ones.

    Run this in the project's folder, in a clone with the release commits.
    """
    current = {module_name(path): words_in(path.read_text()) for path in sources()}
    table = _moved_modules(current)
    _add_packages(table, current)
    _add_names_in_new_packages(table, current)
    _write_table(_without_implied_rows(table, current))


def _moved_modules(current: Mapping[str, frozenset[str]]) -> dict[str, str]:
    """Return the successor of each released module that no longer exists.

    `current` maps each existing module to the words in its source.
    """
    old_table = runpy.run_path(str(TABLE))["MODULES"]
    table = {}
    for release in RELEASES:
        for path in _git("ls-tree", "-r", "--name-only", release, "etcdmesos", "cli").split():
            module = module_name(Path(path))
            if not path.endswith(".py") or module in current:
                continue
            if (known := _follow(module, old_table, current)) in current:
                table[module] = known
            elif _has_code(source := _git("show", f"{release}:{path}")):
                table[module] = most_similar(words_in(source), current)
    return table


def _add_packages(table: dict[str, str], current_modules: Container[str]) -> None:
    """Map each old package that has no successor in `table` to where its first module went."""
    for module, successor in sorted(table.items()):
        package = module.rpartition(".")[0]
        if package not in current_modules:
            table.setdefault(package, successor.rpartition(".")[0])


def _add_names_in_new_packages(table: dict[str, str], current_modules: Container[str]) -> None:
    """Extend `table`, which maps old import paths to new ones, for modules that left a package.

    Suppose that the package a became b, but its module a.x became c.x.  Then "from a import x"
    looks for b.x, so that must map to c.x too.
    """
    for old_module, new_module in sorted(table.items()):
        old_package, _, name = old_module.rpartition(".")
        new_package = table.get(old_package)
        if new_package and Path(*new_package.split(".")).is_dir():
            alias = f"{new_package}.{name}"
            if alias not in current_modules:
                table.setdefault(alias, new_module)


def _without_implied_rows(table: Mapping[str, str], current: Container[str]) -> dict[str, str]:
    """Return `table` without the modules that the import hook finds through their package's row."""
    return {
        old: new
        for old, new in table.items()
        if _follow(_moved_with_package(old, table), table, current) != new
    }


def _moved_with_package(module: str, table: Mapping[str, str]) -> str:
    """Return the path that `module` has if it has moved with its package, or else ""."""
    package, _, name = module.rpartition(".")
    return f"{table[package]}.{name}" if package in table else ""


def _write_table(table: Mapping[str, str]) -> None:
    """Replace the rows between the braces of MODULES, and keep the rest of the file."""
    text = TABLE.read_text()
    rows = "".join(f'    "{old}": "{new}",\n' for old, new in sorted(table.items()))
    begin = text.index("{\n", text.index("MODULES:")) + 2
    TABLE.write_text(text[:begin] + rows + text[text.index("}\n", begin) :])


def sources() -> Iterator[Path]:
    """Yield each of the project's current source files once."""
    for folder in ("etcdmesos", "cli"):
        for path in Path(folder).rglob("*.py"):
            if not path.is_relative_to("etcdmesos/cli"):  # a link
                yield path


def module_name(path: Path) -> str:
    """Return the dotted name under which the file at `path` is imported."""
    parts = [part for part in path.with_suffix("").parts if part != "__init__"]
    return ".".join(parts if parts[0] == "etcdmesos" else ["etcdmesos", *parts])


def words_in(source: str) -> frozenset[str]:
    """Return the names in `source`, and the words of its strings and comments."""
    return frozenset(re.findall(r"\w+", source))


def _has_code(source: str) -> bool:
    """Return whether `source` has more than a docstring."""
    return len(ast.parse(source).body) > 1


def _follow(module: str, table: Mapping[str, str], current_modules: Container[str]) -> str:
    """Return the path to which the rows of `table` lead from `module`."""
    while module not in current_modules:  # a module may return to an old path
        if not (moved := table.get(module) or _moved_with_package(module, table)):
            break
        module = moved
    return module


def most_similar(words: frozenset[str], current: Mapping[str, frozenset[str]]) -> str:
    """Return the module in `current` whose words have the highest cosine similarity to `words`.

    Rare words count most.  The defined names alone would mislead, because they are often renamed
    in a move, and unrelated modules share names such as `outcome`.
    """
    counts = Counter(word for its_words in current.values() for word in its_words)
    weights = {word: math.log(len(current) / count) ** 2 for word, count in counts.items()}

    def similarity(module: str) -> float:
        shared = sum(weights[word] for word in words & current[module])
        return shared / math.sqrt(1 + sum(weights[word] for word in current[module]))

    # The tables of old names resemble every old module.
    candidates = [module for module in sorted(current) if not module.endswith(TABLE.stem)]
    return max(candidates, key=similarity)


def _git(*arguments: str) -> str:
    return subprocess.run(["git", *arguments], check=True, capture_output=True, text=True).stdout


if __name__ == "__main__":
    main()
