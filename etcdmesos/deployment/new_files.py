"""Creates files and folders with exact modes, and removes them all if anything fails."""

import os
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from tempfile import TemporaryDirectory

from etcdmesos.adapters.os_errors import require_creatable, require_writable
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

    def create_file(self, path: Path, content: bytes, *, private: bool = False) -> Path:
        """Create a file, and return its path.  Only the services' user can read a `private` one."""
        with creating(path, 0o600) as file:
            os.fchmod(file.fileno(), 0o600 if private else 0o644)
            if private:
                self._chown_to_account(path)
            file.write(content)
        self._undo.callback(_remove, path.unlink)
        self.files.append(path)
        return path

    def _chown_to_account(self, path: Path) -> None:
        """Make the services' user account the owner of `path`."""
        if not self._account.is_current:
            os.lchown(path, self._account.uid, self._account.gid)


class DraftFiles(NewFiles):
    """Writes to a temporary folder instead, and only checks the real paths."""

    def __init__(self, account: Account, undo: ExitStack, *, exist: bool) -> None:
        """With `exist`, an earlier run must have created the files."""
        super().__init__(account, undo)
        self._drafts, self._exist = Path(undo.enter_context(TemporaryDirectory())), exist

    def create_folder(self, path: Path, *, private: bool = False) -> None:  # noqa: ARG002
        if not path.is_dir():
            require_writable(next(p for p in (path, *path.parents) if os.path.lexists(p)))

    def create_file(self, path: Path, content: bytes, *, private: bool = False) -> Path:  # noqa: ARG002
        if self._exist and not path.exists():
            raise BadUsage(f"{path} is missing: restore it from your copy of the folder")
        if not self._exist and path.parent.exists():
            require_creatable(path)
        with creating(draft := self._drafts / path.name, 0o600) as file:
            file.write(content)
        self.files.append(path)
        return draft


def _remove(remove: Callable[[], None]) -> None:
    """Call `remove` to clean up after a failure, and ignore any OSError."""
    with suppress(OSError):  # it must not hide the first error
        remove()


@contextmanager
def all_or_nothing(
    account: Account, *, dry_run: bool = False, exist: bool = False
) -> Iterator[NewFiles]:
    """Keep what the block creates only if the block succeeds.  Raises BadUsage for an OSError.

    In a dry run, or if the files already `exist`, nothing is created.
    """
    is_draft = dry_run or exist
    with ExitStack() as undo:
        try:
            yield DraftFiles(account, undo, exist=exist) if is_draft else NewFiles(account, undo)
        except FileExistsError as error:
            raise BadUsage(
                f"{error.filename} exists, and is never overwritten: choose another folder"
            ) from None
        except OSError as error:
            raise BadUsage(
                f"cannot create {error.filename or 'the files'}: {error.strerror}: "
                "repair that, or choose another folder"
            ) from None
        if not is_draft:
            undo.pop_all()
