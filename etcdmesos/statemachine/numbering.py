"""Gives equal values the same number, so that a search recognizes a state that it has seen."""

import enum
import types
from collections.abc import Hashable, Mapping, Set
from typing import Any

ATOMS = frozenset({str, bytes, int, float, bool, types.NoneType})
CONSTANTS = (enum.Enum, type, types.FunctionType)


class Numbering:
    """Compares values by their contents, even if they are mutable or define `==` otherwise."""

    def __init__(self) -> None:
        self._numbers: dict[tuple[object, ...], int] = {}

    def __call__(self, value: Any) -> int:
        """Return an ID that all values with equal contents share.

        Raises TypeError if the contents of `value` cannot be read.
        """
        kind = type(value)
        key: tuple[object, ...]
        if kind in ATOMS:
            key = (kind, value)
        elif kind is tuple or kind is list:  # the most common case, without further calls
            key = (kind, *map(self, value))
        else:
            key = (kind, self._contents(value), self._attributes(value))
        return self._numbers.setdefault(key, len(self._numbers))

    def _attributes(self, value: Any) -> Hashable:
        """Return a hashable key for the instance attributes of `value` that are not attrs fields.

        A subclass of a container or of an attrs class may have such attributes.
        """
        attributes = getattr(value, "__dict__", None)
        if not attributes or isinstance(value, CONSTANTS):
            return None
        fields = {field.name for field in getattr(type(value), "__attrs_attrs__", ())}
        return frozenset((name, self(attributes[name])) for name in attributes.keys() - fields)

    def _contents(self, value: Any) -> Any:
        """Return a hashable key for the items or the fields of `value`."""
        if isinstance(value, (tuple, list)):
            return tuple(map(self, value))
        if (fields := getattr(type(value), "__attrs_attrs__", None)) is not None:
            return tuple([self(getattr(value, field.name)) for field in fields])
        if isinstance(value, Mapping):
            return tuple(map(self, value.items()))
        if isinstance(value, Set):
            return frozenset(map(self, value))
        if isinstance(value, CONSTANTS):
            return value
        # What pickle would store: constructor arguments, attributes, and the items of a container.
        reduced = value.__reduce_ex__(4)  # the pickle protocol
        if isinstance(reduced, str):  # the name of a global
            return reduced
        arguments_and_attributes = reduced[1:3]
        list_and_dict_items = [tuple(items or ()) for items in reduced[3:5]]
        return self((arguments_and_attributes, list_and_dict_items))
