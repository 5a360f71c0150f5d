"""The index makes listing many backups cheap, and never changes the result."""

import gzip

import pytest

from etcdmesos.adapters.backups.catalogue import CatalogueCache
from etcdmesos.adapters.backups.repository import BackupRepository
from etcdmesos.adapters.backups.targets.directory import DirectoryTarget
from etcdmesos.backups import drill, manifest
from etcdmesos.backups.index import INDEX
from tests.cluster import backed_up


class Folder(DirectoryTarget):
    """A target with 40 drilled backups and their index, which records the files that are read."""

    def __init__(self, path):
        super().__init__(path)
        self.path, self.reads = path, []
        self.names = [self.add(age) for age in range(100, 140)]
        self.as_scheduler()

    def read(self, file, *, seconds):
        self.reads.append(file)
        return super().read(file, seconds=seconds)

    def add(self, age):
        name = backed_up.name_at(age)
        result = drill.Drill(backup=name, at=1.0, seconds=1.0)
        (self.path / f"{name}.db").touch()
        (self.path / f"{name}.json").write_bytes(manifest.encode(backed_up.manifest(name, age)))
        (self.path / f"{name}.drill").write_bytes(drill.encode(result))
        return name

    def as_scheduler(self, cache=None):
        """Read the catalogue and save the index, as a scheduler does."""
        repository = BackupRepository(self, "c", float, cache=cache)
        repository.catalogue()
        repository.save_index()

    def catalogue(self, cache=None):
        self.reads.clear()
        return BackupRepository(self, "c", float, cache=cache).catalogue()

    def without_index(self):
        (self.path / INDEX).unlink()
        return self.catalogue()


@pytest.fixture
def folder(tmp_path):
    return Folder(tmp_path)


def test_listing_reads_only_the_index_file_and_the_metadata_of_the_newest_two_backups(folder):
    found = folder.catalogue()
    assert (len(found.backups), len(found.drills), len(folder.reads)) == (40, 40, 5)
    assert found == folder.without_index()
    assert INDEX not in folder.files()


def test_the_list_of_backups_is_correct_even_if_the_index_file_is_stale(folder):
    for name, suffix in zip(folder.names[5:], (".db", ".json", ".drill"), strict=False):
        folder.delete(name + suffix)
    for age in range(10):
        folder.add(age)
    assert folder.catalogue() == folder.without_index()


def test_listing_backups_detects_that_the_newest_manifest_is_corrupt(folder):
    for name in folder.names[:5]:
        folder.delete(f"{name}.json")
    folder.write(f"{folder.names[5]}.json", b"{")
    assert folder.catalogue().broken == (folder.names[5],)


@pytest.mark.parametrize(
    "damage",
    [
        lambda _: b"",
        lambda data: data[:-4],
        lambda data: gzip.compress(gzip.decompress(data).replace(b": 9", b": 8"))[:-8] + data[-8:],
        lambda _: gzip.compress(b'{"format": 1, "files": []}'),
    ],
)
def test_a_damaged_index_is_ignored_and_replaced(folder, damage):
    expected, intact = folder.catalogue(), (folder.path / INDEX).read_bytes()
    folder.write(INDEX, damage(intact))
    assert folder.catalogue() == expected
    folder.as_scheduler()
    assert (folder.path / INDEX).read_bytes() == intact


def test_the_index_file_is_not_rewritten_if_only_one_backup_was_added(folder):
    before = (folder.path / INDEX).read_bytes()
    folder.add(0)
    folder.as_scheduler()
    assert (folder.path / INDEX).read_bytes() == before


def test_a_scheduler_caches_backup_manifests_if_the_index_file_cannot_be_written(folder):
    expected, cache = folder.without_index(), CatalogueCache()
    (folder.path / INDEX).mkdir()
    folder.as_scheduler(cache)
    assert folder.catalogue(cache) == expected
    assert len(folder.reads) == 4
