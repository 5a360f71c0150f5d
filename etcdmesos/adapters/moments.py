"""Parses a point in time from the command line: a revision, a time, a relative time or `end`."""

import re
import time
from contextlib import suppress
from datetime import UTC, datetime, timedelta, timezone, tzinfo

from attrs import evolve, field, frozen

from etcdmesos import units
from etcdmesos.adapters.date_formats import standard_form
from etcdmesos.backups.moment import END, Moment

FORMS = (
    "a revision, -10m, 14:02:30, '2026-12-24 14:02:30' (also with Z or an offset), @UNIXTIME, "
    "or end"
)

_TIME = re.compile(
    r"(?:(?P<date>\d{4}-\d\d-\d\d)(?:T|\s+))?"
    r"(?P<hour>\d\d?):(?P<minute>\d\d)(?::(?P<second>\d\d)(?:[.,](?P<fraction>\d+))?)?"
    r"\s*(?P<zone>Z|UTC|GMT|(?:UTC|GMT)?[+-]\d\d?(?::?[0-5]\d)?(?:\s*UTC)?)?",
    re.ASCII | re.IGNORECASE,
)
_DATE = re.compile(r"\d{4}-\d\d-\d\d", re.ASCII)
_AGO = re.compile(r"-?(.+)\sago|-(.+)", re.IGNORECASE)
_UNIX_TIME = re.compile(r"@(\d{1,19}(?:\.\d+)?)", re.ASCII)
_OFFSET = re.compile(r"([+-])(\d\d?):?(\d\d)?(?!\d)")
_LARGEST_REVISION = 2**63 - 1


@frozen(kw_only=True)
class ParsedMoment:
    """A parsed moment, with an explanation for the user."""

    moment: Moment
    meaning: str = ""
    """A sentence with the assumed time zone and the time in UTC.  Empty for a revision or `end`."""
    typed: tuple[str, float] | None = field(default=None, eq=False, repr=False)
    """The text, and the time on this machine when it was read.  None once the moment is final."""

    @property
    def is_relative(self) -> bool:
        return self.typed is not None and _AGO.fullmatch(self.typed[0]) is not None

    def on_clock(self, offset: float) -> ParsedMoment:
        """Return what the text means on a clock that is `offset` ahead.  Raises ValueError."""
        if self.typed is None:
            return self
        text, now = self.typed
        return _parse(text, now + offset, None)

    @property
    def exact(self) -> str:
        """Return this restore point as text that depends on neither time zone nor current time.

        Without a revision or a time, it is "end": the latest point that can be restored.
        """
        if self.moment.revision:
            return str(self.moment.revision)
        return units.iso_ms(self.moment.time) if self.moment.time else "end"


class UnknownForm(ValueError):
    """The text matches none of the supported formats."""


class ClockChange(ValueError):
    """A local time without a date was skipped or repeated by a daylight saving change.

    The same text is valid on other days.
    """

    def __init__(self, text: str, near: Moment) -> None:
        """`text` is the error message.  `near` is an approximation of the ambiguous time."""
        super().__init__(text)
        self.near = near


def parse_moment(
    text: str, *, now: float | None = None, zone: tzinfo | None = None
) -> ParsedMoment:
    """Parse `text` as a revision or a time, relative to the Unix time `now`.  Raises ValueError.

    A time without a zone is in `zone`, by default this machine's.
    """
    text = text.strip()
    now = time.time() if now is None else now  # noqa: TID251
    return evolve(_parse(text, now, zone), typed=(text, now))


def _parse(text: str, now: float, zone: tzinfo | None) -> ParsedMoment:
    if text.lower() == "end":
        return ParsedMoment(moment=END)
    if text.isascii() and text.isdecimal():
        if len(text) > 19 or not 0 < int(text) <= _LARGEST_REVISION:
            raise ValueError(f"there is no revision {text:.40}: the first one is 1")
        return ParsedMoment(moment=Moment(revision=int(text)))
    if match := _AGO.fullmatch(text):
        duration = match[1] or match[2]
        if (seconds := _parse_duration(duration)) is not None:
            return _from_unix_time(f"-{duration}", now - seconds, "before now")
    if match := _UNIX_TIME.fullmatch(text):
        return _from_unix_time(text, float(match[1]), "as a Unix time")
    if match := _TIME.fullmatch(text) or _TIME.fullmatch(standard_form(text, local=zone is None)):
        return _from_clock_time(match, now, zone)
    raise _not_a_moment_error(text)


def _not_a_moment_error(text: str) -> ValueError:
    """Return an error that says how to correct `text`, which is neither a revision nor a time."""
    if _parse_duration(text) is not None:
        return ValueError(f"'{text:.40}' is a duration: for a time in the past, write -{text:.40}")
    if _DATE.fullmatch(text):
        return ValueError(f"'{text}' has no time of day: write '{text} 14:02:30'")
    return UnknownForm(f"'{text:.60}' is not a point in time: use {FORMS}")


def parse_range_bound(text: str, *, now: float | None = None) -> ParsedMoment:
    """Parse one end of a time range.  Unlike `parse_moment`, accept a bare duration or date.

    1h means an hour ago, and a date means the start of that day.
    """
    text = text.strip()
    if _DATE.fullmatch(text):
        text += " 00:00"
    return parse_moment(text if _parse_duration(text) is None else f"-{text}", now=now)


