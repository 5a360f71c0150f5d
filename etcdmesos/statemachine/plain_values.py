"""Converts frozen attrs values to and from JSON data, for the executors' small messages.

An executor is fetched on every launch, and the cluster waits while it starts.  It therefore avoids
cattrs, which would add a third to its import time.  The supported types are str, int, float, bool,
enums, tuples, mappings with str keys, optional values, and attrs classes of all these.
"""

import enum
import math
import types
import typing
from collections.abc import Mapping
from functools import cache, partial
from typing import Any

import attrs


def to_json_data(value: Any, *, omit_defaults: bool = False) -> Any:
    """Convert `value` to JSON data: dicts, lists and scalars.

    `omit_defaults` leaves out every field that has its default, at any depth.
    """
    convert = partial(to_json_data, omit_defaults=omit_defaults)
    if attrs.has(type(value)):
        return {
            field.name: convert(getattr(value, field.name))
            for field in attrs.fields(type(value))
            if not (omit_defaults and getattr(value, field.name) == field.default)
        }
    if isinstance(value, enum.Enum):
        return value.value
    if isinstance(value, tuple):
        return [convert(item) for item in value]
    if isinstance(value, Mapping):
        return {key: convert(item) for key, item in value.items()}
    return value


def from_json_data(kind: Any, data: Any, where: str = "") -> Any:
    """Convert JSON data to a value of the type `kind`.  Raises ValueError if it does not fit.

    A missing field must have a default, and an unknown field is an error.  `where` names the data
    in error messages.
    """
    origin, arguments = _origin_and_arguments(kind)
    if origin in (typing.Union, types.UnionType):  # only `X | None` is supported
        [value_type] = [argument for argument in arguments if argument is not type(None)]
        return None if data is None else from_json_data(value_type, data, where)
    if origin is tuple:
        return _build_tuple(arguments, _require_type(list, data, where), where)
    if origin is not None:  # the only other generic type is a mapping with str keys
        pairs = _require_type(dict, data, where).items()
        return {key: from_json_data(arguments[1], item, where) for key, item in pairs}
    if attrs.has(kind):
        return _build_attrs_instance(kind, _require_type(dict, data, where), where)
    if issubclass(kind, enum.Enum):
        return kind(data)
    if kind is float:
        number = data if type(data) is int else _require_type(float, data, where)
        return _finite_float(number, where)
    return _require_type(kind, data, where)


def _build_tuple(item_types: tuple[Any, ...], items: list[Any], where: str) -> tuple[Any, ...]:
    """Convert a JSON list to a tuple of `item_types`.  Raises ValueError, which names `where`."""
    has_any_length = item_types[1:] == (...,)  # as in tuple[int, ...]
    if has_any_length:
        item_types = (item_types[0],) * len(items)
    if len(item_types) != len(items):
        raise ValueError(f"{where or 'it'} must have {len(item_types)} values, not {len(items)}")
    return tuple(
        from_json_data(kind, item, where) for kind, item in zip(item_types, items, strict=True)
    )


def _build_attrs_instance(kind: Any, data: dict[str, Any], where: str) -> Any:
    """Build the attrs class `kind` from `data`.  Raises ValueError if the fields do not fit."""
    field_types = _field_types(kind)
    unknown = sorted(set(data) - set(field_types))
    if unknown:
        raise ValueError(f"{where or kind.__name__} has no field {', '.join(map(repr, unknown))}")
    arguments = {
        name: from_json_data(field_types[name], value, name) for name, value in data.items()
    }
    try:
        return kind(**arguments)
    except TypeError as error:
        raise ValueError(str(error)) from error


@cache
def _origin_and_arguments(kind: Any) -> tuple[Any, tuple[Any, ...]]:
    return typing.get_origin(kind), typing.get_args(kind)


@cache
def _field_types(kind: Any) -> Mapping[str, Any]:
    hints = typing.get_type_hints(kind)
    return {field.name: hints[field.name] for field in attrs.fields(kind)}


def _finite_float(number: float, where: str) -> float:
    """Return `number` as a float.  Raises ValueError unless it is finite."""
    # Python's JSON parser accepts NaN, Infinity and integers that are too large for a float.  None
    # of these can serve as a limit.
    try:
        value = float(number)
    except OverflowError:
        value = math.inf
    if not math.isfinite(value):
        raise ValueError(f"{where or 'it'} is not a finite number")
    return value


def _require_type(kind: type, data: Any, where: str) -> Any:
    """Return `data` if its type is exactly `kind`.  Raises ValueError otherwise."""
    # isinstance would accept True as an int.
    if type(data) is not kind:
        # The message omits the value, because it may be a secret.
        raise ValueError(f"{where or 'it'} must be {kind.__name__}, not {type(data).__name__}")
    return data
