"""Writes a snapshot of another revision: a snapshot plus later revisions, or minus its last ones.

etcd stores each change as the KeyValue that a watch sends, so nothing is replayed.  The source's
leaves are copied whole, and new leaves follow them.  Memory grows only with the unknown
TTLs, and the same input always gives the same bytes.
"""

import hashlib
import os
import sqlite3
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import ExitStack
from itertools import chain, takewhile
from pathlib import Path
from typing import BinaryIO, NamedTuple

from etcdmesos.adapters.etcd_files.bbolt_reader import Reader
from etcdmesos.adapters.etcd_files.bbolt_writer import Tree, Writer
from etcdmesos.adapters.etcd_files.database import (
    Database,
    decode_entry,
    decode_key,
    live_entries,
    scratch_table,
)
from etcdmesos.adapters.etcd_files.facts import Facts as Facts
from etcdmesos.adapters.etcd_files.protobuf import Message, StreamFailed, encode_message
from etcdmesos.adapters.etcd_files.snapshot_hash import HASH_BYTES
from etcdmesos.backups.changes import Change, Revision
from etcdmesos.backups.restored import FALLBACK_TTL_SECONDS, Origin, buckets_from
from etcdmesos.errors import EtcdMesosError
from etcdmesos.etcd import bbolt, buckets
from etcdmesos.etcd.bbolt import NotReadable as NotReadable

_LEASE_ID, _LEASE_TTL = 1, 2
"""The fields of etcd's Lease."""
_KEY = 1
"""The field of etcd's KeyValue."""
_LEASES_IN_MEMORY = 10_000
_BLOCK_BYTES = 256 * 1024


class WrittenSnapshot(NamedTuple):
    """A new snapshot."""

    revision: int
    size: int
    sha256: str
    """The hex SHA-256 of the whole file, including its trailing hash."""
    compacted: bool
    """Whether its history was left out to save space."""
    guessed_ttls: Mapping[int, int] = {}
    """The guessed TTL in seconds, by lease ID, of each lease with keys whose TTL was unknown."""


class Compacted(EtcdMesosError):
    """The snapshot no longer has the wanted revision."""

    def __init__(self, wanted: int, oldest: int) -> None:
        super().__init__(f"revision {wanted} is compacted; the snapshot's oldest is {oldest}")
        self.oldest = oldest


class MissingRevision(EtcdMesosError):
    """The revisions have a gap, or they end before the wanted one."""

    def __init__(self, missing: int) -> None:
        super().__init__(f"revision {missing} is in neither the snapshot nor the change log")
        self.missing = missing


def read_snapshot_facts(path: Path) -> Facts:
    """Read a snapshot's revision, compaction and auth state, without verifying its hash.

    Raises NotReadable and OSError.
    """
    with Database(path) as database:
        return database.facts


def rewrite(
    source: Path,
    to: Path,
    revisions: Iterable[Revision] = (),
    *,
    until: int = 0,
    keep: int = 0,
    users_from: Path | None = None,
    emptied: Collection[bytes] = (),
    max_bytes: int = 0,
    verified: bool = False,
) -> WrittenSnapshot:
    """Write the new snapshot `to`: the snapshot `source`, plus those `revisions` that are newer.

    The result has the history of `source` up to revision `keep`, and then `revisions`.  It ends
    exactly at revision `until`.  For both, 0 means no limit.  `users_from` is another snapshot that
    supplies the users and roles.  The `emptied` bbolt buckets lose their entries.  A result above
    `max_bytes` is compacted, but may still be larger.  `verified` skips the files' hash check.

    `to` is replaced, is not synced to disk, and is removed after an error.  Raises NotReadable,
    Compacted, MissingRevision, OSError, and whatever `revisions` raises.
    """
    if to.exists() and any(to.samefile(path) for path in (source, users_from or source)):
        raise ValueError("a snapshot cannot be rewritten in place")
    try:
        with ExitStack() as stack:
            open_database = Database if verified else _open_verified
            database = stack.enter_context(open_database(source))
            users = stack.enter_context(open_database(users_from)) if users_from else database
            if 0 < until < database.facts.compacted:
                raise Compacted(until, database.facts.compacted)
            file = stack.enter_context(_create_file(to))
            revision, size, guessed_ttls = _write_with_history(
                file, database, users.reader, revisions, until, keep, emptied
            )
            too_large = 0 < max_bytes < size + HASH_BYTES
            if too_large:
                # The open descriptor can still read the first version after `to` is replaced.
                uncompacted = Reader(file.fileno())
                file = stack.enter_context(_create_file(to))
                size = _write_compacted(file, uncompacted, revision)
            return WrittenSnapshot(
                revision=revision,
                size=size + HASH_BYTES,
                sha256=_append_hash(file, size),
                compacted=too_large,
                guessed_ttls=guessed_ttls,  # for the leases whose real TTL is unknown
            )
    except BaseException:
        to.unlink(missing_ok=True)
        raise


