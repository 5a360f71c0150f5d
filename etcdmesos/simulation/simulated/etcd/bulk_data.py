"""The size of a large database, and the time that work on it takes."""

from attrs import frozen

HASHED_KEYS_PER_SECOND = 1e6
"""The speed of HashKV, seen on 3.5.30.  The size of the values hardly matters."""
LINK_BYTES_PER_SECOND = 100e6


@frozen(kw_only=True)
class BulkData:
    """Data that every database has in addition to the simulated writes.  It has no content."""

    keys: int = 0
    size: int = 0
    """The size in bytes."""
    link_rate: float = LINK_BYTES_PER_SECOND
    """The bytes per second at which a snapshot travels between two machines."""

    @property
    def hash_seconds(self) -> float:
        """Return how long HashKV blocks a member."""
        return self.keys / HASHED_KEYS_PER_SECOND

    @property
    def transfer_seconds(self) -> float:
        """Return how long it takes to send this data to another machine."""
        return self.size / self.link_rate
