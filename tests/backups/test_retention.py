"""Which backups expire under -backup-keep."""

from datetime import UTC, datetime

import pytest
from attrs import evolve
from hypothesis import given, settings
from hypothesis import strategies as st

from etcdmesos.backups.drill import Drill
from etcdmesos.backups.manifest import (
    Catalogue,
    Manifest,
    make_backup_name,
    newest_first,
)
from etcdmesos.backups.retention import MIN_AGE_SECONDS, Keep, expired_backup_names
from tests.backups.aged_backups import DAY, NOW, OTHER_ORIGIN, OWN_ORIGIN, backup_aged, catalogue_of

INTERVAL = 1800.0


def test_backups_beyond_the_count_expire_oldest_first() -> None:
    backups = [backup_aged(DAY * (n + 1), number=n) for n in range(5)]
    expired = expired_backup_names(catalogue_of(*backups), Keep(count=2), OWN_ORIGIN)
    assert expired == (backups[4].name, backups[3].name, backups[2].name)


def test_the_last_backup_before_a_reseed_is_kept() -> None:
    """That backup may have writes that the new cluster lacks.

    A reseed starts a new generation, and each generation keeps its newest backup.
    """
    old = [backup_aged(DAY * (9 - n), number=n, revision=10 + n) for n in range(2)]
    new = [evolve(backup_aged(DAY * (5 - n), number=n + 2), generation=2) for n in range(2)]
    assert expired_backup_names(catalogue_of(*old, *new), Keep(count=1), OWN_ORIGIN) == (
        old[0].name,
        new[0].name,
    )


def test_an_age_limit_keeps_the_backup_that_covers_the_start_of_the_period() -> None:
    """The backups are 1 to 5 days old.  Restoring the moment 84 h ago needs the one of 4 days."""
    backups = [backup_aged(DAY * (n + 1), number=n) for n in range(5)]
    assert kept_by("84h", *backups) == backups[:4]
    assert kept_by("3d", *backups) == backups[:4]  # a snapshot is newer than its date


def test_a_backup_is_kept_if_either_the_count_or_the_age_requires_it() -> None:
    """The backups are 1 to 5 days old.

    `kept_by` takes a -backup-keep value: a count and an age.  Restoring the moment 60 h ago needs
    the backup of 3 days.
    """
    backups = [backup_aged(DAY * (n + 1), number=n) for n in range(5)]
    assert kept_by("1,60h", *backups) == backups[:3]
    assert kept_by("4,1d", *backups) == backups[:4]


@pytest.mark.parametrize("spacing", [INTERVAL, 10 * INTERVAL])
def test_unscheduled_backups_do_not_make_scheduled_ones_expire_early(spacing: float) -> None:
    """Four extra backups in the last two minutes do not use up the count of 48.

    `backup_aged` takes an age in seconds, so only the oldest of the 49 scheduled backups expires.
    """
    scheduled = [backup_aged(120 + n * spacing, number=n) for n in range(49)]
    extra = [backup_aged(n * 30, number=100 + n) for n in range(4)]
    expired = expired_backup_names(
        catalogue_of(*scheduled, *extra), Keep(count=48), OWN_ORIGIN, interval=INTERVAL
    )
    assert expired == (scheduled[48].name,)


def test_extra_backups_do_not_shorten_the_retention_period() -> None:
    """A count of 48 promises the period that 48 scheduled backups span, which is 47 intervals.

    With four backups per interval, that keeps the backups 0 to 47 * 4.
    """
    backups = [backup_aged(n * INTERVAL / 4, number=n) for n in range(190)]
    expired = expired_backup_names(
        catalogue_of(*backups), Keep(count=48), OWN_ORIGIN, interval=INTERVAL
    )
    assert expired == (backups[47 * 4 + 1].name,)


