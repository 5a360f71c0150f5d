"""Manifests of backups of a given age, for tests of retention."""

from attrs import evolve

from etcdmesos.backups.manifest import (
    Catalogue,
    Manifest,
    make_backup_name,
    newest_first,
    origin_of,
)


def former_members_backup(age: float, number: int, revision: int) -> Manifest:
    return evolve(backup_aged(age, number=number, revision=revision, survivor=True), leftover=True)


NOW = 1_795_000_000.0


OWN_ORIGIN, OTHER_ORIGIN = origin_of("ours"), origin_of("others")


DAY = 86400.0


def backup_aged(
    age: float,
    origin: str = OWN_ORIGIN,
    number: int = 0,
    *,
    revision: int = 1,
    survivor: bool = False,
) -> Manifest:
    """Return the manifest of a backup that was taken `age` seconds before NOW."""
    return Manifest(
        name=make_backup_name("20261122T204500Z", origin, 1, number),
        cluster="demo",
        cluster_id="",
        generation=1,
        member="etcd-1",
        taken_at=NOW - age,
        revision=revision,
        term=1,
        etcd_version="3.5.30",
        size=1,
        sha256="",
        tool="test",
        survivor=survivor,
    )


def catalogue_of(*backups: Manifest, unfinished: tuple[tuple[str, float], ...] = ()) -> Catalogue:
    return Catalogue(backups=newest_first(backups), unfinished=unfinished, read_at=NOW)
