"""Adding a member is retried with a growing backoff, and is never abandoned."""

from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.placement import AddAttempts
from tests.cluster import make

SETTINGS = make.settings(retry_first=2.0, retry_most=100.0)


def retry_delays(count: int, lasting: float) -> list[float]:
    """Return the wait after each of `count` failed attempts that last `lasting` seconds."""
    attempts, now, delays = AddAttempts(), 1000.0, []
    for _ in range(count):
        attempts = attempts.after_failure(Reason(Code.ALL_MEMBERS_DIED), SETTINGS, now)
        delays.append(attempts.until - now)
        now = attempts.until + lasting
    return delays


def test_the_retry_delay_doubles_up_to_the_maximum() -> None:
    """The delay doubles from 2 s up to 100 s, over nine attempts that each last 1 s.

    A single failure means little, so the first retry is immediate.
    """
    assert retry_delays(9, lasting=1.0) == [0, 2, 4, 8, 16, 32, 64, 100, 100]


def test_retries_continue_after_thousands_of_failures() -> None:
    """After 2000 failed attempts to add a member, the delay is still the maximum of 100 s."""
    assert retry_delays(2000, lasting=1.0)[-1] == 100


def test_old_failures_do_not_increase_the_retry_delay() -> None:
    """Failures are consecutive only if an attempt lasts less than the maximum delay of 100 s."""
    assert retry_delays(3, lasting=99.0) == [0, 2, 4]
    assert retry_delays(3, lasting=100.0) == [0, 0, 0]