def remove_leased(source: Path, to: Path) -> WrittenSnapshot:
    """Copy the snapshot `source` to `to`, without its leases, leased keys and history.

    After a restore, a client whose lease survived would believe that it still has its lock.  Raises
    NotReadable and OSError.
    """
    with _open_verified(source) as database, _create_file(to) as file:
        revision = database.facts.revision
        # Empty the leases' bbolt bucket, and the buckets that are never restored.
        emptied = {buckets.LEASES, *buckets_from(Origin.NOWHERE)}
        size = _write_compacted(file, database.reader, revision, emptied)
        return WrittenSnapshot(
            revision, size + HASH_BYTES, _append_hash(file, size), compacted=True
        )


def raise_revision(path: Path, bump: int) -> None:
    """Add `bump` to the revision of the database at `path`, and mark its history as compacted.

    Like `etcdutl snapshot restore --bump-revision --mark-compacted`, which older releases lack,
    this adds an entry without a key, and schedules a compaction that etcd runs at its start.  It
    works in place, to need no space for a copy.  Raises NotReadable and OSError.
    """
    with Database(path) as database, path.open("r+b") as file:
        source = database.reader
        name = buckets.first_key_of_revision(database.facts.revision + bump)
        writer = Writer(file, source.meta.page_size, source.meta.pages)
        keys = Tree(writer)
        for _, leaf in source.leaves(buckets.KEYS):
            first, _ = bbolt.first_and_last_name(leaf)
            if page := bbolt.PAGE.unpack_from(leaf)[0]:
                keys.link(0, first, page)
            else:  # the only leaf of a small bucket has no page of its own
                keys.add_leaf(first, leaf)
        keys.extend([(name, b"")])
        writer.add_bucket(buckets.KEYS, keys)
        meta = dict(source.entries(buckets.META)) | {buckets.SCHEDULED_COMPACTION: name}
        writer.add_entries(buckets.META, sorted(meta.items()))
        _copy_buckets(source, writer, source.buckets - {buckets.KEYS, buckets.META}, ())
        writer.finish()


def _create_file(path: Path) -> BinaryIO:
    """Replace `path` with an empty private file.  Open descriptors can still read the old one."""
    path.unlink(missing_ok=True)
    descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_EXCL, 0o600)
    return open(descriptor, "wb", buffering=_BLOCK_BYTES)


# The trailing hash


def _open_verified(path: Path) -> Database:
    """Open a snapshot after checking its hash, so that a damaged one never gets a new valid
    hash."""
    with path.open("rb", buffering=0) as file:
        Reader(file.fileno())  # gives a clearer error if the file is not a snapshot at all
        size = os.fstat(file.fileno()).st_size - HASH_BYTES
        if _hash_of(file.fileno(), size).digest() != os.pread(file.fileno(), HASH_BYTES, size):
            raise bbolt.damaged_file_error("its integrity hash is missing or wrong")
    return Database(path)