def start_time(text: str, now: float | None = None) -> float:
    """Parse the start of a time range as a Unix time, never as a revision.  Raises ValueError.

    A plain number means seconds before now.  A duration of 0 means no limit, and returns 0.
    """
    with suppress(ValueError):
        seconds = units.seconds(text)
        return (now or time.time()) - seconds if seconds else 0.0  # noqa: TID251
    with suppress(UnknownForm):
        # It is no duration, so try it as a date or a time of day.
        if unix_time := parse_range_bound(text, now=now).moment.time:
            return unix_time
    raise UnknownForm(f"'{text:.60}' is not a time: use 2h, 14:02, 2026-12-24 or @UNIXTIME")


def _parse_duration(text: str) -> float | None:
    """Return the seconds of a duration with a unit, or None.  A bare number may be a revision."""
    try:
        return units.seconds(text) if text[-1:].isalpha() else None
    except ValueError:
        return None


def _from_unix_time(text: str, unix_time: float, interpretation: str) -> ParsedMoment:
    """Check the range of `unix_time`, and return it with a sentence on how `text` was read."""
    unix_time = round(unix_time, 3)
    if not 0 < unix_time < units.YEAR_10000:
        raise ValueError(f"'{text:.60}' is not between the years 1970 and 9999")
    parsed = Moment(time=unix_time)
    display_text = text.removeprefix("-")
    return ParsedMoment(moment=parsed, meaning=f"{display_text} {interpretation} is {parsed} (UTC)")


def _from_clock_time(match: re.Match[str], now: float, default_zone: tzinfo | None) -> ParsedMoment:
    """Convert a matched time of day, with an optional date and zone, into a point in time.

    A time without a date means its most recent occurrence.  Raises ValueError, also if a daylight
    saving change skipped or repeated that time.
    """
    text = match[0]
    try:
        zone = _parse_zone(match["zone"]) if match["zone"] else default_zone
        wall = _wall_clock_time(match, now, zone)
        # These differ only if a daylight saving change skipped or repeated this time.
        first, second = _possible_unix_times(wall)
        local = datetime.fromtimestamp(first, UTC).astimezone(zone)
    except (ValueError, OverflowError, OSError) as error:
        raise ValueError(f"'{text:.60}' is not a valid time: {error}") from None
    if first != second:
        problem = _clock_change_message(text, first, second, zone)
        # ClockChange tells the caller that the same text is valid on other days.
        raise ValueError(problem) if match["date"] else ClockChange(problem, Moment(time=first))
    if match["zone"]:
        return _from_unix_time(text, first, f"(time zone {_format_offset(local)})")
    zone_source = "this machine's time zone" if zone is None else "the time zone"
    name = "UTC" if local.tzname() == "UTC" else f"{local.tzname()}, {_format_offset(local)}"
    return _from_unix_time(text, first, f"in {zone_source} ({name})")


def _wall_clock_time(match: re.Match[str], now: float, zone: tzinfo | None) -> datetime:
    """Return the matched time of day on the matched date, or else its last occurrence by `now`."""
    today = datetime.fromtimestamp(now, zone)
    day = datetime.fromisoformat(match["date"]) if match["date"] else today
    wall = day.replace(
        hour=int(match["hour"]),
        minute=int(match["minute"]),
        second=int(match["second"] or 0),
        microsecond=1000 * int((match["fraction"] or "")[:3].ljust(3, "0")),
        tzinfo=zone,
    )
    if not match["date"] and min(_possible_unix_times(wall)) > now:
        wall -= timedelta(days=1)
    return wall


def _parse_zone(text: str) -> tzinfo:
    """Return the time zone for an offset such as +01:00, or UTC if `text` has no offset."""
    if (offset := _OFFSET.search(text)) is None:
        return UTC
    magnitude = timedelta(hours=int(offset[2]), minutes=int(offset[3] or 0))
    if magnitude >= timedelta(days=1):
        raise ValueError("its offset is too large")
    return timezone(-magnitude if offset[1] == "-" else magnitude)


def _possible_unix_times(wall: datetime) -> tuple[float, float]:
    """Return the Unix times of `wall` with the offsets before and after a daylight saving change.

    They are equal unless `wall` was repeated (the first is earlier) or skipped (the first is
    later).
    """
    return wall.replace(fold=0).timestamp(), wall.replace(fold=1).timestamp()


def _clock_change_message(text: str, first: float, second: float, zone: tzinfo | None) -> str:
    """Explain that a daylight saving change repeated or skipped the local time `text`.

    `first` and `second` are its Unix times with the UTC offset before and after the change.
    """
    problem = "occurs twice" if first < second else "does not exist"
    offset_before, offset_after = (
        _format_offset(datetime.fromtimestamp(at, UTC).astimezone(zone))
        for at in sorted((first, second))
    )
    return (
        f"'{text}' {problem} in this machine's time zone because of a clock change: add the offset "
        f"{offset_before} or {offset_after}"
    )


def _format_offset(local: datetime) -> str:
    """Return the UTC offset of `local`, as in +01:00."""
    return f"{local:%z}"[:3] + ":" + f"{local:%z}"[3:5]
