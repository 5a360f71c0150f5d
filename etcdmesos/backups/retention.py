"""Decide which backups may be deleted, by `-backup-keep` and the rules that always apply.

A backup is kept if any one rule keeps it, and in every case of doubt.

A count or an age promises a restorable period.  The log is stored with the backups, so every backup
is kept from the intact snapshot that the period's first moment needs.
"""

import math
from collections.abc import Callable, Iterable, Mapping

from attrs import asdict, frozen

from etcdmesos import units
from etcdmesos.backups.drill import Drill
from etcdmesos.backups.manifest import Catalogue, Manifest, generation_in, newest_first, origin_in

GENERATIONS_KEPT = 11
"""The current generation and the ten before it always keep their last backup."""
LEFTOVERS_KEPT_SECONDS = 86400.0
"""A former member's backup is kept for at least this many seconds."""
MIN_AGE_SECONDS = 3600.0
"""Nothing is deleted before it is this many seconds old (as in cleanup.go of kops)."""
_MONDAY_MIDNIGHT = 4 * 86400
"""The Unix time of midnight UTC on a Monday, from which weeks are counted."""
TIERS: Mapping[str, Callable[[float], object]] = {
    "hourly": lambda at: at // 3600,
    "daily": lambda at: at // 86400,
    "weekly": lambda at: (at - _MONDAY_MIDNIGHT) // (7 * 86400),
    "monthly": lambda at: units.iso(at)[: len("2026-12")],
}
"""For each tier, a function that returns the hour, day, week or month of a Unix time."""
_SNAPSHOT_DELAY_SECONDS = 60.0
"""A snapshot may be this many seconds newer than its date, and then lacks the moments between."""


@frozen(kw_only=True)
class Keep:
    """The rules of `-backup-keep`.  A rule that is not set is None, and at least one is set."""

    count: int | None = None
    """Keep this many of the newest backups, and the period that as many scheduled ones cover."""
    seconds: float | None = None
    """Keep every moment up to this age restorable."""
    hourly: int | None = None
    """Keep one backup, the newest, for each of this many most recent hours that have a backup."""
    daily: int | None = None
    """The same for days, in UTC."""
    weekly: int | None = None
    """The same for weeks, which start on Monday."""
    monthly: int | None = None
    """The same for calendar months."""

    @classmethod
    def parse(cls, text: str) -> Keep:
        """Parse `48`, `7d`, `daily=7`, or a list such as `48,7d,weekly=4`.  Raises ValueError."""
        try:
            rules = [_parse_rule(part.strip()) for part in text.split(",")]
        except ValueError:
            raise ValueError(
                f"'{text}' is not a number of backups (48), an age (90m, 12h, 7d, 4w), a tier "
                "(hourly=24, daily=7, weekly=4, monthly=12) or a list of these (48,daily=7)"
            ) from None
        values = dict(rules)
        if len(values) < len(rules):
            raise ValueError(f"'{text}': set the number, the age and each tier only once")
        # A tier may be 0, as long as another rule keeps something.
        zero_count_or_age = values.get("count") == 0 or values.get("seconds") == 0
        if zero_count_or_age or not any(values.values()):
            raise ValueError(f"'{text}': the newest backup is always kept, so the minimum is 1")
        seconds = values.pop("seconds", None)
        return cls(seconds=seconds, **{name: int(number) for name, number in values.items()})

    def __str__(self) -> str:
        """Format the rules as `parse` reads them."""
        rules = {name: value for name, value in asdict(self).items() if value}
        parts = []
        if count := rules.pop("count", None):
            parts.append(str(count))
        if seconds := rules.pop("seconds", None):
            parts.append(units.exact_duration(seconds))
        parts += [f"{tier}={number}" for tier, number in rules.items()]
        return ",".join(parts)


@frozen
class Retention:
    """`-backup-keep` with `-backup-interval`, which turns its count into a period."""

    keep: Keep
    interval: float

    @property
    def restorable_seconds(self) -> float:
        """Return for how many seconds every moment stays restorable."""
        intervals_between_backups = (self.keep.count or 1) - 1
        return max(self.keep.seconds or 0, intervals_between_backups * self.interval)


def _parse_rule(text: str) -> tuple[str, float]:
    """Parse one rule into the name of a field of Keep and its value.  Raises ValueError."""
    tier, _, number = map(str.strip, text.lower().partition("="))
    if tier in TIERS and number.isdecimal():
        return tier, int(number)
    if text.isdecimal():
        return "count", int(text)
    if text[-1:].isalpha():
        return "seconds", units.seconds(text)
    raise ValueError(text)


