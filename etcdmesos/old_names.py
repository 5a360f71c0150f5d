"""Makes old names work: of modules, and of what is in them.

Whoever uses one is told the new one by a DeprecationWarning, and gets the very same object.  The
modules themselves know nothing of it.  `released_names.py` has the tables.

Nothing of this stands in the tracebacks of programs that use no old name: calls are translated only
where a module was imported by its old path, as the releases with old arguments had it.
"""

from __future__ import annotations

import importlib
import importlib.machinery
import sys
import warnings
from collections.abc import Callable, Iterator, Mapping, Sequence
from enum import Enum
from functools import wraps
from types import ModuleType
from typing import Any

from etcdmesos import released_names


def install() -> None:
    """Have old names found from now on."""
    if not any(isinstance(finder, _Finder) for finder in sys.meta_path):
        # First, or a moved package would load its modules a second time under their old names.
        sys.meta_path.insert(0, _Finder())


def present(module: str) -> str:
    """What `module` is called now."""
    parts = module.split(".")
    for count in range(len(parts), 0, -1):
        moved = released_names.MODULES.get(".".join(parts[:count]))
        if moved is not None:
            return present(".".join([moved, *parts[count:]]))
    return module


def _warn(old: str, new: str) -> None:
    warnings.warn(f"{old} was renamed to {new}", DeprecationWarning, stacklevel=3)


class _Finder:
    """Finds moved modules, and puts the old names into those that have some."""

    def __init__(self) -> None:
        places = (*released_names.MEMBERS, *released_names.ARGUMENTS, *released_names.UNUSED)
        self._with_old_names = {*released_names.NAMES, *(place.split(":")[0] for place in places)}

    def find_spec(
        self, name: str, path: Sequence[str] | None = None, target: ModuleType | None = None
    ) -> importlib.machinery.ModuleSpec | None:
        """What importlib asks of a finder; None where there is nothing to be done."""
        if not name.startswith("etcdmesos."):
            return None
        new = present(name)
        if new != name:
            return importlib.machinery.ModuleSpec(name, _Moved(name, new))  # type: ignore[arg-type]
        if name not in self._with_old_names:
            return None
        for finder in sys.meta_path:
            if finder is not self and (spec := finder.find_spec(name, path, target)) is not None:
                if spec.loader is not None:
                    spec.loader = _WithOldNames(spec.loader)  # type: ignore[assignment]
                return spec
        return None


class _Moved:
    """Loads the module of the new name under the old one: it is one object."""

    used = False
    """Whether this program has imported anything by an old path."""

    def __init__(self, old: str, new: str) -> None:
        self._old, self._new = old, new
        self._spec: importlib.machinery.ModuleSpec | None = None

    def create_module(self, _: importlib.machinery.ModuleSpec) -> ModuleType:
        _warn(self._old, self._new)
        if not _Moved.used:
            _Moved.used = True
            for name, known in tuple(sys.modules.items()):
                if name == known.__name__ and name.startswith("etcdmesos."):
                    add_old_arguments(known)
        module = importlib.import_module(self._new)
        self._spec = module.__spec__
        return module

    def exec_module(self, module: ModuleType) -> None:
        module.__spec__ = self._spec  # importlib has given it that of the old name


class _WithOldNames:
    """Another loader's module, which answers to old names, too."""

    def __init__(self, loader: Any) -> None:
        self._loader = loader

    def __getattr__(self, name: str) -> Any:
        return getattr(self._loader, name)

    def exec_module(self, module: ModuleType) -> None:
        self._loader.exec_module(module)
        add_old_names(module)
        if _Moved.used:
            add_old_arguments(module)

    # Python leaves out the frames of its own import machinery, which it knows by this.
    exec_module.__code__ = exec_module.__code__.replace(
        co_filename="<frozen importlib._bootstrap_external>"
    )


def add_old_names(module: ModuleType) -> None:
    """Let `module` answer to the old names that the tables have for it."""
    here = module.__name__
    if names := released_names.NAMES.get(here):
        module.__getattr__ = _lookup(here, names)  # type: ignore[method-assign]
    for place, kind in _classes(module, released_names.MEMBERS):
        for old, new in released_names.MEMBERS[place].items():
            setattr(kind, old, _Member(f"{place}.{old}", new))
    for place, kind in _classes(module, released_names.UNUSED):
        for old, value in released_names.UNUSED[place].items():
            setattr(kind, old, _Unused(f"{place}.{old}", old, value))


def add_old_arguments(module: ModuleType) -> None:
    """Let the functions and classes of `module` take arguments by their old names."""
    for place, kind in _classes(module, released_names.MEMBERS):
        fields = {field.name for field in getattr(kind, "__attrs_attrs__", ())}
        members = released_names.MEMBERS[place]
        if taken := {old: new for old, new in members.items() if new in fields}:
            kind.__init__ = _translated(kind.__init__, taken)
    for place, arguments in released_names.ARGUMENTS.items():
        if place.startswith(f"{module.__name__}:"):
            *owner, name = place.split(":")[1].split(".")
            home = getattr(module, owner[0]) if owner else module
            value = getattr(home, name)
            if isinstance(value, type):
                value.__init__ = _translated(value.__init__, arguments)  # type: ignore[misc]
            else:
                setattr(home, name, _translated(value, arguments))


def _classes(module: ModuleType, table: Mapping[str, Any]) -> Iterator[tuple[str, Any]]:
    """The entries of a table, by `module:class`, that are for this module."""
    for place in table:
        home, _, name = place.partition(":")
        if home == module.__name__:
            yield place, getattr(module, name)


def _lookup(module: str, names: Mapping[str, str]) -> Callable[[str], Any]:
    def find(name: str) -> Any:
        if name not in names:
            raise AttributeError(f"module {module!r} has no attribute {name!r}")
        home, _, new = names[name].rpartition(":")
        _warn(f"{module}.{name}", f"{home or module}.{new}")
        return getattr(importlib.import_module(home or module), new)

    return find


class _Member:
    """An old name of a method, field or property."""

    def __init__(self, old: str, new: str) -> None:
        self._old, self._new = old, new

    def __get__(self, instance: object | None, owner: type) -> Any:
        _warn(self._old, self._new)
        # A field without a default is no attribute of its class.
        return getattr(owner, self._new, self) if instance is None else getattr(instance, self._new)


class _Unused:
    """An old member of an enum, equal to none of those there are."""

    def __init__(self, place: str, name: str, value: str) -> None:
        self._place = place
        self._value: Enum = next(iter(Enum("Unused", {name: value})))  # type: ignore[call-overload]

    def __get__(self, instance: object | None, owner: type) -> Enum:
        warnings.warn(f"{self._place} is no longer used", DeprecationWarning, stacklevel=2)
        return self._value


def _translated(call: Callable[..., Any], arguments: Mapping[str, str]) -> Callable[..., Any]:
    @wraps(call)
    def translated(*given: Any, **named: Any) -> Any:
        for old in arguments.keys() & named.keys():
            _warn(f"the argument {old} of {call.__qualname__}", arguments[old])
            named[arguments[old]] = named.pop(old)
        return call(*given, **named)

    translated.old_arguments = arguments  # type: ignore[attr-defined]
    return translated
