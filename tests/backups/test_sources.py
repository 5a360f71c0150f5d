"""The parsing of restore sources, and the choice of a backup for a source."""

import pytest
from attrs import evolve

from etcdmesos.backups.manifest import (
    Catalogue,
    Manifest,
    make_backup_name,
    newest_first,
)
from etcdmesos.backups.source import DamagedBackup, NoSuchBackup, Source, redact_source
from etcdmesos.errors import BadUsage
from tests.backups.aged_backups import OTHER_ORIGIN, OWN_ORIGIN
from tests.backups.restore_planning import backup_at_minute, choose_backup

NAME = make_backup_name("20261122T204500Z", OWN_ORIGIN, 1, 4)


@pytest.mark.parametrize(
    ("text", "target", "source"),
    [
        ("latest", "s3://b/etcd", Source()),
        (NAME, "s3://b/etcd", Source(name=NAME)),
        (f"s3://b/etcd/demo/{NAME}", "s3://b/etcd", Source(name=NAME)),
        (f"s3://b/etcd/demo/{NAME}.db", "s3://b/etcd", Source(name=NAME)),
        (f"s3://b/etcd/demo/{NAME}.json", "s3://b/etcd", Source(name=NAME)),
        (f"hdfs://n:9870/x/demo/{NAME}.db", "hdfs://me@n:9870/x", Source(name=NAME)),
        (f"file:///backups/demo/{NAME}.db", "file:///backups", Source(name=NAME)),
        (f"file:///elsewhere/{NAME}.db", "file:///backups", Source(path=f"/elsewhere/{NAME}.db")),
        (f"file:///elsewhere/{NAME}", "", Source(path=f"/elsewhere/{NAME}.db")),
        ("file:///srv/saved", "", Source(path="/srv/saved")),
        (f"s3://b/x/other/{NAME}.db", "s3://b/x", Source(name=f"s3://b/x/other/{NAME}")),
        (f"hdfs://me@n/x/{NAME}.json", "", Source(name=f"hdfs://me@n/x/{NAME}")),
        ("https://h/etcd/other/latest", "s3://b", Source(name="https://h/etcd/other/latest")),
    ],
)
def test_valid_restore_sources_are_parsed(text: str, target: str, source: Source) -> None:
    """`target` is the -backup-url of the cluster "demo", and `Source()` means its latest backup.

    A URL within the cluster's own folder is reduced to the backup's name.
    """
    assert Source.parse(text, target, "demo") == source


@pytest.mark.parametrize(
    ("text", "target", "reason"),
    [
        ("latest", "", "there is no -backup-url"),
        (NAME, "", "there is no -backup-url"),
        ("newest", "s3://b/etcd", "is neither latest nor a backup in s3://b/etcd/demo"),
        (f"s3://b/{NAME}", "s3://b/etcd", "names no cluster"),
        (f"https://me:planted@h/x/{NAME}", "s3://b/etcd", "contains credentials"),
        (f"https://h/x?planted/{NAME}", "s3://b/etcd", "contains credentials"),
        (f"ftp://b/etcd/demo/{NAME}.db", "s3://b/etcd", "is neither"),
        ("s3://b/etcd/demo/x.db", "s3://b/etcd", "is neither"),
        ("file://relative", "s3://b/etcd", "is neither"),
        ("", "s3://b/etcd", "is neither"),
    ],
)
def test_an_invalid_restore_source_is_refused_with_a_reason(
    text: str, target: str, reason: str
) -> None:
    with pytest.raises(BadUsage, match=reason):
        Source.parse(text, target, "demo")


@pytest.mark.parametrize(
    "source",
    [
        Source(),
        Source(name=NAME),
        Source(name=f"s3://b/x/other/{NAME}"),
        Source(path="/srv/saved"),
    ],
)
def test_a_restore_source_survives_a_round_trip_through_str_and_parse(source: Source) -> None:
    assert Source.parse(str(source), "s3://b/etcd", "demo") == source


def test_redacting_a_source_hides_its_credentials() -> None:
    assert redact_source("https://me:planted@h/x?planted") == "https://***@h/x"
    assert redact_source("hdfs://me@n/x") == "hdfs://me@n/x"


def catalogue(*backups: Manifest, broken: tuple[str, ...] = ()) -> Catalogue:
    return Catalogue(backups=newest_first(backups), broken=broken, read_at=0.0)


def test_restoring_latest_picks_the_newest_backup_of_the_requested_framework() -> None:
    """`Source()` means latest.  The last argument identifies the framework, and "" means any."""
    own, foreign = backup_at_minute(1), backup_at_minute(2, OTHER_ORIGIN)
    assert choose_backup(catalogue(own, foreign), Source(), "") == foreign
    assert choose_backup(catalogue(own, foreign), Source(), OWN_ORIGIN) == own
    assert choose_backup(catalogue(own, foreign), Source(name=foreign.name), OWN_ORIGIN) == foreign


