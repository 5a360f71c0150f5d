"""Converts the values in a record to and from JSON data, by their declared types."""

import typing
from collections.abc import Callable
from datetime import datetime, timedelta
from decimal import Decimal
from typing import Any
from uuid import UUID
from zoneinfo import ZoneInfo

from attrs import has
from cattrs import Converter
from cattrs.preconf.json import make_converter

from etcdmesos.statemachine.record_types import SCALARS, field_types, is_mapping


def new_converter() -> Converter:
    """Return cattrs' JSON converter, extended with more types and without coercing wrong values."""
    converter = make_converter(detailed_validation=False)
    exact_types = (*SCALARS, dict, list)
    converter.register_structure_hook_func(lambda kind: kind in exact_types, _require_type)
    for scalar in (str, int, float, bool):
        converter.register_structure_hook(scalar, _load_scalar)
    for text_type in (Decimal, UUID):
        converter.register_unstructure_hook(text_type, str)
        converter.register_structure_hook(
            text_type, lambda data, kind: kind(_require_type(data, str))
        )
    converter.register_unstructure_hook(timedelta, lambda value: value.total_seconds())
    converter.register_structure_hook(timedelta, lambda data, _: timedelta(seconds=data))
    converter.register_unstructure_hook_factory(is_mapping, _mapping_dumper)
    converter.register_structure_hook_factory(is_mapping, _mapping_loader)
    converter.register_structure_hook_factory(_is_array, _array_loader)
    converter.register_structure_hook_factory(has, _object_loader)
    converter.register_unstructure_hook(datetime, _dump_time)
    converter.register_structure_hook(datetime, _load_time)
    converter.register_unstructure_hook_factory(_is_named_tuple, _named_tuple_dumper)
    converter.register_structure_hook_factory(_is_named_tuple, _named_tuple_loader)
    return converter


def _load_scalar(data: Any, kind: Any) -> Any:
    """Load a str, int, float or bool.  An int is accepted as a float, but nothing else is coerced.

    cattrs also calls this for subclasses, such as an IntEnum, which are built from the data.
    """
    needs_conversion = kind not in SCALARS or (kind is float and type(data) is int)
    return kind(data) if needs_conversion else _require_type(data, kind)


def _require_type(data: Any, kind: Any) -> Any:
    """Return `data` if its type is exactly `kind`.  Raises ValueError otherwise."""
    if type(data) is not kind:
        raise ValueError(f"expected {kind.__name__}, not {type(data).__name__}")
    return data


def _dump_time(time: datetime) -> str:
    """Return `time` in ISO format.  As in RFC 9557, a time zone's name follows in brackets."""
    return time.isoformat() + (f"[{time.tzinfo}]" if isinstance(time.tzinfo, ZoneInfo) else "")


def _load_time(data: str, _kind: Any) -> datetime:
    """Parse the format of `_dump_time`."""
    text, _, zone = data.removesuffix("]").partition("[")
    time = datetime.fromisoformat(text)
    if not zone:
        return time
    local = time.replace(tzinfo=ZoneInfo(zone))
    # An hour occurs twice when the clocks go back.  The stored offset tells which one is meant.
    is_second_occurrence = local.utcoffset() != time.utcoffset()
    return local.replace(fold=int(is_second_occurrence))


def _is_named_tuple(kind: Any) -> bool:
    """Return whether `kind` is a named tuple.

    These need their own hooks, because cattrs does not resolve their string annotations.
    """
    return isinstance(kind, type) and issubclass(kind, tuple) and hasattr(kind, "_fields")


def _named_tuple_dumper(kind: Any, converter: Converter) -> Callable[[Any], Any]:
    """Return a function that converts a named tuple to a list."""
    item_types = field_types(kind).values()
    return lambda value: list(map(converter.unstructure, value, item_types, strict=False))


def _named_tuple_loader(kind: Any, converter: Converter) -> Callable[[Any, Any], Any]:
    """Return a function that builds the named tuple `kind` from a list."""
    item_types = field_types(kind).values()
    return lambda data, _: kind(
        *map(converter.structure, _require_type(data, list), item_types, strict=False)
    )


def _is_array(kind: Any) -> bool:
    """Return whether `kind` is a list, a set, or a tuple of any length."""
    is_tuple_of_any_length = ... in typing.get_args(kind)  # as in tuple[int, ...]
    return typing.get_origin(kind) in (list, set, frozenset) or is_tuple_of_any_length


def _array_loader(kind: Any, converter: Converter) -> Callable[[Any, Any], Any]:
    """Return a function that loads the collection `kind` from a list.

    Unlike cattrs' default, it does not split a string into its characters.
    """
    container = typing.get_origin(kind)
    item_type = typing.get_args(kind)[0]
    return lambda data, _: container(
        converter.structure(item, item_type) for item in _require_type(data, list)
    )


def _object_loader(kind: Any, converter: Converter) -> Callable[[Any, Any], Any]:
    """Return a function that loads the attrs class `kind` from a dict.

    Unlike cattrs' default, it does not read an array as an object whose fields are all missing.
    """
    load = converter.gen_structure_attrs_fromdict(kind)
    return lambda data, _: load(_require_type(data, dict), kind)


def _mapping_dumper(kind: Any, converter: Converter) -> Callable[[Any], Any]:
    """Return a function that converts a mapping to JSON data.

    JSON keys are strings, so a mapping with other keys is stored as a list of pairs.
    """
    key_type, value_type = typing.get_args(kind)
    dump = converter.unstructure
    container = dict if key_type is str else list
    return lambda value: container(
        (dump(k, key_type), dump(v, value_type)) for k, v in value.items()
    )


def _mapping_loader(kind: Any, converter: Converter) -> Callable[[Any, Any], Any]:
    """Return a function that loads a mapping from a dict or from a list of pairs."""
    key_type, value_type = typing.get_args(kind)

    def load(data: Any, _kind: Any) -> Any:
        pairs = data.items() if isinstance(data, dict) else _require_type(data, list)
        return {
            converter.structure(k, key_type): converter.structure(v, value_type) for k, v in pairs
        }

    return load