def _append_hash(file: BinaryIO, size: int) -> str:
    """Append the hash of the first `size` bytes, and return the hex SHA-256 of the whole file."""
    computed = _hash_of(file.fileno(), size)
    file.seek(size)
    file.write(computed.digest())
    file.flush()
    computed.update(computed.digest())
    return computed.hexdigest()


def _hash_of(descriptor: int, size: int) -> hashlib._Hash:
    computed = hashlib.sha256()
    for offset in range(0, size, _BLOCK_BYTES):
        computed.update(os.pread(descriptor, min(_BLOCK_BYTES, size - offset), offset))
    return computed


# With all history


def _write_with_history(
    file: BinaryIO,
    database: Database,
    users: Reader,
    revisions: Iterable[Revision],
    until: int,
    keep: int,
    emptied: Collection[bytes],
) -> tuple[int, int, dict[int, int]]:
    """Write the history of `database`, followed by `revisions`.  The result is a bbolt file.

    `until` is the revision of the result, and `keep` the last one to take from `database`; 0 means
    no limit.  The `emptied` buckets lose their entries.  Returns the final revision, the size in
    bytes, and the lease TTLs that had to be guessed.
    """
    source, facts = database.reader, database.facts
    writer = Writer(file, source.meta.page_size)
    keys = Tree(writer)
    copied_until = min(until or facts.revision, keep or facts.revision, facts.revision)
    last_entry_revision = _copy_keys(source, keys, copied_until)
    # Only an empty database (revision 1) or a compaction explains a revision without an entry.
    if copied_until not in (1, last_entry_revision, facts.compacted):
        raise bbolt.damaged_file_error(f"it lacks revision {copied_until}")
    with scratch_table("leases (name BLOB PRIMARY KEY, value)") as table:
        leases = _Leases(table, source)
        if copied_until < facts.revision:
            # Going back in time revives keys whose leases the snapshot no longer has.
            _add_ended_leases(leases, source, copied_until)
        final_revision = copied_until
        if copied_until != until:
            converter = _RevisionConverter(copied_until, leases)
            keys.extend(converter.entries(revisions, until))
            final_revision = converter.revision
        if final_revision < until:
            raise MissingRevision(final_revision + 1)
        writer.add_bucket(buckets.KEYS, keys)
        writer.add_entries(buckets.LEASES, leases.entries())
        guessed_ttls = leases.guessed_ttls()
    meta = dict(source.entries(buckets.META))
    if last_entry_revision < facts.compacted == final_revision:
        # A compaction has deleted the final revision's entries.  Mark it as finished, because etcd
        # 3.4 then takes its revision from this mark.
        meta[buckets.FINISHED_COMPACTION] = buckets.first_key_of_revision(final_revision)
    writer.add_entries(buckets.META, sorted(meta.items()))
    # The buckets of users and roles come from `users`, and all remaining ones from the source.
    user_buckets = buckets_from(Origin.MATCHING_BACKUP)
    already_written = buckets_from(Origin.LOG)  # keys, leases and meta
    _copy_buckets(users, writer, users.buckets & user_buckets, emptied)
    _copy_buckets(source, writer, source.buckets - user_buckets - already_written, emptied)
    return final_revision, writer.finish(), guessed_ttls


def _add_ended_leases(leases: _Leases, source: Reader, revision: int) -> None:
    """Add the leases that keys had at `revision`, but that have since expired or been revoked.

    The snapshot `source` has no entry for them, so their TTLs are unknown.
    """
    for _, value in live_entries(source, revision):
        entry = decode_entry(value)
        if entry.lease and not leases.stored_ttl(entry.lease):
            leases.add_unknown(entry.key, entry.lease)


def _copy_keys(source: Reader, keys: Tree, revision: int) -> int:
    """Copy the entries up to `revision`.  Returns the revision of the last one, or 0."""
    end = buckets.first_key_of_revision(revision + 1)
    newest = b""
    # An entry's name (its bbolt key) encodes its revision.  Leaf pages are copied whole, except
    # for the one that reaches `end`.
    for _, leaf in source.leaves(buckets.KEYS):
        first, last = bbolt.first_and_last_name(leaf)
        if not newest < first <= last:
            raise bbolt.damaged_file_error("its entries are out of order")
        if last >= end:
            kept = [(name, value) for name, value, _ in bbolt.elements(leaf) if name < end]
            keys.extend(kept)
            newest = kept[-1][0] if kept else newest
            break
        keys.add_leaf(first, leaf)
        newest = last
    return buckets.revision_in(newest) if newest else 0


