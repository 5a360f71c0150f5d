"""Installs the aliases in `released_names.py`, for modules and for the names in them.

A program that uses an old name gets the same object as under the new name, and a
DeprecationWarning.  The renamed modules contain no code for this.

The aliases must not appear in the tracebacks of programs that use no old name.  So functions are
wrapped to accept old argument names only after a module was imported by its old path, which every
release with those arguments required.  The record's constructors, whose fields were renamed later,
are always wrapped.
"""

import importlib
import importlib.machinery
import sys
import warnings
from collections.abc import Callable, Iterator, Mapping, Sequence
from enum import Enum
from functools import wraps
from types import ModuleType
from typing import Any

from etcdmesos._compat import released_names


def install() -> None:
    """Install the import hook that keeps the module paths and names of earlier releases working."""
    if not any(isinstance(finder, _Finder) for finder in sys.meta_path):
        # Our finder must come first.  Python's own finders would load the modules of a moved
        # package a second time, under their old names.
        sys.meta_path.insert(0, _Finder())


def current_path(module: str) -> str:
    """Return the import path that `module` has now, after all moves of it and its packages."""
    parts = module.split(".")
    for count in range(len(parts), 0, -1):
        moved = released_names.MODULES.get(".".join(parts[:count]))
        if moved is not None:
            return current_path(".".join([moved, *parts[count:]]))
    return module


def _warn(old: str, new: str) -> None:
    warnings.warn(f"{old} was renamed to {new}", DeprecationWarning, stacklevel=3)


class _Finder:
    """An import hook that finds moved modules, and adds aliases to modules with old names."""

    def __init__(self) -> None:
        """Collect the names of the modules in which something was renamed or removed."""
        # Each entry is "module" or "module:name".
        paths = (
            *released_names.NAMES,
            *released_names.MEMBERS,
            *released_names.RECORD_MODULES,
            *released_names.CHART_FUNCTIONS,
            *released_names.ARGUMENTS,
            *released_names.UNUSED,
        )
        self._with_old_names = {path.split(":")[0] for path in paths}

    def find_spec(
        self, name: str, path: Sequence[str] | None = None, target: ModuleType | None = None
    ) -> importlib.machinery.ModuleSpec | None:
        """Return the spec of a module that has moved or has old names, or None for any other."""
        if not name.startswith("etcdmesos."):
            return None
        new = current_path(name)
        if new != name:
            return importlib.machinery.ModuleSpec(name, _MovedLoader(name, new))  # type: ignore[arg-type]
        if name not in self._with_old_names:
            return None
        # Let the other finders locate the module, and wrap its loader to add the old names.
        for finder in sys.meta_path:
            if finder is not self and (spec := finder.find_spec(name, path, target)) is not None:
                if spec.loader is not None:
                    spec.loader = _AliasLoader(spec.loader)  # type: ignore[assignment]
                return spec
        return None


class _MovedLoader:
    """A loader that makes the old path and the new path refer to the same module object."""

    old_path_imported = False
    """Whether this program has imported anything by an old path."""

    def __init__(self, old: str, new: str) -> None:
        self._old = old
        self._new = new
        self._spec: importlib.machinery.ModuleSpec | None = None

    def create_module(self, _: importlib.machinery.ModuleSpec) -> ModuleType:
        """Return the module at the new path, with a warning.

        The first such import also makes all loaded modules accept old argument names.
        """
        _warn(self._old, self._new)
        if not _MovedLoader.old_path_imported:
            # The program was written for an old release, so it may use old argument names, too.
            # Wrap the modules that are loaded already.  `_AliasLoader` wraps the later ones.
            _MovedLoader.old_path_imported = True
            for name, loaded in tuple(sys.modules.items()):
                is_alias = name != loaded.__name__
                if not is_alias and name.startswith("etcdmesos."):
                    add_old_arguments(loaded)
        module = importlib.import_module(self._new)
        self._spec = module.__spec__  # importlib overwrites it before `exec_module`
        return module

    def exec_module(self, module: ModuleType) -> None:
        """Restore the module's own spec.  Its code has already run under the new path."""
        module.__spec__ = self._spec  # importlib has replaced it with the old path's spec


class _AliasLoader:
    """Wraps another loader, and adds the old names to the module that it loads."""

    def __init__(self, loader: Any) -> None:
        self._loader = loader

    def __getattr__(self, name: str) -> Any:
        return getattr(self._loader, name)

    def exec_module(self, module: ModuleType) -> None:
        """Run the module's code, and then add its old names."""
        self._loader.exec_module(module)
        add_old_names(module)
        # Only a program that imports by old paths can use old argument names.
        if _MovedLoader.old_path_imported:
            add_old_arguments(module)

    # Tracebacks omit the frames of Python's import machinery, which they recognize by this name.
    exec_module.__code__ = exec_module.__code__.replace(
        co_filename="<frozen importlib._bootstrap_external>"
    )


