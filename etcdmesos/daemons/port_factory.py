"""How a program passes its own adapters to a daemon."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

from etcdmesos.statemachine.ports import CommandPort, Post
from etcdmesos.statemachine.runtime import Runtime
from etcdmesos.statemachine.step import Event

PortFactory = Callable[[Post[Event]], CommandPort[Any] | Iterable[CommandPort[Any]]]
"""Takes the function that posts events, and returns one port or several.  The daemon calls it when
it starts, and closes the ports when it stops."""


def attach(runtime: Runtime[Any, Any], factory: PortFactory) -> None:
    """Create the ports of `factory`, and attach them to `runtime`."""
    ports = factory(runtime.post)
    for port in ports if isinstance(ports, Iterable) else [ports]:
        runtime.attach(port)
