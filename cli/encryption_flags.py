"""Flags with the keys of encrypted backups.  Shared by the scheduler and etcd-mesos-ctl."""

from __future__ import annotations

from . import flags as f

PRIVATE = f.Flag(
    "backup-private-key-file",
    f.text,
    "",
    "file with the age private keys that decrypt backups, in age-keygen's format",
)