def _copy_buckets(
    source: Reader, writer: Writer, names: Iterable[bytes], emptied: Collection[bytes]
) -> None:
    """Copy the bbolt buckets `names`, but leave out the entries of those in `emptied`."""
    for name in sorted(names):
        writer.add_entries(name, () if name in emptied else source.entries(name))


class _Leases:
    """The leases of the source, and those added.  Without its lease a key would never expire."""

    def __init__(self, table: sqlite3.Connection, source: Reader) -> None:
        """Load the leases of the snapshot `source` into a temporary SQLite database.

        The change log may lack the TTL of a put's lease.  That TTL must be guessed, unless a later
        put reveals it or the lease loses its keys.  So both the leases and the keys are tracked.
        """
        self._table = table
        self._unflushed_ttls: dict[int, int] = {}
        """The TTLs that are not in the database yet, by lease ID."""
        self.keys_with_unknown_ttl: dict[int, int] = {}
        """The lease of each key that was last put with an unknown TTL, by the key's hash."""
        self._leases_without_ttl: set[int] = set()
        """The leases whose TTL was unknown at their last put."""
        table.executemany("INSERT INTO leases VALUES (?, ?)", source.entries(buckets.LEASES))

    def apply_revision(self, changes: Iterable[Change], ttls: Mapping[int, int]) -> None:
        """Record the TTLs of a revision's leases, and track which keys have an unknown TTL (0).

        A lease's TTL need not be guessed once a revision reveals it, or those keys have changed.
        """
        for lease, ttl in ttls.items():
            if ttl:
                self._leases_without_ttl.discard(lease)
                self._add(lease, ttl)
        all_ttls_known = all(ttls.values())
        # Skip decoding the changes if no TTL is unknown, which is the usual case.
        if all_ttls_known and not self.keys_with_unknown_ttl:
            return
        for _, entry in changes:
            key = decode_key(entry)
            # Any change replaces the key's last put.  Keys are tracked by hash to save memory.
            self.keys_with_unknown_ttl.pop(hash(key), None)
            if all_ttls_known:
                continue  # there is no key to add, so skip decoding the whole entry
            lease = decode_entry(entry).lease
            if ttls.get(lease) == 0:
                self.add_unknown(key, lease)

    def add_unknown(self, key: bytes, lease: int) -> None:
        """Record that `key` was put with `lease`, whose TTL is unknown."""
        self.keys_with_unknown_ttl[hash(key)] = lease
        self._leases_without_ttl.add(lease)
        self._add(lease, 0)

    def guessed_ttls(self) -> dict[int, int]:
        """Return the TTL assumed for each lease that still has keys but no known TTL.

        The table has FALLBACK_TTL_SECONDS for such a lease, or a TTL seen earlier.  Even that is
        only a guess, because a client may have reused the lease's ID.
        """
        self._flush()  # `stored_ttl` does not see buffered TTLs
        leases_with_keys = self.keys_with_unknown_ttl.values()
        leases = self._leases_without_ttl.intersection(leases_with_keys)
        return {lease: self.stored_ttl(lease) for lease in sorted(leases)}

    def stored_ttl(self, lease: int) -> int:
        """Return the TTL of `lease` in the table, or 0 if it is missing."""
        name = buckets.NUMBER.pack(lease)
        row = self._table.execute("SELECT value FROM leases WHERE name = ?", (name,)).fetchone()
        try:
            return Message(row[0]).get_int(_LEASE_TTL) if row else 0
        except StreamFailed:
            raise bbolt.damaged_file_error("a lease cannot be read") from None

    def _add(self, lease: int, ttl: int) -> None:
        """Buffer the TTL of `lease`.  An unknown TTL (0) never replaces a known one."""
        if ttl or lease not in self._unflushed_ttls:
            self._unflushed_ttls[lease] = ttl
            if len(self._unflushed_ttls) >= _LEASES_IN_MEMORY:
                self._flush()

    def entries(self) -> Iterator[tuple[bytes, bytes]]:
        """Return the sorted names and values for etcd's lease bucket."""
        self._flush()
        return self._table.execute("SELECT name, value FROM leases ORDER BY name")

    def _flush(self) -> None:
        """Move the buffered TTLs to the table.  An unknown TTL (0) never replaces a stored one."""
        for lease, ttl in self._unflushed_ttls.items():
            value = encode_message({_LEASE_ID: lease, _LEASE_TTL: ttl or FALLBACK_TTL_SECONDS})
            self._table.execute(
                "REPLACE INTO leases VALUES (?, ?)"
                if ttl
                else "INSERT OR IGNORE INTO leases VALUES (?, ?)",
                (buckets.NUMBER.pack(lease), value),
            )
        self._unflushed_ttls.clear()