def test_restoring_latest_ranks_backups_by_cluster_generation_and_revision_not_by_time() -> None:
    latest_clock, higher_revision, next_generation = (
        backup_at_minute(50, revision=9),
        backup_at_minute(10, revision=51),
        backup_at_minute(1, revision=7, generation=2),
    )
    assert (
        choose_backup(catalogue(latest_clock, higher_revision), Source(), OWN_ORIGIN)
        == higher_revision
    )
    assert (
        choose_backup(
            catalogue(latest_clock, higher_revision, next_generation), Source(), OWN_ORIGIN
        )
        == next_generation
    )


def test_restoring_latest_skips_a_newer_backup_of_a_cluster_that_no_client_wrote_to() -> None:
    """Such a cluster was started empty by mistake, or reseeded from an older copy.

    Revision 1 means empty.  `unchanged_from` is the old revision that a reseeded cluster still has,
    despite its bump of 10**9.  That backup wins only if this exceeds the 51 of `good`.
    """
    good, empty = backup_at_minute(1, revision=51), backup_at_minute(2, OTHER_ORIGIN, revision=1)
    assert choose_backup(catalogue(good, empty), Source(), "") == good
    reseeded = evolve(backup_at_minute(3, revision=10**9 + 51, generation=2), unchanged_from=7)
    assert choose_backup(catalogue(good, reseeded), Source(), OWN_ORIGIN) == good
    newer = evolve(reseeded, unchanged_from=60)
    assert choose_backup(catalogue(good, newer), Source(), OWN_ORIGIN) == newer
    written = backup_at_minute(4, revision=10**9 + 52, generation=2)
    assert choose_backup(catalogue(good, reseeded, written), Source(), OWN_ORIGIN) == written


def test_a_backup_with_a_broken_manifest_is_skipped_only_if_a_newer_backup_exists() -> None:
    """The name contains the generation and the epoch, which do not depend on a clock."""
    older, newer = backup_at_minute(50, epoch=1), backup_at_minute(10, epoch=2, revision=5)
    assert choose_backup(catalogue(newer, broken=(older.name,)), Source(), OWN_ORIGIN) == newer
    with pytest.raises(DamagedBackup, match=newer.name):
        choose_backup(catalogue(older, broken=(newer.name,)), Source(), OWN_ORIGIN)


def test_backups_known_to_be_damaged_are_skipped() -> None:
    """The last argument names the backups to skip.  `Source()` means the latest backup."""
    older, newer = backup_at_minute(1), backup_at_minute(2)
    assert choose_backup(catalogue(newer, older), Source(), OWN_ORIGIN, (newer.name,)) == older
    with pytest.raises(NoSuchBackup, match=older.name):
        choose_backup(catalogue(newer, older), Source(), OWN_ORIGIN, (newer.name, older.name))


def test_restoring_latest_raises_an_error_if_the_newest_manifest_is_broken() -> None:
    """Otherwise the operator would not learn that a newer backup existed.

    The older backup is chosen only if the broken one is skipped (the last argument), or by name.
    """
    older, newer = backup_at_minute(1), backup_at_minute(2)
    listed = catalogue(older, broken=(newer.name,))
    with pytest.raises(DamagedBackup) as caught:
        choose_backup(listed, Source(), OWN_ORIGIN)
    assert caught.value.name == newer.name
    assert choose_backup(listed, Source(), OWN_ORIGIN, (newer.name,)) == older
    assert choose_backup(listed, Source(name=older.name), OWN_ORIGIN) == older


def test_a_restore_prefers_the_backup_with_the_highest_revision() -> None:
    """A survivor's backup is taken after quorum loss.

    It is newer, but its member may have lagged.
    """
    regular, from_survivor = (
        backup_at_minute(1, revision=5),
        evolve(backup_at_minute(2, revision=7), survivor=True),
    )
    assert choose_backup(catalogue(from_survivor, regular), Source(), OWN_ORIGIN) == from_survivor
    behind = evolve(from_survivor, revision=4)
    assert choose_backup(catalogue(behind, regular), Source(), OWN_ORIGIN) == regular
    assert choose_backup(catalogue(behind), Source(), OWN_ORIGIN) == behind


def test_restoring_latest_fails_with_a_reason_if_the_framework_has_no_backup() -> None:
    with pytest.raises(NoSuchBackup, match=r"there is no backup$"):
        choose_backup(catalogue(), Source(), OWN_ORIGIN)
    with pytest.raises(NoSuchBackup, match="to use another's, name one"):
        choose_backup(catalogue(backup_at_minute(2, OTHER_ORIGIN)), Source(), OWN_ORIGIN)


def test_restoring_latest_over_a_live_cluster_skips_the_automatic_pre_restore_backup() -> None:
    """A restore first backs up the current data (`before_restore`), which has the mistake to undo.

    For a running cluster, that backup is chosen only by name, or if there is no other.
    """
    good, before = (
        backup_at_minute(1, revision=5),
        evolve(backup_at_minute(2, revision=6), before_restore=True),
    )
    both = catalogue(before, good)
    assert choose_backup(both, Source(), OWN_ORIGIN, into_running_cluster=True) == good
    assert choose_backup(both, Source(), OWN_ORIGIN) == before
    assert (
        choose_backup(both, Source(name=before.name), OWN_ORIGIN, into_running_cluster=True)
        == before
    )
    assert (
        choose_backup(catalogue(before), Source(), OWN_ORIGIN, into_running_cluster=True) == before
    )
