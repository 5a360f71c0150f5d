"""The user account that the services run as."""

import os
import pwd
import subprocess
import tempfile
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Literal, Self

from attrs import frozen

from etcdmesos.deployment.systemd import SERVICE_USER
from etcdmesos.errors import BadUsage

Action = Literal["read", "write", "run"]


@frozen
class Account:
    """A user of this machine, with its primary group."""

    name: str
    uid: int
    gid: int

    @classmethod
    def for_services(cls, name: str = "") -> Self:
        """Return the account `name`, for the systemd services to run as.  Raises BadUsage.

        The default is SERVICE_USER if it exists and we run as root, and otherwise the current user.
        """
        uid = os.geteuid()
        if name or uid == 0:
            with suppress(KeyError):
                entry = pwd.getpwnam(name or SERVICE_USER)
                if uid not in (0, entry.pw_uid):
                    raise BadUsage(f"-service-user={name}: run this command as {name} or as root")
                return cls(entry.pw_name, entry.pw_uid, entry.pw_gid)
        # A `name` gets this far only if the lookup above has not found it.
        if name:
            raise BadUsage(
                f"-service-user={name}: no such user: run useradd --system --user-group {name}"
            )
        with suppress(KeyError):
            name = pwd.getpwuid(uid).pw_name
        return cls(name or str(uid), uid, os.getegid())

    @classmethod
    def owner_of(cls, path: str) -> Self | None:
        """Return the owner of `path`, or None if there is no such file or account."""
        try:
            entry = pwd.getpwuid(os.stat(path).st_uid)
        except OSError, KeyError:
            return None
        return cls(entry.pw_name, entry.pw_uid, entry.pw_gid)

    @property
    def is_current(self) -> bool:
        return self.uid == os.geteuid()

    def can(self, action: Action, path: Path) -> bool:
        """Return whether this account may read, write or run `path`.  This requires root.

        It runs `test` as that user, so that ACLs and file servers count.
        """
        option = {"read": "-r", "write": "-w", "run": "-x"}[action]
        return self._call(["/bin/sh", "-c", f'test {option} "$0"', str(path)], {}) == 0

    def run(self, command: Sequence[str], environment: Mapping[str, str]) -> int:
        """Run one of our programs as this account, and return its exit status.  Raises OSError."""
        # An executable may have to unpack its Python, and a service account has no home folder.
        with tempfile.TemporaryDirectory() as cache:
            os.chown(cache, self.uid, self.gid)
            home = pwd.getpwuid(self.uid).pw_dir
            return self._call(command, {**environment, "HOME": home, "XDG_CACHE_HOME": cache})

    def _call(self, command: Sequence[str], environment: Mapping[str, str]) -> int:
        groups = os.getgrouplist(self.name, self.gid)
        return subprocess.call(
            command, env=environment, user=self.uid, group=self.gid, extra_groups=groups
        )
