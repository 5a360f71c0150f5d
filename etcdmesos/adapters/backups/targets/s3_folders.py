"""Lists many folders of a bucket, at a cost that depends on the files that exist.

In a versioned bucket, MinIO keeps listing a folder that has only delete markers.  After a year,
there may be 17,500 such folders.  None can be skipped by its name, because the folder of a lost
backup still has a part of the change log.

Folder names start with a date, so neighbours share a prefix, and one request for that prefix lists
the files in all of them.  If the files do not fit on one page, the group is split by the next
character.  This relies neither on the order of a listing nor on `start-after`.
"""

from collections import defaultdict
from collections.abc import Callable, Sequence

from etcdmesos.adapters.backups.target import read_each
from etcdmesos.backups.keys import common_prefix


def list_in_groups(
    folders: Sequence[str],
    all_paths: Callable[[str], Sequence[str]],
    paths_if_few: Callable[[str], Sequence[str] | None],
) -> list[tuple[str, ...]]:
    """Return the files in each of `folders`, with one listing for folders that share a prefix.

    Both functions return every FOLDER/FILE that starts with a prefix.  `paths_if_few` returns None
    if that takes more than one page.  The group is then split by the next character of its names.
    """

    def list_prefix(prefix: str) -> Sequence[str] | None:
        is_one_folder = prefix.endswith("/")
        return all_paths(prefix) if is_one_folder else paths_if_few(prefix)

    files = defaultdict[str, list[str]](list)
    groups = _split([f"{folder}/" for folder in folders], position=0)
    while groups:
        prefixes = [common_prefix(group) for group in groups]
        listings = read_each(prefixes, list_prefix)
        smaller_groups = []
        for group, prefix, paths in zip(groups, prefixes, listings, strict=True):
            if paths is None:
                smaller_groups += _split(group, position=len(prefix))
                continue
            for path in paths:
                folder, _, file = path.partition("/")
                files[folder].append(file)
        groups = smaller_groups
    return [tuple(files[folder]) for folder in folders]


def _split(names: Sequence[str], position: int) -> list[list[str]]:
    """Group `names` by their character at `position`."""
    groups = defaultdict[str, list[str]](list)
    for name in names:
        groups[name[position]].append(name)
    return list(groups.values())
