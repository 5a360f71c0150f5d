"""Checks a config's values against the types of its fields, for programs without a type checker."""

from __future__ import annotations

import math
from functools import cache
from typing import Any, Literal, get_args, get_origin, get_type_hints

from etcdmesos.errors import BadUsage

_types_of = cache(get_type_hints)


def check_types(config: object) -> None:
    """Raise BadUsage for a value of the wrong type.  The error omits it, as it may be a secret."""
    config_class: type = type(config)
    for name, expected in _types_of(config_class).items():
        if requirement := _unmet_requirement(getattr(config, name), expected):
            raise BadUsage(f"{config_class.__name__}.{name} must be {requirement}")


def _unmet_requirement(value: object, expected: Any) -> str:
    """Describe `expected` if `value` does not match it.  Types that we do not use always match."""
    if get_origin(expected) is Literal:
        choices = get_args(expected)
        return "" if value in choices else f"one of {', '.join(map(repr, choices))}"
    if expected == tuple[str, ...]:
        matches = isinstance(value, tuple) and all(isinstance(item, str) for item in value)
        return "" if matches else "a tuple of strings"
    if expected is float:
        return "" if isinstance(value, int | float) and math.isfinite(value) else "a finite number"
    if expected in (str, bool, int, int | None) and not isinstance(value, expected):
        return f"of type {getattr(expected, '__name__', expected)}"
    return ""
