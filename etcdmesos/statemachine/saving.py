"""What the loop knows about the stored record, and how it recovers from an uncertain save."""

from collections.abc import Generator
from typing import Any

from attrs import frozen

from etcdmesos.errors import SaveConflict, SaveUnknown, StoreError
from etcdmesos.statemachine.context import Saved
from etcdmesos.statemachine.loaded_commands import same_commands


@frozen
class Save[R]:
    """Asks the loop's driver to save `record` durably.  The response is None, or the error."""

    record: R


class Read:
    """Asks the loop's driver to read the store.  The response is the record, None or an error."""


class StoreView[R]:
    """The records that the store may hold, unless another process has written to it."""

    def __init__(self) -> None:
        self.confirmed: tuple[R | None, ...] = ()
        """The last confirmed record, which is None for an empty store.  The tuple is empty at
        first, because the program loads the record before it creates the loop."""
        self._unconfirmed: tuple[R, ...] = ()
        """The records of later saves whose response was lost."""
        self._must_read = False
        """Whether the store must be read before the next save, because a response was lost."""
        self._erased = False
        """Whether the core has deleted or renamed the record."""
        self.last_error = ""
        """Why the last save failed, or "" if it succeeded."""

    def lacks(self, record: object) -> bool:
        """Return whether `record` has to be saved, because the store may hold something else."""
        if self._erased:
            return False  # the record was removed on purpose, and a save would recreate it
        has_unconfirmed_saves = bool(self._unconfirmed)
        return record not in self.confirmed or has_unconfirmed_saves

    def confirm(self, record: R | None, *, erased: bool = False) -> None:
        """Remember that the store holds `record`.  `erased` means a deliberate removal."""
        self.confirmed = (record,)  # a tuple, to tell an empty store, (None,), from unknown, ()
        self._unconfirmed = ()
        self._must_read = False
        self._erased = erased

    def save(self, record: R) -> Generator[Save[R] | Read, Any, StoreError | None]:
        """Save `record`, and return the error if that fails."""
        error = yield from self._try_save(record)
        if isinstance(error, SaveConflict) and self._unconfirmed and not self._must_read:
            # The conflict may be with an earlier save of ours, whose response was lost and which
            # has arrived since the last read.  Read the store to find out, and try again.
            self._must_read = True
            error = yield from self._try_save(record)
        self.last_error = str(error or "")
        return error

    def _try_save(self, record: R) -> Generator[Save[R] | Read, Any, StoreError | None]:
        """Try to save `record` once, and return the error if that fails.

        After a lost response, first read the store to check that no other process has written to
        it.
        """
        if self._must_read:
            stored = yield Read()
            if isinstance(stored, StoreError):
                return stored
            # The store compares versions, and the read has just updated the one it expects.  Our
            # save would now overwrite another process's record unnoticed, so compare the contents.
            if not any(_same_record(stored, own) for own in (*self.confirmed, *self._unconfirmed)):
                return SaveConflict("another process has changed the record: restart this one")
            self._must_read = False
        error: StoreError | None = yield Save(record)
        if error is None:
            self.confirm(record)
        elif isinstance(error, SaveUnknown):
            self._unconfirmed = (*(other for other in self._unconfirmed if other != record), record)
            # The check above must know what the store held before this save.  Otherwise, it would
            # take the record from before our start for another process's write.
            knows_previous_record = bool(self.confirmed)
            self._must_read = knows_previous_record
        return error


def _same_record(loaded: object, own: object) -> bool:
    """Return whether the `loaded` record is `own`, which this process has saved or read before."""
    if not (isinstance(loaded, Saved) and isinstance(own, Saved)):
        return loaded == own
    same_data = loaded.state == own.state and loaded.fields == own.fields
    return same_data and same_commands(loaded.under_way, own.under_way)