@pytest.mark.parametrize("keep", [Keep(count=3), Keep(seconds=2.5 * DAY)])
@pytest.mark.parametrize("fault", ["failed drill", "no snapshot", "no manifest", "no quorum"])
def test_an_older_backup_is_kept_if_the_first_one_of_the_retention_period_is_unusable(
    keep: Keep, fault: str
) -> None:
    """The backups are 1 to 5 days old, and both rules need the one of 3 days, which is bad.

    So the one of 4 days is kept too, and only the oldest expires.
    """
    backups = [backup_aged(DAY * (n + 1), number=n) for n in range(5)]
    bad = backups.pop(2)
    failed = Drill(backup=bad.name, at=NOW, seconds=1.0, failure="is damaged")
    listed = {
        "failed drill": evolve(catalogue_of(*backups, bad), drills={bad.name: failed}),
        "no snapshot": evolve(catalogue_of(*backups), broken=(bad.name,)),
        "no manifest": catalogue_of(*backups, unfinished=((bad.name, bad.taken_at),)),
        "no quorum": catalogue_of(*backups, evolve(bad, survivor=True)),
    }
    assert expired_backup_names(listed[fault], keep, OWN_ORIGIN, interval=DAY) == (
        backups[-1].name,
    )


def test_an_old_unfinished_upload_expires_once_a_newer_backup_exists() -> None:
    """To expire, an upload must exceed MIN_AGE_SECONDS and predate every needed backup.

    The later cases have only an older backup, no backup at all, and an upload that is too young.
    """
    upload = make_backup_name("20261122T204500Z", OWN_ORIGIN, 9, 9)
    old = ((upload, NOW - 2 * MIN_AGE_SECONDS),)
    assert expired_backup_names(
        catalogue_of(backup_aged(MIN_AGE_SECONDS), unfinished=old), Keep(count=9), OWN_ORIGIN
    ) == (upload,)
    assert (
        expired_backup_names(
            catalogue_of(backup_aged(3 * MIN_AGE_SECONDS), unfinished=old),
            Keep(count=9),
            OWN_ORIGIN,
        )
        == ()
    )
    assert expired_backup_names(catalogue_of(unfinished=old), Keep(count=9), OWN_ORIGIN) == ()
    young = ((upload, NOW - MIN_AGE_SECONDS / 2),)
    assert (
        expired_backup_names(
            catalogue_of(backup_aged(60.0), unfinished=young), Keep(count=9), OWN_ORIGIN
        )
        == ()
    )


def test_an_unfinished_upload_of_another_framework_never_expires() -> None:
    """The upload's folder may have a part of that framework's change log."""
    own, foreign = (
        make_backup_name("20261122T204500Z", origin, 9, 9) for origin in (OWN_ORIGIN, OTHER_ORIGIN)
    )
    listed = catalogue_of(backup_aged(60.0), unfinished=((own, NOW - DAY), (foreign, NOW - DAY)))
    assert expired_backup_names(listed, Keep(count=1), OWN_ORIGIN) == (own,)


def test_the_change_log_of_a_lost_backup_expires_together_with_the_next_backup() -> None:
    """`lost` has no manifest, so it is listed as unfinished.

    Its folder has the log from the time when `following` was being taken, so it stays as long as
    that backup does.
    """
    newest, following, lost = (backup_aged(DAY * (n + 1), number=n) for n in range(3))
    listed = catalogue_of(newest, following, unfinished=((lost.name, lost.taken_at),))
    assert expired_backup_names(listed, Keep(count=2), OWN_ORIGIN) == ()
    assert expired_backup_names(listed, Keep(count=1), OWN_ORIGIN) == (lost.name, following.name)


def test_retention_keeps_the_last_backup_before_quorum_loss() -> None:
    """A survivor's backup may lack writes that the earlier backup has.

    A survivor's backup is taken without quorum.  Only the oldest regular backup expires here.
    """
    regular = backup_aged(DAY * 2, number=1)
    survivors = [backup_aged(DAY, number=n, revision=2, survivor=True) for n in (2, 3)]
    expired = expired_backup_names(
        catalogue_of(backup_aged(DAY * 3), regular, *survivors), Keep(count=1), OWN_ORIGIN
    )
    assert expired == (backup_aged(DAY * 3).name,)


AGES = st.floats(min_value=-DAY, max_value=30 * DAY)
OPTIONAL_COUNTS = st.integers(1, 6) | st.none()
KEEPS = st.builds(
    Keep,
    count=OPTIONAL_COUNTS,
    seconds=st.floats(60, 20 * DAY) | st.none(),
    hourly=OPTIONAL_COUNTS,
    daily=OPTIONAL_COUNTS,
    weekly=OPTIONAL_COUNTS,
    monthly=OPTIONAL_COUNTS,
).filter(lambda keep: keep != Keep())


