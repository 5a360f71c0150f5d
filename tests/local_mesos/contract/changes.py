"""Calls that are right but for one thing."""

from __future__ import annotations

import copy
from typing import Any

LEFT_OUT = object()

Change = tuple[str, Any]
"""A dotted path, with numbers for places in lists, and what is there instead."""


def changed(call: Any, change: Change) -> Any:
    """The call with that change; "" is the call itself."""
    path, value = change
    if not path:
        return value
    result = place = copy.deepcopy(call)
    *parents, last = [int(part) if part.isdigit() else part for part in path.split(".")]
    for part in parents:
        place = place[part]
    if value is LEFT_OUT:
        del place[last]
    else:
        place[last] = value
    return result


def named(change: Change) -> str:
    """For people."""
    path, value = change
    return f"{path} left out" if value is LEFT_OUT else f"{path} = {value!r:.60}"
