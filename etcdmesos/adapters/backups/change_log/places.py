"""Finds the files of the change log, wherever a copy or an earlier version has put them.

    CLUSTER/NAME.log/FILE        a directory, HDFS and S3
    CLUSTER/NAME.log.FILE        HTTP
    CLUSTER.logs/NAME.log/FILE   S3, as earlier versions wrote it

A copy keeps the paths of the target that it was made from.  So every target is searched in all
three places, but written only in its own.
"""

import contextlib
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Sequence
from functools import cached_property

from etcdmesos.adapters.backups.target import NotThere, Target, Withheld, delete_each, read_each
from etcdmesos.backups.manifest import LOG_SUFFIX, backup_name_of_file, is_backup_name


class LogPlaces:
    """The log folders, by the names of their backups.  Every call may raise TargetFailed."""

    def __init__(self, target: Target, list_files: Callable[[], Collection[str]]) -> None:
        """`list_files` returns the files in the cluster's folder, which is `target`."""
        self._target = target
        self._list_files = list_files

    def backups(self) -> set[str]:
        """Return the names of the backups that have a log folder, including deleted backups."""
        return _backups_in(self._target).union(self._flat_files, *self._backups_elsewhere)

    def files(self, backups: Sequence[str]) -> list[set[str]]:
        """List the log folder of each of these backups."""
        own = _files_by_backup(self._target, backups)
        files = {name: {*own[name], *self._flat_files.get(name, ())} for name in backups}
        for place, found in self._places_with(backups):
            for name, listing in _files_by_backup(place, found).items():
                files[name].update(listing)
        return [files[name] for name in backups]

    @contextlib.contextmanager
    def read(self, backup: str, file: str, seconds: float) -> Iterator[Iterator[bytes]]:
        """Open a file of a backup's log, as `Target.read` does."""
        folder = backup + LOG_SUFFIX
        copies = [(place.below(folder), file) for place, _ in self._places_with([backup])]
        if file in self._flat_files.get(backup, ()):
            copies.append((self._target, f"{folder}.{file}"))
        with contextlib.ExitStack() as opened:
            for place, name in copies:
                with contextlib.suppress(NotThere):
                    blocks = opened.enter_context(place.read(name, seconds=seconds))
                    break
            else:
                own = self._target.below(folder)
                blocks = opened.enter_context(own.read(file, seconds=seconds))
            yield blocks

    def delete(self, backup: str) -> None:
        """Delete a backup's log in every place."""
        folder = backup + LOG_SUFFIX
        self._target.delete_folder(folder)
        for place, _ in self._places_with([backup]):
            place.delete_folder(folder)
        flat_files = [f"{folder}.{file}" for file in self._flat_files.get(backup, ())]
        delete_each(flat_files, self._target.delete)

    # No scheduler adds files to the other places, so they are searched once.

    @cached_property
    def _flat_files(self) -> dict[str, set[str]]:
        """Return the files that are named as at an HTTP target, by backup."""
        files = defaultdict[str, set[str]](set)
        for name in self._list_files():
            backup, separator, file = name.partition(f"{LOG_SUFFIX}.")
            if separator and is_backup_name(backup):
                files[backup].add(file)
        return files

    @cached_property
    def _backups_elsewhere(self) -> list[set[str]]:
        """Return the backups with a log folder in each of `_other_places`."""
        found = []
        for place in self._other_places():
            try:
                found.append(_backups_in(place))
            except Withheld:  # a policy may cover only the cluster's folder
                found.append(set())
        return found

    def _other_places(self) -> Sequence[Target]:
        # This method is not a part of the protocol that custom targets implement.
        return getattr(self._target, "other_log_places", tuple)()

    def _places_with(self, backups: Sequence[str]) -> Iterator[tuple[Target, list[str]]]:
        """Yield each other place that has the log of any of `backups`, with their names."""
        for place, names in zip(self._other_places(), self._backups_elsewhere, strict=True):
            if found := [name for name in backups if name in names]:
                yield place, found


def _backups_in(place: Target) -> set[str]:
    return {backup_name_of_file(folder, LOG_SUFFIX) for folder in place.folders()} - {""}


def _files_by_backup(place: Target, backups: Sequence[str]) -> dict[str, Sequence[str]]:
    folders = [backup + LOG_SUFFIX for backup in backups]
    if list_together := getattr(place, "files_in_folders", None):  # only S3 has this method
        listings = list_together(folders)
    else:
        listings = read_each(folders, lambda folder: place.below(folder).files())
    return dict(zip(backups, listings, strict=True))
