"""Tests that a target stores a file, without disturbing a scheduler that uses the target."""

import os
from pathlib import Path

from attrs import evolve

from etcdmesos.adapters.backups.target import SHORT_LIMITS, TargetFailed, temporary_name
from etcdmesos.adapters.backups.targets.directory import DirectoryTarget, nearest_existing
from etcdmesos.adapters.backups.targets.plain_http import HttpTarget
from etcdmesos.adapters.backups.targets.target_url import Access, opener
from etcdmesos.adapters.backups.targets.webhdfs import WebHdfsTarget


def try_writing(access: Access, cluster: str) -> None:
    """Write, read and delete a small file.  Raises TargetFailed.

    If the cluster's folder is missing, the file goes where the scheduler would create that folder.
    """
    # Without `reread`, the target uses the secrets that were already read.
    target = opener(evolve(access, reread=None), cluster)()
    if isinstance(target, DirectoryTarget):
        target = DirectoryTarget(nearest_existing(Path(access.url.path, cluster)))
    elif isinstance(target, WebHdfsTarget):
        target = target.nearest_existing()
    write, delete = target.write, target.delete
    if isinstance(target, HttpTarget):  # an update of its index could undo one by the scheduler
        write, delete = target.put_unlisted, target.remove_unlisted
    name = temporary_name("etcd-mesos-check")
    content = os.urandom(1024)
    write(name, content)
    try:
        with target.read(name, seconds=SHORT_LIMITS.total) as blocks:
            if b"".join(blocks) != content:
                raise TargetFailed("the target returned other data than was written")
    finally:
        delete(name)
