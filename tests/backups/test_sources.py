"""The parsing of restore sources, and the choice of a backup for a source."""

from __future__ import annotations

import pytest
from attrs import evolve

from etcdmesos.backups.manifest import (
    Catalogue,
    Manifest,
    make_backup_name,
    newest_first,
    origin_of,
)
from etcdmesos.backups.plan import Request, plan_restore
from etcdmesos.backups.repository import RepositoryView
from etcdmesos.backups.source import DamagedBackup, NoSuchBackup, Source, redact_source
from etcdmesos.errors import BadUsage

OURS, OTHERS = origin_of("ours"), origin_of("others")
NAME = make_backup_name("20261122T204500Z", OURS, 1, 4)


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
    assert Source.parse(text, target, "demo") == source


@pytest.mark.parametrize(
    ("text", "target", "says"),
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
    text: str, target: str, says: str
) -> None:
    with pytest.raises(BadUsage, match=says):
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


def manifest(
    minute: int, origin: str = OURS, revision: int = 1, generation: int = 1, epoch: int = 1
) -> Manifest:
    return Manifest(
        name=make_backup_name(f"20261122T20{minute:02}00Z", origin, generation, epoch),
        cluster="demo",
        cluster_id=f"{origin}-{generation}",
        generation=generation,
        member="etcd-1",
        taken_at=60.0 * minute,
        revision=revision,
        term=1,
        etcd_version="3.5.30",
        size=1,
        sha256="",
        tool="test",
    )


def catalogue(*backups: Manifest, broken: tuple[str, ...] = ()) -> Catalogue:
    return Catalogue(backups=newest_first(backups), broken=broken, read_at=0.0)


def choose(known, source, origin, refused=(), living=False):
    """Return the backup that a restore from `source` would pick from the catalogue `known`."""
    request = Request(
        source=source, origin=origin, refused=refused, into_running_cluster=living, with_log=False
    )
    return plan_restore(RepositoryView(known), request).base


def test_restoring_latest_picks_the_newest_backup_of_the_requested_framework() -> None:
    ours, theirs = manifest(1), manifest(2, OTHERS)
    assert choose(catalogue(ours, theirs), Source(), "") == theirs
    assert choose(catalogue(ours, theirs), Source(), OURS) == ours
    assert choose(catalogue(ours, theirs), Source(name=theirs.name), OURS) == theirs


def test_restoring_latest_ranks_backups_by_cluster_generation_and_revision_not_by_time() -> None:
    ahead, more, grown = (
        manifest(50, revision=9),
        manifest(10, revision=51),
        manifest(1, revision=7, generation=2),
    )
    assert choose(catalogue(ahead, more), Source(), OURS) == more
    assert choose(catalogue(ahead, more, grown), Source(), OURS) == grown


def test_restoring_latest_skips_a_newer_backup_of_a_cluster_that_no_client_wrote_to() -> None:
    """Such a cluster was started empty by mistake, or reseeded from an older copy."""
    good, empty = manifest(1, revision=51), manifest(2, OTHERS, revision=1)
    assert choose(catalogue(good, empty), Source(), "") == good
    reseeded = evolve(manifest(3, revision=10**9 + 51, generation=2), unchanged_from=7)
    assert choose(catalogue(good, reseeded), Source(), OURS) == good
    newer = evolve(reseeded, unchanged_from=60)
    assert choose(catalogue(good, newer), Source(), OURS) == newer
    written = manifest(4, revision=10**9 + 52, generation=2)
    assert choose(catalogue(good, reseeded, written), Source(), OURS) == written


def test_a_backup_with_a_broken_manifest_is_skipped_only_if_a_newer_backup_exists() -> None:
    """The name contains the generation and the epoch, which do not depend on a clock."""
    older, newer = manifest(50, epoch=1), manifest(10, epoch=2, revision=5)
    assert choose(catalogue(newer, broken=(older.name,)), Source(), OURS) == newer
    with pytest.raises(DamagedBackup, match=newer.name):
        choose(catalogue(older, broken=(newer.name,)), Source(), OURS)


def test_backups_known_to_be_damaged_are_skipped() -> None:
    older, newer = manifest(1), manifest(2)
    assert choose(catalogue(newer, older), Source(), OURS, (newer.name,)) == older
    with pytest.raises(NoSuchBackup, match=older.name):
        choose(catalogue(newer, older), Source(), OURS, (newer.name, older.name))


def test_restoring_latest_raises_an_error_if_the_newest_manifest_is_broken() -> None:
    """Otherwise the operator would not learn that a newer backup existed."""
    older, newer = manifest(1), manifest(2)
    known = catalogue(older, broken=(newer.name,))
    with pytest.raises(DamagedBackup) as caught:
        choose(known, Source(), OURS)
    assert caught.value.name == newer.name
    assert choose(known, Source(), OURS, (newer.name,)) == older
    assert choose(known, Source(name=older.name), OURS) == older


def test_a_restore_prefers_the_backup_with_the_highest_revision() -> None:
    """The survivor may have been lagging when the majority died."""
    quorums, survivors = manifest(1, revision=5), evolve(manifest(2, revision=7), survivor=True)
    assert choose(catalogue(survivors, quorums), Source(), OURS) == survivors
    behind = evolve(survivors, revision=4)
    assert choose(catalogue(behind, quorums), Source(), OURS) == quorums
    assert choose(catalogue(behind), Source(), OURS) == behind


def test_restoring_latest_fails_with_a_reason_if_the_framework_has_no_backup() -> None:
    with pytest.raises(NoSuchBackup, match=r"there is no backup$"):
        choose(catalogue(), Source(), OURS)
    with pytest.raises(NoSuchBackup, match="to use another's, name one"):
        choose(catalogue(manifest(2, OTHERS)), Source(), OURS)


def test_restoring_latest_over_a_live_cluster_skips_the_automatic_pre_restore_backup() -> None:
    good, before = manifest(1, revision=5), evolve(manifest(2, revision=6), before_restore=True)
    both = catalogue(before, good)
    assert choose(both, Source(), OURS, living=True) == good
    assert choose(both, Source(), OURS) == before
    assert choose(both, Source(name=before.name), OURS, living=True) == before
    assert choose(catalogue(before), Source(), OURS, living=True) == before
