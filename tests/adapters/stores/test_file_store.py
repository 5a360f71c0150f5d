"""Tests of the record store's behaviour and failures that are specific to files."""

import json
import os
import random
import resource
import signal
import stat
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from attrs import evolve

from etcdmesos.adapters.stores.file import FileStore, directory_of
from etcdmesos.cluster.state.record import Record
from etcdmesos.errors import (
    BadUsage,
    RecordUnreadable,
    SaveConflict,
    SaveUnknown,
    StoreUnavailable,
)
from tests.support.waiting import until

RECORD = Record(cluster_name="test", framework_name="etcd-test", target_size=3)
NEXT = evolve(RECORD, epoch=1)

LOCK_HOLDER = """
import sys, time
from pathlib import Path
from etcdmesos.adapters.stores.file import FileStore
store = FileStore(Path(sys.argv[1]), "etcd-test")
store.take_scheduler_lock()
print("held", flush=True)
time.sleep(60)
"""

WRITER = """
import sys
from pathlib import Path
from attrs import evolve
from etcdmesos.adapters.stores.file import FileStore
store = FileStore(Path(sys.argv[1]), "etcd-test")
record = store.load()
print("writing", flush=True)
while True:
    record = evolve(record, sequence=record.sequence + 1)
    store.save(record)
"""


@contextmanager
def run_python(code: str, folder: Path) -> Iterator[subprocess.Popen[str]]:
    """Run the Python code `code`, yield its process once it prints a line, and then kill it."""
    command = ["setpriv", "--pdeathsig", "KILL", sys.executable, "-c", code, str(folder)]
    process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
    assert process.stdout is not None
    try:
        assert process.stdout.readline()
        yield process
    finally:
        process.kill()
        process.wait()
        process.stdout.close()


@pytest.fixture
def store(tmp_path: Path) -> FileStore:
    store = FileStore(tmp_path, "etcd-test")
    store.save(RECORD)
    return store


@pytest.fixture
def unprivileged_user(tmp_path: Path) -> Iterator[None]:
    """Run the test as a non-root owner of `tmp_path`, so that permissions apply."""
    if os.geteuid() != 0:
        yield
        return
    above = [path for path in (tmp_path, *tmp_path.parents) if path.stat().st_mode & 0o005 != 0o005]
    modes = [(path, path.stat().st_mode) for path in above if path.stat().st_uid == 0]
    for path, mode in modes:
        path.chmod(stat.S_IMODE(mode) | 0o755)
    os.chown(tmp_path, 65534, -1)
    os.seteuid(65534)
    yield
    os.seteuid(0)
    for path, mode in modes:
        path.chmod(stat.S_IMODE(mode))


def test_the_state_file_has_the_documented_path_mode_and_format(
    store: FileStore, tmp_path: Path
) -> None:
    """The file is DIR/<framework>/record.json.  It is private, and holds one JSON object."""
    folder = tmp_path / "etcd-test"
    assert stat.S_IMODE(folder.stat().st_mode) == 0o700
    file = folder / "record.json"
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    stored = json.loads(file.read_bytes())
    assert type(stored["version"]) is int
    assert stored["record"]["framework_name"] == "etcd-test"
    assert sorted(p.name for p in folder.iterdir()) == ["record.json", "record.lock"]


def test_the_state_file_is_private_despite_the_umask_and_existing_files(tmp_path: Path) -> None:
    folder = tmp_path / "etcd-test"
    folder.mkdir(mode=0o755)
    (folder / "record.json.new").write_text("left by a crash")
    before = os.umask(0)
    try:
        FileStore(tmp_path, "etcd-test").save(RECORD)
    finally:
        os.umask(before)
    assert stat.S_IMODE(folder.stat().st_mode) == 0o700
    assert stat.S_IMODE((folder / "record.json").stat().st_mode) == 0o600


def test_two_frameworks_in_one_folder_have_separate_state_files_and_locks(tmp_path: Path) -> None:
    """Each framework name has its own record and its own lock."""
    first, second = FileStore(tmp_path, "etcd-one"), FileStore(tmp_path, "etcd-two")
    first.take_scheduler_lock()
    second.take_scheduler_lock()
    first.save(RECORD)
    assert second.load() is None
    first.close()
    second.close()


def test_a_second_scheduler_is_refused_with_the_pid_of_the_lock_holder(tmp_path: Path) -> None:
    """The error is one line.  Killing the holder with SIGKILL frees the lock at once."""
    # LOCK_HOLDER is a child process that takes the lock and sleeps.
    with run_python(LOCK_HOLDER, tmp_path) as holder:
        second = FileStore(tmp_path, "etcd-test")
        with pytest.raises(BadUsage) as caught:
            second.take_scheduler_lock()
        assert f"process {holder.pid} holds" in str(caught.value)
        assert "\n" not in str(caught.value)
        holder.send_signal(signal.SIGKILL)
        holder.wait()
        second.take_scheduler_lock()
        second.take_scheduler_lock()
        second.close()


def test_a_child_process_does_not_inherit_the_lock(tmp_path: Path) -> None:
    """A lock that lived on in an executor or an etcd would outlive its scheduler."""
    first = FileStore(tmp_path, "etcd-test")
    first.take_scheduler_lock()
    child = subprocess.Popen(["sleep", "60"], close_fds=False)
    try:
        first.close()
        second = FileStore(tmp_path, "etcd-test")
        second.take_scheduler_lock()
        second.close()
    finally:
        child.kill()
        child.wait()


