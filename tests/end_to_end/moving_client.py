"""Clients that write 100 times a second, whoever the members are, and know what was kept."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Sequence
from itertools import pairwise
from typing import Any, Self

from etcdmesos.adapters.etcd.client import client_of
from tests.end_to_end.stand import until
from tests.waiting import LIMIT

WRITERS = 4
RATE = 100.0
"""Writes a second, by all of them together."""
PATIENCE = 2.0


class MovingClient:
    """`members` names the client URLs as they are; each writer begins anew with them when a write
    fails, as an application does."""

    def __init__(
        self,
        members: Callable[[], Sequence[str]],
        user: tuple[str, str] = ("", ""),
        who: Any = None,
    ) -> None:
        self.members, self._user, self._who = members, user, who
        self.acknowledged: dict[str, float] = {}
        """When, by key."""
        self.failures: list[str] = []
        self._over = threading.Event()
        self._threads = [
            threading.Thread(target=self._write, args=(n,), daemon=True) for n in range(WRITERS)
        ]
        for thread in self._threads:
            thread.start()

    def _write(self, writer: int) -> None:
        number, due = 0, time.monotonic()
        while not self._over.is_set():
            try:
                with client_of(self.members(), PATIENCE, *self._user, who=self._who) as client:
                    while not self._over.wait(max(0.0, due - time.monotonic())):
                        number, due = number + 1, max(due + WRITERS / RATE, time.monotonic() - 1.0)
                        key = f"moving/{writer}-{number}"
                        client.put(key, key)
                        self.acknowledged[key] = time.monotonic()
            except Exception as error:  # whatever it was, a client goes on
                self.failures.append(repr(error))
                self._over.wait(0.01)

    def __enter__(self) -> Self:
        until(lambda: self.acknowledged, "something is written")
        return self

    def __exit__(self, *_failure: object) -> None:
        self._over.set()
        for thread in self._threads:
            thread.join(LIMIT)

    def stop(self) -> float:
        """End, and return the longest time without an acknowledged write, in seconds."""
        self.__exit__()
        moments = sorted(self.acknowledged.values())
        longest = max(after - before for before, after in pairwise(moments))
        rate = len(moments) / (moments[-1] - moments[0])
        print(f"{len(moments)} writes, {rate:.0f} a second, longest pause {longest:.3f} s")
        return longest

    def lost(self, client_urls: Sequence[str]) -> set[str]:
        """What was acknowledged and is not there."""
        with client_of(client_urls, 30.0, *self._user, who=self._who) as client:
            there = {meta.key.decode() for _, meta in client.get_prefix("moving/", keys_only=True)}
        return set(self.acknowledged) - there
