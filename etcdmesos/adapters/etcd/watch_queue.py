"""Holds revisions while the TTLs of their leases are asked for, so that the watch reads on.

A leader that is slow to answer may be about to die, and what is not read by then is lost.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Collection, Mapping, Sequence

from etcdmesos.backups.changes import Revision

HELD_BYTES = 16 * 1024 * 1024
"""Above this, the watch waits."""


class WatchQueue:
    """Passes revisions to `take` in their order.  May be used from any thread."""

    def __init__(
        self,
        take: Callable[[Sequence[Revision]], None],
        known: Callable[[int], int],
        ask: Callable[[Collection[int]], Mapping[int, int]],
    ) -> None:
        """`known` gives a lease's TTL at once, or 0.  `ask` asks etcd, and ends within a limit."""
        self._take = take
        self._known = known
        self._ask = ask
        self._changed = threading.Condition()
        self._held: list[Revision] = []
        self._bytes = 0
        self._finished = False
        threading.Thread(target=self._look_up, name="etcd-leases", daemon=True).start()

    def add(self, revisions: Sequence[Revision]) -> None:
        """Their TTLs are 0 where they are not known yet."""
        with self._changed:
            if self._finished or not revisions:
                return
            if not self._held and all(ttl for one in revisions for _, ttl in one.leases):
                self._take(revisions)
                return
            self._held += revisions
            self._bytes += sum(one.size for one in revisions)
            self._changed.notify_all()
            self._changed.wait_for(lambda: self._finished or self._bytes <= HELD_BYTES)

    def finish(self) -> None:
        """Pass on what is held, with the TTLs that are known; `take` is not called afterwards."""
        with self._changed:
            self._finished = True
            self._pass_on(len(self._held), {})

    def _look_up(self) -> None:
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._finished or self._held)
                if self._finished:
                    return
                count = len(self._held)
                leases = {lease for one in self._held for lease, ttl in one.leases if not ttl}
            ttls = self._ask(leases)
            with self._changed:
                self._pass_on(count, ttls)

    def _pass_on(self, count: int, ttls: Mapping[int, int]) -> None:
        def completed(one: Revision) -> Revision:
            leases = ((n, ttl or ttls.get(n) or self._known(n)) for n, ttl in one.leases)
            return one._replace(leases=tuple(leases)) if one.leases else one

        ready, self._held = self._held[:count], self._held[count:]
        self._bytes -= sum(one.size for one in ready)
        self._changed.notify_all()
        if ready:
            self._take([completed(one) for one in ready])
