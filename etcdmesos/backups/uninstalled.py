"""The marker file that says that an operator has uninstalled or abandoned a framework.

It is named after the framework's last backup, so a listing is enough to read it.  An abandoned
framework may still be running.  Its next backup then cancels the marker, and no file is deleted.
"""

from collections.abc import Collection, Iterable

from etcdmesos.backups.manifest import MANIFEST_SUFFIX, backup_name_of_file, is_newer, origin_in

SUFFIX = ".uninstalled"
CONTENT = b"The framework that took this backup was uninstalled or given up afterwards.\n"


def marker_file_name(files: Iterable[str], origin: str) -> str:
    """Return the name of the file that marks a framework as uninstalled.

    `origin` is the hash of the framework's ID.  Return "" if it has no backup among `files`.
    """
    last_backup = _newest_name(files, MANIFEST_SUFFIX, origin)
    return last_backup + SUFFIX if last_backup else ""


def uninstalled_origins(files: Collection[str]) -> frozenset[str]:
    """Return the hashes of the framework IDs that `files` mark as uninstalled.

    A marker does not count if its framework has taken a backup since, because it is still running.
    """
    origins = {origin_in(backup_name_of_file(file, SUFFIX)) for file in files} - {""}
    uninstalled = []
    for origin in origins:
        newest_backup = _newest_name(files, MANIFEST_SUFFIX, origin)
        newest_marker = _newest_name(files, SUFFIX, origin)
        if not is_newer(newest_backup, than=newest_marker):
            uninstalled.append(origin)
    return frozenset(uninstalled)


def _newest_name(files: Iterable[str], suffix: str, origin: str) -> str:
    """Return the newest backup with a `suffix` file of the framework ID hash `origin`, or ""."""
    newest = ""
    for file in files:
        if f"-{origin}-" not in file:
            continue
        name = backup_name_of_file(file, suffix)
        if name and is_newer(name, newest):
            newest = name
    return newest
