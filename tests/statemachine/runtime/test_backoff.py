"""Exponential backoff and jitter stay within their bounds."""

import math

from hypothesis import given
from hypothesis import strategies as st

from etcdmesos.statemachine.asking import deterministic_jitter, exponential_backoff

seconds = st.floats(0.001, 1e9)


@given(seconds, seconds, st.integers(-1, 10**9))
def test_the_backoff_is_between_zero_and_the_maximum(
    first: float, maximum: float, failures: int
) -> None:
    wait = exponential_backoff(first, maximum, failures)
    assert math.isfinite(wait)
    assert 0.0 <= wait <= maximum
    assert (wait == 0.0) == (failures < 1)


@given(seconds, st.integers(1, 60))
def test_each_failure_doubles_the_backoff_up_to_the_maximum(first: float, failures: int) -> None:
    assert exponential_backoff(first, math.inf, 1) == first
    assert exponential_backoff(first, math.inf, failures + 1) == 2 * exponential_backoff(
        first, math.inf, failures
    )
    assert exponential_backoff(first, first * 3, failures + 2) == first * 3


@given(seconds, st.text(), st.integers())
def test_jitter_is_bounded_and_deterministic(maximum: float, name: str, number: int) -> None:
    assert 0.0 <= deterministic_jitter(maximum, name, number) <= maximum
    assert deterministic_jitter(maximum, name, number) == deterministic_jitter(
        maximum, name, number
    )


def test_backoff_jitter_is_evenly_spread_across_similar_framework_ids() -> None:
    """Frameworks of one master have ids that differ in their last digits."""
    waits = sorted(deterministic_jitter(1000.0, f"e4f5a2-{number:04}", 1) for number in range(1000))
    for part in range(10):  # each tenth of the range should have about 100 of the waits
        assert 60 <= sum(100 * part <= wait < 100 * (part + 1) for wait in waits) <= 140
