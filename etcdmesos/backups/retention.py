"""Which backups may be deleted: what `-backup-keep` says, and what stays whatever it says.

A backup is kept if any one rule keeps it.  Whatever is in doubt stays.

A count or an age promises a restorable period.  The log is stored with the backups, so everything
stays from the sound snapshot that the period's first moment needs.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Mapping
from itertools import accumulate

from attrs import asdict, frozen

from etcdmesos import units
from etcdmesos.backups.drill import Drill
from etcdmesos.backups.manifest import Catalogue, Manifest, generation_in, newest_first, origin_in

GENERATIONS_KEPT = 11
"""The present one, and those before the last ten reseeds and restores."""
LEFTOVERS_KEPT = 86400.0
"""Seconds."""
YOUNG = 3600.0
"""Seconds.  Nothing younger is ever deleted (kops: cleanup.go)."""
_A_MONDAY = 4 * 86400
"""Unix time of a Monday's midnight in UTC."""
TIERS: Mapping[str, Callable[[float], object]] = {
    "hourly": lambda at: at // 3600,
    "daily": lambda at: at // 86400,
    "weekly": lambda at: (at - _A_MONDAY) // (7 * 86400),
    "monthly": lambda at: units.iso(at)[: len("2026-12")],
}
"""For each tier, the period that a Unix time belongs to."""
_LONGEST_PERIODS = {"hourly": 3600, "daily": 86400, "weekly": 7 * 86400, "monthly": 31 * 86400}
_SNAPSHOT_DELAY = 60.0
"""Seconds.  A snapshot is newer than its date, so it may lack the moments just after that."""


@frozen(kw_only=True)
class Keep:
    """The rules of `-backup-keep`.  None: there is no such rule.  At least one is set."""

    count: int | None = None
    """So many of the newest backups, and the period that so many scheduled backups cover."""
    seconds: float | None = None
    """Every moment up to this age."""
    hourly: int | None = None
    """The newest backup of each of the last so many hours that have a backup."""
    daily: int | None = None
    """The same for days, in UTC."""
    weekly: int | None = None
    """The same for weeks, which start on Monday."""
    monthly: int | None = None
    """The same for calendar months."""

    @classmethod
    def parse(cls, text: str) -> Keep:
        """What `48`, `7d`, `daily=7` or a list such as `48,7d,weekly=4` say.  Raises ValueError."""
        try:
            rules = [_rule(part.strip()) for part in text.split(",")]
        except ValueError:
            raise ValueError(
                f"'{text}' is not a number of backups (48), an age (90m, 12h, 7d, 4w), a tier "
                "(hourly=24, daily=7, weekly=4, monthly=12) or a list of these (48,daily=7)"
            ) from None
        given = dict(rules)
        if len(given) < len(rules):
            raise ValueError(f"'{text}': set the number, the age and each tier only once")
        if 0 in (given.get("count"), given.get("seconds")) or not any(given.values()):
            raise ValueError(f"'{text}': the newest backup is always kept, so the minimum is 1")
        seconds = given.pop("seconds", None)
        return cls(seconds=seconds, **{name: int(number) for name, number in given.items()})

    def __str__(self) -> str:
        """The rules as `parse` reads them."""
        rules = {name: value for name, value in asdict(self).items() if value}
        count, seconds = rules.pop("count", ""), rules.pop("seconds", 0)
        tiers = (f"{tier}={number}" for tier, number in rules.items())
        return ",".join(
            filter(None, (str(count), seconds and units.exact_duration(seconds), *tiers))
        )


