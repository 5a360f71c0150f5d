"""Runs a controller on asyncio: the runtime is awaited, and coroutines execute the commands."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from inspect import isawaitable
from typing import Any

from etcdmesos.statemachine.loop import STORE_COMMANDS
from etcdmesos.statemachine.ports import AsyncPort, CommandPort, Post
from etcdmesos.statemachine.runtime import BaseRuntime
from etcdmesos.statemachine.saving import Read, Save
from etcdmesos.statemachine.step import Command, CommandUnknown, Event, TimerFired
from etcdmesos.statemachine.threads import Functions, execute_to_event, result_event

STORE_REQUESTS = (Save, Read, *STORE_COMMANDS)
"""The requests that call the store.  They may block, so they run in a thread."""


class AsyncRuntime[M, R](BaseRuntime[M, R]):
    """A Runtime whose `run` is a coroutine.  The store is called in a thread, so it may block."""

    _async_ports: tuple[AsyncPort[Command], ...] = ()
    _wakeup: tuple[asyncio.AbstractEventLoop, asyncio.Event] | None = None
    """The event loop of `run`, and the flag that tells it that an event was posted."""

    def attach(self, port: CommandPort[Command]) -> None:
        """Route commands to `port`.  Raises ValueError if another port handles one of them."""
        self._ports.attach(port)
        if isinstance(port, AsyncPort):  # `run` must await the cancellation of its commands
            self._async_ports = (*self._async_ports, port)

    async def run(self, first: Event | None = None) -> int:
        """Run until the controller sends Exit or `stop` is called, and return the exit status.

        `first` is the initial event, by default TimerFired.  The ports and the store are closed
        before this returns, also if the task is cancelled.
        """
        posted = asyncio.Event()
        self._wakeup = (asyncio.get_running_loop(), posted)
        self.post(first or TimerFired())
        try:
            while self._exit_status is None:
                if (event := await self._next_event(posted)) is None:
                    return 0
                await self._process_event(event)
            return self._exit_status
        finally:
            try:
                await asyncio.gather(*(port.cancel_commands() for port in self._async_ports))
            finally:
                await _in_thread(self._close)

    def _put(self, event: Event | None) -> None:
        """Queue an event, or None to stop, and wake `run`.  Any thread may call this."""
        super()._put(event)
        if self._wakeup is not None:
            loop, posted = self._wakeup
            with suppress(RuntimeError):  # the event loop is closed
                loop.call_soon_threadsafe(posted.set)

    async def _next_event(self, posted: asyncio.Event) -> Event | None:
        """Wait for the next event.  Return TimerFired if the timer expires, or None to stop."""
        await asyncio.sleep(0)  # a full queue must not starve other tasks
        if self._loop.urgent_events:
            return self._loop.urgent_events.popleft()
        wake_at = self._loop.wake_at
        with suppress(TimeoutError):
            async with asyncio.timeout(None if wake_at is None else wake_at - self._clock()):
                while not self._events:
                    posted.clear()
                    await posted.wait()
        return self._events.popleft() if self._events else TimerFired()

    async def _process_event(self, event: Event) -> None:
        """Run the controller on `event`, and execute the store calls and commands that result."""
        io_requests = self._start_turn(event)
        response = None
        with suppress(StopIteration):
            while True:
                request = io_requests.send(response)
                if isinstance(request, STORE_REQUESTS):  # the store may block the event loop
                    response = await _in_thread(self._execute, request)
                else:
                    response = self._execute(request)


async def _in_thread[A](function: Callable[..., A], *arguments: Any) -> A:
    """Call `function` in a new thread, and return its result.

    This waits for the call even if cancelled, so that the store is never closed during a save.
    """
    executor = ThreadPoolExecutor(1)  # slow commands may fill the default executor
    call = asyncio.get_running_loop().run_in_executor(executor, function, *arguments)
    executor.shutdown(wait=False)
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
        """`functions` run the commands by class, without blocking.  `post` gets their results."""
        self.carries_out: tuple[type, ...] = tuple(functions)
        self._post = post
        self._functions = functions
        self._tasks: dict[asyncio.Task[Event], Command] = {}

    def submit(self, command: Command, /) -> None:
        """Start a task for `command`."""
        task = asyncio.create_task(self._carry_out(command), name=type(command).__name__)
        self._tasks[task] = command
        task.add_done_callback(self._post_outcome)

    async def cancel_commands(self) -> None:
        """Cancel all commands in progress, and give them a few seconds to clean up."""
        for task in self._tasks:
            task.cancel()
        if self._tasks:
            await asyncio.wait(self._tasks, timeout=Functions.close_seconds)

    def close(self) -> None:
        """Do nothing, because `cancel_commands` has already stopped the tasks."""

    async def _carry_out(self, command: Command) -> Event:
        """Call the command's function, and return the event for its result."""
        result = self._functions[type(command)](command)
        if isawaitable(result):
            result = await result
        return result_event(command, result)

    def _post_outcome(self, task: asyncio.Task[Event]) -> None:
        """Post the event for a command whose task has finished, failed or been cancelled."""
        command = self._tasks.pop(task)
        if task.cancelled():
            self._post(CommandUnknown(command=command, reason="the task was cancelled"))
            return
        # `task.result` re-raises the task's error, which becomes a failure event.
        event = execute_to_event(
            command,
            task.result,
            expected=Functions.expected,  # errors that are not logged as bugs, such as OSError
            process=Functions.process,  # what error messages call this program
            knows_secrets=False,  # so an error's text may be shown
        )
        self._post(event)
