"""Keeps the programs of earlier starts in -artifact-dir, for `rollout undo`.

    DIR/<framework name>/<hash>/     the set of programs that one start served, named by its hash
        etcd, etcdutl, …

A set is complete once it has its name, and is never written to again.
"""

import hashlib
import os
import shutil
import tempfile
from collections.abc import Mapping
from pathlib import Path

from etcdmesos.errors import Unavailable
from etcdmesos.statemachine.file_sync import make_folder, sync_if_possible, sync_tree

SETS_TO_KEEP = 3
"""The number of recent sets to keep, including the current one.  Each has about 45 MB.

The same number of distinct etcd binaries is kept too, because members may keep running an old etcd
through any number of scheduler upgrades.
"""


def archive_programs(folder: Path, files: Mapping[str, Path]) -> list[Path]:
    """Archive the programs `files` in a subfolder of `folder`, so that a rollout can be undone.

    Deletes the oldest such sets of programs, and returns the other earlier ones, newest first.
    Raises Unavailable when `folder` cannot be written to.
    """
    try:
        make_folder(folder)
        current = folder / _folder_name(files)
        if not current.is_dir():
            _copy(files, current)
        os.utime(current)
        sets = _sets_newest_first(folder, current)
        kept = _sets_to_keep(sets)
        for old in set(sets) - set(kept):
            shutil.rmtree(old)
    except OSError as error:
        raise Unavailable(f"{error.filename or folder}: {error.strerror or error}") from error
    return kept[1:]  # the first is `current`


def _sets_newest_first(folder: Path, current: Path) -> list[Path]:
    """List the subfolders with archived programs: `current`, and then the others, newest first."""
    sets = (
        entry for entry in folder.iterdir() if entry.is_dir() and not entry.name.startswith(".")
    )
    return sorted(sets, key=lambda entry: (entry == current, entry.stat().st_mtime), reverse=True)


def _sets_to_keep(sets: list[Path]) -> list[Path]:
    """Return which `sets`, folders of archived programs sorted newest first, are to be kept.

    Those are the newest few, plus the newest one for each of the last few etcd binaries.
    """
    if len(sets) <= SETS_TO_KEEP:
        return sets  # avoids hashing each etcd at every start
    newest_by_etcd = dict[str, Path]()
    for entry in sets:
        newest_by_etcd.setdefault(_etcd_hash(entry), entry)
    wanted = {*sets[:SETS_TO_KEEP], *[*newest_by_etcd.values()][:SETS_TO_KEEP]}
    return [entry for entry in sets if entry in wanted]


def _folder_name(files: Mapping[str, Path]) -> str:
    """Return the folder name for a set of programs: a hash of their names and contents."""
    digest = hashlib.sha256()
    for name, path in sorted(files.items()):
        digest.update(f"{name} {_sha256(path)}\n".encode())
    return digest.hexdigest()[:16]


def _etcd_hash(folder: Path) -> str:
    """Return the SHA-256 of the etcd binary in `folder`, or "" if it was deleted."""
    etcd = folder / "etcd"
    return _sha256(etcd) if etcd.is_file() else ""


def _sha256(path: Path) -> str:
    with open(path, "rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def _copy(files: Mapping[str, Path], destination: Path) -> None:
    """Copy `files` into a new folder, which appears atomically and durably."""
    with tempfile.TemporaryDirectory(dir=destination.parent, prefix=".new-") as temporary:
        staged = Path(temporary) / "set"
        staged.mkdir(mode=0o755)
        for name, path in files.items():
            shutil.copy(path, staged / name)  # also copies the executable bit
        sync_tree(staged)
        try:
            staged.rename(destination)
        except OSError:
            if not destination.is_dir():  # otherwise another scheduler has just done the same
                raise
    sync_if_possible(destination.parent)
