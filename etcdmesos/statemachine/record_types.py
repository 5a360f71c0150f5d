"""Checks that the types of a model's saved fields can be stored.

Without this check, the error would appear only with the first such value, perhaps after months.
Every save would then fail, and the controller would stop working.
"""

import dataclasses
import enum
import types
import typing
from collections.abc import Iterable, Iterator, Mapping
from inspect import formatannotation, getmodule
from typing import Any

import attrs

from etcdmesos.statemachine.context import Durable
from etcdmesos.statemachine.hints import alternatives, resolved, unaliased
from etcdmesos.statemachine.step import Command

SCALARS = (str, int, float, bool, types.NoneType)
CONTAINERS = (tuple, list, set, frozenset)
OTHER_SUPPORTED_CLASSES = {
    "builtins": ("bytes", "dict", "list"),
    "datetime": ("date", "datetime", "timedelta"),
    "decimal": ("Decimal",),
    "pathlib": ("Path",),
    "typing": ("Any",),
    "uuid": ("UUID",),
}
"""The other supported classes, by package.  They are not imported, because a pure core must not
depend on them."""
ADVICE = "use strings, numbers, enums, tuple[…], list[…], set[…], dict[…], or attrs classes"


def saved_types(model: type[Durable], commands: Iterable[type[Command]] = ()) -> dict[str, Any]:
    """Return the types of the fields in `on_record`.  Raises TypeError for an unsupported type.

    Commands with an `order_key` are checked too, because the next process must know of them.
    """
    saved = field_types(model, model.on_record)
    ordered = [kind for kind in commands if getattr(kind, "order_key", None) is not None]
    fields_by_class = [(model, saved), *((kind, field_types(kind)) for kind in ordered)]
    for owner, fields in fields_by_class:
        for name, kind in fields.items():
            for unsupported in _unsupported_types(kind):
                message = f"{owner.__name__}.{name} cannot be saved: unsupported type"
                raise TypeError(f"{message} {formatannotation(unsupported)}; {ADVICE}")
    return saved


def field_types(kind: Any, only: Iterable[str] | None = None) -> dict[str, Any]:
    """Return the types of a class's fields, or of those in `only`.  Raises TypeError."""
    names = [name for name in _field_names(kind) or () if only is None or name in only]
    try:
        if attrs.has(kind):
            return {name: _attribute_type(kind, name) for name in names}
        hints = typing.get_type_hints(kind)
    except NameError as error:
        message = f"the types of {kind.__name__} cannot be resolved: {error}"
        raise TypeError(f"{message}; import it outside of `if TYPE_CHECKING`") from error
    return {name: hints.get(name, Any) for name in names}


def _attribute_type(kind: type, name: str) -> Any:
    """Resolve an attrs field's annotation in the scope of the class that declares it."""
    owner, field = next(
        (base, attribute)
        for base in kind.__mro__
        for attribute in vars(base).get("__attrs_attrs__", ())
        if attribute.name == name and not attribute.inherited
    )
    nested_classes = {key: value for key, value in vars(owner).items() if isinstance(value, type)}
    module_globals = getattr(getmodule(owner), "__dict__", {})
    return resolved(field.type or Any, module_globals, nested_classes)


def _field_names(kind: Any) -> Iterable[str] | None:
    """Return the field names of an attrs class, a dataclass or a named tuple, or else None."""
    if attrs.has(kind):
        return attrs.fields_dict(kind)
    if dataclasses.is_dataclass(kind):
        return [field.name for field in dataclasses.fields(kind)]
    return getattr(kind, "_fields", None)


def _unsupported_types(kind: Any, enclosing: tuple[Any, ...] = ()) -> Iterator[Any]:
    """Yield the types within `kind` that cannot be stored.

    `enclosing` are the types that contain `kind`.  They stop the search in a recursive type.
    """
    if kind in enclosing:
        return
    parts = _component_types(unaliased(kind))
    if parts is None:
        yield kind
        return
    for part in parts:
        yield from _unsupported_types(part, (*enclosing, kind))


def _component_types(kind: Any) -> Iterable[Any] | None:
    """Return the types that `kind` consists of, or None if `kind` itself is not supported.

    The result is empty for a supported type that has no parts, such as `int`.
    """
    origin = typing.get_origin(kind)
    arguments = typing.get_args(kind)
    if len(alternatives(kind)) > 1:
        # JSON does not say which alternative a value has, unless all of them are scalars.
        optional = len(arguments) == 2 and types.NoneType in arguments
        return arguments if optional or all(argument in SCALARS for argument in arguments) else None
    if origin is typing.Literal:
        return () if all(type(argument) in SCALARS for argument in arguments) else None
    if origin is not None:
        is_supported_container = origin in CONTAINERS or is_mapping(kind)
        if not is_supported_container or not arguments:
            return None
        return [argument for argument in arguments if argument is not ...]
    if isinstance(kind, typing.NewType):
        return (kind.__supertype__,)
    return _class_component_types(kind) if isinstance(kind, type) else None


def _class_component_types(kind: type) -> Iterable[Any] | None:
    """Return the types of the class's fields, if it has any, or None if it is not supported."""
    if _field_names(kind) is not None:
        return field_types(kind).values()
    if issubclass(kind, enum.Enum):
        return () if all(type(member.value) in SCALARS for member in kind) else None
    package = kind.__module__.partition(".")[0]
    is_supported_class = kind.__name__ in OTHER_SUPPORTED_CLASSES.get(package, ())
    return () if is_supported_class or kind in SCALARS else None


def is_mapping(kind: Any) -> bool:
    """Return whether `kind` is a mapping with a key type and a value type.  It loads as a dict."""
    origin = typing.get_origin(kind)
    has_two_arguments = len(typing.get_args(kind)) == 2
    return has_two_arguments and isinstance(origin, type) and issubclass(origin, Mapping)
