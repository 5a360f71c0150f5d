"""Creates files and folders with exact modes, and removes them all if anything fails."""

import os
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from etcdmesos.deployment.account import Account
from etcdmesos.errors import BadUsage
from etcdmesos.statemachine.file_sync import creating, sync_if_possible


class NewFiles:
    """Never replaces a file, and never changes an existing folder.  The umask has no effect."""

    def __init__(self, account: Account, undo: ExitStack) -> None:
        self._account, self._undo = account, undo
        self.files: list[Path] = []

    def create_folder(self, path: Path, *, private: bool = False) -> None:
        """Create `path` and its parents.  A `private` folder belongs to the services' user."""
        if path.is_dir():
            return
        self.create_folder(path.parent)
        path.mkdir(mode=0o700)
        self._undo.callback(_remove, path.rmdir)
        path.chmod(0o700 if private else 0o755)
        if private:
            self._chown_to_account(path)
        sync_if_possible(path.parent)

    def create_file(self, path: Path, content: bytes, *, private: bool = False) -> None:
        """Create a file.  Only the services' user account can read a `private` one."""
        with creating(path, 0o600) as file:
            os.fchmod(file.fileno(), 0o600 if private else 0o644)
            if private:
                self._chown_to_account(path)
            file.write(content)
        self._undo.callback(_remove, path.unlink)
        self.files.append(path)

    def _chown_to_account(self, path: Path) -> None:
        """Make the services' user account the owner of `path`."""
        if not self._account.is_current:
            os.lchown(path, self._account.uid, self._account.gid)


def _remove(remove: Callable[[], None]) -> None:
    """Call `remove` to clean up after a failure, and ignore any OSError."""
    with suppress(OSError):  # it must not hide the first error
        remove()


@contextmanager
def all_or_nothing(account: Account) -> Iterator[NewFiles]:
    """Keep what the block creates only if the block succeeds.  Raises BadUsage for an OSError."""
    with ExitStack() as undo:
        try:
            yield NewFiles(account, undo)
        except FileExistsError as error:
            raise BadUsage(
                f"{error.filename} exists, and init overwrites nothing: choose another folder"
            ) from None
        except OSError as error:
            raise BadUsage(
                f"cannot create {error.filename or 'the files'}: {error.strerror}: "
                "repair that, or choose another folder"
            ) from None
        undo.pop_all()
