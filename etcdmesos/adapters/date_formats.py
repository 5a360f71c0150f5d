"""Rewrites the dates that other programs print as `2026-12-28 10:25:00 ZONE`.

The standard library's parsers guess where they should refuse: they ignore PM or an unknown zone.
"""

import re
import time

_MONTHS = ("jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec")
_WEEKDAY = r"(?:(?:mon|tue|wed|thu|fri|sat|sun),? )?"
_YEAR = r"(?P<year>\d{4})"
_MONTH = f"(?P<month>{'|'.join(_MONTHS)})"
_DAY = r"(?P<day>\d\d?)"
_SECOND = r"(?P<second>\d\d(?:[.,]\d+)?)"
_CLOCK = rf"(?P<hour>\d\d?):(?P<minute>\d\d)(?::{_SECOND})?(?: ?(?P<half>[ap]m))?"
_ZONE = r"(?: ?(?P<zone>[a-z]{1,5}|[+-][\d:]+))?"
_FORMATS = (
    # ISO 8601's basic format, as in the names of backups
    rf"{_YEAR}(?P<month>\d\d)(?P<day>\d\d)T(?P<hour>\d\d)(?P<minute>\d\d){_SECOND}?{_ZONE}",
    # date in the C, American and British locales
    f"{_WEEKDAY}{_MONTH} {_DAY} {_CLOCK}{_ZONE} {_YEAR}",
    f"{_WEEKDAY}{_DAY} {_MONTH} {_CLOCK}{_ZONE} {_YEAR}",
    # date -R, and HTTP
    f"{_WEEKDAY}{_DAY} {_MONTH} {_YEAR} {_CLOCK}{_ZONE}",
    # git log
    f"{_WEEKDAY}{_MONTH} {_DAY} {_CLOCK} {_YEAR}{_ZONE}",
    # systemctl status
    rf"{_WEEKDAY}{_YEAR}-(?P<month>\d\d)-{_DAY} {_CLOCK}{_ZONE}",
)


def standard_form(text: str, *, local: bool) -> str:
    """Return the date `text` as `2026-12-28 10:25:00 ZONE`, or "" if its format is unknown.

    With `local`, this machine's zone abbreviations are accepted.  Unknown ones raise ValueError.
    """
    match = _match_format(" ".join(text.split()))
    if match is None:
        return ""
    month, hour = match["month"].lower(), int(match["hour"])
    if month in _MONTHS:
        month = f"{_MONTHS.index(month) + 1:02}"
    if am_pm := match.groupdict().get("half"):
        if not 1 <= hour <= 12:
            return ""
        hour = hour % 12 + (12 if am_pm.lower() == "pm" else 0)
    clock = f"{hour:02}:{match['minute']}:{match['second'] or '00'}"
    zone = _resolve_zone((match["zone"] or "").upper(), local=local)
    return f"{match['year']}-{month}-{int(match['day']):02} {clock} {zone}".strip()


def _match_format(text: str) -> re.Match[str] | None:
    """Return the match of the first date format that fits all of `text`, or None."""
    for form in _FORMATS:
        if match := re.fullmatch(form, text, re.ASCII | re.IGNORECASE):
            return match
    return None


def _resolve_zone(name: str, *, local: bool) -> str:
    """Convert a local zone abbreviation to its offset.  Return UTC and offsets unchanged.

    This machine's abbreviations are accepted only if `local` is set.  Raises ValueError for others.
    """
    if not name.isalpha() or name in ("Z", "UTC", "GMT"):
        return name
    # Abbreviations are not unique: CST is used in both Chicago and Shanghai.
    if not (local and name in time.tzname):
        raise ValueError(
            f"the time zone {name} is unknown here: use UTC, or an offset as in +01:00"
        )
    seconds_west = time.timezone if name == time.tzname[0] else time.altzone
    hours, minutes = divmod(abs(seconds_west) // 60, 60)
    return f"{'-' if seconds_west > 0 else '+'}{hours:02}:{minutes:02}"
