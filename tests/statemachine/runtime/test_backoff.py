"""Waits grow from the first to the most, whatever fails for however long."""

from __future__ import annotations

import math

from hypothesis import given
from hypothesis import strategies as st

from etcdmesos.statemachine.asking import deterministic_jitter, exponential_backoff

seconds = st.floats(0.001, 1e9)


@given(seconds, seconds, st.integers(-1, 10**9))
def test_a_wait_is_between_nothing_and_the_most(first: float, most: float, failures: int) -> None:
    wait = exponential_backoff(first, most, failures)
    assert math.isfinite(wait)
    assert 0.0 <= wait <= most
    assert (wait == 0.0) == (failures < 1)


@given(seconds, st.integers(1, 60))
def test_each_failure_doubles_it_until_it_is_the_most(first: float, failures: int) -> None:
    assert exponential_backoff(first, math.inf, 1) == first
    assert exponential_backoff(first, math.inf, failures + 1) == 2 * exponential_backoff(
        first, math.inf, failures
    )
    assert exponential_backoff(first, first * 3, failures + 2) == first * 3


@given(seconds, st.text(), st.integers())
def test_a_wait_of_ones_own_is_the_same_each_time(most: float, name: str, number: int) -> None:
    assert 0.0 <= deterministic_jitter(most, name, number) <= most
    assert deterministic_jitter(most, name, number) == deterministic_jitter(most, name, number)


def test_names_that_differ_a_little_wait_for_times_that_differ_a_lot() -> None:
    """Frameworks of one master have ids that differ in their last digits."""
    waits = sorted(deterministic_jitter(1000.0, f"e4f5a2-{number:04}", 1) for number in range(1000))
    for part in range(10):
        assert 60 <= sum(100 * part <= wait < 100 * (part + 1) for wait in waits) <= 140
