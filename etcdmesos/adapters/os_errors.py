"""Tells the operating system's errors from a missing file, and words them for the user."""

import errno
import os
from pathlib import Path

CONNECTION_CUT = "the connection was cut before the answer was complete"


def exists(path: os.PathLike[str]) -> bool:
    """Raises OSError if that is unknown.  `Path.exists` would return False."""
    try:
        os.stat(path)
    except FileNotFoundError, NotADirectoryError, ValueError:
        return False
    return True


def os_error_text(error: OSError) -> str:
    """Return the cause of `error`, such as "permission denied", without its number and path."""
    return os.strerror(error.errno).lower() if error.errno else str(error) or type(error).__name__


def require_writable(folder: Path) -> None:
    """Raise OSError unless this user can create a file in `folder`.  This creates none."""
    os.stat(f"{folder}/")
    if not os.access(folder, os.W_OK | os.X_OK):
        raise PermissionError(errno.EACCES, os.strerror(errno.EACCES), str(folder))


def require_creatable(path: Path) -> None:
    """Raise OSError unless this user can create `path`, and it does not exist."""
    require_writable(path.parent)
    if os.path.lexists(path):
        raise FileExistsError(errno.EEXIST, os.strerror(errno.EEXIST), str(path))
