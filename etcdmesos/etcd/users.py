"""Describes the state of etcd's users and roles, as far as a client can see it."""

# Annotations are evaluated here, or cattrs could not read a named tuple from a manifest.
from typing import NamedTuple


class Users(NamedTuple):
    """Identifies a state of etcd's users and roles, so that a change can be detected."""

    revision: int
    """etcd's auth revision, which is at least 1; 0 if it is unknown."""
    enabled: bool | None
    """Whether authentication is enabled; None if that is unknown."""

    @property
    def is_known(self) -> bool:
        """Return whether both the auth revision and the state of authentication are known."""
        return self.revision > 0 and self.enabled is not None

    def differs_from(self, other: Users) -> bool:
        """Return whether the two states differ in a field that is known for both.

        An unknown revision is 0, and an unknown `enabled` is None.
        """
        known_revisions = {self.revision, other.revision} - {0}
        known_enabled = {self.enabled, other.enabled} - {None}
        return len(known_revisions) > 1 or len(known_enabled) > 1
