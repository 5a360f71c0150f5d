"""Rewriting a snapshot: its errors, its output file, its leases and its use of memory."""

import hashlib
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcdmesos.adapters.etcd_files.database import Database, NotReadable
from etcdmesos.adapters.etcd_files.protobuf import Message
from etcdmesos.adapters.etcd_files.rewrite import MissingRevision, read_snapshot_facts, rewrite
from etcdmesos.backups.changes import Revision
from etcdmesos.backups.restored import FALLBACK_TTL_SECONDS
from tests.adapters.etcd_files.snapshots import SNAPSHOT_REVISION, put_revision
from tests.adapters.etcd_files.snapshots import snapshot as snapshot
from tests.support.waiting import LIMIT

pytestmark = pytest.mark.real


def test_rewriting_a_snapshot_is_deterministic_and_gives_a_file_with_mode_600(snapshot, tmp_path):
    """Both rewrites extend the snapshot to revision 59, and must give the same bytes.

    The second gets repeated revisions, overwrites a larger file, and has an exact size limit.
    """
    first, second = tmp_path / "first", tmp_path / "second"
    second.write_bytes(bytes(10**6))
    written = rewrite(snapshot, first, map(put_revision, range(SNAPSHOT_REVISION + 1, 60)))
    overlapping = [*range(2, 50), *range(45, 60)]
    assert (
        rewrite(snapshot, second, map(put_revision, overlapping), max_bytes=written.size) == written
    )
    content = second.read_bytes()
    # The fields are the revision, size, SHA-256, whether it was compacted, and guessed TTLs.
    assert written == (59, len(content), hashlib.sha256(content).hexdigest(), False, {})
    assert first.read_bytes() == content
    assert first.stat().st_mode & 0o777 == second.stat().st_mode & 0o777 == 0o600


def test_a_rewritten_snapshot_is_compacted_only_if_it_would_exceed_the_size_limit(
    snapshot, tmp_path
):
    """Every revision overwrites the same key with 5,000 bytes, so compaction removes most data."""
    revisions, path = (
        [put_revision(n, size=5000) for n in range(SNAPSHOT_REVISION + 1, 90)],
        tmp_path / "new",
    )
    whole = rewrite(snapshot, path, revisions)
    small = rewrite(snapshot, path, iter(revisions), max_bytes=whole.size - 1)
    content = path.read_bytes()
    # The fields are the revision, size, SHA-256, whether it was compacted, and guessed TTLs.
    assert small == (89, len(content), hashlib.sha256(content).hexdigest(), True, {})
    assert small.size < whole.size / 3
    assert list(tmp_path.iterdir()) == [path]


@pytest.mark.parametrize(
    ("revisions", "until", "missing"),
    [
        ([put_revision(43)], 0, 42),
        ([put_revision(42), put_revision(44)], 44, 43),
        ([put_revision(42), put_revision(43)], 50, 44),
        ([], 42, 42),
        ([Revision(42, 0.0, ())], 0, 42),
    ],
)
def test_rewriting_a_snapshot_fails_and_names_the_revision_that_is_missing(
    snapshot, tmp_path, revisions, until, missing
):
    """The snapshot ends at revision 41, and `until=0` means no limit.

    A revision without changes counts as missing.
    """
    with pytest.raises(MissingRevision, match=f"revision {missing} "):
        rewrite(snapshot, tmp_path / "new", revisions, until=until)
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize("error", [ValueError("x"), IndexError("x"), OSError("x")])
def test_rewriting_a_snapshot_ignores_change_log_errors_beyond_the_requested_revision(
    snapshot, tmp_path, error
):
    """The log raises `error` after revision `last`.

    Only a rewrite without `until` reads that far.
    """

    def revisions(last):
        yield from map(put_revision, range(SNAPSHOT_REVISION + 1, last + 1))
        raise error

    for until in (30, SNAPSHOT_REVISION, 45):
        assert rewrite(snapshot, tmp_path / "new", revisions(until), until=until).revision == until
    with pytest.raises(type(error)) as raised:
        rewrite(snapshot, tmp_path / "new", revisions(45))
    assert raised.value is error
    assert not list(tmp_path.iterdir())


def test_rewriting_a_snapshot_in_place_is_refused(snapshot):
    with pytest.raises(ValueError, match="in place"):
        rewrite(snapshot, snapshot)
    assert read_snapshot_facts(snapshot).revision == SNAPSHOT_REVISION


def test_a_rewritten_snapshot_gives_each_lease_its_last_known_ttl(snapshot, tmp_path):
    """Each pair is a lease ID and the TTL that a put logged, where 0 means unknown.

    Lease 1 has a TTL of 1000 in the snapshot, and that of lease 2 is never known.  `many` has more
    leases than the writer holds in memory.
    """
    many = [(lease, 77) for lease in range(10, 12_000)]
    leases = [(1, 0), (2, 0), (3, 5), (4, 5), (5, 0), (2**64 - 1, 9), *many, (3, 0), (4, 6), (5, 7)]
    revisions = (
        put_revision(n, lease=lease, ttl=ttl)
        for n, (lease, ttl) in enumerate(leases, SNAPSHOT_REVISION + 1)
    )
    rewrite(snapshot, tmp_path / "new", revisions)
    with Database(tmp_path / "new") as database:
        stored = [Message(value) for _, value in database.reader.entries(b"lease")]
    expected = [(1, 1000), (2, FALLBACK_TTL_SECONDS), (3, 5), (4, 6), (5, 7), *many, (2**64 - 1, 9)]
    # Fields 1 and 2 of etcd's stored lease are its ID and its TTL.
    assert [(message.get_int(1), message.get_int(2)) for message in stored] == expected