def expired_backup_names(
    catalogue: Catalogue, keep: Keep, origin: str, max_gap: float = math.inf, interval: float = 0.0
) -> tuple[str, ...]:
    """Return the names of one framework's backups that may be deleted, oldest first.

    `origin` is the hash of the framework ID.  `interval` is the number of seconds between scheduled
    backups.  A gap between two backups adds at most `max_gap` seconds to their age, because a
    longer one means that a clock jumped or that no backups were taken.
    """
    including_former_members = newest_first(
        backup for backup in catalogue.backups if origin_in(backup.name) == origin
    )
    backups = tuple(manifest for manifest in including_former_members if not manifest.leftover)
    if not backups:
        return ()
    # Some backups stay at any age, such as the last one before each recent reseed or restore.
    kept = _protected_names(backups, catalogue, keep)
    # Others are needed to restore every moment of the period that `keep` promises.
    needed = _needed_for_period(backups, catalogue, keep, max_gap, interval)
    kept.update(backup.name for backup in needed)
    ages = _ages(backups, catalogue.read_at, max_gap)
    deletable = []
    newer_count = 0
    for backup in backups:
        if backup.name not in kept and _exceeds_count_and_age(newer_count, ages[backup.name], keep):
            deletable.append((backup.taken_at, backup.name))
        # A restore of some keys first takes a backup.  That backup does not count towards `keep`,
        # or it could make the backup that is being restored expire.
        if not backup.before_restore:
            newer_count += 1
    deletable += _expired_unfinished(catalogue, origin, backups, needed)
    deletable += [
        (backup.taken_at, backup.name)
        for backup in _expired_of_former_members(including_former_members, catalogue.read_at)
    ]
    return tuple(name for _, name in sorted(deletable))


def _protected_names(backups: tuple[Manifest, ...], catalogue: Catalogue, keep: Keep) -> set[str]:
    """Name the `backups` (newest first) that are kept for their generation, drill or tier.

    Each recent generation keeps its newest backup.  If that failed its trial restore (drill), the
    newest one that did not is kept too.
    """
    drills = catalogue.drills
    usable = tuple(
        backup for backup in backups if backup.name not in drills or drills[backup.name].passed
    )
    return (
        _newest_per_generation(backups)
        | _newest_per_generation(usable)
        | _last_passed_drills(usable, drills)
        | _kept_by_tiers(usable, keep, catalogue.read_at)
    )


def _expired_unfinished(
    catalogue: Catalogue, origin: str, backups: tuple[Manifest, ...], needed: tuple[Manifest, ...]
) -> list[tuple[float, str]]:
    """Return the start time and name of each snapshot without a manifest that may be deleted.

    `origin` is the hash of the framework ID, and `backups` are its complete backups.  `needed` has
    the backups that must stay restorable, newest first.  Restoring them may need the change log in
    the folder of an unfinished snapshot.
    """
    period_start = min(backup.taken_at for backup in needed)
    # While the oldest needed backup was being taken, the log still went to the preceding snapshot's
    # folder.  So keep the snapshots since the complete backup before it.
    previous_start = max(
        (backup.taken_at for backup in backups if backup.taken_at < period_start), default=0.0
    )
    deletable = []
    for name, begun_at in catalogue.unfinished:
        # Another generation is another etcd cluster, whose log cannot continue that backup.
        same_generation = generation_in(name) == needed[-1].generation
        needed_since = previous_start if same_generation else period_start
        old_enough = catalogue.read_at - begun_at > MIN_AGE_SECONDS
        if origin_in(name) == origin and old_enough and begun_at < needed_since:
            deletable.append((begun_at, name))
    return deletable


def _needed_for_period(
    backups: tuple[Manifest, ...], catalogue: Catalogue, keep: Keep, max_gap: float, interval: float
) -> tuple[Manifest, ...]:
    """Return the backups needed to restore the whole period that `keep` promises, newest first.

    The last is the newest usable snapshot that satisfies both the age and the count of `keep`.  The
    count is measured in scheduled intervals: a backup half an `interval` before the next counts as
    one half.  So extra backups never shorten the period.  In case a clock has jumped, the time
    between two backups adds at most `max_gap` seconds to an age.
    """
    backups = tuple(
        sorted(
            backups,
            key=lambda manifest: (manifest.generation, manifest.revision, manifest.taken_at),
            reverse=True,
        )
    )
    ages = _ages(backups, catalogue.read_at, max_gap)
    intervals_covered = 0.0
    previous_age: float | None = None
    for index, backup in enumerate(backups):
        age = ages[backup.name]
        trial_restore = catalogue.drills.get(backup.name)
        dated_in_future = age < 0
        taken_without_quorum = backup.survivor
        # The backup before a restore of some keys must not make that restore's source expire.
        if dated_in_future or taken_without_quorum or backup.before_restore:
            continue
        gap = interval if previous_age is None else age - previous_age  # the newest counts as one
        previous_age = age
        intervals_covered += gap / interval if gap < interval else 1
        # A snapshot's data can be slightly newer than its date, so add a margin.
        covers_age = keep.seconds is None or age >= keep.seconds + _SNAPSHOT_DELAY_SECONDS
        covers_count = intervals_covered >= (keep.count or 1)
        unusable = trial_restore is not None and not trial_restore.passed
        if covers_age and covers_count and not unusable:
            return backups[: index + 1]
    return backups


