"""etcd cannot tell a rewritten snapshot from one that it wrote itself at that revision."""

import itertools
import random
import tempfile
from contextlib import ExitStack
from pathlib import Path

import pytest
from hypothesis import Phase, example, given, settings
from hypothesis import strategies as st

from etcdmesos.adapters.etcd_files.protobuf import Message, encode_message
from etcdmesos.adapters.etcd_files.rewrite import Compacted, read_snapshot_facts, rewrite
from etcdmesos.backups.changes import Users
from etcdmesos.backups.restored import FALLBACK_TTL_SECONDS
from tests.adapters.etcd.recorded_etcd import Etcd, Record, recorded, running
from tests.adapters.etcd_files.snapshots import assert_usable, put_revision
from tests.support.real_etcd import VERSIONS, enable_users, etcdctl

pytestmark = [pytest.mark.real, pytest.mark.parametrize("version", VERSIONS)]

KEY = st.integers(0, 7)
SIZE = st.sampled_from((0, 1, 100, 3000, 4096, 40_000, 150_000))
LEASE = st.integers(0, 3)
"""0 means no lease.   The TTL of lease 3 is unknown to the log."""
PUT = st.tuples(st.just("put"), KEY, SIZE, LEASE)
STEP = st.one_of(
    PUT,
    st.tuples(st.just("delete"), KEY, st.integers(1, 8)),
    st.tuples(
        st.just("transaction"),
        st.lists(PUT, max_size=4, unique_by=lambda step: step[1]),
        st.booleans(),
    ),
    st.tuples(st.just("many"), st.integers(1, 120)),
    st.tuples(st.just("revoke"), LEASE),
    st.tuples(st.just("compact"), st.integers(0, 12)),
)
STEPS = st.lists(STEP, min_size=4, max_size=20)


class StepRunner:
    """Runs the generated steps against etcd, and records the results."""

    def __init__(self, etcd: Etcd, record: Record) -> None:
        self._etcd, self._record = etcd, record
        self._rng = random.Random(0)
        self._ids = itertools.count(2**62)
        self._leases: dict[int, int] = {}
        self.granted: dict[int, int] = {}

    def run(self, steps) -> None:
        for name, *arguments in steps:
            getattr(self, name)(*arguments)
            self._record.note()

    def put(self, *arguments: int) -> None:
        self._etcd.call("KV/Put", self._put(*arguments))

    def delete(self, first: int, count: int) -> None:
        self._etcd.call("KV/DeleteRange", {1: b"k%02d" % first, 2: b"k%02d" % (first + count)})

    def transaction(self, puts, delete_first: bool) -> None:
        """Send `puts` in one transaction.  etcd lets them overlap with an open-ended delete."""
        requests = [{3: encode_message({1: b"k04", 2: b"\0"})}] * delete_first
        requests += [{2: self._put(*arguments)} for _, *arguments in puts]
        self._etcd.call(
            "KV/Txn", b"".join(encode_message({2: encode_message(request)}) for request in requests)
        )

    def many(self, count: int) -> None:
        self.transaction([("put", 100 + n, 500, 0) for n in range(count)], False)

    def revoke(self, lease: int) -> None:
        if lease in self._leases:
            self._etcd.call("Lease/LeaseRevoke", {1: self._leases.pop(lease)})

    def compact(self, back: int) -> None:
        """Compact `back` revisions ago, unless that revision both deletes and puts a key.

        After a compaction at such a revision, etcd 3.5.30 loses the key and exits.
        """
        revision = self._record.revision - back
        changes = [
            change
            for recorded_revision in self._record.revisions
            if recorded_revision.number == revision
            for change in recorded_revision.changes
        ]
        keys = {Message(change.entry).get_bytes(1) for change in changes}
        if revision > self._record.compacted and len(keys) == len(changes):
            self._etcd.compact(revision)

    def _put(self, key: int, size: int, lease: int) -> bytes:
        if lease and lease not in self._leases:
            new = self._leases[lease] = next(self._ids)
            self.granted[new] = 1000 + len(self.granted)
            self._record.ttls[new] = 0 if lease == 3 else self.granted[new]
            self._etcd.call("Lease/LeaseGrant", {1: self.granted[new], 2: new})
        value = self._rng.randbytes(size)
        return encode_message({1: b"k%02d" % key, 2: value, 3: self._leases.get(lease, 0)})

    def ttls(self) -> dict[int, int]:
        """Return the TTLs of the leases that exist now."""
        return {lease: self.granted[lease] for lease in self._leases.values()}


def assert_restores(version, path, record: Record, revision, compacted, ttls) -> None:
    """Assert that etcd, restored from `path`, matches the recorded state at `revision`.

    `compacted` is a compaction revision under which the source had that revision.
    """
    with running(version, path.with_suffix(".etcd"), path) as etcd:
        keys = record.keys[revision]
        assert (etcd.revision(), etcd.keys()) == (revision, keys)
        if compacted > read_snapshot_facts(path).compacted:
            etcd.compact(compacted)
        # etcd gives no hash of the compacted revision once it has a newer one, and none that is
        # reliable after a compaction that leaves no key.
        if keys and (revision > compacted or (revision, compacted) in record.hashes):
            assert etcd.hash_at() == (compacted, record.hashes[revision, compacted])
        for lease in {key[-1] for key in keys} - {0}:
            assert etcd.lease(lease) == (ttls.get(lease) or FALLBACK_TTL_SECONDS)
            etcd.call("Lease/LeaseRevoke", {1: lease})
        assert etcd.keys() == [key for key in keys if not key[-1]]
        assert_usable(etcd)


