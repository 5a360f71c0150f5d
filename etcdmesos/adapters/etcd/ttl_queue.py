"""The leases whose TTLs the change log still needs.  The queue outlasts watches and leaders.

A TTL is requested after every put, because a client may grant a lease's ID again with another TTL.
One answer serves all puts that arrived before the request.
"""

import itertools
import threading
from collections import OrderedDict
from collections.abc import Callable, Mapping, Sequence

from etcdmesos.backups.changes import Revision, Ttl

MAX_WAITING_PUTS = 200_000
"""While this many puts wait, the TTLs of further puts stay unknown."""
LEASES_PER_BATCH = 100


class TtlQueue:
    """A thread-safe queue of leases whose TTLs are unknown."""

    def __init__(self, on_ttls: Callable[[Sequence[Ttl]], None]) -> None:
        """`on_ttls` receives the fetched TTLs, before their leases leave the queue."""
        self._on_ttls = on_ttls
        self._changed = threading.Condition()
        self._waiting = OrderedDict[int, list[int]]()
        """The revisions that use each lease, oldest first, by lease ID."""
        self._waiting_puts = 0

    def add(self, revision: Revision) -> None:
        """Queue the leases of `revision` that have no TTL yet."""
        with self._changed:
            for lease, ttl in revision.leases:
                if not ttl and self._waiting_puts < MAX_WAITING_PUTS:
                    self._waiting.setdefault(lease, []).append(revision.number)
                    self._waiting_puts += 1
            self._changed.notify_all()

    def oldest_revision(self) -> int:
        """Return the oldest revision that waits for a TTL, or 0 if there is none."""
        with self._changed:
            return min((revisions[0] for revisions in self._waiting.values()), default=0)

    def fetch_batch(
        self, request: Callable[[Sequence[int]], Mapping[int, int]], seconds: float
    ) -> int:
        """Wait up to `seconds` for leases, request one batch, and return how many TTLs arrived.

        `request` returns 0 for a lease that is gone.  A lease that it omits stays in the queue.
        """
        with self._changed:
            if not self._changed.wait_for(lambda: self._waiting, seconds):
                return 0
            # `_waiting` maps each lease with an unknown TTL to the revisions that use it.
            batch = itertools.islice(self._waiting.items(), LEASES_PER_BATCH)
            requested = {lease: tuple(revisions) for lease, revisions in batch}
            for lease in requested:
                self._waiting.move_to_end(lease)  # if it fails, the others get their turn first
        ttls = request(list(requested))
        self._on_ttls(
            [
                Ttl(number, lease, ttl)
                for lease, ttl in ttls.items()
                if ttl
                for number in requested[lease]
            ]
        )
        with self._changed:
            for lease in ttls:
                revisions = self._waiting.pop(lease, [])
                # Puts that arrived during the request need another request.
                if newer := [number for number in revisions if number > requested[lease][-1]]:
                    self._waiting[lease] = newer
                self._waiting_puts -= len(revisions) - len(newer)
        return len(ttls)
