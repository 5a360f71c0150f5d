"""The flags and the advice of the commands that read the backup target."""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from contextlib import contextmanager

from etcdmesos.cli import backup_flags
from etcdmesos.cli import flags as f
from etcdmesos.client.errors import NoBackup
from etcdmesos.client.location import RepositoryConfig

from . import PROGRAM
from .output import Values

_flag = f.FlagsOf(RepositoryConfig)

PLACE_FLAGS = (
    *backup_flags.TARGET_FLAGS,
    backup_flags.PRIVATE_KEY_FILE,
    _flag("cluster-name", f.text, "the cluster's name, with -backup-url"),
    _flag("framework-name", f.text, "whose backups to use, with -backup-url",
          unset="the only framework that has backups there"),
)  # fmt: skip
READING_FLAGS = (
    *PLACE_FLAGS,
    _flag("seconds", f.duration, "timeout for reading a backup"),
    _flag("work-dir", f.text, "directory to restore in", unset="a temporary directory"),
)  # fmt: skip
"""For commands that read a backup on this machine."""


@contextmanager
def with_advice(values: Values) -> Iterator[None]:
    """If the change log is damaged, add the command for its last good revision to the error."""
    try:
        yield
    except NoBackup as error:
        if error.last_revision is None:
            raise
        command = _repeated(values, error.last_revision)
        raise NoBackup(f"{error}; to use that moment, run: {command}") from None


def _repeated(values: Values, revision: int) -> str:
    """The command that is running, with -at=`revision`."""
    words: list[str] = []
    arguments = iter(values["arguments"])
    for word in arguments:
        if word in ("-at", "--at"):
            next(arguments, None)
        elif not word.startswith(("-at=", "--at=")):
            words.append(word)
    return shlex.join([PROGRAM, *words, f"-at={revision}"])