class _RevisionConverter:
    """Converts revisions of the change log into entries of etcd's key bucket."""

    def __init__(self, revision: int, leases: _Leases) -> None:
        """Continue after the snapshot's `revision`, and record new leases in `leases`."""
        self.revision = revision
        """The last revision that has been converted."""
        self._leases = leases

    def entries(self, revisions: Iterable[Revision], until: int) -> Iterator[tuple[bytes, bytes]]:
        """Yield the entries of the new `revisions`, up to `until`.

        Raises MissingRevision at a gap.
        """
        pack, separator = buckets.NAME.pack, buckets.SEPARATOR
        for number, _, changes, leases in revisions:
            if number <= self.revision:
                continue
            if number != self.revision + 1 or not changes:
                raise MissingRevision(self.revision + 1)
            for position, (deleted, entry) in enumerate(changes):
                name = pack(number, separator, position)
                yield name + buckets.DELETED if deleted else name, entry
            if leases or self._leases.keys_with_unknown_ttl:
                self._leases.apply_revision(changes, dict(leases))
            self.revision = number
            if number == until:
                return


# Without history


def _write_compacted(
    file: BinaryIO, source: Reader, revision: int, emptied: Collection[bytes] = ()
) -> int:
    """Write `source` compacted at `revision`, and return the size in bytes.

    This keeps each key's last entry, and all entries of `revision`, from which a watch may start.
    If the leases are `emptied`, their keys are left out.
    """
    writer = Writer(file, source.meta.page_size)
    last_revision_start = buckets.first_key_of_revision(revision)
    keys = Tree(writer)
    # An entry is (name, value), and the names sort by revision.
    entries = chain(
        takewhile(lambda entry: entry[0] < last_revision_start, live_entries(source, revision)),
        (entry for entry in source.entries(buckets.KEYS) if entry[0] >= last_revision_start),
    )
    keys.extend(
        _without_leased_keys(entries, last_revision_start) if buckets.LEASES in emptied else entries
    )
    writer.add_bucket(buckets.KEYS, keys)
    meta = dict(source.entries(buckets.META))
    meta[buckets.SCHEDULED_COMPACTION] = meta[buckets.FINISHED_COMPACTION] = last_revision_start
    writer.add_entries(buckets.META, sorted(meta.items()))
    _copy_buckets(source, writer, source.buckets - {buckets.KEYS, buckets.META}, emptied)
    return writer.finish()


def _without_leased_keys(
    entries: Iterable[tuple[bytes, bytes]], last_revision_start: bytes
) -> Iterator[tuple[bytes, bytes]]:
    """Yield `entries` without leased keys.

    In the last revision, those become deletions instead, because the restore tool takes the
    snapshot's revision from its last entry.
    """
    for name, value in entries:
        entry = decode_entry(value)
        if not entry.lease:
            yield name, value
        elif name >= last_revision_start:
            yield name + buckets.DELETED, encode_message({_KEY: entry.key})