def add_old_names(module: ModuleType) -> None:
    """Add aliases to `module` for the globals and class members that earlier releases had."""
    if old_globals := released_names.NAMES.get(module.__name__):
        getter = _alias_getter(module.__name__, old_globals)
        module.__getattr__ = getter  # type: ignore[method-assign]
    record_fields = _renamed_record_fields(module)
    for table in (released_names.MEMBERS, record_fields):
        for class_path, cls in _classes(module, table):
            for old, new in table[class_path].items():
                setattr(cls, old, _RenamedAttribute(f"{class_path}.{old}", new))
    for class_path, cls in _classes(module, record_fields):
        cls.__init__ = _accepting_old_names(cls.__init__, record_fields[class_path])
    for class_path, cls in _classes(module, released_names.CHART_FUNCTIONS):
        cls._old_function_names = released_names.CHART_FUNCTIONS[class_path]
    for class_path, cls in _classes(module, released_names.UNUSED):
        for old, value in released_names.UNUSED[class_path].items():
            setattr(cls, old, _RemovedEnumMember(f"{class_path}.{old}", old, value))


def _renamed_record_fields(module: ModuleType) -> dict[str, dict[str, str]]:
    """Return the old and new names of the record's fields in `module`, by `module:class`."""
    table: dict[str, dict[str, str]] = {}
    if module.__name__ not in released_names.RECORD_MODULES:
        return table
    for cls in (value for value in vars(module).values() if isinstance(value, type)):
        for field in getattr(cls, "__attrs_attrs__", ()):
            if old := field.metadata.get("stored_as"):
                table.setdefault(f"{cls.__module__}:{cls.__name__}", {})[old] = field.name
    return table


def add_old_arguments(module: ModuleType) -> None:
    """Wrap the functions and classes of `module`, so that they accept old argument names."""
    _accept_old_field_names(module)
    _accept_old_argument_names(module)


def _accept_old_field_names(module: ModuleType) -> None:
    """Make the constructors of the attrs classes in `module` accept the old names of fields."""
    for class_path, cls in _classes(module, released_names.MEMBERS):
        fields = {field.name for field in getattr(cls, "__attrs_attrs__", ())}
        old_attributes = released_names.MEMBERS[class_path]
        if renamed_fields := {old: new for old, new in old_attributes.items() if new in fields}:
            cls.__init__ = _accepting_old_names(cls.__init__, renamed_fields)


def _accept_old_argument_names(module: ModuleType) -> None:
    """Wrap each callable of `module` that is listed in `released_names.ARGUMENTS`."""
    for path, arguments in released_names.ARGUMENTS.items():
        # The path is `module:function`, `module:Class` or `module:Class.method`.
        if path.startswith(f"{module.__name__}:"):
            *class_names, name = path.split(":")[1].split(".")
            parent = getattr(module, class_names[0]) if class_names else module
            value = getattr(parent, name)
            if isinstance(value, type):
                value.__init__ = _accepting_old_names(value.__init__, arguments)  # type: ignore[misc]
            else:
                setattr(parent, name, _accepting_old_names(value, arguments))


def _classes(module: ModuleType, table: Mapping[str, Any]) -> Iterator[tuple[str, Any]]:
    """Yield each `module:class` key of `table` that belongs to `module`, with its class."""
    for class_path in table:
        module_name, _, class_name = class_path.partition(":")
        if module_name == module.__name__:
            yield class_path, getattr(module, class_name)


def _alias_getter(module: str, names: Mapping[str, str]) -> Callable[[str], Any]:
    """Return a module-level `__getattr__` that resolves the old `names`."""

    def find(name: str) -> Any:
        if name not in names:
            raise AttributeError(f"module {module!r} has no attribute {name!r}")
        # The entry is `other.module:new_name`, or only `new_name` if it has not left the module.
        other_module, _, new_name = names[name].rpartition(":")
        new_module = other_module or module
        _warn(f"{module}.{name}", f"{new_module}.{new_name}")
        return getattr(importlib.import_module(new_module), new_name)

    return find


class _RenamedAttribute:
    """A descriptor that forwards an old name to the renamed method, field or property."""

    def __init__(self, old: str, new: str) -> None:
        self._old = old
        self._new = new

    def __get__(self, instance: object | None, owner: type) -> Any:
        _warn(self._old, self._new)
        if instance is not None:
            return getattr(instance, self._new)
        # An attrs field without a default is not an attribute of its class.  Return the descriptor
        # itself for such a field.
        return getattr(owner, self._new, self)


class _RemovedEnumMember:
    """A descriptor for a removed enum member.  Its value equals none of the current members."""

    def __init__(self, place: str, name: str, value: str) -> None:
        self._place = place
        # Create an enum with this one member, so that the result still has a name and a value.
        self._value: Enum = next(iter(Enum("Unused", {name: value})))  # type: ignore[call-overload]

    def __get__(self, instance: object | None, owner: type) -> Enum:
        warnings.warn(f"{self._place} is no longer used", DeprecationWarning, stacklevel=2)
        return self._value


def _accepting_old_names(
    call: Callable[..., Any], arguments: Mapping[str, str]
) -> Callable[..., Any]:
    """Wrap `call`, so that it also accepts the old names in `arguments` as keywords."""

    @wraps(call)
    def translated(*args: Any, **kwargs: Any) -> Any:
        for old in arguments.keys() & kwargs.keys():
            _warn(f"the argument {old} of {call.__qualname__}", arguments[old])
            kwargs[arguments[old]] = kwargs.pop(old)
        return call(*args, **kwargs)

    translated.old_arguments = arguments  # type: ignore[attr-defined]
    return translated
