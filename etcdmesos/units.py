"""Parses and formats durations, sizes and timestamps.

It accepts the forms that people and Mesos write: 90, 30s, 1h30m, 15mins; 512, 256MB, 1.5GiB.
"""

import math
import re
from collections.abc import Iterable, Mapping
from datetime import UTC, datetime

_LONG_TIME_UNITS = (
    # These are read, but never shown.
    (365 * 86400.0, "y", "yr", "yrs", "year", "years"),
    (30 * 86400.0, "mo", "month", "months"),
    (7 * 86400.0, "w", "week", "weeks"),
)
_TIME_UNITS = (
    (86400.0, "d", "day", "days"),
    (3600.0, "h", "hr", "hrs", "hour", "hours"),
    (60.0, "m", "min", "mins", "minute", "minutes"),
    (1.0, "s", "sec", "secs", "second", "seconds"),
    (1e-3, "ms"),
    (1e-6, "us", "µs"),
    (1e-9, "ns"),
)
_SIZE_UNITS = (
    # As in Mesos, an MB has 1024 * 1024 bytes.
    (2.0**40, "tib", "tb", "ti", "t"),
    (2.0**30, "gib", "gb", "gi", "g"),
    (2.0**20, "mib", "mb", "mi", "m"),
    (2.0**10, "kib", "kb", "ki", "k"),
    (1.0, "b", "byte", "bytes"),
)


def _by_name(units: Iterable[tuple[float, *tuple[str, ...]]]) -> dict[str, float]:
    """Map every spelling of each unit to the unit's size."""
    return {name: size for size, *names in units for name in names}


SECONDS: Mapping[str, float] = _by_name((*_LONG_TIME_UNITS, *_TIME_UNITS))
BYTES: Mapping[str, float] = _by_name(_SIZE_UNITS)
_NUMBER_WITH_UNIT = re.compile(r"\s*([0-9]*\.?[0-9]+(?:e[-+][0-9]+)?)\s*([A-Za-zµ]+)")


def seconds(text: str, default_unit: str = "s") -> float:
    """Parse `text` as seconds.  A plain number is in `default_unit`.  Raises ValueError."""
    # Units ignore case, so "3M" would mean minutes.  Reject it, as many people read it as months.
    has_capital_m = re.search(r"[0-9]\s*M\s*($|[0-9])", text)
    value = None if has_capital_m else _parse_quantity(text, SECONDS, default_unit)
    if value is None:
        raise ValueError(
            f"'{text:.80}' is not a time: use a number of {_plural_name(SECONDS, default_unit)}, "
            "or add a unit as in 30s, 5m, 1h30m or 7d"
        )
    return value


def size(text: str, default_unit: str) -> float:
    """Parse `text` as bytes.  A plain number is in the unit `default_unit`.  Raises ValueError."""
    value = _parse_quantity(text, BYTES, default_unit)
    if value is None:
        unit = {"b": "bytes", "mib": "MiB"}[default_unit]
        raise ValueError(
            f"'{text:.80}' is not a size: use a number of {unit}, or add a unit as in 256MB or 1GiB"
        )
    return value


def duration(value: float) -> str:
    """Format `value` seconds in the two largest units, as kubectl does: 47s, 5m25s, 3h2m, 12d."""
    remaining = max(0, int(value))
    parts = list[str]()
    for unit_seconds, unit in ((86400, "d"), (3600, "h"), (60, "m"), (1, "s")):
        count, remaining = divmod(remaining, unit_seconds)
        if count:
            parts.append(f"{count}{unit}")
        elif parts:
            parts.append("")  # it still counts as one of the two units: 1d0h5m is shown as 1d
    return "".join(parts[:2]) or "0s"


def exact_duration(value: float) -> str:
    """Format `value` seconds for use in a flag: like `duration`, but never rounded."""
    # As floats, 700ms and 0.7s differ, so look for the unit in which the value was written.
    texts = (duration(value), *(f"{value / SECONDS[u]:.15g}{u}" for u in ("s", "ms", "m", "h")))
    return next((t for t in texts if _parse_quantity(t, SECONDS, "s") == value), f"{value!r}s")


def counted(count: int, noun: str) -> str:
    """Return "1 key" or "2 keys", for a noun with a regular plural."""
    return f"{count} {noun}" if count == 1 else f"{count} {noun}s"


def _plural_name(units: Mapping[str, float], unit: str) -> str:
    """Return the longest spelling of `unit`, which is its plural: "seconds" for "s"."""
    return max((name for name, value in units.items() if value == units[unit]), key=len)


def _parse_quantity(text: str, units: Mapping[str, float], default_unit: str) -> float | None:
    """Parse a plain number in `default_unit`, or a sum of numbers with units such as 1h30m.

    Return the value in seconds or bytes, or None if `text` is invalid or the value is not finite.
    """
    try:
        # Given a string instead of bytes, `float` would also accept the digits of other scripts.
        value = float(text.encode()) * units[default_unit]
    except ValueError:
        parts = _NUMBER_WITH_UNIT.findall(text)
        units_known = all(name.lower() in units for _, name in parts)
        unparsed_text = _NUMBER_WITH_UNIT.sub("", text).strip()
        if not parts or not units_known or unparsed_text:
            return None
        value = sum(float(number) * units[name.lower()] for number, name in parts)
    return value if math.isfinite(value) else None


# Timestamps


_MIN_UNIX_TIME = int(datetime.min.replace(tzinfo=UTC).timestamp())
_MAX_UNIX_TIME = int(datetime.max.replace(tzinfo=UTC, microsecond=0).timestamp())


YEAR_10000 = 253402300800.0
"""No date can be formatted from this Unix time on."""


def as_unix_time(number: float) -> int:
    """Return the seconds if `number` looks like a Unix time in s, ms, µs or ns, and otherwise 0."""
    candidates = (int(number) // 1000**power for power in range(4))
    return next((value for value in candidates if 1.5e9 <= value < 4e9), 0)  # 2017 to 2096


def iso(unix_time: float) -> str:
    """Format `unix_time` as ISO 8601 in UTC, in whole seconds: 2026-11-22T21:00:00Z.

    A time outside the years 1 to 9999 is clamped to that range.  A damaged backup's manifest may
    contain such a time.
    """
    clamped = min(max(int(unix_time), _MIN_UNIX_TIME), _MAX_UNIX_TIME)
    moment = datetime.fromtimestamp(clamped, UTC)
    return moment.isoformat().replace("+00:00", "Z")


def iso_ms(unix_time: float) -> str:
    """Format like `iso`, but with milliseconds unless they are zero: 2026-11-22T21:00:00.250Z."""
    microseconds = round(unix_time * 1e6)  # a float may be just below the millisecond it stands for
    whole_seconds, milliseconds = divmod(microseconds // 1000, 1000)
    text = iso(whole_seconds)
    return f"{text.removesuffix('Z')}.{milliseconds:03}Z" if milliseconds else text


def without_seconds(text: str) -> str:
    """Remove counts such as "12 s", so that lines that differ only in elapsed time are equal."""
    return re.sub(r"\d+ s\b", "", text)
