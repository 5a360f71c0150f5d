"""Stores the record in a file, for a controller that runs as one process on one machine."""

import fcntl
import os
from collections.abc import Iterable
from contextlib import ExitStack
from pathlib import Path

from etcdmesos.errors import BadUsage, StoreUnavailable
from etcdmesos.statemachine.context import Durable, Saved
from etcdmesos.statemachine.file_sync import replacing, sync
from etcdmesos.statemachine.record_text import RecordText
from etcdmesos.statemachine.step import Command


class RecordFile:
    """A RecordStore whose file always holds one complete record, in the format of `RecordText`."""

    def __init__(
        self, path: str | Path, model: type[Durable], commands: Iterable[type[Command]] = ()
    ) -> None:
        """Lock the file at `path`.  `commands` are the command classes that may be in progress.

        Raises BadUsage if another process has locked the file, and TypeError if a saved field has
        an unsupported type.
        """
        self._path = Path(path)
        self._codec = RecordText(model, commands, place=path)
        lock = self._path.with_name(f"{self._path.name}.lock")
        self._open_lock = ExitStack()
        try:
            descriptor = os.open(lock, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
            self._open_lock.callback(os.close, descriptor)
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            self.close()
            raise BadUsage(f"{path} is in use: another process holds {lock}") from None
        except OSError as error:
            raise BadUsage(f"{lock} cannot be created: {error.strerror}") from None

    def load(self) -> Saved | None:
        """Return the last saved record, or None.  Raises StoreUnavailable and RecordUnreadable."""
        try:
            return self._codec.read(self._path.read_bytes())
        except FileNotFoundError:
            return None
        except OSError as error:
            raise StoreUnavailable(f"{self._path} cannot be read: {error.strerror}") from error

    def save(self, record: Saved, /) -> None:
        """Replace the file atomically, and return once it is durable.  Raises StoreUnavailable."""
        text = self._codec.write(record)
        try:
            with replacing(self._path) as temporary:
                temporary.write_text(text)
            sync(self._path.parent)
        except OSError as error:
            raise StoreUnavailable(f"{self._path} cannot be written: {error.strerror}") from error

    def close(self) -> None:
        """Release the lock on the file.  Further calls do nothing."""
        self._open_lock.close()