@given(st.lists(AGES, max_size=12), st.lists(AGES, max_size=4), KEEPS)
def test_newest_recent_and_foreign_backups_never_expire(
    ages: list[float], others: list[float], keep: Keep
) -> None:
    """`ages` are this framework's backups, and `others` another's.

    Nothing that is younger than MIN_AGE_SECONDS, or within the count or the age of `keep`, may
    expire.
    """
    own = [backup_aged(age, number=n) for n, age in enumerate(ages)]
    foreign = [backup_aged(age, OTHER_ORIGIN, n) for n, age in enumerate(others)]
    expired = set(expired_backup_names(catalogue_of(*own, *foreign), keep, OWN_ORIGIN))
    assert expired <= {backup.name for backup in own}
    by_age = sorted(own, key=lambda backup: (backup.taken_at, backup.name), reverse=True)
    if by_age:
        assert by_age[0].name not in expired
    for number, backup in enumerate(by_age):
        age = NOW - backup.taken_at
        if age <= MIN_AGE_SECONDS or (keep.count and number < keep.count):
            assert backup.name not in expired
        if keep.seconds is not None and age <= keep.seconds:
            assert backup.name not in expired


@given(st.lists(st.floats(min_value=-300 * DAY, max_value=300 * DAY), max_size=12), KEEPS)
def test_the_highest_revisions_are_kept_regardless_of_their_timestamps(
    ages: list[float], keep: Keep
) -> None:
    """Each backup was taken after the previous one, and has a higher revision."""
    backups = [backup_aged(age, number=n, revision=n + 1) for n, age in enumerate(ages)]
    expired = set(expired_backup_names(catalogue_of(*backups), keep, OWN_ORIGIN))
    kept_count = max(keep.count or 1, 1)
    assert not expired & {backup.name for backup in backups[-kept_count:]}


def test_a_clock_that_was_behind_expires_no_backup_early() -> None:
    """A backup taken after another counts as newer, regardless of its timestamp.

    `behind` is dated 9 days ago, but its revision puts it after a backup that is only 2 days old.
    """
    before, behind, after = (
        backup_aged(age, number=n, revision=n + 1) for n, age in enumerate((2 * DAY, 9 * DAY, DAY))
    )
    assert (
        expired_backup_names(catalogue_of(before, behind, after), Keep(seconds=3 * DAY), OWN_ORIGIN)
        == ()
    )


def test_a_clock_that_is_ahead_expires_no_backup_early() -> None:
    """Otherwise the first scheduler on such a host would delete all but the newest backup.

    The 48 hourly backups seem 400 days old, but a gap counts as at most 2 h (the last argument).
    So their ages are 2 to 49 h, and a limit of one day keeps the newest 24.
    """
    backups = [
        backup_aged(DAY * 400 + n * MIN_AGE_SECONDS, number=99 - n, revision=99 - n)
        for n in range(48)
    ]
    assert (
        expired_backup_names(
            catalogue_of(*backups), Keep(seconds=2.5 * DAY), OWN_ORIGIN, 2 * MIN_AGE_SECONDS
        )
        == ()
    )
    expired = expired_backup_names(
        catalogue_of(*backups), Keep(seconds=DAY), OWN_ORIGIN, 2 * MIN_AGE_SECONDS
    )
    assert expired == tuple(backup.name for backup in reversed(backups[24:]))


def backup_taken_on(moment: str, number: int, *, survivor: bool = False) -> Manifest:
    at = datetime.fromisoformat(moment).replace(tzinfo=UTC).timestamp()
    return backup_aged(NOW - at, number=number, revision=number, survivor=survivor)


def kept_by(keep: str, *backups: Manifest) -> list[Manifest]:
    """Return the backups that stay under -backup-keep=`keep`."""
    expired = expired_backup_names(catalogue_of(*backups), Keep.parse(keep), OWN_ORIGIN)
    return [backup for backup in backups if backup.name not in expired]


def test_weekly_retention_keeps_the_last_backup_of_each_monday_to_sunday_week_in_utc() -> None:
    """The dates are a Saturday, a Sunday, a Monday and a Tuesday."""
    moments = ("2026-11-07 12:00", "2026-11-08 23:59", "2026-11-09 00:00", "2026-11-10 12:00")
    _, sunday, _, tuesday = backups = [
        backup_taken_on(moment, n + 2) for n, moment in enumerate(moments)
    ]
    assert kept_by("weekly=4", *backups) == [sunday, tuesday]


