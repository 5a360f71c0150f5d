"""Which backups expire under -backup-keep."""

from __future__ import annotations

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
    origin_of,
)
from etcdmesos.backups.retention import MIN_AGE_SECONDS, Keep, expired_backup_names

NOW = 1_795_000_000.0
OURS, OTHERS = origin_of("ours"), origin_of("others")
DAY = 86400.0
INTERVAL = 1800.0


def manifest(
    age: float, origin: str = OURS, number: int = 0, *, revision: int = 1, survivor: bool = False
) -> Manifest:
    return Manifest(
        name=make_backup_name("20261122T204500Z", origin, 1, number),
        cluster="demo",
        cluster_id="",
        generation=1,
        member="etcd-1",
        taken_at=NOW - age,
        revision=revision,
        term=1,
        etcd_version="3.5.30",
        size=1,
        sha256="",
        tool="test",
        survivor=survivor,
    )


def catalogue(*backups: Manifest, unfinished: tuple[tuple[str, float], ...] = ()) -> Catalogue:
    return Catalogue(backups=newest_first(backups), unfinished=unfinished, read_at=NOW)


def test_backups_beyond_the_count_expire_oldest_first() -> None:
    made = [manifest(DAY * (n + 1), number=n) for n in range(5)]
    gone = expired_backup_names(catalogue(*made), Keep(count=2), OURS)
    assert gone == (made[4].name, made[3].name, made[2].name)


def test_the_last_backup_before_a_reseed_is_kept() -> None:
    """It may have writes that the new cluster lacks."""
    old = [manifest(DAY * (9 - n), number=n, revision=10 + n) for n in range(2)]
    new = [evolve(manifest(DAY * (5 - n), number=n + 2), generation=2) for n in range(2)]
    assert expired_backup_names(catalogue(*old, *new), Keep(count=1), OURS) == (
        old[0].name,
        new[0].name,
    )


def test_an_age_limit_keeps_the_backup_that_covers_the_start_of_the_period() -> None:
    made = [manifest(DAY * (n + 1), number=n) for n in range(5)]
    assert left_by("84h", *made) == made[:4]
    assert left_by("3d", *made) == made[:4]  # a snapshot is newer than its date


def test_a_backup_is_kept_if_either_the_count_or_the_age_requires_it() -> None:
    made = [manifest(DAY * (n + 1), number=n) for n in range(5)]
    assert left_by("1,60h", *made) == made[:3]
    assert left_by("4,1d", *made) == made[:4]


@pytest.mark.parametrize("apart", [INTERVAL, 10 * INTERVAL])
def test_unscheduled_backups_do_not_make_scheduled_ones_expire_early(apart: float) -> None:
    scheduled = [manifest(120 + n * apart, number=n) for n in range(49)]
    extra = [manifest(n * 30, number=100 + n) for n in range(4)]
    gone = expired_backup_names(
        catalogue(*scheduled, *extra), Keep(count=48), OURS, interval=INTERVAL
    )
    assert gone == (scheduled[48].name,)


def test_extra_backups_do_not_shorten_the_retention_period() -> None:
    made = [manifest(n * INTERVAL / 4, number=n) for n in range(190)]
    gone = expired_backup_names(catalogue(*made), Keep(count=48), OURS, interval=INTERVAL)
    assert gone == (made[47 * 4 + 1].name,)


@pytest.mark.parametrize("keep", [Keep(count=3), Keep(seconds=2.5 * DAY)])
@pytest.mark.parametrize("fault", ["failed drill", "no snapshot", "no manifest", "no quorum"])
def test_an_older_backup_is_kept_if_the_first_one_of_the_retention_period_is_unusable(
    keep: Keep, fault: str
) -> None:
    made = [manifest(DAY * (n + 1), number=n) for n in range(5)]
    bad = made.pop(2)
    failed = Drill(backup=bad.name, at=NOW, seconds=1.0, failure="is damaged")
    listed = {
        "failed drill": evolve(catalogue(*made, bad), drills={bad.name: failed}),
        "no snapshot": evolve(catalogue(*made), broken=(bad.name,)),
        "no manifest": catalogue(*made, unfinished=((bad.name, bad.taken_at),)),
        "no quorum": catalogue(*made, evolve(bad, survivor=True)),
    }
    assert expired_backup_names(listed[fault], keep, OURS, interval=DAY) == (made[-1].name,)


