"""The format of change log segments, and the restore windows that follow from their names."""

import pytest
from attrs import evolve
from hypothesis import given
from hypothesis import strategies as st

from etcdmesos.backups import manifest
from etcdmesos.backups.changes import (
    BadSegment,
    Change,
    ClockStep,
    Extent,
    Revision,
    Segment,
    Ttl,
    Users,
    decode,
    encode,
)
from etcdmesos.backups.history import coverage_by_cluster, last_reachable_revision, merge_extents
from tests.cluster import backed_up

CHANGES = st.lists(st.builds(Change, st.booleans(), st.binary(max_size=20)), max_size=3).map(tuple)
LEASES = st.lists(st.tuples(st.integers(1, 2**64 - 1), st.integers(0, 9 * 10**9)), max_size=2)


@st.composite
def segments(draw):
    after, count = draw(st.integers(1, 2**62)), draw(st.integers(0, 4))
    revisions = tuple(
        Revision(after + 1 + n, 5.0 + n, draw(CHANGES), tuple(draw(LEASES))) for n in range(count)
    )
    extent = Extent(
        after=after, last=after + count, since=1.001, until=99.999, closed=draw(st.booleans())
    )
    users = ((1.0, Users(3, True)), (2.0, Users(0, None)))
    return Segment(
        cluster_id="c1",
        extent=extent,
        revisions=revisions,
        users=users,
        unwatched=((2.0, 5.0),),
        late_ttls=(Ttl(after, 2**64 - 1, 5),),
        awaits_ttls=after,
        clock_step=draw(st.sampled_from([None, ClockStep(3.0, -7.5)])),
    )


@given(segments())
def test_a_segment_and_its_file_name_survive_a_round_trip(segment):
    assert Extent.from_file_name(segment.extent.file_name) == segment.extent
    assert decode(encode(segment), "c1", segment.extent) == segment


@given(segments(), st.data())
def test_a_change_log_file_with_any_changed_or_missing_byte_is_rejected(segment, data):
    content = encode(segment)
    at = data.draw(st.integers(0, len(content) - 1))
    for damaged in (content[:at], content[:at] + bytes([content[at] ^ 1]) + content[at + 1 :]):
        with pytest.raises(BadSegment, match="is damaged"):
            decode(damaged, "c1", segment.extent)


@given(segments())
def test_a_segment_under_another_name_or_cluster_is_refused(segment):
    """The generated segments belong to the cluster "c1".  The extent is what the file name says."""
    moved = evolve(segment.extent, after=segment.extent.after + 1, last=segment.extent.last + 1)
    for cluster_id, extent in (("c2", segment.extent), ("c1", moved)):
        with pytest.raises(BadSegment, match="another segment"):
            decode(encode(segment), cluster_id, extent)


def test_a_change_log_segment_in_format_version_1_can_be_read():
    """The bytes are a fixed sample of the format, which later versions must still read.

    It has revision 8 at time 2.0, with a put, a delete, and lease 9 with a TTL of 60 s.
    """
    content = bytes.fromhex(
        "7b22666f726d6174223a20312c2022636c75737465725f6964223a20226331222c202266696c65223a202237"
        "2d382d313030302d323530302e736567222c20227573657273223a205b5b312e302c20332c20747275655d5d"
        "7d0a4000000000000000000000020000000100000000037075740100000004676f6e65000000000000000900"
        "0000000000003c8a475660c039299e93f9fd13f271f6df7b6db429fc5adbcc570e510664529045"
    )
    segment = decode(content, "c1", Extent.from_file_name("7-8-1000-2500.seg"))
    changes = (Change(False, b"put"), Change(True, b"gone"))
    assert segment.revisions == (Revision(8, 2.0, changes, ((9, 60),)),)
    assert segment.users == ((1.0, Users(3, True)),)


@pytest.mark.parametrize(
    "file",
    [".1-2-3-4.seg.partial", "2-1-3-4.seg", "1-2-4-3.seg", "01-2-3-4.seg", f"1-2-3-{'9' * 15}.seg"],
)
def test_malformed_segment_file_names_are_ignored(file):
    """A valid name is AFTER-LAST-SINCE-UNTIL.seg: two revisions and two times, each in order."""
    assert Extent.from_file_name(file) is None


def extent(after, last):
    return Extent(after=after, last=last, since=float(after), until=float(last))


@given(st.lists(st.tuples(st.integers(1, 30), st.integers(0, 6))), st.integers(1, 30))
def test_the_change_log_is_restorable_only_up_to_its_first_missing_revision(pieces, revision):
    """Each piece is a log file with `count` revisions following `after`.  Pieces may overlap."""
    extents = [extent(after, after + count) for after, count in pieces]
    logged = {n for piece in extents for n in range(piece.after + 1, piece.last + 1)}
    expected = revision
    while expected + 1 in logged:
        expected += 1
    assert (
        last_reachable_revision(extents, revision)
        == last_reachable_revision(merge_extents(extents), revision)
        == expected
    )


def test_after_a_change_log_gap_the_next_restorable_range_starts_at_a_backup():
    """`extent(a, b)` is a log file with the revisions after a, up to b.

    Times equal revisions.  The log lacks 31 to 40, so 41 to 49 have no snapshot to start from.  The
    next backup is at 50.
    """

    def backup(number, revision):
        backup_manifest = backed_up.manifest(backed_up.name_at(number))
        return evolve(backup_manifest, revision=revision, taken_at=float(revision))

    first, second, third = backup(0, 10), backup(1, 25), backup(2, 50)
    logs = {
        first.name: [extent(5, 20), extent(20, 30)],
        second.name: [extent(20, 30), extent(40, 55)],
        third.name: [extent(40, 55), extent(55, 60)],
    }
    clusters = coverage_by_cluster([third, second, first], logs).values()
    windows = [window for cluster in clusters for window in cluster.windows()]
    assert [(window.first, window.last, window.since, window.until) for window in windows] == [
        (10, 30, 10.0, 30.0),
        (50, 60, 50.0, 60.0),
    ]


@pytest.mark.parametrize("users", [Users(3, True), Users(0, None)])
def test_a_manifest_keeps_etcds_auth_state_through_encoding_and_decoding(users):
    backup_manifest = evolve(backed_up.manifest(backed_up.name_at(0)), users=users)
    assert (
        manifest.decode(
            manifest.encode(backup_manifest), backup_manifest.cluster, backup_manifest.name
        )
        == backup_manifest
    )
