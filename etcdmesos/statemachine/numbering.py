"""Gives equal values the same number, so that a search recognizes a state that it has seen."""

from __future__ import annotations

import enum
import types
from collections.abc import Hashable, Mapping, Set
from typing import Any

ATOMS = frozenset({str, bytes, int, float, bool, types.NoneType})


class Numbering:
    """Compares values by their contents, even if they are mutable or define `==` otherwise."""

    def __init__(self) -> None:
        self._numbers: dict[Hashable, int] = {}
        self._seen: dict[int, tuple[int, object]] = {}
        """By `id`.  It holds each object, so that no other object gets the same `id`."""

    def __call__(self, value: Any) -> int:
        """Raises TypeError for a value whose contents cannot be read."""
        if (seen := self._seen.get(id(value))) is None:
            key = (type(value), self._contents(value))
            seen = self._seen[id(value)] = (
                self._numbers.setdefault(key, len(self._numbers)),
                value,
            )
        return seen[0]

    def refresh(self) -> None:
        """Read all objects again from now on, because they may have changed."""
        self._seen.clear()

    def _contents(self, value: Any) -> Any:
        if type(value) in ATOMS:
            return value
        if isinstance(value, (tuple, list)):
            return tuple(map(self, value))
        if (fields := getattr(type(value), "__attrs_attrs__", None)) is not None:
            return tuple([self(getattr(value, one.name)) for one in fields])
        if isinstance(value, Mapping):
            return tuple(map(self, value.items()))
        if isinstance(value, Set):
            return frozenset(map(self, value))
        if isinstance(value, (enum.Enum, type, types.FunctionType)):
            return value
        # What pickle would store: constructor arguments, attributes, and the items of a container.
        reduced = value.__reduce_ex__(4)
        if isinstance(reduced, str):
            return reduced
        return self((reduced[1:3], [tuple(items or ()) for items in reduced[3:5]]))