def test_an_old_unfinished_upload_expires_once_a_newer_backup_exists() -> None:
    left = make_backup_name("20261122T204500Z", OURS, 9, 9)
    old = ((left, NOW - 2 * MIN_AGE_SECONDS),)
    assert expired_backup_names(
        catalogue(manifest(MIN_AGE_SECONDS), unfinished=old), Keep(count=9), OURS
    ) == (left,)
    assert (
        expired_backup_names(
            catalogue(manifest(3 * MIN_AGE_SECONDS), unfinished=old), Keep(count=9), OURS
        )
        == ()
    )
    assert expired_backup_names(catalogue(unfinished=old), Keep(count=9), OURS) == ()
    young = ((left, NOW - MIN_AGE_SECONDS / 2),)
    assert (
        expired_backup_names(catalogue(manifest(60.0), unfinished=young), Keep(count=9), OURS) == ()
    )


def test_an_unfinished_upload_of_another_framework_never_expires() -> None:
    """Its folder may have a part of that framework's change log."""
    ours, theirs = (make_backup_name("20261122T204500Z", origin, 9, 9) for origin in (OURS, OTHERS))
    listed = catalogue(manifest(60.0), unfinished=((ours, NOW - DAY), (theirs, NOW - DAY)))
    assert expired_backup_names(listed, Keep(count=1), OURS) == (ours,)


def test_the_change_log_of_a_lost_backup_expires_together_with_the_next_backup() -> None:
    newest, following, lost = (manifest(DAY * (n + 1), number=n) for n in range(3))
    listed = catalogue(newest, following, unfinished=((lost.name, lost.taken_at),))
    assert expired_backup_names(listed, Keep(count=2), OURS) == ()
    assert expired_backup_names(listed, Keep(count=1), OURS) == (lost.name, following.name)


def test_retention_keeps_the_last_backup_before_quorum_loss() -> None:
    """A survivor's backup may lack writes that the earlier backup has."""
    whole = manifest(DAY * 2, number=1)
    survivors = [manifest(DAY, number=n, revision=2, survivor=True) for n in (2, 3)]
    gone = expired_backup_names(
        catalogue(manifest(DAY * 3), whole, *survivors), Keep(count=1), OURS
    )
    assert gone == (manifest(DAY * 3).name,)


AGES = st.floats(min_value=-DAY, max_value=30 * DAY)
SOME = st.integers(1, 6) | st.none()
KEEPS = st.builds(
    Keep,
    count=SOME,
    seconds=st.floats(60, 20 * DAY) | st.none(),
    hourly=SOME,
    daily=SOME,
    weekly=SOME,
    monthly=SOME,
).filter(lambda keep: keep != Keep())


@given(st.lists(AGES, max_size=12), st.lists(AGES, max_size=4), KEEPS)
def test_newest_recent_and_foreign_backups_never_expire(
    ages: list[float], others: list[float], keep: Keep
) -> None:
    ours = [manifest(age, number=n) for n, age in enumerate(ages)]
    theirs = [manifest(age, OTHERS, n) for n, age in enumerate(others)]
    gone = set(expired_backup_names(catalogue(*ours, *theirs), keep, OURS))
    assert gone <= {m.name for m in ours}
    by_age = sorted(ours, key=lambda m: (m.taken_at, m.name), reverse=True)
    if by_age:
        assert by_age[0].name not in gone
    for number, one in enumerate(by_age):
        age = NOW - one.taken_at
        if age <= MIN_AGE_SECONDS or (keep.count and number < keep.count):
            assert one.name not in gone
        if keep.seconds is not None and age <= keep.seconds:
            assert one.name not in gone


