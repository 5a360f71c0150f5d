"""Reads and creates the tokens that the admin interface requires before it changes anything."""

import re
import secrets
from collections.abc import ItemsView, Iterator, Mapping
from functools import partial
from pathlib import Path

from etcdmesos.adapters.secret_file import COMMENT, SecretFile, read_secret
from etcdmesos.errors import BadUsage
from etcdmesos.statemachine.file_sync import creating

MIN_TOKEN_LENGTH = 16
"""The minimum number of characters, because a shorter token can be guessed."""


def read_token(flag: str, path: str) -> str:
    """Read a token from the file `path`.  Raises BadUsage, which names `flag` but no token."""
    advice = "it must contain a token from the schedulers' -admin-token-file"
    return checked_token(read_secret(flag, path, advice), f"-{flag}={path}")


def read_tokens(flag: str, path: str) -> dict[str, str]:
    """Return the tokens in the file `path`, by operator name.  Raises BadUsage.

    The file has lines of `name:token`, or a single bare token, whose name is "".
    """
    advice = f"create it with (umask 077; openssl rand -hex 32 >{path})"
    lines = [line.strip() for line in read_secret(flag, path, advice).split("\n") if line.strip()]
    tokens = dict[str, str]()
    for line in lines:
        name, _, token = line.partition(":")
        has_name = _NAME.fullmatch(name) is not None and len(token) >= MIN_TOKEN_LENGTH
        # `read_secret` removes comments, except from a file that has only one line.
        if _COMMENTED_NAME.fullmatch(name) and len(token) >= MIN_TOKEN_LENGTH:
            raise BadUsage(f"-{flag}={path}: its only line is a comment ({COMMENT})")
        if len(lines) == 1 and not has_name:
            return {"": checked_token(line, f"-{flag}={path}")}
        if not has_name or name in tokens:
            raise BadUsage(
                f"-{flag}={path}: each line must be name:token, with a unique name and a token of "
                f"at least {MIN_TOKEN_LENGTH} characters"
            )
        tokens[name] = checked_token(token, f"-{flag}={path}, {name}")
    return tokens


class TokenFile(SecretFile[dict[str, str]], Mapping[str, str]):
    """A live view of the token file, so that a removed token is rejected at once."""

    def __init__(self, flag: str, path: str) -> None:
        """Read the file for the first time.  Raises BadUsage if it is invalid."""
        super().__init__(flag, path, partial(read_tokens, flag, path))

    def _fallback(self, last_valid: dict[str, str]) -> dict[str, str]:
        """Return the previously valid tokens whose lines are still in the now invalid file.

        A mistake in one line thus neither locks out other operators nor keeps a removed token
        valid.
        """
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
        """Return all names and tokens from a single read of the file."""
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
    """Return the stripped `text` if it is a valid token, or raise BadUsage naming `origin`."""
    token = text.strip()
    if "\n" in token:
        raise BadUsage(f"{origin}: contains several lines: use a file with only your own token")
    visible = token.isascii() and token.isprintable() and " " not in token
    if not visible or len(token) < MIN_TOKEN_LENGTH:
        raise BadUsage(
            f"{origin}: must contain a token of at least {MIN_TOKEN_LENGTH} ASCII characters "
            "without spaces"
        )
    return token


def new_token() -> str:
    """Return a random token."""
    return secrets.token_urlsafe(32)


def make_token(path: Path, suffix: str = "") -> str:
    """Write a new token to the file `path`, which only its owner may read, and return it."""
    token = new_token() + suffix
    with creating(path, 0o600) as file:
        file.write(f"{token}\n".encode())
    return token