def _expired_of_former_members(backups: tuple[Manifest, ...], read_at: float) -> Iterable[Manifest]:
    """Return the backups of former members that may be deleted.  `backups` are newest first.

    Each is kept for a day.  In each recent generation, the newest of them is kept beyond that.
    """
    kept_generations = sorted({backup.generation for backup in backups})[-GENERATIONS_KEPT:]
    of_former_members = [backup for backup in backups if backup.leftover]
    newest_by_generation = {
        backup.generation: backup
        for backup in reversed(of_former_members)  # a newer backup overwrites an older one
        if backup.generation in kept_generations
    }
    old = (
        backup for backup in of_former_members if read_at - backup.taken_at > LEFTOVERS_KEPT_SECONDS
    )
    return (backup for backup in old if backup not in newest_by_generation.values())


def _newest_per_generation(backups: tuple[Manifest, ...]) -> set[str]:
    """Return the name of the newest backup of each recent generation.  `backups` are newest first.

    Each reseed or restore begins a generation.  A backup that was taken without quorum may lack
    acknowledged writes, so the generation's newest backup with a quorum is always included too.
    """
    recent_generations = sorted({backup.generation for backup in backups})[-GENERATIONS_KEPT:]
    names = set()
    for generation in recent_generations:
        of_generation = [backup for backup in backups if backup.generation == generation]
        names.add(of_generation[0].name)
        taken_with_quorum = [backup for backup in of_generation if not backup.survivor]
        if taken_with_quorum:
            names.add(taken_with_quorum[0].name)
    return names


def _last_passed_drills(usable: tuple[Manifest, ...], drills: Mapping[str, Drill]) -> set[str]:
    """Name the newest backup that passed a trial restore, and the newest with a verified hash.

    `usable` are the backups that have not failed such a trial (a drill), newest first.
    """
    passed = [backup.name for backup in usable if backup.name in drills]
    hash_compared = [name for name in passed if drills[name].hash_compared]
    return {names[0] for names in (passed, hash_compared) if names}


def _kept_by_tiers(backups: tuple[Manifest, ...], keep: Keep, read_at: float) -> set[str]:
    """Return the names that the rules `hourly` to `monthly` keep.  `backups` are newest first.

    Periods without a backup are not counted, so neither an outage nor a clock that jumps ahead
    empties a tier.  A backup is ignored if it was taken without quorum (`survivor`), was taken just
    before a restore of some keys, or is dated in the future.
    """
    eligible = [
        backup
        for backup in backups
        if not (backup.survivor or backup.before_restore) and backup.taken_at <= read_at
    ]
    kept: set[str] = set()
    for tier, period_of in TIERS.items():
        periods_to_keep = getattr(keep, tier) or 0
        newest_by_period: dict[object, str] = {}
        for manifest in eligible:
            if len(newest_by_period) == periods_to_keep:
                break
            newest_by_period.setdefault(period_of(manifest.taken_at), manifest.name)
        kept.update(newest_by_period.values())
    return kept


def _ages(backups: tuple[Manifest, ...], read_at: float, max_gap: float) -> dict[str, float]:
    """Return each backup's age in seconds at `read_at`, by name.  `backups` are newest first.

    Clocks may jump, so the ages err on the young side.  A backup is never older than one that was
    taken before it, and a gap between two backups counts as at most `max_gap`.  The age is negative
    if the backup's date is in the future.
    """
    # From oldest to newest: move each date forward to the latest one so far that is in the past.
    dates = {}
    latest_date = -math.inf
    for manifest in reversed(backups):
        if manifest.taken_at <= read_at:
            latest_date = max(latest_date, manifest.taken_at)
        dates[manifest.name] = max(latest_date, manifest.taken_at)
    # From newest to oldest: add up the gaps between those dates.
    ages = {}
    age = 0.0
    next_date = read_at
    for manifest in backups:
        date = dates[manifest.name]
        if date <= read_at:
            age = age + min(next_date - date, max_gap)
            next_date = date
            ages[manifest.name] = age
        else:
            ages[manifest.name] = read_at - date
    return ages


def _exceeds_count_and_age(newer_count: int, age: float, keep: Keep) -> bool:
    """Return whether a backup of `age` seconds, with `newer_count` newer ones, is beyond `keep`.

    This checks the count, the age and the minimum age, but not the rules `hourly` to `monthly`.
    """
    kept_by_count = keep.count is not None and newer_count < keep.count
    kept_by_age = keep.seconds is not None and age <= keep.seconds
    return age > MIN_AGE_SECONDS and not kept_by_count and not kept_by_age