@given(st.lists(st.floats(min_value=-300 * DAY, max_value=300 * DAY), max_size=12), KEEPS)
def test_the_highest_revisions_are_kept_regardless_of_their_timestamps(
    ages: list[float], keep: Keep
) -> None:
    """Each backup was taken after the previous one, and has a higher revision."""
    made = [manifest(age, number=n, revision=n + 1) for n, age in enumerate(ages)]
    gone = set(expired_backup_names(catalogue(*made), keep, OURS))
    stays = max(keep.count or 1, 1)
    assert not gone & {one.name for one in made[-stays:]}


def test_a_clock_that_was_behind_expires_no_backup_early() -> None:
    """A backup taken after another counts as newer, regardless of its timestamp."""
    before, behind, after = (
        manifest(age, number=n, revision=n + 1) for n, age in enumerate((2 * DAY, 9 * DAY, DAY))
    )
    assert expired_backup_names(catalogue(before, behind, after), Keep(seconds=3 * DAY), OURS) == ()


def test_a_clock_that_is_ahead_expires_no_backup_early() -> None:
    """Otherwise the first scheduler on such a host would delete all but the newest backup."""
    made = [
        manifest(DAY * 400 + n * MIN_AGE_SECONDS, number=99 - n, revision=99 - n) for n in range(48)
    ]
    assert (
        expired_backup_names(catalogue(*made), Keep(seconds=2.5 * DAY), OURS, 2 * MIN_AGE_SECONDS)
        == ()
    )
    gone = expired_backup_names(catalogue(*made), Keep(seconds=DAY), OURS, 2 * MIN_AGE_SECONDS)
    assert gone == tuple(one.name for one in reversed(made[24:]))


def taken_on(moment: str, number: int, *, survivor: bool = False) -> Manifest:
    at = datetime.fromisoformat(moment).replace(tzinfo=UTC).timestamp()
    return manifest(NOW - at, number=number, revision=number, survivor=survivor)


def left_by(keep: str, *backups: Manifest) -> list[Manifest]:
    gone = expired_backup_names(catalogue(*backups), Keep.parse(keep), OURS)
    return [one for one in backups if one.name not in gone]


def test_weekly_retention_keeps_the_last_backup_of_each_monday_to_sunday_week_in_utc() -> None:
    moments = ("2026-11-07 12:00", "2026-11-08 23:59", "2026-11-09 00:00", "2026-11-10 12:00")
    _, sunday, _, tuesday = made = [taken_on(one, n + 2) for n, one in enumerate(moments)]
    assert left_by("weekly=4", *made) == [sunday, tuesday]


def test_monthly_retention_keeps_the_last_backup_of_each_calendar_month_in_utc() -> None:
    moments = ("2025-02-10", "2026-02-01", "2026-02-28 23:59", "2026-03-01", "2026-03-31 23:59")
    made = [taken_on(moment, n + 2) for n, moment in enumerate(moments)]
    assert left_by("monthly=3", *made) == made[::2]
    assert left_by("monthly=2", *made) == made[2::2]


def test_days_without_a_backup_do_not_count_towards_daily_retention() -> None:
    made = [taken_on(f"2026-{month:02}-01 12:00", month) for month in range(2, 7)]
    assert left_by("daily=3", *made) == made[-3:]


def test_daily_retention_prefers_a_normal_backup_to_one_taken_after_quorum_loss() -> None:
    whole = taken_on("2026-11-01 12:00", 2)
    survivor = taken_on("2026-11-01 13:00", 3, survivor=True)
    newest = taken_on("2026-11-02 12:00", 4)
    assert left_by("daily=2", whole, survivor, newest) == [whole, newest]


def test_backups_dated_in_the_future_do_not_count_towards_daily_retention() -> None:
    days = ("2026-11-01", "2026-11-02", "2031-01-01", "2031-01-02")
    made = [taken_on(day, n + 2) for n, day in enumerate(days)]
    assert left_by("daily=2", *made) == made


