"""Times and sizes as people and Mesos write them: 90, 30s, 1h30m, 15mins; 512, 256MB, 1.5GiB."""

from __future__ import annotations

import math
import re
from collections.abc import Iterable, Mapping
from datetime import UTC, datetime

_LONG_TIMES = (
    # These are read, but never shown.
    (365 * 86400.0, "y", "yr", "yrs", "year", "years"),
    (30 * 86400.0, "mo", "month", "months"),
    (7 * 86400.0, "w", "week", "weeks"),
)
_TIMES = (
    (86400.0, "d", "day", "days"),
    (3600.0, "h", "hr", "hrs", "hour", "hours"),
    (60.0, "m", "min", "mins", "minute", "minutes"),
    (1.0, "s", "sec", "secs", "second", "seconds"),
    (1e-3, "ms"),
    (1e-6, "us", "µs"),
    (1e-9, "ns"),
)
_SIZES = (
    # As Mesos counts: its MB has 1024 * 1024 bytes.
    (2.0**40, "tib", "tb", "ti", "t"),
    (2.0**30, "gib", "gb", "gi", "g"),
    (2.0**20, "mib", "mb", "mi", "m"),
    (2.0**10, "kib", "kb", "ki", "k"),
    (1.0, "b", "byte", "bytes"),
)


def _by_name(units: Iterable[tuple[float, *tuple[str, ...]]]) -> dict[str, float]:
    return {name: size for size, *names in units for name in names}


SECONDS: Mapping[str, float] = _by_name((*_LONG_TIMES, *_TIMES))
BYTES: Mapping[str, float] = _by_name(_SIZES)
_PART = re.compile(r"\s*([0-9]*\.?[0-9]+)\s*([A-Za-zµ]+)")


def seconds(text: str, bare: str = "s") -> float:
    """Parse `text` as seconds.  A plain number is in the unit `bare`.  Raises ValueError."""
    # Reject a capital M, which many people read as months.
    found = None if re.search(r"[0-9]\s*M\s*($|[0-9])", text) else _value(text, SECONDS, bare)
    if found is None:
        raise ValueError(
            f"'{text:.80}' is not a time: use a number of {_many(SECONDS, bare)}, or add a unit "
            "as in 30s, 5m, 1h30m or 7d"
        )
    return found


def size(text: str, bare: str) -> float:
    """Parse `text` as bytes.  A plain number is in the unit `bare`.  Raises ValueError."""
    found = _value(text, BYTES, bare)
    if found is None:
        unit = {"b": "bytes", "mib": "MiB"}[bare]
        raise ValueError(
            f"'{text:.80}' is not a size: use a number of {unit}, or add a unit as in 256MB or 1GiB"
        )
    return found


def shown_seconds(value: float) -> str:
    """A time in the largest unit that it is a whole number of, from days on."""
    fitting = ((unit, names[0]) for unit, *names in _TIMES if value and value % unit == 0)
    unit, name = next(fitting, (1.0, "s"))
    return f"{value / unit:.15g}{name}"


def duration(value: float) -> str:
    """Seconds in their two largest units, as kubectl shows them: 47s, 5m25s, 3h2m, 12d."""
    left, parts = max(0, int(value)), list[str]()
    for length, unit in ((86400, "d"), (3600, "h"), (60, "m"), (1, "s")):
        count, left = divmod(left, length)
        if count or parts:
            parts.append(f"{count}{unit}" if count else "")
    return "".join(parts[:2]) or "0s"


def exact_duration(value: float) -> str:
    """Seconds as the value of a flag: like `duration`, but never rounded."""
    short = duration(value)
    return short if seconds(short) == value else f"{value:.15g}s"


def _many(units: Mapping[str, float], unit: str) -> str:
    return max((name for name, value in units.items() if value == units[unit]), key=len)


def _value(text: str, units: Mapping[str, float], bare: str) -> float | None:
    """None if `text` is neither a number nor numbers with units, or is beyond all of them."""
    try:
        value = float(text) * units[bare] if text.isascii() else math.nan
    except ValueError:
        parts = _PART.findall(text)
        known = all(name.lower() in units for _, name in parts)
        if not parts or not known or _PART.sub("", text).strip():
            return None
        value = sum(float(number) * units[name.lower()] for number, name in parts)
    return value if math.isfinite(value) else None


# Moments as people read them.


_FIRST = int(datetime.min.replace(tzinfo=UTC).timestamp())
_LAST = int(datetime.max.replace(tzinfo=UTC, microsecond=0).timestamp())


YEAR_10000 = 253402300800.0
"""Unix time.  No date can be shown from here on."""


def as_unix_time(number: float) -> int:
    """Return the seconds if `number` looks like a Unix time in s, ms, µs or ns, and otherwise 0."""
    candidates = (int(number) // 1000**power for power in range(4))
    return next((value for value in candidates if 1.5e9 <= value < 4e9), 0)  # 2017 to 2096


def iso(unix_time: float) -> str:
    """`unix_time` (in seconds) as ISO 8601 in UTC, whole seconds: 2026-11-22T21:00:00Z.

    What lies outside the years 1 to 9999, as a damaged backup's manifest may say, is shown as the
    nearest second within them.
    """
    moment = datetime.fromtimestamp(min(max(int(unix_time), _FIRST), _LAST), UTC)
    return moment.isoformat().replace("+00:00", "Z")


def iso_ms(unix_time: float) -> str:
    """Like `iso`, but with milliseconds unless they are zero: 2026-11-22T21:00:00.250Z."""
    seconds, milliseconds = divmod(round(unix_time * 1e6) // 1000, 1000)
    return f"{iso(seconds)[:-1]}.{milliseconds:03}Z" if milliseconds else iso(seconds)


def without_seconds(text: str) -> str:
    """Return `text` without counts of seconds, for comparing it with an earlier line."""
    return re.sub(r"\d+ s\b", "", text)
