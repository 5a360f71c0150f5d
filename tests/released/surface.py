"""What a program can use of the package: modules, their names, and what these take and have.

Run on the source of a release, it prints what the tests beside it compare later versions with:

    PYTHONPATH=RELEASE python tests/released/surface.py >tests/released/4a3379c.json
"""

from __future__ import annotations

import importlib
import inspect
import json
import pkgutil
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import attrs

LEFT_OUT = ("etcdmesos.cli", "etcdmesos.simulation", "etcdmesos.statecharts")
"""Commands are used by their flags; of the simulation, what the docs name is used."""
DOCUMENTED = re.compile(
    r"etcdmesos\.(discovery|errors|version|backoff|chart\w*|draft|ports|runtime|step|statemachine\..*"
    r"|cluster\.(state\.)?(controller|events|commands|settings|record))"
)
"""Modules that pages of the docs tell people to use.  Of others, the path alone leads on."""


def modules() -> Iterator[str]:
    """Every public module of the installed package."""
    package = importlib.import_module("etcdmesos")
    for found in pkgutil.walk_packages(package.__path__, "etcdmesos."):
        if not found.name.startswith(LEFT_OUT) and "._" not in found.name:
            yield found.name


def surface_of(module: Any) -> dict[str, Any]:
    """The public names that the module itself defines."""
    surface = {}
    for name, value in vars(module).items():
        if name.startswith("_") or inspect.ismodule(value):
            continue
        if getattr(value, "__module__", module.__name__) != module.__name__:
            continue  # defined elsewhere, and found there
        if description := described(value):
            surface[name] = description
        elif name.isupper() and re.search(rf"^{name}\b", inspect.getsource(module), re.MULTILINE):
            surface[name] = {}  # a constant does not know where it comes from; the source does
    return surface


def simulation_surface() -> dict[str, dict[str, Any]]:
    """The simulation's names that the release's docs list in a table or import in an example."""
    docs = Path(importlib.import_module("etcdmesos").__path__[0]).with_name("docs")
    text = "\n".join(page.read_text() for page in sorted(docs.rglob("*.md")))
    listed = r"^(?:from |\| `)(etcdmesos\.simulation\.[\w.]+)(?: import|` \|) ([\w`, ]+)"
    surface: dict[str, dict[str, Any]] = {}
    for module, names in re.findall(listed, text, re.MULTILINE):
        for name in re.findall(r"\w+", names):
            value = getattr(importlib.import_module(module), name)
            surface.setdefault(module, {})[name] = described(value)
    return surface


def described(value: Any) -> dict[str, Any]:
    """The arguments and members of a class or a function.  Empty for other values."""
    if inspect.isclass(value):
        return {"takes": takes(value), "has": has(value)}
    return {"takes": takes(value)} if inspect.isfunction(value) else {}


def takes(value: Any) -> list[str]:
    """The names of a callable's arguments; one that may be left out ends in `=`.

    A positional-only argument is listed by its position, because no caller can use its name.
    """
    try:
        parameters = inspect.signature(value).parameters.values()
    except (ValueError, TypeError):
        return []
    old = getattr(getattr(value, "__init__", None), "old_arguments", {})
    old |= getattr(value, "old_arguments", {})
    renamed = [f"{name}=" for name in old]
    names = [
        str(position) if p.kind is p.POSITIONAL_ONLY and p.name != "self" else p.name
        for position, p in enumerate(parameters)
    ]
    return renamed + [
        name + ("=" if p.default is not p.empty or p.name in old.values() else "")
        for name, p in zip(names, parameters, strict=True)
        if p.kind not in (p.VAR_KEYWORD, p.VAR_POSITIONAL) and not name.startswith("_")
    ]


def has(kind: type) -> dict[str, list[str] | None]:
    """Public methods with what they take, and fields, properties and constants."""
    found: dict[str, list[str] | None] = {}
    for name, value in vars(kind).items():
        if not name.startswith("_"):
            plain = value.__func__ if isinstance(value, classmethod | staticmethod) else value
            found[name] = takes(plain) if inspect.isfunction(plain) else None
    if attrs.has(kind):
        found |= {field.name: None for field in attrs.fields(kind) if field.name[0] != "_"}
    return found


def main() -> None:
    """A line a module, so that changes can be read."""
    surface = {
        name: surface_of(importlib.import_module(name)) if DOCUMENTED.fullmatch(name) else {}
        for name in sorted(modules())
    } | simulation_surface()
    lines = [f"{json.dumps(name)}: {json.dumps(has)}" for name, has in surface.items()]
    print("{", ",\n".join(lines), "}", sep="\n")


if __name__ == "__main__":
    main()
