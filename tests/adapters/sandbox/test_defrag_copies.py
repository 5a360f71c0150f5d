"""The copy of a failed defragmentation is deleted, and a copy that etcd needs is not."""

import fcntl
from contextlib import ExitStack, closing

import pytest

from etcdmesos.adapters.etcd.gateway import Gateway, GatewayError
from etcdmesos.adapters.sandbox.defrag_copies import delete_failed_copies
from etcdmesos.adapters.sandbox.etcd_process import EtcdProcess
from etcdmesos.adapters.sandbox.files import free_bytes
from tests.adapters.mesos.executor_events import Posted
from tests.adapters.sandbox.etcd_helpers import is_serving, start_command_on_free_ports
from tests.support.real_etcd import REQUEST_TIMEOUT, VERSIONS, binary
from tests.support.small_disk import fill, small_disk
from tests.support.waiting import until


@pytest.mark.real
@pytest.mark.parametrize("version", VERSIONS)
def test_a_defragmentation_that_fills_the_disk_leaves_it_as_it_was(version, tmp_path):
    """The database has 4 MB, and only 2 MiB are free, so etcd's temporary copy fills the disk.

    That copy must be deleted afterwards.
    """
    start = start_command_on_free_ports()
    gateway = Gateway(start.arguments[-1].partition("=")[2], REQUEST_TIMEOUT)
    with (
        small_disk(tmp_path / "disk", mebibytes=160) as disk,
        closing(EtcdProcess(Posted(), sandbox=disk, binary=str(binary(version)))) as process,
    ):
        process.submit(start)
        until(lambda: is_serving(gateway), "etcd serves")
        for _ in range(4):
            gateway.call("/v3/kv/put", {"key": "aw==", "value": "eHh4" * 350_000})
        gateway.defragment()
        (disk / "spare").write_bytes(bytes(2 << 20))
        fill(disk / "other")
        (disk / "spare").unlink()
        with pytest.raises(GatewayError):
            gateway.defragment()
        until(lambda: free_bytes(disk) > 1 << 20, "the space is free again")


@pytest.mark.parametrize(
    ("content", "locked"),
    [(b"", ["db"]), (b"pages", ["db", "db.tmp.1"]), (b"pages", [])],
    ids=["just created", "being written", "about to be renamed"],
)
def test_the_copy_of_a_defragmentation_in_progress_is_kept(tmp_path, content, locked):
    """db.tmp.1 is etcd's copy, and `locked` has the files that etcd locks at each stage.

    A failed copy looks different: it has content and is unlocked, while db is locked.
    """
    folder = tmp_path / "member/snap"
    folder.mkdir(parents=True)
    (folder / "db").touch()
    (folder / "db.tmp.1").write_bytes(content)
    with ExitStack() as files:
        for name in locked:
            fcntl.flock(files.enter_context(open(folder / name)), fcntl.LOCK_EX)
        delete_failed_copies(tmp_path, etcd_runs=True)
    assert (folder / "db.tmp.1").exists()