@frozen
class Retention:
    """`-backup-keep` with `-backup-interval`, which turns its count into a period."""

    keep: Keep
    interval: float

    @property
    def period(self) -> float:
        """The seconds for which every moment stays restorable."""
        return max(self.keep.seconds or 0, ((self.keep.count or 1) - 1) * self.interval)

    def covers(self, other: Retention) -> bool:
        """Whether this keeps the period and the tiers that `other` promises."""
        return self.period >= other.period and all(
            max(getattr(self.keep, tier) or 0, self.period // seconds)
            >= (getattr(other.keep, tier) or 0)
            for tier, seconds in _LONGEST_PERIODS.items()
        )


def _rule(text: str) -> tuple[str, float]:
    """The field of Keep that `text` sets, and its value.  Raises ValueError."""
    tier, _, number = map(str.strip, text.lower().partition("="))
    if tier in TIERS and number.isdecimal():
        return tier, int(number)
    if text.isdecimal():
        return "count", int(text)
    if text[-1:].isalpha():
        return "seconds", units.seconds(text)
    raise ValueError(text)


def expired(
    catalogue: Catalogue, keep: Keep, origin: str, apart: float = math.inf, interval: float = 0.0
) -> tuple[str, ...]:
    """The names that may be deleted, of this framework's only, oldest first.

    `apart` is how many seconds there may be between two backups: what is more was a clock that
    jumped, or nobody took any, and makes none of them older.  `interval` is the number of seconds
    between two scheduled backups.

    Never the newest one that counts, nor the newest one that is not a survivor's, of the last
    generations; a backup that has failed its drill does not stand in for these.  Never the last one
    that has passed a drill.  Nothing younger than an hour, and a snapshot without a manifest only
    if it is older than the restorable period, which may need its log.
    """
    every = newest_first(m for m in catalogue.backups if origin_in(m.name) == origin)
    ours = tuple(manifest for manifest in every if not manifest.leftover)
    if not ours:
        return ()
    drills = catalogue.drills
    usable = tuple(one for one in ours if one.name not in drills or drills[one.name].passed)
    kept = _last_of_generations(ours) | _last_of_generations(usable) | _last_passed(usable, drills)
    kept |= _in_tiers(usable, keep, catalogue.read_at)
    period = _period(ours, catalogue, keep, apart, interval)
    kept.update(backup.name for backup in period)
    ages = _ages(ours, catalogue.read_at, apart)
    # A backup before a restore must not push out the one that is being restored.
    newer = accumulate((not one.before_restore for one in ours), initial=0)
    gone = [
        (manifest.taken_at, manifest.name)
        for number, manifest in zip(newer, ours, strict=False)
        if manifest.name not in kept and _unwanted(number, ages[manifest.name], keep)
    ]
    period_start = min(backup.taken_at for backup in period)
    # Segments that were stored during the period's first backup may be only in the folder before.
    previous = max((m.taken_at for m in ours if m.taken_at < period_start), default=0.0)
    gone += [
        (begun_at, name)
        for name, begun_at in catalogue.unfinished
        if origin_in(name) == origin
        and catalogue.read_at - begun_at > YOUNG
        and begun_at < (previous if generation_in(name) == period[-1].generation else period_start)
    ]
    gone += [(one.taken_at, one.name) for one in _old_leftovers(every, catalogue.read_at)]
    return tuple(name for _, name in sorted(gone))


def _period(
    ours: tuple[Manifest, ...], catalogue: Catalogue, keep: Keep, apart: float, interval: float
) -> tuple[Manifest, ...]:
    """The backups that the restorable period needs: from the last one back to its first snapshot.

    Towards a count, a backup adds only the part of an interval that lies between it and the next.
    """
    ours = tuple(sorted(ours, key=lambda m: (m.generation, m.revision, m.taken_at), reverse=True))
    ages = _ages(ours, catalogue.read_at, apart)
    counted, later_age = 0.0, -math.inf
    for index, backup in enumerate(ours):
        age, drill = ages[backup.name], catalogue.drills.get(backup.name)
        if age < 0 or backup.survivor or backup.before_restore:
            continue
        gap, later_age = age - later_age, age
        counted += gap / interval if gap < interval else 1
        covers_age = keep.seconds is None or age >= keep.seconds + _SNAPSHOT_DELAY
        if covers_age and counted >= (keep.count or 1) and (drill is None or drill.passed):
            return ours[: index + 1]
    return ours


def _old_leftovers(every: tuple[Manifest, ...], read_at: float) -> Iterable[Manifest]:
    """Each stays for a day.  The one with the most writes stays with its generation."""
    latest = sorted({one.generation for one in every})[-GENERATIONS_KEPT:]
    leftovers = [one for one in every if one.leftover]
    best = {one.generation: one for one in reversed(leftovers) if one.generation in latest}
    old = (one for one in leftovers if read_at - one.taken_at > LEFTOVERS_KEPT)
    return (one for one in old if one not in best.values())


def _last_of_generations(ours: tuple[Manifest, ...]) -> set[str]:
    """The newest backups of the present cluster, and those from before each reseed and restore."""
    latest = sorted({manifest.generation for manifest in ours})[-GENERATIONS_KEPT:]
    last: dict[tuple[int, bool], str] = {}
    for manifest in ours:
        outdone = manifest.survivor and (manifest.generation, False) in last
        if manifest.generation in latest and not outdone:
            last.setdefault((manifest.generation, manifest.survivor), manifest.name)
    return set(last.values())


def _last_passed(usable: tuple[Manifest, ...], drills: Mapping[str, Drill]) -> set[str]:
    """The newest backup that has passed a drill, and the newest whose hash was compared, too."""
    passed = [one.name for one in usable if one.name in drills]
    return {*passed[:1], *[name for name in passed if drills[name].hash_compared][:1]}


def _in_tiers(ours: tuple[Manifest, ...], keep: Keep, read_at: float) -> set[str]:
    """The names that the tiers keep; `ours` are newest first.

    Periods without a backup are not counted, so an outage or a clock that jumps ahead empties no
    tier.  A backup that may lack acknowledged writes, precedes a restore of some keys, or is
    dated in the future, counts for none.
    """
    eligible = [
        one for one in ours if not (one.survivor or one.before_restore) and one.taken_at <= read_at
    ]
    kept: set[str] = set()
    for tier, period_of in TIERS.items():
        newest: dict[object, str] = {}
        for manifest in eligible:
            if len(newest) == (getattr(keep, tier) or 0):
                break
            newest.setdefault(period_of(manifest.taken_at), manifest.name)
        kept.update(newest.values())
    return kept


def _ages(ours: tuple[Manifest, ...], read_at: float, apart: float) -> dict[str, float]:
    """By name, how many seconds old each is at most: no older than any that it is newer than,
    whatever the clock said when it was taken.  Less than 0 while its date is still to come."""
    taken, since = {}, -math.inf
    for manifest in reversed(ours):
        if manifest.taken_at <= read_at:
            since = max(since, manifest.taken_at)
        taken[manifest.name] = max(since, manifest.taken_at)
    ages, age, later = {}, 0.0, read_at
    for manifest in ours:
        at = taken[manifest.name]
        if at <= read_at:
            age, later = age + min(later - at, apart), at
        ages[manifest.name] = age if at <= read_at else read_at - at
    return ages


def _unwanted(number: int, age: float, keep: Keep) -> bool:
    """Whether no rule keeps the backup of that age (seconds) that `number` newer ones precede."""
    by_count = keep.count is not None and number < keep.count
    by_age = keep.seconds is not None and age <= keep.seconds
    return age > YOUNG and not by_count and not by_age
