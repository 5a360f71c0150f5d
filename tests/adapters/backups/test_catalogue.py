"""The index makes listing many backups cheap, and never changes the result."""

import gzip

import pytest

from etcdmesos.adapters.backups.catalogue import CatalogueCache
from etcdmesos.backups.index import INDEX
from tests.adapters.backups.indexed_folder import IndexedFolder


@pytest.fixture
def folder(tmp_path):
    return IndexedFolder(tmp_path)


def test_listing_reads_only_the_index_file_and_the_metadata_of_the_newest_two_backups(folder):
    """The folder has 40 backups, each with a manifest and a drill result, and an index of them.

    The 5 reads are the index, and those two files of the two newest backups.
    """
    catalogue = folder.catalogue()
    assert (len(catalogue.backups), len(catalogue.drills), len(folder.reads)) == (40, 40, 5)
    assert catalogue == folder.catalogue_without_index()  # this deletes the index
    assert INDEX not in folder.files()  # a listing does not write it again


def test_the_list_of_backups_is_correct_even_if_the_index_file_is_stale(folder):
    """After the index was written, three backups lose one file each, and ten backups are added."""
    for name, suffix in zip(folder.names[5:], (".db", ".json", ".drill"), strict=False):
        folder.delete(name + suffix)
    for age in range(10):
        folder.add_backup(age)
    assert folder.catalogue() == folder.catalogue_without_index()


def test_listing_backups_detects_that_the_newest_manifest_is_corrupt(folder):
    """`names` is newest first, so deleting five manifests makes the sixth backup the newest.

    The index has an intact copy of its manifest, but the newest are always read from the folder.
    """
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
    """The index is gzipped JSON.

    It is empty, cut off, has a wrong checksum or a wrong structure.
    """
    expected, intact = folder.catalogue(), (folder.path / INDEX).read_bytes()
    folder.write(INDEX, damage(intact))
    assert folder.catalogue() == expected
    folder.update_index()
    assert (folder.path / INDEX).read_bytes() == intact


def test_the_index_file_is_not_rewritten_if_only_one_backup_was_added(folder):
    """The index is rewritten only once it lacks several files."""
    before = (folder.path / INDEX).read_bytes()
    folder.add_backup(0)
    folder.update_index()
    assert (folder.path / INDEX).read_bytes() == before


def test_a_scheduler_caches_backup_manifests_if_the_index_file_cannot_be_written(folder):
    """A directory at the index's path makes the write fail.

    With the cache, only 4 files are read: the manifest and drill result of the two newest backups.
    """
    expected, cache = folder.catalogue_without_index(), CatalogueCache()
    (folder.path / INDEX).mkdir()
    folder.update_index(cache)
    assert folder.catalogue(cache) == expected
    assert len(folder.reads) == 4
