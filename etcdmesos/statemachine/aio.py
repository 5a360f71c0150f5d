"""Runs a controller on asyncio: the runtime is awaited, and coroutines carry out the commands."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from inspect import isawaitable
from typing import Any, TypeVar

from etcdmesos.statemachine.loop import STORE_COMMANDS
from etcdmesos.statemachine.ports import AsyncPort, CommandPort, Post
from etcdmesos.statemachine.runtime import BaseRuntime
from etcdmesos.statemachine.saving import Read, Save
from etcdmesos.statemachine.step import Command, CommandUnknown, Event, TimerFired
from etcdmesos.statemachine.threads import Functions, outcome, result_event

M = TypeVar("M")
R = TypeVar("R")
A = TypeVar("A")

FOR_THE_STORE = (Save, Read, *STORE_COMMANDS)


class AsyncRuntime(BaseRuntime[M, R]):
    """A Runtime whose `run` is a coroutine.  The store is called in a thread, so it may block."""

    _async_ports: tuple[AsyncPort[Command], ...] = ()
    _waiting: tuple[asyncio.AbstractEventLoop, asyncio.Event] | None = None

    def attach(self, port: CommandPort[Command]) -> None:
        """Route commands to `port`.  Raises ValueError if another port handles one of them."""
        self._ports.attach(port)
        if isinstance(port, AsyncPort):
            self._async_ports = (*self._async_ports, port)

    async def run(self, first: Event | None = None) -> int:
        """Run until the core asks for Exit, or `stop` is called, and return the status.

        The ports and the store are closed on the way out, also if the task is cancelled.
        """
        posted = asyncio.Event()
        self._waiting = (asyncio.get_running_loop(), posted)
        self.post(first or TimerFired())
        try:
            while self._status is None:
                if (event := await self._next(posted)) is None:
                    return 0
                await self._take(event)
            return self._status
        finally:
            try:
                await asyncio.gather(*(port.cancel_commands() for port in self._async_ports))
            finally:
                await _in_thread(self._close)

    def _put(self, event: Event | None) -> None:
        super()._put(event)
        if self._waiting is not None:
            loop, posted = self._waiting
            with suppress(RuntimeError):  # the event loop is closed
                loop.call_soon_threadsafe(posted.set)

    async def _next(self, posted: asyncio.Event) -> Event | None:
        """The next event, TimerFired if the timer expires first, or None to stop."""
        await asyncio.sleep(0)  # a full queue must not starve other tasks
        if self._loop.urgent:
            return self._loop.urgent.popleft()
        wake_at = self._loop.wake_at
        with suppress(TimeoutError):
            async with asyncio.timeout(None if wake_at is None else wake_at - self._clock()):
                while self._events.empty():
                    posted.clear()
                    await posted.wait()
        return TimerFired() if self._events.empty() else self._events.get()

    async def _take(self, event: Event) -> None:
        turn, answer = self._begin(event), None
        with suppress(StopIteration):
            while True:
                asked = turn.send(answer)
                blocks = isinstance(asked, FOR_THE_STORE)
                answer = await _in_thread(self._do, asked) if blocks else self._do(asked)
        self._taken_at = None


async def _in_thread(function: Callable[..., A], *arguments: Any) -> A:
    """Wait for the call even if cancelled, so that the store is never closed during a save."""
    thread = ThreadPoolExecutor(1)  # slow commands may fill the default executor
    call = asyncio.get_running_loop().run_in_executor(thread, function, *arguments)
    thread.shutdown(wait=False)
    try:
        return await asyncio.shield(call)
    finally:
        while not call.done():
            with suppress(asyncio.CancelledError):  # the first cancellation is still raised
                await asyncio.wait([call])


class Coroutines:
    """A CommandPort that runs each command in a task.  Results and errors count as in Functions."""

    def __init__(
        self,
        post: Post[Event],
        functions: Mapping[type[Any], Callable[[Any], Awaitable[Event | None] | Event | None]],
    ) -> None:
        """`functions` has one for each class of commands.  None of them may block."""
        self.carries_out: tuple[type, ...] = tuple(functions)
        self._post = post
        self._functions = functions
        self._tasks: dict[asyncio.Task[Event], Command] = {}

    def submit(self, command: Command, /) -> None:
        """Start a task for `command`."""
        task = asyncio.create_task(self._carry_out(command), name=type(command).__name__)
        self._tasks[task] = command
        task.add_done_callback(self._report)

    async def cancel_commands(self) -> None:
        """Cancel all commands in progress, and give them a few seconds to clean up."""
        for task in self._tasks:
            task.cancel()
        if self._tasks:
            await asyncio.wait(self._tasks, timeout=Functions.close_seconds)

    def close(self) -> None:
        """Nothing is left to release."""

    async def _carry_out(self, command: Command) -> Event:
        result = self._functions[type(command)](command)
        return result_event(command, await result if isawaitable(result) else result)

    def _report(self, task: asyncio.Task[Event]) -> None:
        command = self._tasks.pop(task)
        if task.cancelled():
            self._post(CommandUnknown(command=command, reason="the task was cancelled"))
            return
        expected, process = Functions.expected, Functions.process
        self._post(
            outcome(command, task.result, expected=expected, process=process, knows_secrets=False)
        )
