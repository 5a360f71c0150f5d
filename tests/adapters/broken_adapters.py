"""Adapters with one bug each.  test_contracts.py runs this file as an adapter's author would."""

from contextlib import contextmanager, suppress

import pytest
from attrs import evolve

from etcdmesos.adapters.backups.target import NotThere, TargetFailed
from etcdmesos.adapters.backups.targets.directory import DirectoryTarget
from etcdmesos.contracts.backup_target import BackupTargetContract
from etcdmesos.contracts.record_store import RecordStoreContract
from etcdmesos.errors import RecordUnreadable
from tests.support.memory_store import MemoryBackend, MemoryStore


class LastWriterWins(MemoryStore):
    def save(self, record):
        self._expected_version = self._backend.version
        super().save(record)


class DeletesAnyVersion(MemoryStore):
    def delete(self):
        self._remove_record()


class HidesDamage(MemoryStore):
    def load(self):
        with suppress(RecordUnreadable):
            return super().load()


class OverwritesDamage(MemoryStore):
    def load(self):
        self._expected_version = self._backend.version
        return super().load()


class HasOneArchive(MemoryStore):
    def put_aside(self):
        self._backend.archived.clear()
        return super().put_aside()


class TrustsTheEstimate(DirectoryTarget):
    def prepare_upload(self, file, *, size, seconds):
        return evolve(super().prepare_upload(file, size=size, seconds=seconds), part_bytes=size)


class KeepsAbandonedUploads(DirectoryTarget):
    def abandon(self, file, upload):
        pass


class ListsFoldersAsFiles(DirectoryTarget):
    def files(self):
        return super().files() + self.folders()


class DeletesEveryFolder(DirectoryTarget):
    def delete_folder(self, folder):
        for name in self.folders():
            super().delete_folder(name)


class HasOneError(DirectoryTarget):
    @contextmanager
    def read(self, file, *, seconds):
        try:
            with super().read(file, seconds=seconds) as blocks:
                yield blocks
        except NotThere as error:
            raise TargetFailed(str(error)) from None


class TestStores(RecordStoreContract):
    @pytest.fixture(params=[MemoryStore, *MemoryStore.__subclasses__()])
    def open_store(self, request):
        backend = MemoryBackend()
        return lambda: request.param(backend)


class TestTargets(BackupTargetContract):
    @pytest.fixture(params=[DirectoryTarget, *DirectoryTarget.__subclasses__()])
    def open_target(self, request, tmp_path):
        return lambda: request.param(tmp_path)
