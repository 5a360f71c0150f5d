"""The leases whose TTLs the change log still needs.  The queue outlasts watches and leaders.

A TTL is requested after every put, because a client may grant a lease's ID again with another TTL.
One answer serves all puts that arrived before the request.
"""

from __future__ import annotations

import itertools
import threading
from collections import OrderedDict
from collections.abc import Callable, Mapping, Sequence

from etcdmesos.backups.changes import Revision, Ttl

MOST_WAITING = 200_000
"""While so many puts wait, the TTLs for further ones stay unknown."""
BATCH = 100


class TtlQueue:
    """May be used from any thread."""

    def __init__(self, take: Callable[[Sequence[Ttl]], None]) -> None:
        """`take` gets the answers, before their leases leave the queue."""
        self._take = take
        self._changed = threading.Condition()
        self._waiting = OrderedDict[int, list[int]]()
        """By lease: the revisions that use it, oldest first."""
        self._count = 0

    def add(self, revision: Revision) -> None:
        with self._changed:
            for lease, ttl in revision.leases:
                if not ttl and self._count < MOST_WAITING:
                    self._waiting.setdefault(lease, []).append(revision.number)
                    self._count += 1
            self._changed.notify_all()

    def oldest(self) -> int:
        """The oldest revision that waits for a TTL; 0 if there is none."""
        with self._changed:
            return min((revisions[0] for revisions in self._waiting.values()), default=0)

    def ask(self, request: Callable[[Sequence[int]], Mapping[int, int]], seconds: float) -> int:
        """Wait up to `seconds` for leases, request one batch, and return the number of answers.

        `request` gives 0 for a lease that is gone.  A lease that it leaves out stays in the queue.
        """
        with self._changed:
            if not self._changed.wait_for(lambda: self._waiting, seconds):
                return 0
            batch = itertools.islice(self._waiting.items(), BATCH)
            asked = {lease: tuple(revisions) for lease, revisions in batch}
            for lease in asked:
                self._waiting.move_to_end(lease)
        ttls = request(list(asked))
        self._take([Ttl(n, lease, ttl) for lease, ttl in ttls.items() if ttl for n in asked[lease]])
        with self._changed:
            for lease in ttls:
                revisions = self._waiting.pop(lease, [])
                if newer := [number for number in revisions if number > asked[lease][-1]]:
                    self._waiting[lease] = newer
                self._count -= len(revisions) - len(newer)
        return len(ttls)
