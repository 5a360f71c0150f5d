"""How a program replaces or wraps the ports of a daemon."""

from contextlib import ExitStack
from typing import Any, Protocol

from etcdmesos.statemachine.ports import CommandPort, Post
from etcdmesos.statemachine.runtime import Runtime
from etcdmesos.statemachine.step import Command, Event


class Adapter(Protocol):
    """Creates a port that takes over some or all commands of the built-in port `default`.

    The new port gets the commands in its `carries_out`.  It either passes a command on to
    `default`, or runs it and reports the outcome to `post`.  The daemon closes both ports.
    """

    def __call__(
        self, post: Post[Event], default: CommandPort[Command], /
    ) -> CommandPort[Command]: ...


def attach(
    runtime: Runtime[Any, Any], adapter: Adapter | None, *built_in: CommandPort[Command]
) -> None:
    """Attach the `built_in` command handlers (ports) to `runtime`, or close them on an error.

    The optional `adapter` creates a custom port, which takes precedence for its commands.
    """
    port = default = _Router(*built_in)
    with ExitStack() as on_error:
        # The lambda closes whichever router `port` names when the error occurs.
        on_error.callback(lambda: port.close())
        if adapter is not None:
            port = _Router(adapter(runtime.post, default), default)
        runtime.attach(port)
        on_error.pop_all()


class _Router:
    """A port that gives each command to the first of `ports` that takes it."""

    def __init__(self, *ports: CommandPort[Command]) -> None:
        self._open_ports = list(ports)
        self._routes = {kind: port for port in reversed(ports) for kind in port.carries_out}
        self.carries_out = tuple(self._routes)

    def submit(self, command: Command, /) -> None:
        self._routes[type(command)].submit(command)

    def close(self) -> None:
        while self._open_ports:
            self._open_ports.pop(0).close()
