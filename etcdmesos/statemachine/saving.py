"""What the loop knows about the stored record, and how it recovers from an uncertain save."""

from __future__ import annotations

from collections.abc import Generator
from typing import Any, Generic, TypeVar

from attrs import evolve, frozen

from etcdmesos.errors import SaveConflict, SaveUnknown, StoreError
from etcdmesos.statemachine.context import Saved

R = TypeVar("R")


@frozen
class Save(Generic[R]):
    """Asks the driver to make `record` durable.  The answer is None, or the error."""

    record: R


class Read:
    """Asks the driver for the stored record.  The answer is the record, None, or the error."""


class StoreView(Generic[R]):
    """The records that the store may hold, unless another process has written to it."""

    def __init__(self) -> None:
        self.known: tuple[R | None, ...] = ()
        """The last confirmed record, which is None for an empty store.  The tuple is empty at
        first, because the program loads the record before it creates the loop."""
        self._uncertain: tuple[R, ...] = ()
        """The records of later saves whose response was lost."""
        self._must_read = False
        self._erased = False
        self.last_error = ""
        """Why the last save failed, or "" if it succeeded."""

    def lacks(self, record: object) -> bool:
        """Whether `record` may be missing, other than because the core has removed it."""
        return not self._erased and (record not in self.known or bool(self._uncertain))

    def confirm(self, record: R | None, *, erased: bool = False) -> None:
        """Note that the store holds `record`."""
        self.known, self._uncertain = (record,), ()
        self._must_read, self._erased = False, erased

    def save(self, record: R) -> Generator[Save[R] | Read, Any, StoreError | None]:
        """Save `record`, and return the error if that fails."""
        error = yield from self._attempt(record)
        if isinstance(error, SaveConflict) and self._uncertain and not self._must_read:
            self._must_read = True  # an uncertain save may have arrived since the last read
            error = yield from self._attempt(record)
        self.last_error = str(error or "")
        return error

    def _attempt(self, record: R) -> Generator[Save[R] | Read, Any, StoreError | None]:
        if self._must_read:
            stored = yield Read()
            if isinstance(stored, StoreError):
                return stored
            # The read has renewed the store's version, so the store cannot detect a conflict.
            if _content(stored) not in map(_content, (*self.known, *self._uncertain)):
                return SaveConflict("another process has changed the record: restart this one")
            self._must_read = False
        error: StoreError | None = yield Save(record)
        if error is None:
            self.confirm(record)
        elif isinstance(error, SaveUnknown):
            self._uncertain = (*(other for other in self._uncertain if other != record), record)
            # Without a known record, a read could not tell the old record from another process's.
            # It then waits for a conflict, which proves that the old record is gone.
            self._must_read = bool(self.known)
        return error


def _content(record: object) -> object:
    """The part of a record that every store returns.  RecordText may omit commands."""
    return evolve(record, under_way=()) if isinstance(record, Saved) else record
