"""Keeps the secrets that a config refers to private."""

import re
import stat
from contextlib import suppress
from pathlib import Path

from attrs import AttrsInstance, asdict

SECRET_FILE_SUFFIXES = (
    "key_file",
    "secret_file",
    "token_file",
    "credentials_file",
    "authentication_file",
)
"""How the names of fields with secret files end."""


def masked(url: str) -> str:
    """Return `url` without the part that may contain a password."""
    return re.sub(".*@", "***@", url)


def masked_repr(url: str) -> str:
    """The `repr` of a field that may contain a password."""
    return repr(masked(url))


def permission_warnings(config: AttrsInstance) -> list[str]:
    """Return a warning for each secret file in `config` that every local user can read."""
    lines = []
    for name, path in asdict(config, recurse=False).items():
        if not (path and name.endswith(SECRET_FILE_SUFFIXES)):
            continue
        with suppress(OSError):  # the file may not be needed yet
            if Path(path).stat().st_mode & stat.S_IROTH:
                flag = name.replace("_", "-")
                lines.append(
                    f"every user of this machine can read -{flag}={path}: run chmod o= {path}"
                )
    return lines
