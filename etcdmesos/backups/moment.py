"""The moment that a cluster is restored to."""

from __future__ import annotations

from attrs import frozen

from etcdmesos.units import iso_ms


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


END = Moment()
