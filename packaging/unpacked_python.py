"""Checks and installs the files of a bundled Python.

The script is one of those files, and the shell lines in own_python.py run it with that Python,
because a host may have no program for checksums or for fsync.

    unpacked_python.py           print the checksum of the files in this script's folder
    unpacked_python.py FOLDER    move them to FOLDER, where they are missing or damaged

It runs at every start, so it imports very little.
"""

import os
import sys
import zlib

NAMES = "files"
"""The file that lists the files, one per line."""


def main(target: str = "") -> None:
    """Install the unpacked Python into `target`, or without one, print its files' checksum."""
    here = os.path.dirname(__file__)
    with open(f"{here}/{NAMES}") as listing:
        names = listing.read().splitlines()
    if target:
        # Skip fsync in a Mesos sandbox, because no task reuses a sandbox after a crash.
        install(here, names, target, durably=not os.environ.get("MESOS_SANDBOX"))
    else:
        print(checksum(here, names))


def checksum(folder: str, names: list[str]) -> int:
    """Return the CRC-32 of the files' concatenated contents."""
    value = 0
    for name in names:
        with open(f"{folder}/{name}", "rb", buffering=0) as file:
            while block := file.read(64 * 1024):
                value = zlib.crc32(block, value)
    return value


def install(source: str, names: list[str], target: str, *, durably: bool) -> None:
    """Move the files that are missing or damaged in `target` there from `source`.

    Files are replaced one at a time, because other programs may be running from `target`, or
    installing there too.  With `durably`, files and folders are synced to disk.
    """
    folders = {target, os.path.dirname(target)}
    for name in names:
        folder = os.path.dirname(f"{target}/{name}")
        os.makedirs(folder, exist_ok=True)
        folders.add(folder)
        if durably:
            sync(f"{source}/{name}")
        intact = os.access(f"{target}/{name}", os.R_OK | os.X_OK) and (
            checksum(target, [name]) == checksum(source, [name])
        )
        if not intact:
            os.replace(f"{source}/{name}", f"{target}/{name}")
    if durably:
        for folder in folders:
            sync(folder)


def sync(path: str) -> None:
    try:
        descriptor = os.open(path, os.O_RDONLY)
        try:
            os.fsync(descriptor)
        finally:
            os.close(descriptor)
    except OSError:
        pass  # Some file systems cannot sync.  The next start checks the files anyway.


if __name__ == "__main__":
    try:
        main(*sys.argv[1:])
    except OSError as error:
        sys.exit(str(error))
