"""The moment that a cluster is restored to."""

from attrs import frozen

from etcdmesos.units import as_unix_time, iso, iso_ms


@frozen(kw_only=True)
class Moment:
    """A time or a revision.  With neither, it means the end of the change log.

    With both, the revision selects the keys, and the time selects the users.
    """

    time: float = 0.0
    """Unix time."""
    revision: int = 0

    def __str__(self) -> str:
        if self.revision:
            return f"revision {self.revision}"
        return iso_ms(self.time) if self.time else "the end of the change log"

    @property
    def unix_time_hint(self) -> str:
        """Return a hint to append to an error if the revision looks like a Unix time, or ""."""
        seconds = as_unix_time(self.revision)
        return f"; for the Unix time {iso(seconds)}, write @{seconds}" if seconds else ""


END = Moment()
