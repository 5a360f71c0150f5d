"""The user account that the services run as."""

from __future__ import annotations

import os
import pwd
import subprocess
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

    @property
    def is_current(self) -> bool:
        return self.uid == os.geteuid()

    def can(self, action: Action, path: Path) -> bool:
        """Return whether this account may read, write or run `path`.  This requires root.

        It runs `test` as that user, so that ACLs and file servers count.
        """
        option = {"read": "-r", "write": "-w", "run": "-x"}[action]
        command = ["/bin/sh", "-c", f'test {option} "$0"', str(path)]
        groups = os.getgrouplist(self.name, self.gid)
        return subprocess.call(command, user=self.uid, group=self.gid, extra_groups=groups) == 0
