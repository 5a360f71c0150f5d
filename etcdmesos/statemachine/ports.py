"""The interfaces between the runtime and the outside world, which adapters implement.

An adapter turns a reply or a callback into one event and passes it to `post`.  It never makes
decisions and never blocks the runtime's thread.  This module imports no adapter.
"""

from collections.abc import Callable
from typing import Protocol, runtime_checkable


class Post[E](Protocol):
    """Puts an event on the runtime's queue.  Any thread may call it.  It never blocks or raises."""

    def __call__(self, event: E, /) -> None: ...


class CommandPort[C](Protocol):
    """Executes certain classes of commands.

    Every submitted command completes with exactly one event, within a time limit that the adapter
    documents.  The event is an observation, `CommandDone`, `CommandFailed` (no effect) or
    `CommandUnknown` (outcome unknown).
    """

    @property
    def carries_out(self) -> tuple[type, ...]:
        """Return the command classes that this port executes.  Each class has exactly one port."""
        ...

    def submit(self, command: C, /) -> None:
        """Start `command`.  This must return immediately, and must not raise."""
        ...

    def close(self) -> None:
        """Cancel all commands in progress and stop every thread.  Returns within a few seconds."""
        ...


@runtime_checkable
class AsyncPort[C](CommandPort[C], Protocol):
    """A CommandPort that runs on the event loop of an AsyncRuntime."""

    async def cancel_commands(self) -> None:
        """Cancel all commands in progress, and wait for them.  `close` is called afterwards."""
        ...


class RecordStore[R](Protocol):
    """Keeps one record, with compare-and-set against the version this object last saw.

    Implementations remember that version; a store object is therefore one writer's session.
    """

    def load(self) -> R | None:
        """Return the stored record, or None if nothing was ever stored.

        Raises StoreUnavailable if the store does not respond, and RecordUnreadable if its data is
        not a valid record.  Neither error changes the remembered version.
        """
        ...

    def save(self, record: R, /) -> None:
        """Write `record` over the version last seen, and return only when it is durable.

        Raises SaveConflict (not written, because another process changed the record), SaveUnknown
        (the response was lost) or StoreUnavailable (not written).  After SaveUnknown, the runtime
        calls `load` and compares the result with the records that it has sent.
        """
        ...

    def close(self) -> None:
        """Release locks and connections."""
        ...


@runtime_checkable
class ErasableStore[R](RecordStore[R], Protocol):
    """A RecordStore whose record can be deleted or renamed."""

    def delete(self) -> None:
        """Delete the record permanently.  Raises the same errors as `save`."""
        ...

    def put_aside(self) -> str:
        """Rename the stored data, even if it is unreadable, and return the new name.

        Raises SaveUnknown if the response was lost, and StoreUnavailable if nothing was done or
        nothing is stored.  May raise SaveConflict if the data has changed since the last read.
        """
        ...


Clock = Callable[[], float]
"""Returns seconds on a monotonic clock.  Only differences are meaningful."""


class NoRecord:
    """A RecordStore that stores nothing."""

    def load(self) -> None:
        """Return None, because nothing is ever stored."""

    def save(self, record: None, /) -> None:
        """Do nothing."""

    def close(self) -> None:
        """Do nothing."""