def test_monthly_retention_keeps_the_last_backup_of_each_calendar_month_in_utc() -> None:
    moments = ("2025-02-10", "2026-02-01", "2026-02-28 23:59", "2026-03-01", "2026-03-31 23:59")
    backups = [backup_taken_on(moment, n + 2) for n, moment in enumerate(moments)]
    assert kept_by("monthly=3", *backups) == backups[::2]
    assert kept_by("monthly=2", *backups) == backups[2::2]


def test_days_without_a_backup_do_not_count_towards_daily_retention() -> None:
    backups = [backup_taken_on(f"2026-{month:02}-01 12:00", month) for month in range(2, 7)]
    assert kept_by("daily=3", *backups) == backups[-3:]


def test_daily_retention_prefers_a_normal_backup_to_one_taken_after_quorum_loss() -> None:
    regular = backup_taken_on("2026-11-01 12:00", 2)
    survivor = backup_taken_on("2026-11-01 13:00", 3, survivor=True)
    newest = backup_taken_on("2026-11-02 12:00", 4)
    assert kept_by("daily=2", regular, survivor, newest) == [regular, newest]


def test_backups_dated_in_the_future_do_not_count_towards_daily_retention() -> None:
    """Today is in November 2026.  The two backups of 2031 stay, without using up the two days."""
    days = ("2026-11-01", "2026-11-02", "2031-01-01", "2031-01-02")
    backups = [backup_taken_on(day, n + 2) for n, day in enumerate(days)]
    assert kept_by("daily=2", *backups) == backups


def newest_of_periods(history: list[Manifest], period: str, count: int | None) -> set[str]:
    """Return the newest backup of each of the last `count` periods (a strftime format)."""
    last = {
        datetime.fromtimestamp(backup.taken_at, UTC).strftime(period): backup.name
        for backup in history
    }
    return {last[key] for key in sorted(last, reverse=True)[: count or 0]}


GAPS = st.sampled_from((600.0, 1800.0, 3600.0, 5 * 3600.0, DAY, 9 * DAY)) | st.floats(60, 2 * DAY)


@settings(deadline=None)
@given(st.lists(GAPS, min_size=40, max_size=120), KEEPS)
@pytest.mark.ci
def test_pruning_after_every_backup_leaves_exactly_what_the_rules_keep(
    gaps: list[float], keep: Keep
) -> None:
    """No run deletes a backup that a tier needs later, and nothing else piles up.

    `gaps` are the seconds between backups.  An age limit also keeps the newest backup that is at
    least 60 s beyond it, from which the start of the period is restored.
    """
    now, history, stored = NOW, [], []
    for number, gap in enumerate(gaps, start=2):
        now += round(gap)
        history.append(backup_aged(NOW - now, number=number, revision=number))
        stored.append(history[-1])
        expired = expired_backup_names(
            Catalogue(backups=newest_first(stored), read_at=now), keep, OWN_ORIGIN
        )
        stored = [backup for backup in stored if backup.name not in expired]
        before = [
            backup.name
            for backup in history
            if keep.seconds and now - backup.taken_at >= keep.seconds + 60
        ]
        assert {backup.name for backup in stored} == {
            *(backup.name for backup in history if keep.seconds and backup.name not in before[:-1]),
            *(backup.name for backup in history[-(keep.count or 1) :]),
            *(
                backup.name
                for backup in history
                if now - backup.taken_at <= max(MIN_AGE_SECONDS, keep.seconds or 0)
            ),
            *newest_of_periods(history, "%F %H", keep.hourly),
            *newest_of_periods(history, "%F", keep.daily),
            *newest_of_periods(history, "%G-%V", keep.weekly),
            *newest_of_periods(history, "%Y-%m", keep.monthly),
        }


KINDS = st.sampled_from(("", "", "survivor", "before_restore", "failed"))