def test_killing_a_process_while_it_saves_leaves_a_complete_state_file(
    store: FileStore, tmp_path: Path
) -> None:
    """WRITER is a child process that saves the record in a loop, with a rising sequence number.

    After each kill, the record is readable, and no older than one that was read before the kill.
    """
    sequence = 0
    for _ in range(15):
        with run_python(WRITER, tmp_path) as writer:
            until(lambda: stored_sequence(store) > sequence, "the writer saves")  # noqa: B023
            time.sleep(random.uniform(0.0, 0.03))  # Kill at a random moment.
            sequence = stored_sequence(store)
            writer.kill()
            writer.wait()
        assert stored_sequence(store) >= sequence
    store.save(NEXT)


def stored_sequence(store: FileStore) -> int:
    record = store.load()
    assert record is not None
    return record.sequence


def test_a_write_that_fails_midway_leaves_the_old_state_file_intact(
    store: FileStore, tmp_path: Path
) -> None:
    """The fixture has saved RECORD.  A file size limit of 100 bytes cuts off the save of NEXT."""
    before = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (100, before[1]))
    try:
        with pytest.raises(StoreUnavailable, match=r"cannot write .*record\.json: file too large"):
            store.save(NEXT)
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, before)
    assert not (tmp_path / "etcd-test" / "record.json.new").exists()
    assert FileStore(tmp_path, "etcd-test").load() == RECORD
    store.save(NEXT)
    assert store.load() == NEXT


@pytest.mark.usefixtures("unprivileged_user")
def test_a_permission_error_is_reported_with_the_path(tmp_path: Path) -> None:
    """The error must not be mistaken for an absent record."""
    store = FileStore(tmp_path, "etcd-test")
    store.save(RECORD)
    folder = tmp_path / "etcd-test"
    (folder / "record.json").chmod(0)
    with pytest.raises(StoreUnavailable, match=r"cannot read .*record\.json: permission denied"):
        store.load()
    (folder / "record.json").chmod(0o600)
    folder.chmod(0o500)
    with pytest.raises(StoreUnavailable, match=r"cannot write .*record\.json: permission denied"):
        store.save(NEXT)
    folder.chmod(0)
    with pytest.raises(StoreUnavailable, match="permission denied"):
        store.load()
    folder.chmod(0o700)
    assert store.load() == RECORD
    tmp_path.chmod(0o500)
    with pytest.raises(BadUsage, match=r"cannot store the record in .*other: permission denied"):
        FileStore(tmp_path, "other")
    tmp_path.chmod(0o700)


@pytest.mark.usefixtures("unprivileged_user")
def test_a_save_has_an_unknown_outcome_if_the_folder_cannot_be_synced(tmp_path: Path) -> None:
    """The save may or may not survive a power cut, so the record must be read again."""
    store = FileStore(tmp_path, "etcd-test")
    store.save(RECORD)
    folder = tmp_path / "etcd-test"
    # Without read permission, files can be renamed, but the folder cannot be opened for fsync.
    folder.chmod(0o300)
    with pytest.raises(SaveUnknown, match="may not be durable"):
        store.save(NEXT)
    folder.chmod(0o700)
    with pytest.raises(SaveConflict):
        store.save(NEXT)
    assert store.load() == NEXT


def test_a_vanished_folder_makes_the_store_unavailable_not_empty(
    store: FileStore, tmp_path: Path
) -> None:
    """An empty store would make the scheduler bootstrap a new cluster."""
    (tmp_path / "etcd-test").rename(tmp_path / "elsewhere")
    with pytest.raises(StoreUnavailable, match=r"etcd-test is gone"):
        store.load()
    with pytest.raises(StoreUnavailable):
        store.save(NEXT)


def test_saving_fails_with_a_conflict_if_the_state_file_was_replaced_by_hand(
    store: FileStore, tmp_path: Path
) -> None:
    """An operator's copy of an older record is noticed, whatever version it carries."""
    file = tmp_path / "etcd-test" / "record.json"
    older = file.read_bytes()
    store.save(NEXT)
    file.write_bytes(older)
    with pytest.raises(SaveConflict, match="changed by another process"):
        store.save(NEXT)


@pytest.mark.parametrize(
    "damage", [b"", b"{", b"null", b'{"record": {}}', b"[" * 100_000, b'{"version": 1}']
)
def test_loading_a_corrupt_state_file_raises_an_error_that_names_the_file(
    store: FileStore, tmp_path: Path, damage: bytes
) -> None:
    (tmp_path / "etcd-test" / "record.json").write_bytes(damage)
    with pytest.raises(RecordUnreadable, match=r"record\.json is damaged"):
        store.load()


def test_a_symbolic_link_is_not_written_through(store: FileStore, tmp_path: Path) -> None:
    """A link at the temporary file's path must not cause another file to be overwritten."""
    victim = tmp_path / "victim"
    victim.write_text("precious")
    (tmp_path / "etcd-test" / "record.json.new").symlink_to(victim)
    with pytest.raises(StoreUnavailable, match="symbolic links"):
        store.save(NEXT)
    assert victim.read_text() == "precious"
    # The link was removed with the failed write, so the next one works.
    store.save(NEXT)
    assert victim.read_text() == "precious"


@pytest.mark.parametrize("name", ["", ".", "..", "a/b"])
def test_a_framework_name_that_is_not_a_folder_name_is_refused(name: str, tmp_path: Path) -> None:
    """A name must not lead outside the configured path."""
    with pytest.raises(BadUsage, match="not a valid name for a folder"):
        FileStore(tmp_path, name)


def test_only_absolute_local_file_urls_are_accepted() -> None:
    assert directory_of("file:///var/lib/etcd%20mesos") == Path("/var/lib/etcd mesos")
    for url in ("file://host/path", "file:relative", "zk://h/p", "/path", "file:///a?b"):
        with pytest.raises(BadUsage, match="not a"):
            directory_of(url)
