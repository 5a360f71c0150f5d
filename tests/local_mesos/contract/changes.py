"""Build variants of a valid API call that differ from it in one field."""

import copy
from typing import Any

LEFT_OUT = object()

Change = tuple[str, Any]
"""A dotted path, in which numbers are list indexes, and the new value for that path."""


def apply_change(call: Any, change: Change) -> Any:
    """Return a copy of `call` with `change` applied.  An empty path replaces the whole call."""
    path, value = change
    if not path:
        return value
    result = container = copy.deepcopy(call)
    *parents, last = [int(part) if part.isdigit() else part for part in path.split(".")]
    for part in parents:
        container = container[part]
    if value is LEFT_OUT:
        del container[last]
    else:
        container[last] = value
    return result


def describe_change(change: Change) -> str:
    """Return a short description of `change` for failure messages."""
    path, value = change
    return f"{path} left out" if value is LEFT_OUT else f"{path} = {value!r:.60}"