@given(st.lists(st.tuples(GAPS, KINDS), max_size=30), KEEPS, GAPS)
def test_retention_by_period_keeps_at_least_the_backups_that_retention_by_count_keeps(
    steps: list[tuple[float, str]], keep: Keep, interval: float
) -> None:
    """Earlier versions counted files, and an upgrade must not delete what they kept.

    Each step is the gap to the next newer backup, and a kind of backup.  The final set is what
    those versions kept, by count, age and tier.
    """
    age, history, drills = 0, [], {}
    for number, (gap, kind) in enumerate(steps):
        age += round(gap)
        backup = backup_aged(age, number=number, revision=99 - number, survivor=kind == "survivor")
        history.insert(0, evolve(backup, before_restore=kind == "before_restore"))
        if kind == "failed":
            drills[backup.name] = Drill(backup=backup.name, at=NOW, seconds=1.0, failure=kind)
    counted = [backup for backup in history if not backup.before_restore]
    usable = [backup for backup in counted if not backup.survivor and backup.name not in drills]
    expired = expired_backup_names(
        evolve(catalogue_of(*history), drills=drills), keep, OWN_ORIGIN, interval=interval
    )
    assert not set(expired) & {
        *(backup.name for backup in counted[::-1][: keep.count or 0]),
        *(
            backup.name
            for backup in history
            if NOW - backup.taken_at <= max(MIN_AGE_SECONDS, keep.seconds or 0)
        ),
        *newest_of_periods(usable, "%F %H", keep.hourly),
        *newest_of_periods(usable, "%F", keep.daily),
        *newest_of_periods(usable, "%G-%V", keep.weekly),
    }


@pytest.mark.parametrize(
    ("text", "keep"),
    [
        ("48", Keep(count=48)),
        ("7d", Keep(seconds=7 * DAY)),
        ("48,7d", Keep(count=48, seconds=7 * DAY)),
        ("90m,3", Keep(count=3, seconds=5400.0)),
        ("4w", Keep(seconds=28 * DAY)),
        (" 48, 1 week", Keep(count=48, seconds=7 * DAY)),
        ("monthly=12", Keep(monthly=12)),
        ("daily=7", Keep(daily=7)),
        ("48,hourly=24,daily=7,weekly=4", Keep(count=48, hourly=24, daily=7, weekly=4)),
        ("Weekly = 4, 2d, hourly=0", Keep(seconds=2 * DAY, hourly=0, weekly=4)),
    ],
)
def test_valid_retention_rules_are_parsed(text: str, keep: Keep) -> None:
    assert Keep.parse(text) == keep


@pytest.mark.parametrize("text", [
    "", "0", "x", "-1", "0d", "1,2", "1d,2d", "1q", "1,", "1.5",
    "daily", "daily=", "daily=0", "daily=-1", "daily=7d", "daily=1,daily=2", "yearly=1", "count=3",
])  # fmt: skip
def test_invalid_retention_rules_are_refused(text: str) -> None:
    with pytest.raises(ValueError, match="'"):
        Keep.parse(text)


def test_the_newest_backups_that_passed_a_test_restore_do_not_expire() -> None:
    """Retention keeps the newest backup of three kinds: passed, hash compared, not failed.

    The backups are newest first.  0 is the newest, 1 the newest that has not failed, 2 the newest
    that passed, and 4 the newest whose hash was compared.
    """
    backups = [backup_aged(DAY * (n + 1), number=n) for n in range(6)]
    results = {
        0: {"failure": "is damaged"},
        2: {},
        4: {"hash_compared": True},
        5: {"hash_compared": True},
    }
    drills = {
        backups[n].name: Drill(backup=backups[n].name, at=NOW, seconds=1.0, **result)
        for n, result in results.items()
    }
    listed = evolve(catalogue_of(*backups), drills=drills)
    assert expired_backup_names(listed, Keep(count=1), OWN_ORIGIN) == (
        backups[5].name,
        backups[3].name,
    )


@pytest.mark.parametrize("keep", [Keep(count=1), Keep(daily=1)])
def test_retention_keeps_the_backup_that_is_being_restored(
    keep: Keep,
) -> None:
    """A restore first takes a backup (`before_restore`), which must not count towards `keep`."""
    older, source = backup_aged(3 * DAY, number=1), backup_aged(2 * DAY, number=2)
    before = evolve(backup_aged(0.0, number=3), before_restore=True)
    assert expired_backup_names(catalogue_of(before, source, older), keep, OWN_ORIGIN) == (
        older.name,
    )
