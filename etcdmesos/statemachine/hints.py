"""Inspects signatures, and resolves one type annotation at a time.

Resolving all annotations of a function or a class could fail, because some of them may use names
that are imported only under `if TYPE_CHECKING`.
"""

import inspect
import types
import typing
from annotationlib import Format
from collections.abc import Callable, Mapping
from typing import Any


def parameters(function: Callable[..., Any]) -> list[inspect.Parameter]:
    """Return the function's parameters, or [] for a built-in function without a signature."""
    try:
        return list(
            inspect.signature(function, annotation_format=Format.FORWARDREF).parameters.values()
        )
    except TypeError, ValueError:
        return []


def accepts(function: Callable[..., Any], count: int) -> bool:
    """Return whether `function`, or its outermost decorator, accepts `count` arguments."""
    try:
        dummy_arguments = range(count)
        inspect.signature(function, follow_wrapped=False, annotation_format=Format.FORWARDREF).bind(
            *dummy_arguments
        )
    except TypeError:
        return False
    except ValueError:
        pass  # a built-in function without a signature
    return True


def resolved(annotation: Any, scope: dict[str, Any], names: Mapping[str, Any]) -> Any:
    """Return the type that an annotation names, looked up in `names`, then the globals `scope`.

    Raises NameError if a name is in neither.
    """
    # `typing` resolves only the annotations of an object, so make one with just this annotation.
    holder = types.SimpleNamespace(__annotations__={"it": annotation})
    return typing.get_type_hints(holder, scope, dict(names))["it"]


def unaliased(kind: Any) -> Any:
    """Return the value of an alias from a `type` statement.  Other types are returned unchanged."""
    return unaliased(kind.__value__) if isinstance(kind, typing.TypeAliasType) else kind


def alternatives(kind: Any) -> tuple[Any, ...]:
    """Return the members of a union, or else a tuple with the type itself."""
    kind = unaliased(kind)
    if not isinstance(kind, types.UnionType):
        return (kind,)
    return tuple(
        alternative for member in typing.get_args(kind) for alternative in alternatives(member)
    )
