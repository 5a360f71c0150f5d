"""Parsing points in time as people type them, in Berlin's time zone."""

import time
from collections.abc import Iterator
from datetime import datetime

import pytest

from etcdmesos.adapters.moments import ClockChange, parse_moment, parse_range_bound
from etcdmesos.backups.moment import END, Moment


def unix_time(text: str) -> float:
    return datetime.fromisoformat(text).timestamp()


NOW = unix_time("2026-12-24T13:10:00Z")


@pytest.fixture(autouse=True)
def in_berlin() -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")
        time.tzset()
        yield
    time.tzset()


@pytest.mark.parametrize(
    ("text", "utc"),
    [
        ("-10m", "2026-12-24T13:00:00Z"),
        ("@1798453500", "2026-12-28T10:25:00Z"),
        ("20261228T102500Z", "2026-12-28T10:25:00Z"),
        ("20261228T1125", "2026-12-28T10:25:00Z"),
        ("20261228T052500-0500", "2026-12-28T10:25:00Z"),
        ("Mon Dec 28 10:25:00 UTC 2026", "2026-12-28T10:25:00Z"),
        ("Mon Dec 28 11:25:00 CET 2026", "2026-12-28T10:25:00Z"),
        ("Mon Dec 28 10:25:00 PM +12 2026", "2026-12-28T10:25:00Z"),
        ("Mon 28 Dec 10:25:00 GMT 2026", "2026-12-28T10:25:00Z"),
        ("Mon 28 Dec 2026 12:25:00 AM -10", "2026-12-28T10:25:00Z"),
        ("Mon, 28 Dec 2026 10:25:00 +0000", "2026-12-28T10:25:00Z"),
        ("Mon Dec 28 11:25:00 2026 +0100", "2026-12-28T10:25:00Z"),
        ("Mon 2026-12-28 11:25:00 CET", "2026-12-28T10:25:00Z"),
        ("Wed Jul  1 12:02:00 PM CEST 2026", "2026-07-01T10:02:00Z"),
        ("10m ago", "2026-12-24T13:00:00Z"),
        ("1 year ago", "2025-12-24T13:10:00Z"),
        ("-1h30m", "2026-12-24T11:40:00Z"),
        ("2026-12-24 14:02:30", "2026-12-24T13:02:30Z"),
        ("2026-07-01T14:02", "2026-07-01T12:02:00Z"),
        ("2026-12-24T14:02:30.25", "2026-12-24T13:02:30.250Z"),
        ("2026-12-24 14:02:30,123999z", "2026-12-24T14:02:30.123Z"),
        ("2026-12-24 14:02:30 UTC", "2026-12-24T14:02:30Z"),
        ("2026-12-24T14:02:30-05:00", "2026-12-24T19:02:30Z"),
        ("2026-12-24 14:02:30 +0530", "2026-12-24T08:32:30Z"),
        ("2026-12-24 14:02:30 +530", "2026-12-24T08:32:30Z"),
        ("2026-12-24 14:02:30.5 +0000 UTC", "2026-12-24T14:02:30.500Z"),
        ("2026-10-25 02:30+02", "2026-10-25T00:30:00Z"),
        (" 14:02 ", "2026-12-24T13:02:00Z"),
        ("9:02:30", "2026-12-24T08:02:30Z"),
        ("14:11", "2026-12-23T13:11:00Z"),
        ("14:02Z", "2026-12-23T14:02:00Z"),
    ],
)
def test_each_time_format_parses_to_the_right_utc_time(text: str, utc: str) -> None:
    """NOW is 2026-12-24 13:10 UTC, which is 14:10 in the local time zone, Berlin.

    A time without a date is the most recent such time, so 14:11 is yesterday.
    """
    parsed = parse_moment(text, now=NOW)
    assert parsed.moment == Moment(time=unix_time(utc))
    assert utc in parsed.meaning
    # `exact` is a text that names the same moment whenever it is parsed.
    assert parse_moment(parsed.exact, now=NOW + 1e6).moment == parsed.moment


def test_a_time_without_a_zone_uses_the_local_utc_offset_in_effect_on_its_date() -> None:
    """The local time zone is Berlin's, and NOW is in December."""
    assert "CET, +01:00" in parse_moment("14:02", now=NOW).meaning
    assert "CEST, +02:00" in parse_moment("2026-07-01 14:02", now=NOW).meaning


def test_a_restore_point_may_be_a_revision_number_or_the_word_end() -> None:
    assert parse_moment("1402").moment == Moment(revision=1402)
    assert parse_moment("end").moment == END
    assert [parse_moment(text).exact for text in ("1402", "END")] == ["1402", "end"]


def test_range_bounds_may_be_durations_and_dates() -> None:
    """A duration counts back from now.  A date is midnight in the local time zone, Berlin."""
    assert (
        parse_range_bound("1h", now=NOW).moment
        == parse_range_bound("-1h", now=NOW).moment
        == Moment(time=NOW - 3600)
    )
    assert parse_range_bound("2026-12-24").moment == Moment(time=unix_time("2026-12-23T23:00:00Z"))
    assert parse_range_bound("90").moment == Moment(revision=90)


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("", "is not a point in time"),
        ("yesterday", "is not a point in time"),
        ("-5", "is not a point in time"),
        ("--5m", "is not a point in time"),
        ("14:02 CET", "is not a point in time"),
        ("10 ago", "is not a point in time"),
        ("Mon Dec 28 13:25:00 AM UTC 2026", "is not a point in time"),
        ("Mon Dec 28 10:25:00 CST 2026", "CST is unknown here"),
        ("20261328T102500Z", "is not a valid time"),
        ("@1798453500000", "between the years"),
        ("0", "the first one is 1"),
        ("9" * 5000, "there is no revision"),
        ("10m", "write -10m"),
        ("2026-12-24", "has no time of day"),
        ("2026-02-30 14:02", "is not a valid time"),
        ("25:00", "is not a valid time"),
        ("14:02+25", "offset is too large"),
        ("1970-01-01T00:00Z", "between the years"),
        ("0001-01-01 00:00", "is not a valid time"),
        ("-99999w", "between the years"),
        ("2026-10-25 02:30", r"occurs twice .* \+02:00 or \+01:00"),
        ("2026-03-29 02:30", r"does not exist .* \+01:00 or \+02:00"),
    ],
    ids=lambda text: text[:24],
)
def test_an_invalid_restore_point_is_rejected_with_a_reason(text: str, reason: str) -> None:
    """The local time zone is Berlin's, whose clocks change on 29 March and 25 October 2026."""
    with pytest.raises(ValueError, match=reason):
        parse_moment(text, now=NOW)


def test_a_time_without_a_zone_is_rejected_only_if_daylight_saving_makes_it_ambiguous() -> None:
    """The local time zone is Berlin's, where 02:30 occurs twice on 25 October 2026.

    At 08:00 UTC, the most recent 12:00 is that of the day before, which was still summer time.
    """
    with pytest.raises(ClockChange):
        parse_moment("02:30", now=unix_time("2026-10-25T12:00:00Z"))
    noon = parse_moment("12:00", now=unix_time("2026-10-25T08:00:00Z"))
    assert noon.moment == Moment(time=unix_time("2026-10-24T10:00:00Z"))
