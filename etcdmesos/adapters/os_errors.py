"""Tells the operating system's errors from a missing file, and words them for the user."""

import os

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
