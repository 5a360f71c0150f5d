"""Converts a record to and from text, for any kind of store."""

from __future__ import annotations

import json
import typing
from collections.abc import Callable, Iterable, Iterator
from datetime import timedelta
from decimal import Decimal
from typing import Any
from uuid import UUID

from attrs import has
from cattrs import Converter
from cattrs.preconf.json import make_converter

from etcdmesos.errors import RecordUnreadable, StoreUnavailable
from etcdmesos.statemachine.context import Durable, Saved
from etcdmesos.statemachine.record_types import SCALARS, is_mapping, saved_types
from etcdmesos.statemachine.step import Command


class RecordText:
    """Reads and writes the records of one model as JSON.

    docs/statemachine.md lists the supported types.  Unknown fields and commands, which another
    version of the program may have saved, are skipped.
    """

    def __init__(
        self,
        model: type[Durable],
        commands: Iterable[type[Command]] = (),
        place: object = "the record",
    ) -> None:
        """`commands` are the classes that may be in progress.  `place` names the record in errors.

        Raises TypeError if a saved field has an unsupported type.
        """
        self._commands = {kind.__name__: kind for kind in commands}
        self._types = saved_types(model, self._commands.values())
        self._place = place
        self._converter = _converter()

    def read(self, text: str | bytes) -> Saved:
        """Raises RecordUnreadable."""
        try:
            data = json.loads(text)
            return Saved(
                state=self._load("state", data["state"], str),
                fields={
                    name: self._load(name, value, self._types[name])
                    for name, value in _exactly(data["fields"], dict).items()
                    if name in self._types
                },
                under_way=tuple(self._load_commands(data["under_way"])),
            )
        except (ValueError, TypeError, KeyError) as error:
            raise RecordUnreadable(
                f"{self._place} is not a valid record for this program: {error}"
            ) from error

    def write(self, record: Saved) -> str:
        """Serialize `record` for the next process.  Raises StoreUnavailable."""
        try:
            fields = {k: self._dump(k, value, self._types[k]) for k, value in record.fields.items()}
            under_way = list(self._dump_commands(record.under_way))
        except (ValueError, KeyError) as error:
            raise StoreUnavailable(f"{self._place} would not load correctly: {error}") from error
        data = {"state": record.state, "fields": fields, "under_way": under_way}
        return json.dumps(data, indent=1)

    def _load(self, name: str, data: Any, kind: Any) -> Any:
        try:
            return self._converter.structure(data, kind)
        except Exception as error:  # cattrs passes on whatever a constructor raises
            raise ValueError(f"{name}: {error}") from error

    def _dump(self, name: str, value: Any, kind: Any) -> Any:
        """Raises ValueError unless the next process would load an equal value."""
        try:
            data = json.loads(json.dumps(self._converter.unstructure(value, kind)))
        except Exception as error:
            raise ValueError(f"{name} does not have its declared type: {error}") from error
        if (found := self._load(name, data, kind)) != value:
            raise ValueError(f"{name} would be {found!r} instead of {value!r}")
        return data

    def _load_commands(self, under_way: Iterable[tuple[str, Any]]) -> Iterator[Command]:
        """The commands that can be parsed.  The controller requests the others again anyway."""
        for name, fields in under_way:
            try:
                yield self._load(name, fields, self._commands[name])
            except (KeyError, ValueError):
                continue

    def _dump_commands(self, commands: Iterable[Command]) -> Iterator[tuple[str, Any]]:
        """Skip a command that cannot be stored, unless the next process needs its key."""
        for command in commands:
            name, ordered = type(command).__name__, command.order_key is not None
            if ordered and name not in self._commands:
                raise ValueError(f"{name} has an order_key: add it to the store's `commands`")
            try:
                yield name, self._dump(name, command, type(command))
            except ValueError:
                if ordered:
                    raise


def _converter() -> Converter:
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
    return converter


def _scalar(data: Any, kind: Any) -> Any:
    """cattrs also calls this for subclasses, such as an IntEnum."""
    converted = kind not in SCALARS or (kind is float and type(data) is int)
    return kind(data) if converted else _exactly(data, kind)


def _exactly(data: Any, kind: Any) -> Any:
    if type(data) is not kind:
        raise ValueError(f"expected {kind.__name__}, not {type(data).__name__}")
    return data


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
