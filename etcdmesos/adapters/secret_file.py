"""Reads secrets from files.  They are never passed as arguments, and no error shows them."""

import json
import os
from collections.abc import Callable
from pathlib import Path

from etcdmesos.adapters.small_files import read_small_file
from etcdmesos.errors import BadUsage
from etcdmesos.loggers import get_logger

log = get_logger(__name__)


COMMENT = "#"


def read_secret(flag: str, path: str, advice: str = "") -> str:
    """Return the content of a secret file, without comments and surrounding whitespace.

    `advice` says how to create a missing file.  Raises BadUsage, also for an empty file, which
    would silently turn authentication off.
    """
    try:
        text = b"\n".join(read_small_file(path).splitlines()).decode("utf-8-sig").strip()
    except FileNotFoundError as error:
        raise BadUsage(f"-{flag}={path}: {error.strerror}; {advice}".rstrip("; ")) from None
    except OSError as error:
        raise BadUsage(f"-{flag}={path}: {error.strerror}") from None
    except ValueError:
        raise BadUsage(f"-{flag}={path}: is not UTF-8 text: save it as UTF-8") from None
    if "\0" in text:
        raise BadUsage(f"-{flag}={path}: has NUL characters, as UTF-16 does: save it as UTF-8")
    if not text:
        raise BadUsage(f"-{flag}={path}: is empty")
    if "\n" not in text:
        return text  # a single line is the secret, even if it starts with "#"
    lines = [line for line in text.split("\n") if not line.lstrip().startswith(COMMENT)]
    if not "".join(lines).strip():
        raise BadUsage(f"-{flag}={path}: every line in it is a comment ({COMMENT})")
    return "\n".join(lines).strip()


def read_user(flag: str, path: str) -> tuple[str, str]:
    """Return the user and password from a file with `user:password`.  Raises BadUsage."""
    user, colon, password = read_secret(flag, path).partition(":")
    if not (user and colon and password) or "\n" in password or user.startswith(COMMENT):
        raise BadUsage(f"-{flag}={path}: must contain user:password on one line")
    return user, password


def read_principal_secret(principal: str, flag: str, path: str) -> str:
    """Return the secret of a Mesos principal from the file `path`.  Raises BadUsage.

    The file holds the bare secret, or uses a Mesos credentials format: `principal secret`, or JSON.
    """
    text = read_secret(flag, path)
    words = text.split()
    if len(words) == 2 and words[0] == principal:
        return words[1]
    try:
        document = json.loads(text)
    except ValueError:
        document = None
    if isinstance(document, dict):
        if secret := _secret_in_json(document, principal):
            return secret
        raise BadUsage(f"-{flag}={path}: the JSON has no secret for the principal {principal}")
    if "\n" in text:
        raise BadUsage(f"-{flag}={path}: must contain only the secret, on one line")
    return text


def _secret_in_json(document: dict[str, object], principal: str) -> str:
    """Return the principal's secret from one Mesos credential or a list of them, or else ""."""
    credentials = document.get("credentials")
    entries = credentials if isinstance(credentials, list) else [document]
    for entry in entries:
        if isinstance(entry, dict) and entry.get("principal") == principal and entry.get("secret"):
            return str(entry["secret"])
    return ""


class SecretFile[T]:
    """A file that a daemon reads again whenever it needs the secret.  Safe to use from any thread.

    A pipe is read only once.
    """

    def __init__(self, flag: str, path: str, read: Callable[[], T]) -> None:
        """Read the secret with `read`.  This first read raises BadUsage; later ones only log it."""
        self._flag = flag
        self._path = Path(path)
        self._read = read
        self._last_valid = read()
        self._is_pipe = not self._path.is_file()
        self._problem = ""

    def current(self) -> T:
        """Return the current secret, or `_fallback` while the file is unreadable or invalid."""
        if self._is_pipe:
            return self._last_valid
        try:
            self._last_valid = secret = self._reread(self._read)
        except BadUsage as error:
            if str(error) != self._problem:
                log.warning("a secret file is unusable: repair it", extra={"reason": str(error)})
            self._problem = str(error)
            return self._fallback(self._last_valid)
        self._problem = ""
        return secret

    def _reread[U](self, read: Callable[[], U]) -> U:
        """Call `read`, unless the secret's path is no longer a regular file.  Raises BadUsage."""
        if os.path.exists(self._path) and not os.path.isfile(self._path):  # a pipe would block
            raise BadUsage(f"-{self._flag}={self._path}: is no longer a regular file")
        return read()

    def _fallback(self, last_valid: T) -> T:
        """Return the value to use while the file is invalid.  Subclasses may restrict it."""
        return last_valid
