"""The marker file that says that an operator has removed a framework, or has given it up.

It is named after the framework's last backup, so a listing is enough to read it.  A framework that
was given up may still be running.  Its next backup cancels the marker, and nothing is deleted.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from functools import reduce

from etcdmesos.backups.manifest import MANIFEST, is_newer, origin_in, stem

SUFFIX = ".uninstalled"
CONTENT = b"The framework that took this backup was uninstalled or given up afterwards.\n"


def marker(files: Iterable[str], origin: str) -> str:
    """The name of the file that marks `origin`; "" if it has no backup among `files`."""
    last = _last(files, MANIFEST, origin)
    return last and last + SUFFIX


def marked(files: Collection[str]) -> frozenset[str]:
    """The origins that have a marker among `files`, and no later backup."""
    origins = {origin_in(stem(file, SUFFIX)) for file in files} - {""}
    return frozenset(
        origin
        for origin in origins
        if not is_newer(_last(files, MANIFEST, origin), _last(files, SUFFIX, origin))
    )


def _last(files: Iterable[str], suffix: str, origin: str) -> str:
    names = filter(None, (stem(file, suffix) for file in files if f"-{origin}-" in file))
    return reduce(lambda last, name: name if is_newer(name, last) else last, names, "")
