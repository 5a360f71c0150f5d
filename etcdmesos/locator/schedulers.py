"""Asks the schedulers for their announcement, and decides when to retry one that has failed."""

from collections.abc import Callable, Iterable
from typing import Any

from attrs import define, field, frozen

from etcdmesos.errors import Unavailable
from etcdmesos.locator.announcement import Announcement, parse_announcement
from etcdmesos.locator.lookup_sources import SchedulerBusy, SchedulerSilent, Sources
from etcdmesos.locator.master_schedule import Random
from etcdmesos.protocol.fixed_texts import leader_admin_address
from etcdmesos.statemachine.asking import exponential_backoff, with_jitter

FIRST_RETRY_SECONDS = 1.0
MAX_RETRY_SECONDS = 2.0
"""A refused or unanswered connection costs a scheduler nothing, and one that returns announces
planned work only 5 s ahead."""
MAX_RETRY_SECONDS_IF_OVERLOADED = 16.0
_SLOW_SECONDS = 1.0
"""A scheduler whose request fails only after this long may be overloaded."""


@frozen(kw_only=True)
class _Retry:
    error: str
    failures: int
    due_at: float


@define
class Schedulers:
    """The schedulers that a finder has asked, and their failures."""

    _cluster_name: str
    _sources: Sources
    _clock: Callable[[], float]
    _random: Random
    errors: dict[str, str] = field(factory=dict)
    """Why each URL has given no trusted announcement.  The finder clears this for each lookup."""
    _retries: dict[str, _Retry] = field(factory=dict)
    """The URLs whose last request has failed."""

    def ask(
        self,
        known_urls: Iterable[str],
        check: Callable[[Announcement], None],
        is_trusted: Callable[[Announcement], bool],
    ) -> Announcement | None:
        """Return what the active scheduler reports about its cluster, or None if none responds.

        `check` raises ValueError or Unavailable to reject a report.  One that may be outdated is
        returned only if there is no trusted one.
        """
        untrusted = None
        asked = set[str]()
        urls = list(dict.fromkeys(known_urls))
        while urls:
            # A scheduler that has failed comes last, because it may cost a timeout again.
            urls.remove(url := min(urls, key=lambda url: url in self._retries))
            asked.add(url)
            asked_at = self._clock()
            try:
                stats = self._stats(url, asked_at)
                announcement = parse_announcement(stats, self._cluster_name, asked_at)
                if announcement is not None:
                    check(announcement)
            except Unavailable as error:
                self.errors[url] = str(error)
                continue
            except ValueError as error:
                self.errors[url] = f"the server at {url!r:.200} {error}"
                continue
            if announcement is None:
                self.errors[url] = f"{url} is a standby"
                # Follow the standby's pointer, because the next read of the master may be far off.
                leader_url = _leader_admin_url(url, stats)
                if leader_url and leader_url not in (*urls, *asked):
                    urls.append(leader_url)
            elif is_trusted(announcement):
                return announcement
            else:
                self.errors[url] = announcement.status_message
                untrusted = announcement
        return untrusted

    def _stats(self, url: str, asked_at: float) -> Any:
        """Return a scheduler's /stats.  Raises Unavailable, also while a retry is not due."""
        retry = self._retries.get(url)
        if retry is not None and retry.error and asked_at < retry.due_at:
            raise Unavailable(retry.error)
        try:
            stats = self._sources.scheduler_stats(url)
        except Unavailable as error:
            self._schedule_retry(url, error, asked_at)
            raise
        self._retries.pop(url, None)
        return stats

    def _schedule_retry(self, url: str, error: Unavailable, asked_at: float) -> None:
        """Schedule the next request.  A single failure does not delay it."""
        now = self._clock()
        is_slow = now >= asked_at + _SLOW_SECONDS and not isinstance(error, SchedulerSilent)
        overloaded = is_slow or isinstance(error, SchedulerBusy)
        failures = self._retries[url].failures + 1 if url in self._retries else 1
        longest = MAX_RETRY_SECONDS_IF_OVERLOADED if overloaded else MAX_RETRY_SECONDS
        delay = exponential_backoff(FIRST_RETRY_SECONDS, longest, failures - 1)
        due_at = now + with_jitter(delay, self._random())
        self._retries[url] = _Retry(error=str(error), failures=failures, due_at=due_at)


def _leader_admin_url(standby_url: str, stats: Any) -> str:
    """Return the URL of the active scheduler according to a standby's /stats, or ""."""
    address = leader_admin_address(stats.get("holder"))
    scheme = "https" if standby_url.startswith("https:") else "http"
    return f"{scheme}://{address}" if address else ""
