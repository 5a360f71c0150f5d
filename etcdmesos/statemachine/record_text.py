"""Converts a record to and from text, for any kind of store."""

from __future__ import annotations

import enum
import json
import types
import typing
from collections.abc import Iterable, Mapping
from contextlib import suppress
from inspect import formatannotation
from typing import Any

import attrs

from etcdmesos.errors import RecordUnreadable, StoreUnavailable
from etcdmesos.statemachine.context import Durable, Saved
from etcdmesos.statemachine.plain_values import plain, structured
from etcdmesos.statemachine.step import Command

PLAIN = (str, int, float, bool, dict, list, types.NoneType)
"""The types that survive a round trip through JSON."""
FIT = "strings, numbers, enums, tuples, mappings with str keys, or attrs classes of these types"


class RecordText:
    """Reads and writes the records of one model as JSON.

    Saved fields must be strings, numbers, booleans or enums, or tuples, mappings with string keys
    and frozen attrs classes of these types.  Unknown fields and commands, which another version of
    the program may have saved, are skipped.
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
        self._types = _types_on_record(model)
        self._commands = {kind.__name__: kind for kind in commands}
        self._place = place

    def read(self, text: str | bytes) -> Saved:
        """Raises RecordUnreadable."""
        try:
            return self._read(text)
        except (ValueError, TypeError, KeyError) as error:
            raise RecordUnreadable(
                f"{self._place} is not a valid record for this program: {error}"
            ) from error

    def write(self, record: Saved) -> str:
        """Serialize `record` for the next process.  Raises StoreUnavailable."""
        try:
            under_way = list[Any]()
            for command in record.under_way:
                with suppress(TypeError):  # it has what JSON lacks
                    fields = json.loads(json.dumps(plain(command)))
                    under_way.append([type(command).__name__, fields])
            data = {"state": record.state, "fields": plain(record.fields), "under_way": under_way}
            text = json.dumps(data, indent=1)
            found = self._read(text)
        except (ValueError, TypeError, KeyError) as error:
            raise StoreUnavailable(f"{self._place} would not load correctly: {error}") from error
        for name, value in record.fields.items():
            if found.fields[name] != value:
                said = f"{name} would be {found.fields[name]!r} instead of {value!r}"
                raise StoreUnavailable(f"{self._place} would not load correctly: {said}")
        return text

    def _read(self, text: str | bytes) -> Saved:
        """Raises ValueError, TypeError and KeyError."""
        data = json.loads(text)
        return Saved(
            state=structured(str, data["state"], "state"),
            fields={
                name: structured(self._types[name], value, name, own=True)
                for name, value in data["fields"].items()
                if name in self._types
            },
            under_way=tuple(self._known(data["under_way"])),
        )

    def _known(self, under_way: Iterable[tuple[str, Any]]) -> Iterable[Command]:
        """The commands that can be parsed.  The controller requests the others again anyway."""
        for name, fields in under_way:
            with suppress(KeyError, ValueError):
                yield structured(self._commands[name], fields, name, own=True)


def _types_on_record(model: type[Durable]) -> Mapping[str, Any]:
    """The types of the saved fields.  Raises TypeError for an unsupported type.

    Without this check, the error would appear only with the first such value, perhaps after months.
    Every save would then fail, and the controller would stop working.
    """
    try:
        hints = typing.get_type_hints(model)
    except NameError as error:
        said = f"the types of {model.__name__} cannot be resolved: {error}"
        raise TypeError(f"{said}; import it outside of `if TYPE_CHECKING`") from error
    found = {name: hints[name] for name in model.on_record if name in hints}
    for name, kind in found.items():
        for unfit in _unfit(kind):
            said = f"{model.__name__}.{name} cannot be saved: unsupported type"
            raise TypeError(f"{said} {formatannotation(unfit)}; use {FIT}")
    return found


def _unfit(kind: Any, within: tuple[Any, ...] = ()) -> Iterable[Any]:
    """The types in `kind` that `plain_values` cannot restore.  `within` are the enclosing types."""
    origin, arguments = typing.get_origin(kind), typing.get_args(kind)
    parts: Iterable[Any]
    if origin in (typing.Union, types.UnionType):
        parts = [one for one in arguments if one is not types.NoneType]
        fits = len(parts) == 1
    elif origin is tuple:
        parts, fits = [one for one in arguments if one is not ...], True
    elif origin is not None:
        fits = isinstance(origin, type) and issubclass(origin, Mapping) and arguments[0] is str
        parts = arguments[1:]
    elif attrs.has(kind):
        hints, fits = typing.get_type_hints(kind), True
        parts = [] if kind in within else [hints[field.name] for field in attrs.fields(kind)]
    else:
        fits = kind in PLAIN or (isinstance(kind, type) and issubclass(kind, enum.Enum))
        parts = ()
    if not fits:
        yield kind
        return
    for part in parts:
        yield from _unfit(part, (*within, kind))
