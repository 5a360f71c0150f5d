"""The notes that outlive the record of a cluster with backups."""

from __future__ import annotations

import contextlib

import pytest
from attrs import evolve

from etcdmesos.adapters.stores.endings import FOLDER, StoreWithEndings
from etcdmesos.adapters.stores.file import FileStore
from etcdmesos.adapters.stores.history import FileHistory
from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.state.settings import BackupSettings, RunMode
from etcdmesos.errors import RecordUnreadable
from tests.cluster import make
from tests.cluster.backed_up import ORIGIN

BACKUPS = BackupSettings(target="file:///backups", tool="test")
RECORD = Record(
    cluster_name="c", framework_name="f", framework_id="fw-1", target_size=1, served=True
)


def opened(folder, post=lambda _: None, **settings):
    notes = FileHistory(folder, "f", FOLDER)
    store = StoreWithEndings(FileStore(folder, "f"), notes, make.settings(**settings), post)
    with contextlib.suppress(RecordUnreadable):
        store.load()
    return store


def ended(folder):
    events = []
    opened(folder, events.append, backups=BACKUPS)
    return {origin for event in events for origin in event.origins}


@pytest.mark.parametrize("framework", ["fw-1", "waiting"])
def test_uninstalling_a_framework_marks_only_its_own_cluster_as_deliberately_removed(
    tmp_path, framework
):
    opened(tmp_path, backups=BACKUPS).save(RECORD)
    store = opened(tmp_path)
    store.save(evolve(RECORD, framework_id=framework, uninstalling=True))
    store.delete()
    assert ended(tmp_path) == ({ORIGIN} if framework == "fw-1" else set())
    store.drop_notes([ORIGIN])
    assert not (tmp_path / "f" / FOLDER).exists()


@pytest.mark.parametrize(
    ("mode", "damaged"), [(RunMode.RUN, False), (RunMode.FORGET, True), (RunMode.REBUILD, True)]
)
def test_discarding_scheduler_state_marks_the_cluster_as_removed_except_in_rebuild_mode(
    tmp_path, mode, damaged
):
    opened(tmp_path, backups=BACKUPS).save(RECORD)
    if damaged:
        (tmp_path / "f" / "record.json").write_text("damaged")
    opened(tmp_path, run_mode=mode).put_aside()
    assert ended(tmp_path) == (set() if mode is RunMode.REBUILD else {ORIGIN})
