"""Whatever is reported as written survives a power cut.

Snapshots and seeds need a real etcd, so `sandbox/test_reseed_work.py` and `restore/` check them.
"""

import errno
import os
from contextlib import closing
from pathlib import Path

import pytest

from etcdmesos.adapters.backups.targets.directory import DirectoryTarget
from etcdmesos.adapters.backups.upload import send
from etcdmesos.adapters.http.client import Limits
from etcdmesos.adapters.sandbox.etcd_process import prepare
from etcdmesos.adapters.sandbox.files import move, write_atomically
from etcdmesos.adapters.sandbox.own_data import attach_volume, take_over
from etcdmesos.adapters.sandbox.record import SandboxRecord
from etcdmesos.adapters.stores.file import FileStore
from etcdmesos.adapters.stores.history import FileHistory
from etcdmesos.adapters.stores.kept_programs import archive_programs
from etcdmesos.cli import ctl
from etcdmesos.executor.commands import OwnData, Prepare
from etcdmesos.executor.model import ExecutorRecord
from tests.adapters.sandbox.wal_files import FIRST_RECORDS, write_log
from tests.cluster import make
from tests.deployment.commands import INIT_FLAGS, init
from tests.released.stored_data import OLD_REPOSITORY
from tests.support.free_ports import free_port
from tests.support.power_cut import durable_writes

DATA = "data/etcd-1"


@pytest.mark.parametrize("remove", [FileStore.delete, FileStore.put_aside])
def test_saving_and_removing_the_schedulers_record_is_durable(tmp_path, remove):
    """`durable_writes` fails unless its block changes files and fsyncs every change."""
    with durable_writes(tmp_path):
        store = FileStore(tmp_path / "new", "etcd-c")
    with closing(store):
        for sequence in (1, 2):
            with durable_writes(tmp_path):
                store.save(make.record(sequence=sequence))
        with durable_writes(tmp_path):
            remove(store)


def test_writing_and_removing_history_files_is_durable(tmp_path):
    """The notes on whether an operator has ended a cluster are such files, too.

    `durable_writes` fails unless its block changes files and fsyncs every change.
    """
    history = FileHistory(tmp_path, "")
    with durable_writes(tmp_path):
        history.write("events", b"[]")
    with durable_writes(tmp_path):
        history.remove("events")


def test_the_programs_for_undoing_a_rollout_are_durable(tmp_path):
    """`durable_writes` fails unless its block changes files and fsyncs every change."""
    (tmp_path / "etcd").write_text("a program")
    with durable_writes(tmp_path):
        archive_programs(tmp_path / "artifacts/etcd-c", {"etcd": tmp_path / "etcd"})


def test_the_executors_record_is_durable_even_on_a_full_disk(tmp_path):
    """`durable_writes` fails unless its block changes files and fsyncs every change."""
    store = SandboxRecord(tmp_path)
    with durable_writes(tmp_path):
        store.save(ExecutorRecord(epoch=1))
    (file,) = tmp_path.iterdir()
    # The next save uses this temporary file, so its write fails with ENOSPC.
    Path(f"{file}.new").symlink_to("/dev/full")
    with durable_writes(tmp_path):
        store.save(ExecutorRecord(epoch=2))
    assert store.load().epoch == 2


def test_writing_and_moving_a_file_to_new_folders_of_a_sandbox_is_durable(tmp_path):
    """`durable_writes` fails unless its block changes files and fsyncs every change."""
    with durable_writes(tmp_path):
        write_atomically(tmp_path / "reseed/2/snapshot.db", [b"data"])
    with durable_writes(tmp_path):
        move(tmp_path / "reseed/2/snapshot.db", tmp_path / "aside/2/snapshot.db")


@pytest.mark.parametrize("on_volume", [False, True])
def test_a_new_data_directory_is_durable(tmp_path, on_volume):
    """etcd syncs only what is inside its data directory, so `prepare` must sync the rest.

    `durable_writes` fails unless its block changes files and fsyncs every change.
    """
    (tmp_path / "volume").mkdir()
    with durable_writes(tmp_path):
        if on_volume:
            attach_volume(tmp_path, tmp_path / "volume").close()
        prepare(Prepare(data_directory=DATA, host="127.0.0.1", ports=(), room_bytes=1), tmp_path)


@pytest.mark.parametrize("other_disk", [False, True])
def test_taking_over_the_data_of_an_earlier_task_is_durable(tmp_path, monkeypatch, other_disk):
    """A member's new task moves the data from the old sandbox, or copies it from another disk.

    `durable_writes` fails unless every change is fsynced, except in `scratch` paths.
    """
    old, new = tmp_path / "old", tmp_path / "new"
    content = write_log(old / DATA, FIRST_RECORDS).read_bytes()
    new.mkdir()
    rename = os.rename

    def rename_within_a_disk(source, target):
        if other_disk and source.is_relative_to(old) != target.is_relative_to(old):
            raise OSError(errno.EXDEV, os.strerror(errno.EXDEV))
        rename(source, target)

    monkeypatch.setattr(os, "rename", rename_within_a_disk)
    with durable_writes(tmp_path, scratch=["*.moved"]):
        take_over(OwnData(sandbox=str(old), member_id=""), new, new / DATA)
    assert [log.read_bytes() for log in new.rglob("*.wal")] == [content]


def test_a_backup_in_a_folder_is_durable(tmp_path):
    """`durable_writes` fails unless its block changes files and fsyncs every change."""
    target = DirectoryTarget(tmp_path / "backups/shop")
    with durable_writes(tmp_path):
        upload = target.prepare_upload("x.db", size=4, seconds=60.0)
        send(iter([b"data"]), 4, upload, Limits(total=60.0))
    with durable_writes(tmp_path):
        target.below("x.log").write("1.seg", b"changes")


@pytest.mark.parametrize("revision", [1, 5], ids=["as stored", "with the change log"])
def test_a_fetched_backup_is_durable(tmp_path, revision):
    """`durable_writes` fails unless every change is fsynced, except in `scratch` paths.

    OLD_REPOSITORY is a checked-in folder of backups.  No scheduler listens on the admin port.
    """
    flags = [
        f"-admin=127.0.0.1:{free_port()}",
        f"-backup-url=file://{OLD_REPOSITORY}",
        "-cluster-name=shop",
        f"-backup-private-key-file={OLD_REPOSITORY}/test-only.key",
    ]
    with durable_writes(tmp_path, scratch=["*.partial", ".rebuild-*/*"]):
        ctl.run(["backup", "fetch", f"-at={revision}", f"-to={tmp_path}/x.db", *flags], {})


def test_a_new_configuration_and_its_updated_units_are_durable(tmp_path):
    """The folder has the only key that decrypts the backups.

    `durable_writes` fails unless its block changes files and fsyncs every change.
    """
    folder = tmp_path / "etcd-mesos/shop"
    with durable_writes(tmp_path):
        init(folder, *INIT_FLAGS)
    # Edit a systemd unit, so that the `units` command has a file to rewrite.
    unit = min(folder.glob("*.service"))
    unit.write_text(f"{unit.read_text()}# edited\n")
    with durable_writes(tmp_path):
        ctl.run(["units", str(folder)], {})


def test_new_keys_and_certificates_are_durable(tmp_path, monkeypatch):
    """`durable_writes` fails unless its block changes files and fsyncs every change."""
    monkeypatch.chdir(tmp_path)
    for command in ("ca init", "client-cert shop"):
        with durable_writes(tmp_path):
            ctl.run(command.split(), {})
