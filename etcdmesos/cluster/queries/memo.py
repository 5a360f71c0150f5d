"""A one-entry cache lets the conditions and planners of a step share the result of a query."""

from collections.abc import Callable
from functools import update_wrapper


def memoised[V, *Ts, T](function: Callable[[V, *Ts], T]) -> Callable[[V, *Ts], T]:
    """Wrap `function` so that it reuses its last result when the arguments are unchanged.

    The first argument is compared by identity, and the others by equality.
    """
    last: tuple[V, tuple[*Ts], T] | None = None

    def cached(value: V, *args: *Ts) -> T:
        nonlocal last
        if last is not None:
            last_value, last_args, last_result = last
            if last_value is value and last_args == args:
                return last_result
        result = function(value, *args)
        last = (value, args, result)
        return result

    return update_wrapper(cached, function)
