"""Checks that written files would survive a power cut, by watching this process's calls to `os`."""

import os
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest


@contextmanager
def durable_writes(*roots, scratch=()):
    """Assert that the block changes something below `roots`, and that a power cut would keep it.

    Whatever the block renames must be synced by then, and all files and folders by its end.  Paths
    that match a pattern in `scratch` are exempt, until they get another name.
    """
    with ExitStack() as stack:
        disk = _Disk(stack, scratch)
        before = disk.contents(*roots)
        for path in before:
            disk.note_sync(path)
        renamed_too_early = []

        def on_sync(descriptor):
            path = Path(f"/proc/self/fd/{descriptor}").readlink()
            if any(map(path.is_relative_to, roots)):
                disk.note_sync(path)

        def on_rename(source, target):
            if any(map(Path(source).resolve().is_relative_to, roots)):
                renamed_too_early.extend(disk.unsynced(Path(source)))
                if (
                    disk.matters(Path(target))
                    and Path(source).is_file()
                    and not disk.is_synced(Path(source))
                ):
                    renamed_too_early.append(str(target))

        patch = stack.enter_context(pytest.MonkeyPatch.context())
        for name, observer in (("fsync", on_sync), ("rename", on_rename), ("replace", on_rename)):
            patch.setattr(os, name, _observed(getattr(os, name), observer))
        yield
        assert disk.contents(*roots) != before, "nothing was written"
        assert not renamed_too_early, f"renamed before it was synced: {renamed_too_early}"
        assert not (lost := disk.unsynced(*roots)), f"changed after its last sync: {lost}"


def _observed(function, observer):
    def call(first, *others, **options):
        observer(first, *others)
        return function(first, *others, **options)

    return call


class _Disk:
    """The content that each file and folder had when it was last synced."""

    def __init__(self, stack, scratch):
        self._stack = stack
        self._scratch = scratch
        self._synced = {}

    def note_sync(self, path):
        # While the file is open, no other file can get its inode number.
        self._stack.callback(os.close, os.open(path, os.O_RDONLY))
        self._synced[_inode(path)] = self._content(path)

    def unsynced(self, *roots):
        return [str(path) for path in self.contents(*roots) if not self.is_synced(path)]

    def is_synced(self, path):
        return self._content(path) == self._synced.get(_inode(path))

    def contents(self, *roots):
        by_path = {}
        for path in filter(self.matters, roots):
            by_path[path] = self._content(path)
            if path.is_dir():
                by_path |= self.contents(*path.iterdir())
        return by_path

    def _content(self, path):
        """Return a folder's entries or a hash of a file, or None if it is empty.

        Only a file's first MiB is read, because etcd preallocates 64 MB for each log file.
        """
        if path.is_dir():
            entries = filter(self.matters, path.iterdir())
            return {entry.name: _inode(entry) for entry in entries} or None
        with path.open("rb") as file:
            start = file.read(1 << 20)
        return (hash(start), path.stat().st_size) if start else None

    def matters(self, path):
        return not path.is_symlink() and not any(map(path.match, self._scratch))


def _inode(path):
    status = path.stat()
    return status.st_dev, status.st_ino