def newest_of_periods(history: list[Manifest], period: str, most: int | None) -> set[str]:
    """Return the newest backup of each of the last `most` periods (a strftime format)."""
    last = {datetime.fromtimestamp(m.taken_at, UTC).strftime(period): m.name for m in history}
    return {last[one] for one in sorted(last, reverse=True)[: most or 0]}


GAPS = st.sampled_from((600.0, 1800.0, 3600.0, 5 * 3600.0, DAY, 9 * DAY)) | st.floats(60, 2 * DAY)


@settings(deadline=None)
@given(st.lists(GAPS, min_size=40, max_size=120), KEEPS)
@pytest.mark.ci
def test_pruning_after_every_backup_leaves_exactly_what_the_rules_keep(
    gaps: list[float], keep: Keep
) -> None:
    """No run deletes a backup that a tier needs later, and nothing else piles up."""
    now, history, stored = NOW, [], []
    for number, gap in enumerate(gaps, start=2):
        now += round(gap)
        history.append(manifest(NOW - now, number=number, revision=number))
        stored.append(history[-1])
        gone = expired_backup_names(
            Catalogue(backups=newest_first(stored), read_at=now), keep, OURS
        )
        stored = [one for one in stored if one.name not in gone]
        before = [m.name for m in history if keep.seconds and now - m.taken_at >= keep.seconds + 60]
        assert {one.name for one in stored} == {
            *(one.name for one in history if keep.seconds and one.name not in before[:-1]),
            *(one.name for one in history[-(keep.count or 1) :]),
            *(
                one.name
                for one in history
                if now - one.taken_at <= max(MIN_AGE_SECONDS, keep.seconds or 0)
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
    """Earlier versions counted files, and an upgrade must not delete what they kept."""
    age, history, drills = 0, [], {}
    for number, (gap, kind) in enumerate(steps):
        age += round(gap)
        backup = manifest(age, number=number, revision=99 - number, survivor=kind == "survivor")
        history.insert(0, evolve(backup, before_restore=kind == "before_restore"))
        if kind == "failed":
            drills[backup.name] = Drill(backup=backup.name, at=NOW, seconds=1.0, failure=kind)
    counted = [backup for backup in history if not backup.before_restore]
    sound = [backup for backup in counted if not backup.survivor and backup.name not in drills]
    gone = expired_backup_names(
        evolve(catalogue(*history), drills=drills), keep, OURS, interval=interval
    )
    assert not set(gone) & {
        *(backup.name for backup in counted[::-1][: keep.count or 0]),
        *(m.name for m in history if NOW - m.taken_at <= max(MIN_AGE_SECONDS, keep.seconds or 0)),
        *newest_of_periods(sound, "%F %H", keep.hourly),
        *newest_of_periods(sound, "%F", keep.daily),
        *newest_of_periods(sound, "%G-%V", keep.weekly),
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
    """The newest that passed, the newest whose hash was compared, and the newest not known bad."""
    made = [manifest(DAY * (n + 1), number=n) for n in range(6)]
    results = {
        0: {"failure": "is damaged"},
        2: {},
        4: {"hash_compared": True},
        5: {"hash_compared": True},
    }
    drills = {
        made[n].name: Drill(backup=made[n].name, at=NOW, seconds=1.0, **result)
        for n, result in results.items()
    }
    listed = evolve(catalogue(*made), drills=drills)
    assert expired_backup_names(listed, Keep(count=1), OURS) == (made[5].name, made[3].name)


@pytest.mark.parametrize("keep", [Keep(count=1), Keep(daily=1)])
def test_retention_keeps_the_backup_that_is_being_restored(
    keep: Keep,
) -> None:
    older, source = manifest(3 * DAY, number=1), manifest(2 * DAY, number=2)
    before = evolve(manifest(0.0, number=3), before_restore=True)
    assert expired_backup_names(catalogue(before, source, older), keep, OURS) == (older.name,)
