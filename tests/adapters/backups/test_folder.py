"""file:// targets on shared folders, also with members and scheduler as different users."""

import errno
import os
import pwd
import stat
import threading

import pytest

from etcdmesos.adapters.backups.target import Target, TargetFailed
from etcdmesos.adapters.backups.targets import directory
from etcdmesos.adapters.backups.upload import UploadFailed, send
from etcdmesos.adapters.http.client import Limits
from tests.cli.scheduler_setups import setup_of

LIMITS = Limits(total=60.0)


def open_target(url: str, cluster: str, user: str) -> Target:
    """Return the target of a scheduler whose members run as `user`."""
    flags = ("-master=m:5050", f"-backup-url={url}", f"-mesos-user={user}")
    return setup_of([*flags, f"-cluster-name={cluster}"]).backups.open_target()


@pytest.mark.skipif(os.geteuid() != 0, reason="only root may act as another user")
def test_members_can_write_to_a_folder_created_by_a_root_scheduler(tmp_path) -> None:
    """A root scheduler creates the folders of two clusters, whose members run as nobody and root.

    The user nobody can upload only to its own folder, and the error for the other names that user.
    """
    for folder in (tmp_path, *tmp_path.parents[:-2]):
        folder.chmod(0o755)
    old_umask = os.umask(0o077)
    try:
        permitted, forbidden = (
            open_target(f"file://{tmp_path}/new", name, user).prepare_upload(
                "x.db", size=1, seconds=1.0
            )
            for name, user in (("theirs", "nobody"), ("ours", "root"))
        )
    finally:
        os.umask(old_umask)
    os.seteuid(pwd.getpwnam("nobody").pw_uid)
    try:
        send(iter([b"x"]), 1, permitted, LIMITS)
        with pytest.raises(UploadFailed, match=r"/new/ours: permission denied for user nobody on "):
            send(iter([b"x"]), 1, forbidden, LIMITS)
    finally:
        os.seteuid(0)
    written = tmp_path / "new" / "theirs" / "x.db"
    assert (written.read_bytes(), written.parent.stat().st_mode & 0o777) == (b"x", 0o700)


def test_an_agent_without_the_shared_folder_does_not_create_it(tmp_path) -> None:
    """Snapshots would stay on the agent's own disk, and never be listed or deleted."""
    upload = open_target(f"file://{tmp_path}/mounted", "demo", "").prepare_upload(
        "x.db", size=1, seconds=1.0
    )
    # The scheduler has created the folder.  Renaming it imitates an agent without the mount.
    (tmp_path / "mounted").rename(tmp_path / "elsewhere")
    with pytest.raises(UploadFailed, match="do this agent and the scheduler share this folder"):
        send(iter([b"x"]), 1, upload, LIMITS)
    assert not (tmp_path / "mounted").exists()


def test_an_smb_folder_works_without_directory_fsync(tmp_path, monkeypatch) -> None:
    """Linux refuses fsync of a folder that is mounted by SMB."""
    sync = os.fsync

    def smb_fsync(descriptor: int) -> None:
        if stat.S_ISDIR(os.fstat(descriptor).st_mode):
            raise OSError(errno.EINVAL, os.strerror(errno.EINVAL))
        sync(descriptor)

    monkeypatch.setattr(os, "fsync", smb_fsync)
    shared = open_target(f"file://{tmp_path}", "demo", "")
    shared.write("x.json", b"{}")
    assert shared.files() == ("x.json",)


def test_listing_a_hung_nfs_folder_times_out_and_blocks_only_one_thread(
    tmp_path, monkeypatch
) -> None:
    """NFS blocks callers until its server is back, so missing backups would go unreported."""
    server_is_back, scanned, scan = threading.Event(), [], os.scandir

    def nfs_scandir(folder):
        scanned.append(folder)
        assert server_is_back.wait(60)
        return scan(folder)

    monkeypatch.setattr(os, "scandir", nfs_scandir)
    monkeypatch.setattr(directory, "LISTING_SECONDS", 0.1)
    shared = open_target(f"file://{tmp_path}", tmp_path.name, "")
    shared.write("x.json", b"{}")
    for _ in range(3):
        with pytest.raises(TargetFailed, match="check its file server"):
            shared.files()
    assert len(scanned) == 1
    monkeypatch.setattr(directory, "LISTING_SECONDS", 60.0)
    server_is_back.set()
    assert shared.files() == ("x.json",)
