"""Times and sizes as people and Mesos write them."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcdmesos import units


@pytest.mark.parametrize(
    ("text", "seconds"),
    [
        ("90", 90.0),
        ("1.5", 1.5),
        ("30s", 30.0),
        (" 1h 30m ", 5400.0),
        ("1.5mins", 90.0),
        ("500ms", 0.5),
        ("5µs", 5e-6),
        ("7 Days", 604800.0),
        ("1H", 3600.0),
    ],
)
def test_a_time(text: str, seconds: float) -> None:
    """As Go, Mesos and people write it; without a unit, seconds."""
    assert units.seconds(text) == pytest.approx(seconds)


def test_a_number_alone_is_in_the_units_of_its_flag() -> None:
    """So that what a script says goes on meaning the same."""
    assert units.seconds("2", "h") == 7200.0
    assert units.size("2", "mib") == units.size("2MB", "b") == 2 * 1024 * 1024


@pytest.mark.parametrize(
    "text", ["", "h", "5M", "1M30s", "1h30", "5 fortnights", "nan", "٣", "٣s", "1,5h"]
)
def test_what_is_no_time(text: str) -> None:
    """A capital M might be months; nothing is guessed."""
    with pytest.raises(
        ValueError, match="is not a time: use a number of seconds, or add a unit as in 30s"
    ):
        units.seconds(text)


@given(st.sampled_from([0.1, 0.5, 1.0]) | st.integers(0, 10_000_000).map(float))
def test_what_is_shown_is_read_as_the_same(seconds: float) -> None:
    """Defaults are shown so in -help."""
    assert units.seconds(units.format_in_whole_unit(seconds)) == seconds


@pytest.mark.parametrize(
    ("moment", "text"),
    [
        (0, "1970-01-01T00:00:00Z"),
        (951782399.9, "2000-02-28T23:59:59Z"),
        (951782400, "2000-02-29T00:00:00Z"),
        (1795381200, "2026-11-22T21:00:00Z"),
    ],
)
def test_a_moment_is_in_utc_and_whole_seconds(moment, text):
    """Leap days too."""
    assert units.iso(moment) == text


@given(st.floats(allow_nan=False, allow_infinity=False))
def test_whatever_a_manifest_says_can_be_shown(moment):
    """Backups are listed though one of them has a date that is none."""
    assert "0001-01-01T00:00:00Z" <= units.iso(moment) <= "9999-12-31T23:59:59Z"
