"""What etcd stores in the buckets of its database."""

from __future__ import annotations

import struct

from etcdmesos.etcd.bbolt import damaged

KEYS = b"key"
"""An entry for each change of a key.  Its name is the revision, and its value a KeyValue."""
LEASES = b"lease"
ALARMS = b"alarm"
MEMBERS = b"members"
"""Each value describes one member in JSON."""
META = b"meta"
AUTH = b"auth"
USERS = (AUTH, b"authRoles", b"authUsers")

# Names in META; their values are written like the names in KEYS.
SCHEDULED_COMPACTION, FINISHED_COMPACTION = b"scheduledCompactRev", b"finishedCompactRev"
# Names in AUTH.
AUTH_ENABLED, AUTH_REVISION = b"authEnabled", b"authRevision"

NAME = struct.Struct(">QcQ")
"""Revision, SEPARATOR, position within the revision."""
SEPARATOR = b"_"
DELETED = b"t"
"""Follows the name of a delete."""
NUMBER = struct.Struct(">Q")
"""A lease's name, and the auth revision."""


def first_name(revision: int) -> bytes:
    """No entry of this revision has a lower name, and all of earlier revisions do."""
    return NAME.pack(revision, SEPARATOR, 0)


def revision_in(name: bytes) -> int:
    """Raises NotReadable."""
    if name[8:9] != SEPARATOR or len(name) < NAME.size or name[0] > 0x7F:
        raise damaged("a revision is invalid")
    return int.from_bytes(name[:8], "big")


def is_delete(name: bytes) -> bool:
    """Whether the entry with this name is a delete."""
    return len(name) > NAME.size
