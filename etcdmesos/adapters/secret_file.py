"""Reading secrets: they come in files, never in arguments, and no error shows their content."""

from __future__ import annotations

import json
import logging
import os
import re
import secrets
from collections.abc import Callable, ItemsView, Iterator, Mapping
from functools import partial
from pathlib import Path
from typing import Generic, TypeVar

from etcdmesos.errors import BadUsage
from etcdmesos.untrusted_text import decoded

log = logging.getLogger(__name__)

T = TypeVar("T")
U = TypeVar("U")

COMMENT = "#"


def read_secret(flag: str, path: str, advice: str = "") -> str:
    """The content of a secret file, without comments and surrounding space.

    `advice` says how to create a missing file.  Raises BadUsage, also for an empty file, which
    would silently turn authentication off.
    """
    try:
        text = decoded(Path(path).read_bytes()).strip()
    except FileNotFoundError as error:
        raise BadUsage(f"-{flag}={path}: {error.strerror}; {advice}".rstrip("; ")) from None
    except OSError as error:
        raise BadUsage(f"-{flag}={path}: {error.strerror}") from None
    except ValueError:
        raise BadUsage(f"-{flag}={path}: is not UTF-8 text: save it as UTF-8") from None
    if not text:
        raise BadUsage(f"-{flag}={path}: is empty")
    if "\n" not in text:
        return text  # a secret may begin with the sign of a comment
    lines = [line for line in text.split("\n") if not line.lstrip().startswith(COMMENT)]
    if not "".join(lines).strip():
        raise BadUsage(f"-{flag}={path}: every line in it is a comment ({COMMENT})")
    return "\n".join(lines).strip()


def read_user(flag: str, path: str) -> tuple[str, str]:
    """Name and password out of a file that holds `user:password`.  Raises BadUsage."""
    user, colon, password = read_secret(flag, path).partition(":")
    if not (user and colon and password) or "\n" in password or user.startswith(COMMENT):
        raise BadUsage(f"-{flag}={path}: must contain user:password on one line")
    return user, password


def read_secret_of(principal: str, flag: str, path: str) -> str:
    """The secret of a principal of Mesos, also out of the files that Mesos' own programs take for
    theirs: `principal secret`, or JSON.  Raises BadUsage."""
    text = read_secret(flag, path)
    words = text.split()
    if len(words) == 2 and words[0] == principal:
        return words[1]
    try:
        document = json.loads(text)
    except ValueError:
        document = None
    if isinstance(document, dict):
        entries = document.get("credentials")
        for entry in entries if isinstance(entries, list) else [document]:
            if (
                isinstance(entry, dict)
                and entry.get("principal") == principal
                and entry.get("secret")
            ):
                return str(entry["secret"])
        raise BadUsage(f"-{flag}={path}: the JSON has no secret for the principal {principal}")
    if "\n" in text:
        raise BadUsage(f"-{flag}={path}: must contain only the secret, on one line")
    return text


class SecretFile(Generic[T]):
    """A file that a daemon reads again whenever it needs the secret.  Safe to use from any thread.

    A pipe is read only once.
    """

    def __init__(self, flag: str, path: str, read: Callable[[], T]) -> None:
        """Raises BadUsage if `read` does.  Later, a failure is only logged."""
        self._flag, self._path, self._read = flag, Path(path), read
        self._last_valid = read()
        self._is_pipe = not self._path.is_file()
        self._problem = ""

    def current(self) -> T:
        """What the file holds now, or `_fallback` while it is unreadable or invalid."""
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

    def _reread(self, read: Callable[[], U]) -> U:
        if os.path.exists(self._path) and not os.path.isfile(self._path):  # a pipe would block
            raise BadUsage(f"-{self._flag}={self._path}: is no longer a regular file")
        return read()

    def _fallback(self, last_valid: T) -> T:
        return last_valid


# The tokens that the admin interface asks for before anything is changed.  The operator makes them,
# as all schedulers of a cluster share them.

SHORTEST = 16
"""Characters; a shorter token can be guessed."""


def read_token(flag: str, path: str) -> str:
    """The token in the file `path`.  Raises BadUsage, naming `flag`; its text holds no token."""
    advice = "it must contain a token from the schedulers' -admin-token-file"
    return checked_token(read_secret(flag, path, advice), f"-{flag}={path}")


def read_tokens(flag: str, path: str) -> dict[str, str]:
    """The tokens in the file `path` by operator name: lines of `name:token`, or one
    token without a name, which is "" then.  Raises BadUsage, as `read_token` does."""
    advice = f"create it with (umask 077; openssl rand -hex 32 >{path})"
    lines = [line.strip() for line in read_secret(flag, path, advice).split("\n") if line.strip()]
    tokens = dict[str, str]()
    for line in lines:
        name, _, token = line.partition(":")
        named = _NAME.fullmatch(name) is not None and len(token) >= SHORTEST
        if _COMMENTED_NAME.fullmatch(name) and len(token) >= SHORTEST:
            raise BadUsage(f"-{flag}={path}: its only line is a comment ({COMMENT})")
        if len(lines) == 1 and not named:
            return {"": checked_token(line, f"-{flag}={path}")}
        if not named or name in tokens:
            raise BadUsage(
                f"-{flag}={path}: each line must be name:token, with a unique name and a token of "
                f"at least {SHORTEST} characters"
            )
        tokens[name] = checked_token(token, f"-{flag}={path}, {name}")
    return tokens


class TokenFile(SecretFile[dict[str, str]], Mapping[str, str]):
    """The tokens that are in the file now, so that a removed token is refused at once."""

    def __init__(self, flag: str, path: str) -> None:
        """Raises BadUsage as `read_tokens` does."""
        super().__init__(flag, path, partial(read_tokens, flag, path))

    def _fallback(self, last_valid: dict[str, str]) -> dict[str, str]:
        """The tokens whose lines are still there: a mistake in one line locks no other operator
        out, and does not keep a removed token valid."""
        try:
            text = self._reread(partial(read_secret, self._flag, str(self._path)))
        except BadUsage:
            return {}
        lines = {line.strip() for line in text.split("\n")}
        return {
            name: token
            for name, token in last_valid.items()
            if (f"{name}:{token}" if name else token) in lines
        }

    def items(self) -> ItemsView[str, str]:
        """From one reading of the file."""
        return self.current().items()

    def __iter__(self) -> Iterator[str]:
        return iter(self.current())

    def __getitem__(self, name: str) -> str:
        return self.current()[name]

    def __len__(self) -> int:
        return len(self.current())


_NAME = re.compile(r"[A-Za-z0-9._@-]{1,64}")
_COMMENTED_NAME = re.compile(rf"{COMMENT}+\s*{_NAME.pattern}")


def checked_token(text: str, origin: str) -> str:
    """`text`, if it can be a token.  Raises BadUsage, naming `origin`."""
    token = text.strip()
    if "\n" in token:
        raise BadUsage(f"{origin}: contains several lines: use a file with only your own token")
    visible = token.isascii() and token.isprintable() and " " not in token
    if not visible or len(token) < SHORTEST:
        raise BadUsage(
            f"{origin}: must contain a token of at least {SHORTEST} ASCII characters without spaces"
        )
    return token


def new_token() -> str:
    """Return a random token."""
    return secrets.token_urlsafe(32)


def make_token(path: Path) -> None:
    """Write a new token to the file `path`, which only its owner may read."""
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    with os.fdopen(descriptor, "w") as file:
        file.write(new_token() + "\n")
