"""Times and sizes as people and Mesos write them."""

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
def test_durations_are_parsed_in_go_mesos_and_everyday_notation(text: str, seconds: float) -> None:
    """The default unit is seconds."""
    assert units.seconds(text) == pytest.approx(seconds)


def test_a_duration_or_size_without_a_unit_uses_the_flags_default_unit() -> None:
    """Existing scripts with bare numbers keep their meaning."""
    assert units.seconds("2", "h") == 7200.0
    assert units.size("2", "mib") == units.size("2MB", "b") == 2 * 1024 * 1024


@pytest.mark.parametrize(
    "text", ["", "h", "5M", "1M30s", "1h30", "5 fortnights", "nan", "٣", "٣s", "1,5h"]
)
def test_an_invalid_or_ambiguous_duration_is_refused(text: str) -> None:
    """A capital M could mean minutes or months."""
    with pytest.raises(
        ValueError, match="is not a time: use a number of seconds, or add a unit as in 30s"
    ):
        units.seconds(text)


@given(st.floats(0, 1e9) | st.integers(0, 10_000_000).map(float))
def test_a_formatted_duration_parses_to_the_same_value(seconds: float) -> None:
    """-help shows defaults in this format."""
    assert units.seconds(units.exact_duration(seconds)) == seconds


@pytest.mark.parametrize(
    ("moment", "text"),
    [
        (0, "1970-01-01T00:00:00Z"),
        (951782399.9, "2000-02-28T23:59:59Z"),
        (951782400, "2000-02-29T00:00:00Z"),
        (1795381200, "2026-11-22T21:00:00Z"),
    ],
)
def test_iso_formats_a_time_in_utc_with_whole_seconds(moment, text):
    assert units.iso(moment) == text


@given(st.floats(allow_nan=False, allow_infinity=False))
def test_iso_formats_any_finite_time(moment):
    """Backups must be listed even if one manifest has an absurd date."""
    assert "0001-01-01T00:00:00Z" <= units.iso(moment) <= "9999-12-31T23:59:59Z"
