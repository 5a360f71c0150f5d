"""Keeps the latest report of each proxy in memory.  Reports are never logged or saved."""

import threading
from collections import OrderedDict
from collections.abc import Callable

from etcdmesos.adapters.admin.proxy_connections import MAX_PROXIES
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.status.proxies import SeenProxy
from etcdmesos.protocol.proxy_report import decode

LISTED_SECONDS = 60.0
"""A proxy is listed for this long after its last request.  It normally asks every 2 s."""


class RecentProxies:
    """The proxies that have asked this scheduler lately.  Any thread may call the methods."""

    def __init__(self, snapshot: Callable[[], tuple[Model, float]]) -> None:
        self._snapshot = snapshot
        self._lock = threading.Lock()
        self._entries = OrderedDict[tuple[str, ...], tuple[float, SeenProxy]]()
        """(Time of the last request, proxy) by (IP address, host, listen address), oldest first."""

    def add(self, header: str, address: str) -> None:
        """Keep the status report that a proxy at `address` has sent in an HTTP header.

        A report that is malformed or for another framework is ignored.
        """
        model, now = self._snapshot()
        report = decode(header)
        if report is None or report.framework != model.settings.framework_name:
            return
        # With the address in the key, another machine cannot overwrite a proxy's report.
        key = (address, report.host, report.listen)
        with self._lock:
            self._drop_silent(now)
            # A full list rejects newcomers, so that a flood cannot push out the running proxies.
            if key in self._entries or len(self._entries) < MAX_PROXIES:
                self._entries[key] = now, SeenProxy(report=report, address=address)
                self._entries.move_to_end(key)

    def current(self) -> list[SeenProxy]:
        """Return the proxies that have polled this scheduler within LISTED_SECONDS."""
        _, now = self._snapshot()
        with self._lock:
            self._drop_silent(now)
            return [proxy for _, proxy in self._entries.values()]

    def _drop_silent(self, now: float) -> None:
        """Forget the proxies that have not polled for LISTED_SECONDS.  The oldest come first."""
        while self._entries:
            asked_at, _ = next(iter(self._entries.values()))
            if now - asked_at < LISTED_SECONDS:
                return
            self._entries.popitem(last=False)
