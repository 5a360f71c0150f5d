"""Decides when a finder may ask a scheduler again that has not answered."""

from __future__ import annotations

from attrs import define, field, frozen

from etcdmesos.locator.master_schedule import Random
from etcdmesos.statemachine.asking import exponential_backoff, with_jitter

FIRST_RETRY_SECONDS = 1.0
MAX_RETRY_SECONDS = 2.0
"""A refused or unanswered connection costs a scheduler nothing, and one that returns announces
planned work only 5 s ahead."""
MAX_RETRY_SECONDS_IF_OVERLOADED = 16.0


@frozen(kw_only=True)
class _Retry:
    error: str
    failures: int
    due_at: float


@define
class SchedulerRetries:
    """The failed requests, by the scheduler's URL."""

    _random: Random
    _retries: dict[str, _Retry] = field(factory=dict)

    def has_failed(self, url: str) -> bool:
        """Return whether the last request to `url` has failed."""
        return url in self._retries

    def pending_error(self, url: str, now: float) -> str:
        """Return the last error of `url` if it is too early to ask again, or else ""."""
        retry = self._retries.get(url)
        return retry.error if retry is not None and now < retry.due_at else ""

    def record_failure(self, url: str, error: str, now: float, *, overloaded: bool) -> None:
        """Schedule the next request.  A single failure does not delay it."""
        failures = self._retries[url].failures + 1 if url in self._retries else 1
        longest = MAX_RETRY_SECONDS_IF_OVERLOADED if overloaded else MAX_RETRY_SECONDS
        delay = exponential_backoff(FIRST_RETRY_SECONDS, longest, failures - 1)
        due_at = now + with_jitter(delay, self._random())
        self._retries[url] = _Retry(error=error, failures=failures, due_at=due_at)

    def record_answer(self, url: str) -> None:
        """Forget the failures of `url`."""
        self._retries.pop(url, None)
