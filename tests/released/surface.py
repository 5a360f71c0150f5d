"""Describes the package's public API: modules, names, parameters and class members.

Run on the source of a release, it prints the JSON that `test_surface.py` compares with:

    PYTHONPATH=RELEASE python tests/released/surface.py >tests/released/4a3379c.json
"""

import importlib
import inspect
import json
import pkgutil
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import attrs

EXCLUDED_PACKAGES = ("etcdmesos.cli", "etcdmesos.simulation", "etcdmesos.statecharts")
"""Packages that are not listed.

The commands' API is their flags, and the simulation's is only what the docs name.
"""
DOCUMENTED = re.compile(
    r"etcdmesos\.(discovery|errors|version|backoff|chart\w*|draft|ports|runtime|step|statemachine\..*"
    r"|cluster\.(state\.)?(controller|events|commands|settings|record))"
)
"""The modules that the docs tell users to import.  Of other modules, only the path is recorded."""


def modules() -> Iterator[str]:
    """Yield the name of every public module of the installed package."""
    package = importlib.import_module("etcdmesos")
    for module in pkgutil.walk_packages(package.__path__, "etcdmesos."):
        if not module.name.startswith(EXCLUDED_PACKAGES) and "._" not in module.name:
            yield module.name


def surface_of(module: Any) -> dict[str, Any]:
    """Describe each public name that the module itself defines."""
    surface = {}
    for name, value in vars(module).items():
        if name.startswith("_") or inspect.ismodule(value):
            continue
        if getattr(value, "__module__", module.__name__) != module.__name__:
            continue  # listed with the module that defines it
        if description := describe(value):
            surface[name] = description
        elif name.isupper() and re.search(rf"^{name}\b", inspect.getsource(module), re.MULTILINE):
            surface[name] = {}  # only the source shows where a constant is defined
    return surface


def simulation_surface() -> dict[str, dict[str, Any]]:
    """Describe the simulation's names that the docs list in a table or import in an example."""
    docs = Path(importlib.import_module("etcdmesos").__path__[0]).with_name("docs")
    text = "\n".join(page.read_text() for page in sorted(docs.rglob("*.md")))
    listed = r"^(?:from |\| `)(etcdmesos\.simulation\.[\w.]+)(?: import|` \|) ([\w`, ]+)"
    surface: dict[str, dict[str, Any]] = {}
    for module, names in re.findall(listed, text, re.MULTILINE):
        for name in re.findall(r"\w+", names):
            value = getattr(importlib.import_module(module), name)
            surface.setdefault(module, {})[name] = describe(value)
    return surface


def describe(value: Any) -> dict[str, Any]:
    """Return the parameters and members of a class or function, or {} for other values."""
    if inspect.isclass(value):
        return {"takes": parameter_names(value), "has": public_members(value)}
    return {"takes": parameter_names(value)} if inspect.isfunction(value) else {}


def parameter_names(value: Any) -> list[str]:
    """Return the names of a callable's parameters.  An optional one ends in `=`.

    A positional-only argument is listed by its position, because no caller can use its name.
    """
    try:
        parameters = inspect.signature(value).parameters.values()
    except ValueError, TypeError:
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


def public_members(kind: type) -> dict[str, list[str] | None]:
    """Map a class's public methods to their parameters, and its other public members to None."""
    members: dict[str, list[str] | None] = {}
    for name, value in vars(kind).items():
        if not name.startswith("_"):
            plain = value.__func__ if isinstance(value, classmethod | staticmethod) else value
            members[name] = parameter_names(plain) if inspect.isfunction(plain) else None
    if attrs.has(kind):
        members |= {field.name: None for field in attrs.fields(kind) if field.name[0] != "_"}
    return members


def main() -> None:
    """Print the API as JSON, with one line per module to keep diffs readable."""
    surface = {
        name: surface_of(importlib.import_module(name)) if DOCUMENTED.fullmatch(name) else {}
        for name in sorted(modules())
    } | simulation_surface()
    lines = [f"{json.dumps(name)}: {json.dumps(names)}" for name, names in surface.items()]
    print("{", ",\n".join(lines), "}", sep="\n")


if __name__ == "__main__":
    main()
