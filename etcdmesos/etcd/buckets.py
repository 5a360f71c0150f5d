"""The names of the buckets in etcd's database, and the formats of their entries."""

import struct

from etcdmesos.etcd.bbolt import damaged_file_error

KEYS = b"key"
"""This bucket has an entry for each change of a key.  The entry's name is the revision, and its
value is a KeyValue."""
LEASES = b"lease"
ALARMS = b"alarm"
MEMBERS = b"members"
"""Each value describes one member in JSON.  Before etcd 3.6, this is not the member list."""
META = b"meta"
AUTH = b"auth"
USERS = (AUTH, b"authRoles", b"authUsers")

# Names in META; their values are written like the names in KEYS.
SCHEDULED_COMPACTION = b"scheduledCompactRev"
FINISHED_COMPACTION = b"finishedCompactRev"
CONSISTENT_INDEX = b"consistent_index"
"""This name in META has the raft index of the last applied entry, as a NUMBER."""
STORAGE_VERSION = b"storageVersion"
"""This name is in META once the whole cluster runs etcd 3.6 or newer."""
# Names in AUTH.
AUTH_ENABLED = b"authEnabled"
AUTH_REVISION = b"authRevision"

NAME = struct.Struct(">QcQ")
"""The name of an entry in KEYS: revision, SEPARATOR, position within the revision."""
SEPARATOR = b"_"
DELETED = b"t"
"""This byte is appended to the name of an entry that deletes a key."""
NUMBER = struct.Struct(">Q")
"""The format of a lease's name, and of the auth revision."""


def first_key_of_revision(revision: int) -> bytes:
    """Return the lowest bbolt key that a change at `revision` can have in etcd's "key" bucket."""
    position_in_revision = 0
    return NAME.pack(revision, SEPARATOR, position_in_revision)


def revision_in(name: bytes) -> int:
    """Return the revision in `name`, a bbolt key of etcd's "key" bucket.  Raises NotReadable."""
    # The name starts with the revision as a signed 64-bit number, which must not be negative.
    if name[8:9] != SEPARATOR or len(name) < NAME.size or name[0] > 0x7F:
        raise damaged_file_error("a revision is invalid")
    return int.from_bytes(name[:8], "big")


def is_delete(name: bytes) -> bool:
    """Return whether the bbolt key `name` marks a deletion (tombstone), by its one extra byte."""
    return len(name) > NAME.size
