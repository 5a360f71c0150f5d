"""The revision, the compaction and the users' state of etcd's database, read from a few pages."""

from typing import NamedTuple

from etcdmesos.adapters.etcd_files.bbolt_reader import Reader
from etcdmesos.etcd import bbolt, buckets
from etcdmesos.etcd.users import Users


class Facts(NamedTuple):
    """The state of a database."""

    revision: int
    compacted: int
    """The revision of the last compaction, or 0.  It counts as soon as it is scheduled."""
    users: Users


def read_facts(reader: Reader) -> Facts:
    """Read the revision, the compaction and the auth state.  Raises NotReadable and OSError."""
    if buckets.KEYS not in reader.buckets:
        raise bbolt.NotReadable("the file has no etcd v3 keys")
    compactions = (buckets.SCHEDULED_COMPACTION, buckets.FINISHED_COMPACTION)
    meta = dict(reader.entries(buckets.META))
    auth = dict(reader.entries(buckets.AUTH))
    compacted = max(buckets.revision_in(meta[name]) if name in meta else 0 for name in compactions)
    # The entries of this bucket are named and sorted by revision, so the last is the newest.
    newest = 0
    if last_leaf := next(reader.leaves(buckets.KEYS, backwards=True), None):
        _offset, page = last_leaf
        _, last_name = bbolt.first_and_last_name(page)
        newest = buckets.revision_in(last_name)
    users = Users(
        revision=max(1, int.from_bytes(auth.get(buckets.AUTH_REVISION, b"")[:8], "big")),
        enabled=auth.get(buckets.AUTH_ENABLED) == b"\1",
    )
    # A compaction can remove the newest entry if that is a delete, so it counts as well.
    return Facts(revision=max(1, newest, compacted), compacted=compacted, users=users)
