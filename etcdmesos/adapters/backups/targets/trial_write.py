"""Tests every operation of a target, without disturbing a scheduler that uses the target."""

import contextlib
import os
from collections.abc import Callable, Iterator
from pathlib import Path

from attrs import evolve

from etcdmesos.adapters.backups.target import SHORT_LIMITS, Target, TargetFailed, temporary_name
from etcdmesos.adapters.backups.targets.directory import DirectoryTarget, nearest_existing
from etcdmesos.adapters.backups.targets.plain_http import HttpTarget
from etcdmesos.adapters.backups.targets.target_url import Access, opener
from etcdmesos.adapters.backups.targets.webhdfs import WebHdfsTarget


def try_writing(access: Access, cluster: str) -> None:
    """Write, read and delete a small file, and another in a subfolder.  Raises TargetFailed.

    If the cluster's folder is missing, they go where the scheduler would create that folder.
    """
    # Without `reread`, the target uses the secrets that were already read.
    target = opener(evolve(access, reread=None), cluster)()
    if isinstance(target, DirectoryTarget):
        target = DirectoryTarget(nearest_existing(Path(access.url.path, cluster)))
    elif isinstance(target, WebHdfsTarget):
        target = target.nearest_existing()
    name = temporary_name("etcd-mesos-check")
    if isinstance(target, HttpTarget):
        # It has no real subfolders, and an update of its index could undo one by the scheduler.
        with _stored(target, name, target.put_unlisted, target.remove_unlisted):
            return
    folder = name.lstrip(".")
    log = target.below(folder)
    with (
        _stored(target, name, target.write, target.delete),
        _stored(log, "test.seg", log.write, lambda _: target.delete_folder(folder)),
    ):
        if "test.seg" not in log.files():
            raise TargetFailed(f"the target does not list {folder}/test.seg, which it has stored")


@contextlib.contextmanager
def _stored(
    target: Target, name: str, write: Callable[[str, bytes], None], delete: Callable[[str], None]
) -> Iterator[None]:
    """Write a file and read it back, and delete it after the `with`."""
    content = os.urandom(1024)
    write(name, content)
    try:
        with target.read(name, seconds=SHORT_LIMITS.total) as blocks:
            if b"".join(blocks) != content:
                raise TargetFailed("the target returned other data than was written")
        yield
    finally:
        delete(name)