def test_rewriting_a_snapshot_reports_the_leases_in_use_whose_ttl_it_had_to_guess(
    snapshot, tmp_path
):
    """Each put is a key, a lease ID and a TTL, where 0 means no lease or an unknown TTL.

    Lease 1 gets its TTL of 1000 from the snapshot, and lease 2 the fallback.  The TTL of lease 3
    becomes known, and lease 4 loses its key, so neither is reported.
    """
    puts = [(b"a", 1, 0), (b"b", 2, 0), (b"c", 3, 0), (b"d", 3, 9), (b"e", 4, 0), (b"e", 0, 0)]
    revisions = (
        put_revision(n, key, 1, lease, ttl)
        for n, (key, lease, ttl) in enumerate(puts, SNAPSHOT_REVISION + 1)
    )
    assert rewrite(snapshot, tmp_path / "new", revisions).guessed_ttls == {
        1: 1000,
        2: FALLBACK_TTL_SECONDS,
    }
    assert rewrite(snapshot, tmp_path / "old", until=30).guessed_ttls == {}


@given(st.data())
def test_a_damaged_snapshot_is_rejected_and_not_rehashed(snapshot, data):
    """A byte is changed or the file is cut.  It is rejected as the source of data and of users."""
    content = bytearray(snapshot.read_bytes())
    at = data.draw(st.integers(0, len(content) - 1))
    if data.draw(st.booleans()):
        content[at] ^= data.draw(st.integers(1, 255))
    else:
        del content[at - at % data.draw(st.sampled_from((1, 4096))) :]
    damaged, path = snapshot.with_name("damaged"), snapshot.with_name("new")
    damaged.write_bytes(content)
    with pytest.raises(NotReadable):
        rewrite(damaged, path)
    with pytest.raises(NotReadable):
        rewrite(snapshot, path, users_from=damaged)
    assert not path.exists()


@given(
    st.lists(
        st.tuples(
            st.integers(0, 99),
            st.integers(0, 63) | st.integers(0, 1000),
            st.binary(min_size=1, max_size=2),
        ),
        min_size=1,
        max_size=4,
    )
)
def test_a_damaged_snapshot_with_a_valid_checksum_causes_no_unexpected_exception(snapshot, changes):
    """etcd also hashes a database that was damaged on a member's disk.

    The last 32 bytes are the hash, which the test recomputes.  Only NotReadable may be raised.
    """
    content = bytearray(snapshot.read_bytes()[:-32])
    for page, offset, garbage in changes:
        at = (page * 4096 + offset) % len(content)
        content[at : at + len(garbage)] = garbage
    damaged, path = snapshot.with_name("damaged"), snapshot.with_name("new")
    damaged.write_bytes(content + hashlib.sha256(content).digest())
    for options in ({}, {"until": 30}, {"max_bytes": 1}):
        with suppress(NotReadable):
            rewrite(damaged, path, **options)
    with suppress(NotReadable), Database(damaged) as database:
        list(database.newest(b""))


_PRINT_MEMORY_GROWTH = """
import sys
from pathlib import Path
from etcdmesos.adapters.etcd_files.rewrite import rewrite
from tests.adapters.etcd_files.snapshots import SNAPSHOT_REVISION, put_revision
from tests.adapters.etcd_files.snapshots import snapshot as snapshot

def peak():
    return int(Path("/proc/self/status").read_text().partition("VmHWM:")[2].split()[0])

snapshot, first, second = map(Path, sys.argv[1:])
before = peak()
numbers = range(SNAPSHOT_REVISION + 1, 20_000)
rewrite(snapshot, first, (put_revision(n, b"%1000d" % n, 1000, n) for n in numbers))
rewrite(first, second, until=19_000, max_bytes=1)
print((peak() - before) * 1024)
"""


def test_rewriting_uses_less_memory_than_half_the_file_size(snapshot, tmp_path):
    """The child process rewrites a snapshot with 20,000 puts of 2 KB, and then compacts it.

    It prints by how many bytes its peak memory grew.  "second" is the compacted file.
    """
    command = [
        sys.executable,
        "-c",
        _PRINT_MEMORY_GROWTH,
        snapshot,
        tmp_path / "first",
        tmp_path / "second",
    ]
    root = Path(__file__).parents[3]
    process = subprocess.run(command, capture_output=True, text=True, timeout=LIMIT, cwd=root)
    assert process.returncode == 0, process.stderr
    assert int(process.stdout) < (tmp_path / "second").stat().st_size / 2
