"""Checks a config's values against its fields' declarations, as they may not come from flags."""

import math
from collections.abc import Callable, Iterable
from typing import Any, Literal, get_args, get_origin

from etcdmesos.errors import BadUsage
from etcdmesos.flags import ListOf, OneOf, field_types, flags_of


def check_types(config: object) -> None:
    """Raise BadUsage for a value of the wrong type.  The error omits it, as it may be a secret."""
    config_class: type = type(config)
    for name, expected in field_types(config_class).items():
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
        return f"of type {expected.__name__ if isinstance(expected, type) else expected}"
    return ""


def check_values(config: object) -> None:
    """Raise BadUsage for a number beyond its limit, or a text that its flag would reject.

    A choice of words is left to `check_types`, because its parser ignores case.
    """
    config_class: type = type(config)
    for name, flag in flags_of(config_class).items():
        value = getattr(config, flag.key)
        if value == flag.default:
            continue  # it may mean "not set", which no parser or limit has to accept
        if flag.limit and not flag.limit.allows(value):
            raise BadUsage(f"-{name}{flag.limit.error.format(value=value)}")
        if isinstance(value, tuple):
            check_texts(name, flag.kind.kind if isinstance(flag.kind, ListOf) else flag.kind, value)
        elif isinstance(value, str) and not isinstance(flag.kind, OneOf):
            check_texts(name, flag.kind, [value])


def check_texts(flag: str, parse: Callable[[str], object], texts: Iterable[str]) -> None:
    """Raise BadUsage, naming the flag, if one of its texts cannot be parsed."""
    try:
        for text in texts:
            parse(text)
    except ValueError as error:
        raise BadUsage(f"-{flag}: {error}") from None
