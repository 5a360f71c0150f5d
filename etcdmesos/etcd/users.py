"""etcd's users and roles, as far as they can be seen from outside."""

# Annotations are evaluated here, or cattrs could not read a named tuple from a manifest.
from typing import NamedTuple


class Users(NamedTuple):
    """Tells one state of etcd's users and roles from another."""

    revision: int
    """etcd's auth revision; at least 1."""
    enabled: bool
