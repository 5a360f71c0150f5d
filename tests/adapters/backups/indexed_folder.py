"""A folder of backups with an index, for tests of the catalogue."""

from etcdmesos.adapters.backups.repository import BackupRepository
from etcdmesos.adapters.backups.targets.directory import DirectoryTarget
from etcdmesos.backups import drill, manifest
from etcdmesos.backups.index import INDEX
from tests.cluster import backed_up


class IndexedFolder(DirectoryTarget):
    """A target with 40 drilled backups and their index, which records the files that are read."""

    def __init__(self, path):
        super().__init__(path)
        self.path, self.reads = path, []
        self.names = [self.add_backup(age) for age in range(100, 140)]
        self.update_index()

    def read(self, file, *, seconds):
        self.reads.append(file)
        return super().read(file, seconds=seconds)

    def add_backup(self, age):
        name = backed_up.name_at(age)
        result = drill.Drill(backup=name, at=1.0, seconds=1.0)
        (self.path / f"{name}.db").touch()
        (self.path / f"{name}.json").write_bytes(manifest.encode(backed_up.manifest(name, age)))
        (self.path / f"{name}.drill").write_bytes(drill.encode(result))
        return name

    def update_index(self, cache=None):
        """Read the catalogue and save the index, as a scheduler does."""
        repository = BackupRepository(self, "c", float, cache=cache)
        repository.catalogue()
        repository.save_index()

    def catalogue(self, cache=None):
        self.reads.clear()
        return BackupRepository(self, "c", float, cache=cache).catalogue()

    def catalogue_without_index(self):
        """Delete the index, and return the catalogue."""
        (self.path / INDEX).unlink()
        return self.catalogue()
