"""The entries of a sandbox through which an executor finds the data of an earlier task."""

from collections.abc import Collection

DATA = "data"
"""The folder with the member's data directory."""
ASIDE = "aside"
"""The folder with the data that a reseed has replaced."""
MOVED_FILE = "MOVED"
"""The file with the path of the sandbox to which the data was moved.

A scheduler may know only the older sandbox.
"""


def lacks_data(entries: Collection[str]) -> bool:
    """Return whether a sandbox with these file names has neither etcd data nor a pointer to it.

    An empty list proves nothing, because an agent also sends it for a folder that it cannot read.
    """
    return bool(entries) and {DATA, ASIDE, MOVED_FILE}.isdisjoint(entries)
