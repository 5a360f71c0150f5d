"""etcd's users and roles, as far as they can be seen from outside."""

# Annotations are evaluated here, or cattrs could not read a named tuple from a manifest.
from typing import NamedTuple


class Users(NamedTuple):
    """Tells one state of etcd's users and roles from another."""

    revision: int
    """etcd's auth revision, which is at least 1; 0 if it is unknown."""
    enabled: bool | None
    """None if it is unknown."""

    @property
    def known(self) -> bool:
        return self.revision > 0 and self.enabled is not None

    def differs_from(self, other: "Users") -> bool:
        """Whether they differ in something that is known of both."""
        revisions, enabled = {self.revision, other.revision}, {self.enabled, other.enabled}
        return len(revisions - {0}) > 1 or len(enabled - {None}) > 1
