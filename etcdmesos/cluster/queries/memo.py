"""A one-entry cache lets the conditions and planners of a step share the result of a query."""

from __future__ import annotations

from collections.abc import Callable
from functools import update_wrapper
from typing import TypeVar, TypeVarTuple

# The conditions and plans of one step ask the same of the same model, many times over.

V = TypeVar("V")
Ts = TypeVarTuple("Ts")
T = TypeVar("T")


def memoised(work_out: Callable[[V, *Ts], T]) -> Callable[[V, *Ts], T]:
    """`work_out`, which is not asked twice in a row for one and the same value."""
    last: tuple[V, tuple[*Ts], T] | None = None

    def remembered(value: V, *more: *Ts) -> T:
        nonlocal last
        known = last
        if known is None or known[0] is not value or known[1] != more:
            last = known = (value, more, work_out(value, *more))
        return known[2]

    return update_wrapper(remembered, work_out)