@settings(max_examples=settings().max_examples // 40 + 3, phases=[Phase.explicit, Phase.generate])
@given(before=STEPS, after=STEPS, bumped=st.booleans(), choice=st.integers(0, 99))
@example(  # Both snapshots end in a compacted delete.
    before=[("put", 0, 1, 1), ("put", 1, 1, 0), ("delete", 1, 1), ("compact", 0)],
    after=[("put", 2, 40_000, 2), ("put", 3, 1, 3), ("delete", 2, 1), ("compact", 0)],
    bumped=False,
    choice=2,
)
@example(  # Leases are gone in the later snapshot, and one revision deletes and puts a key.
    before=[],
    after=[
        *(("many", 120), ("put", 5, 150_000, 1), ("put", 1, 1, 2), ("put", 2, 0, 3)),
        *(("revoke", 1), ("revoke", 3), ("put", 6, 1, 0)),
        ("transaction", [("put", 6, 3000, 2)], True),
    ],
    bumped=True,
    choice=4,
)
def test_any_history_is_restored_exactly(version, before, after, bumped, choice):
    """A real etcd runs the steps `before` and `after`, and a snapshot is saved after each list.

    `assert_restores` starts etcd from a rewritten snapshot, and compares its keys, hash and leases
    with those in `record`.  `choice` picks the revision.  `bumped` starts from a restored cluster.
    """
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        early, late, seed = folder / "early.db", folder / "late.db", None
        if bumped:
            with running(version, folder / "first") as first:
                first.call("KV/Put", {1: b"k00", 2: b"before the bump"})
                seed = first.save(folder / "seed.db")
        with (
            running(version, folder / "source", seed, bump=1000 * bumped) as source,
            recorded(source) as record,
        ):
            client = StepRunner(source, record)
            client.run(before)
            assert read_snapshot_facts(source.save(early))[:2] == (
                record.revision,
                record.compacted,
            )
            early_ttls = client.ttls()
            client.run(after)
            assert read_snapshot_facts(source.save(late))[:2] == (record.revision, record.compacted)
            client.run([("compact", 0)])
        ttls, last = {**record.ttls, **early_ttls}, record.revision

        def choose_revision(oldest: int) -> int:
            return oldest + choice % (last + 1 - oldest)

        # Extend the early snapshot with the recorded revisions.
        until, path = choose_revision(read_snapshot_facts(early).revision), folder / "forwards.db"
        assert rewrite(early, path, record.revisions, until=until).revision == until
        compacted = min(
            c for r, c in record.hashes if r == until and c >= read_snapshot_facts(early).compacted
        )
        assert_restores(version, path, record, until, compacted, ttls)

        # Roll the late snapshot back, which is possible only as far as its compaction.
        compacted = read_snapshot_facts(late).compacted
        until, path = choose_revision(max(1, compacted)), folder / "backwards.db"
        assert rewrite(late, path, until=until).revision == until
        assert_restores(version, path, record, until, compacted, client.ttls())
        if compacted > 1:
            with pytest.raises(Compacted) as refused:
                rewrite(late, path, record.revisions, until=compacted - 1)
            assert refused.value.oldest == compacted

        # A size limit of one byte forces the rewrite to compact.
        path = folder / "compacted.db"
        assert rewrite(early, path, iter(record.revisions), max_bytes=1).compacted
        assert read_snapshot_facts(path)[:2] == (last, last)
        assert_restores(version, path, record, last, last, ttls)


def test_etcd_can_compact_a_rewritten_snapshot_with_many_pages(tmp_path, version):
    """A branch page has 120 leaves, and each of these values takes a leaf.

    So 121 keys, at revisions 2 to 122, need a second branch page.  Fields 1 and 2 of a Put are the
    key and the value.
    """
    with running(version, tmp_path / "empty") as etcd:
        empty = etcd.save(tmp_path / "empty.db")
    rewrite(empty, tmp_path / "new.db", (put_revision(n, b"%d" % n, 20_000) for n in range(2, 123)))
    with running(version, tmp_path / "new", tmp_path / "new.db") as etcd:
        etcd.call("KV/Put", {1: b"122", 2: b"replaced"})
        etcd.compact(123)
        assert len(etcd.keys()) == 121
        assert_usable(etcd)


def test_a_rewritten_snapshot_can_take_its_etcd_users_from_another_snapshot(tmp_path, version):
    """Authentication is off in the early snapshot and on in the late one.

    Each result has the data of its source, and the users of `users_from`.
    """
    root, path = "root:secret", tmp_path / "new.db"
    with running(version, tmp_path / "source") as source:
        etcdctl(version, source.url, "put", "key", "early")
        early, late = source.save(tmp_path / "early.db"), tmp_path / "late.db"
        etcdctl(version, source.url, "put", "key", "late")
        enable_users(version, source.url, root)
        etcdctl(version, source.url, "snapshot", "save", str(late), user=root)
    assert read_snapshot_facts(early).users == Users(revision=1, enabled=False)
    assert read_snapshot_facts(late).users == Users(revision=4, enabled=True)

    rewrite(early, path, users_from=late, max_bytes=1)
    assert read_snapshot_facts(path).users == read_snapshot_facts(late).users
    with running(version, tmp_path / "with", path) as etcd:
        assert etcdctl(version, etcd.url, "get", "key", user=root).split() == ["key", "early"]
        with pytest.raises(pytest.fail.Exception, match="user name is empty"):
            etcdctl(version, etcd.url, "get", "key")

    rewrite(late, path, users_from=early)
    with running(version, tmp_path / "without", path) as etcd:
        assert etcdctl(version, etcd.url, "get", "key").split() == ["key", "late"]
        assert etcdctl(version, etcd.url, "user", "list") == ""
