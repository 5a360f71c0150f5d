"""Converts the values in a record to and from JSON data, by their declared types."""

from __future__ import annotations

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
    """The JSON converter of cattrs, with more types, and without its coercion of wrong values."""
    converter = make_converter(detailed_validation=False)
    exact = (*SCALARS, dict, list)
    converter.register_structure_hook_func(lambda kind: kind in exact, _exactly)
    for scalar in (str, int, float, bool):
        converter.register_structure_hook(scalar, _scalar)
    for text in (Decimal, UUID):
        converter.register_unstructure_hook(text, str)
        converter.register_structure_hook(text, lambda data, kind: kind(_exactly(data, str)))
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


def _scalar(data: Any, kind: Any) -> Any:
    """cattrs also calls this for subclasses, such as an IntEnum."""
    converted = kind not in SCALARS or (kind is float and type(data) is int)
    return kind(data) if converted else _exactly(data, kind)


def _exactly(data: Any, kind: Any) -> Any:
    if type(data) is not kind:
        raise ValueError(f"expected {kind.__name__}, not {type(data).__name__}")
    return data


def _dump_time(time: datetime) -> str:
    """As in RFC 9557, the name of the time zone follows in brackets."""
    return time.isoformat() + (f"[{time.tzinfo}]" if isinstance(time.tzinfo, ZoneInfo) else "")


def _load_time(data: str, _kind: Any) -> datetime:
    text, _, zone = data.removesuffix("]").partition("[")
    time = datetime.fromisoformat(text)
    if not zone:
        return time
    local = time.replace(tzinfo=ZoneInfo(zone))
    return local.replace(fold=int(local.utcoffset() != time.utcoffset()))


def _is_named_tuple(kind: Any) -> bool:
    """cattrs does not resolve their annotations if these are strings."""
    return isinstance(kind, type) and issubclass(kind, tuple) and hasattr(kind, "_fields")


def _named_tuple_dumper(kind: Any, converter: Converter) -> Callable[[Any], Any]:
    kinds = field_types(kind).values()
    return lambda value: list(map(converter.unstructure, value, kinds))


def _named_tuple_loader(kind: Any, converter: Converter) -> Callable[[Any, Any], Any]:
    kinds = field_types(kind).values()
    return lambda data, _: kind(*map(converter.structure, _exactly(data, list), kinds))


def _is_array(kind: Any) -> bool:
    return typing.get_origin(kind) in (list, set, frozenset) or ... in typing.get_args(kind)


def _array_loader(kind: Any, converter: Converter) -> Callable[[Any, Any], Any]:
    """Unlike the default, this does not split a string into its characters."""
    make, items = typing.get_origin(kind), typing.get_args(kind)[0]
    return lambda data, _: make(converter.structure(one, items) for one in _exactly(data, list))


def _object_loader(kind: Any, converter: Converter) -> Callable[[Any, Any], Any]:
    """Unlike the default, this does not read an array as an object whose fields are all missing."""
    load = converter.gen_structure_attrs_fromdict(kind)
    return lambda data, _: load(_exactly(data, dict), kind)


def _mapping_dumper(kind: Any, converter: Converter) -> Callable[[Any], Any]:
    """JSON keys are strings, so a mapping with other keys is stored as a list of pairs."""
    (keys, values), dump = typing.get_args(kind), converter.unstructure
    make = dict if keys is str else list
    return lambda value: make((dump(k, keys), dump(v, values)) for k, v in value.items())


def _mapping_loader(kind: Any, converter: Converter) -> Callable[[Any, Any], Any]:
    keys, values = typing.get_args(kind)

    def load(data: Any, _kind: Any) -> Any:
        pairs = data.items() if isinstance(data, dict) else _exactly(data, list)
        return {converter.structure(k, keys): converter.structure(v, values) for k, v in pairs}

    return load
