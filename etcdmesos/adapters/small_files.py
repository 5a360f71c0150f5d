"""Reads the small files that operators name: tokens, logins, certificates and keys."""

import errno

MAX_BYTES = 4 * 1024 * 1024
"""A bundle of all public CAs has a twentieth of this."""


def read_small_file(path: str) -> bytes:
    """Return the file's content.  Raises OSError, also if the file is too large or endless."""
    with open(path, "rb") as file:
        content = file.read(MAX_BYTES + 1)
    if len(content) > MAX_BYTES:
        raise OSError(errno.EFBIG, f"is larger than {MAX_BYTES >> 20} MiB: check the path", path)
    return content
