"""The notes that outlive the record of a cluster."""

import contextlib
import shutil

import pytest
from attrs import evolve

from etcdmesos.adapters.stores.endings import FOLDER, StoreWithEndings
from etcdmesos.adapters.stores.file import FileStore
from etcdmesos.adapters.stores.history import FileHistory
from etcdmesos.adapters.stores.traces import notes_in_state_folder
from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.state.settings import BackupSettings
from etcdmesos.errors import RecordUnreadable, StoreUnavailable
from tests.cluster import make
from tests.cluster.backed_up import ORIGIN

BACKUPS = BackupSettings(target="file:///backups", tool="test")
RECORD = Record(
    cluster_name="c", framework_name="f", framework_id="fw-1", target_size=1, served=True
)


def open_store(folder, post=lambda _: None, machine="", is_forgetting=True, **settings):
    """Open and load the store in `folder`.  `machine` names a scheduler's state folder."""
    notes = FileHistory(folder, "f", FOLDER)
    local = None
    if machine:
        (folder / machine / "f").mkdir(parents=True, exist_ok=True)
        local = notes_in_state_folder(str(folder / machine), "f")
    store = StoreWithEndings(
        FileStore(folder, "f"), notes, make.settings(**settings), post, lambda: is_forgetting, local
    )
    with contextlib.suppress(RecordUnreadable):
        store.load()
    return store


def removed_origins(folder):
    """Return the clusters that a new scheduler finds to be deliberately removed."""
    events = []
    open_store(folder, events.append, backups=BACKUPS)
    return {origin for event in events for origin in event.origins}


@pytest.mark.parametrize("framework", ["fw-1", "waiting"])
def test_uninstalling_a_framework_marks_only_its_own_cluster_as_deliberately_removed(
    tmp_path, framework
):
    """RECORD is the cluster of framework fw-1, whose ID in backups is ORIGIN.

    Uninstalling a record with another framework ID does not mark it.  Dropping the last note
    deletes the notes' folder.
    """
    open_store(tmp_path, backups=BACKUPS).save(RECORD)
    store = open_store(tmp_path)
    store.save(evolve(RECORD, framework_id=framework, uninstalling=True))
    assert removed_origins(tmp_path) == ({ORIGIN} if framework == "fw-1" else set())
    store.drop_notes([ORIGIN])
    assert not (tmp_path / "f" / FOLDER).exists()


@pytest.mark.parametrize("damaged", [False, True])
@pytest.mark.parametrize("is_forgetting", [False, True])
def test_archiving_the_record_marks_the_cluster_as_removed_except_for_a_rebuild(
    tmp_path, is_forgetting, damaged
):
    """`put_aside` archives RECORD, whose cluster has the ID ORIGIN in backups.

    A rebuild also archives the record, but its cluster keeps running.
    """
    open_store(tmp_path, backups=BACKUPS).save(RECORD)
    if damaged:
        (tmp_path / "f" / "record.json").write_text("damaged")
    open_store(tmp_path, is_forgetting=is_forgetting).put_aside()
    assert removed_origins(tmp_path) == ({ORIGIN} if is_forgetting else set())


def served_origins(folder, machine=""):
    """Return the clusters that a new scheduler on `machine` knows to have served clients."""
    events = []
    open_store(folder, events.append, machine)
    return {origin for event in events for origin in event.served}


def uninstall(store):
    store.save(evolve(RECORD, framework_id="", served=False, uninstalling=True))


@pytest.mark.parametrize("has_served", [True, False])
def test_a_cluster_that_has_served_leaves_a_trace_until_it_is_uninstalled(tmp_path, has_served):
    """A note in FOLDER outlives the lost record, and names its cluster by its ID, ORIGIN.

    It keeps the next scheduler from starting an empty cluster unnoticed.
    """
    open_store(tmp_path).save(evolve(RECORD, served=has_served))
    (tmp_path / "f" / "record.json").unlink()
    assert served_origins(tmp_path) == ({ORIGIN} if has_served else set())
    uninstall(open_store(tmp_path))
    assert not (tmp_path / "f" / FOLDER).exists()


@pytest.mark.parametrize("machine", ["leader", "standby"])
def test_one_state_folder_tells_all_schedulers_about_a_cluster_whose_store_was_wiped(
    tmp_path, machine
):
    """Each `machine` keeps a local note that the cluster ORIGIN has served.

    "f" is the shared store.  After that is wiped, one such scheduler writes the note back, so one
    without local notes sees it too.
    """
    open_store(tmp_path, machine="leader").save(RECORD)
    open_store(tmp_path, machine="standby")
    shutil.rmtree(tmp_path / "f")
    assert served_origins(tmp_path, machine) == served_origins(tmp_path) == {ORIGIN}


@pytest.mark.parametrize("remove", [uninstall, StoreWithEndings.put_aside])
@pytest.mark.parametrize("last_framework", ["fw-1", "restored"])
def test_removing_a_cluster_cancels_its_traces_on_other_machines(tmp_path, remove, last_framework):
    """The machine "other" has a local note that the cluster ORIGIN has served.

    Another scheduler then removes the cluster, also under a new framework ID.  The local note must
    no longer count.
    """
    open_store(tmp_path, machine="other").save(RECORD)
    store = open_store(tmp_path)
    store.save(evolve(RECORD, framework_id=last_framework))
    remove(store)
    store.drop_notes([ORIGIN])
    assert not served_origins(tmp_path, "other")


def test_unreadable_notes_delay_only_a_new_cluster(tmp_path):
    """A file in place of the notes' folder makes them unreadable.

    They are needed only while there is no record of a cluster that has served, and RECORD is such a
    record.
    """
    store = open_store(tmp_path)
    (tmp_path / "f" / FOLDER).touch()
    with pytest.raises(StoreUnavailable):
        store.load()
    store.save(RECORD)
    assert store.load() == RECORD
