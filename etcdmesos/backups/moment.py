"""The moment that a cluster is restored to."""

from __future__ import annotations

from attrs import frozen

from etcdmesos.units import as_unix_time, iso, iso_ms


@frozen(kw_only=True)
class Moment:
    """A time or a revision; neither is the end of the change log.  With both, the revision decides
    on the keys, and the time on the users."""

    time: float = 0.0
    """Unix time."""
    revision: int = 0

    def __str__(self) -> str:
        if self.revision:
            return f"revision {self.revision}"
        return iso_ms(self.time) if self.time else "the end of the change log"

    @property
    def unix_time_hint(self) -> str:
        """The end of a message about an unknown revision, if its number looks like a Unix time."""
        seconds = as_unix_time(self.revision)
        return f"; for the Unix time {iso(seconds)}, write @{seconds}" if seconds else ""


END = Moment()
