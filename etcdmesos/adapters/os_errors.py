"""Words the operating system's errors for the user."""

import os


def os_error_text(error: OSError) -> str:
    """Return the cause of `error`, such as "permission denied", without its number and path."""
    return os.strerror(error.errno).lower() if error.errno else str(error) or type(error).__name__
