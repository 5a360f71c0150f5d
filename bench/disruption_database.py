"""Builds and caches the snapshot from which the production clusters of disruption.py start."""

import os
import tempfile
from collections.abc import Iterator
from pathlib import Path

import stand

from etcdmesos.adapters.etcd.client import etcd3
from etcdmesos.adapters.etcd_files.rewrite import rewrite
from etcdmesos.backups.changes import Change, Revision
from tests.end_to_end import commands

CACHE = stand.PROJECT / ".cache" / "bench"
VALUE_BYTES = 80
KEYS_PER_REVISION = 100


def key(number: int) -> bytes:
    return b"/registry/objects/default/%014d" % number


def cached_snapshot(etcd: Path, keys: int) -> Path:
    """Return a snapshot with so many keys.  Writing the file is much faster than filling etcd."""
    path = CACHE / f"{stand.etcd_version(etcd).split()[-1]}-{keys}-keys.db"
    if not path.exists():
        CACHE.mkdir(exist_ok=True)
        with tempfile.TemporaryDirectory(dir=CACHE) as name:
            filled = Path(name, "filled.db")
            rewrite(_empty_snapshot(etcd, Path(name)), filled, _revisions(keys))
            filled.rename(path)
    return path


def _empty_snapshot(etcd: Path, folder: Path) -> Path:
    path = folder / "empty.db"
    with stand.block_of_ports() as first_port:
        [member] = stand.start_bare_cluster(etcd, 1, folder, first_port)
        try:
            endpoints = f"--endpoints=127.0.0.1:{member.client_port}"
            commands.run(etcd.with_name("etcdctl"), endpoints, "snapshot", "save", path)
        finally:
            member.kill()
    return path


def _revisions(keys: int) -> Iterator[Revision]:
    for revision, first in enumerate(range(0, keys, KEYS_PER_REVISION), start=2):
        numbers = range(first, min(keys, first + KEYS_PER_REVISION))
        yield Revision(revision, 0.0, tuple(_put(number, revision) for number in numbers))


def _put(number: int, revision: int) -> Change:
    entry = etcd3.etcdrpc.KeyValue(
        key=key(number),
        value=os.urandom(VALUE_BYTES),
        create_revision=revision,
        mod_revision=revision,
        version=1,
    )
    return Change(False, entry.SerializeToString())
