"""Detects changes in what the executables bundle, so that `make` rebuilds them.

make's own rule, "newer than the target", is not enough.  dpkg installs files with the modification
time that they had when the package was built, and a deleted file has no time at all.
"""

import hashlib
import os
import sysconfig
from collections.abc import Iterable, Iterator
from pathlib import Path

import own_python

from steps import ROOT

NEVER_BUNDLED = {"__pycache__", "site-packages", "dist-packages"}
"""Subfolders to skip.  The last two are the system's packages, inside its standard library."""


def inputs() -> list[str]:
    """Return every file that an executable may be built from, including some unused ones."""
    packages = {Path(sysconfig.get_path(name)) for name in ("purelib", "platlib")}
    python = {own_python.STANDARD_LIBRARY, own_python.EXTENSIONS}
    project = {ROOT / "etcdmesos", ROOT / "compat" / "http-parser" / "http_parser"}
    files = {file for folder in (*packages, *python, *project) for file in files_below(folder)}
    compiled = [Path(file) for file in files if file.endswith(".so")]
    builders = (ROOT / "packaging").glob("*.py")
    return sorted(files.union(map(str, [*builders, *own_python.system_files(compiled)])))


def files_below(top: Path) -> Iterator[str]:
    # Some folders in etcdmesos/ are symbolic links.
    for folder, subfolders, names in os.walk(top, followlinks=True):
        subfolders[:] = set(subfolders) - NEVER_BUNDLED
        yield from (f"{folder}/{name}" for name in names)


def fingerprint(files: Iterable[str | Path]) -> str:
    """Return a hash that changes when one of the files is added, deleted, replaced or written to.

    It reads no content.  The kernel sets a file's ctime on every change, and dpkg cannot reset it.
    """
    digest = hashlib.sha256()
    for file in files:
        try:
            status = os.stat(file)
        except OSError:
            continue
        digest.update(repr((file, status.st_size, status.st_mtime_ns, status.st_ctime_ns)).encode())
    return digest.hexdigest()
