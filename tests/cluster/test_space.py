"""The warning before the quota, and its estimate of the time left."""

from collections.abc import Iterable

import pytest

from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.state.commands import Defragment
from etcdmesos.cluster.status.findings import findings
from tests.cluster.stage import Stage

MIB = 1024 * 1024


def cluster_with_sizes(sizes: Iterable[tuple[float, float]], options: str = "") -> Stage:
    """Probe a member with a 1000 MiB quota.  `sizes` has (file, in use) in MiB for each 10 s."""
    stage = Stage()
    stage.play(f"given healthy size=1 probe_interval=5 quota_bytes={1000 * MIB}")
    for size, in_use in sizes:
        stage.play(
            f"etcd etcd-1 db={int(size * MIB)} in-use={int(in_use * MIB)} {options}\ntick 10"
        )
    return stage


def warnings(stage: Stage) -> list[str]:
    assert stage.model is not None
    all_findings = findings(stage.model, assess(stage.model, stage.now), stage.now)
    return [f"{finding.kind.value}: {finding.text}" for finding in all_findings]


def test_status_warns_once_the_database_reaches_80_percent_of_its_quota() -> None:
    """The quota is 1000 MiB, and each pair is the file's size and its part in use, in MiB."""
    assert warnings(cluster_with_sizes([(799, 700)])) == []
    [warning] = warnings(cluster_with_sizes([(800, 700)]))
    assert warning == (
        "near_quota: the database of etcd-1 uses 800.0 MiB, 80 % of its quota of 1000.0 MiB, and "
        "its growth has not been measured yet (defragmenting would free 100.0 MiB)"
    )


def test_the_quota_warning_clears_when_the_database_shrinks() -> None:
    """The quota is 1000 MiB, and the file shrinks from 900 to 500 MiB, with 500 MiB in use."""
    assert warnings(cluster_with_sizes([(900, 500), (500, 500)])) == []


def test_the_nospace_alarm_replaces_the_quota_warning() -> None:
    [warning] = warnings(cluster_with_sizes([(1000, 1000)], "nospace=etcd-1"))
    assert warning.startswith("nospace")


def test_nothing_is_defragmented_unless_auto_defrag_is_enabled() -> None:
    """For a minute, the file has 900 MiB of the 1000 MiB quota, and only 100 MiB are in use."""
    assert not any(
        isinstance(command, Defragment)
        for command in cluster_with_sizes([(900, 100)] * 6).issued_commands
    )


# Each growing case has 1 MiB per 10 s and ends at 820 MiB in use, so 30 minutes are left.
RISE = [750 + n for n in range(71)]
OUTLOOKS = {
    "steady growth": ([(n, n) for n in RISE], "full in about 30 minutes"),
    "the file grows in steps": ([(n + -n % 64, n) for n in RISE], "full in about 30 minutes"),
    "free pages fill first": ([(950, n) for n in RISE], "full in about 30 minutes"),
    "after a compaction": (
        [(950, n) for n in [950] * 70 + RISE[-10:]],
        "full in about 30 minutes",
    ),
    "after a defragmentation": (
        [(990, 830)] * 70 + [(n, n) for n in RISE[-10:]],
        "full in about 30 minutes",
    ),
    "after a quiet time": (
        [(n, n) for n in [RISE[-10]] * 70 + RISE[-10:]],
        "full in about 30 minutes",
    ),
    "fast": ([(n, n) for n in range(100, 901, 100)], "full in less than 2 minutes"),
    "slow": ([(820, 400 + n / 100) for n in range(71)], "full in about 7 days"),
    "no growth": ([(900, 900)] * 70, "is not growing"),
    "growth has stopped": ([(n, n) for n in RISE + [820] * 65], "is not growing"),
    "one page more": ([(900, 800)] * 70 + [(900, 800.0001)] * 2, "is not growing"),
    "shrinking": ([(900, n) for n in reversed(RISE)], "is not growing"),
}


@pytest.mark.parametrize("case", OUTLOOKS)
def test_the_warning_estimates_the_time_until_the_database_is_full(case: str) -> None:
    """Each case has (file size, part in use) in MiB for every 10 s, and the expected forecast.

    The quota is 1000 MiB.
    """
    sizes, outlook = OUTLOOKS[case]
    [warning] = warnings(cluster_with_sizes(sizes))
    assert outlook in warning


def test_the_database_growth_estimate_is_reset_when_the_scheduler_restarts() -> None:
    """The database has grown steadily to 82 % of its quota when a new scheduler takes over."""
    stage = cluster_with_sizes([(n, n) for n in RISE])
    stage.play("""\
        start
        record stored
        subscribed fw-1
        running etcd-1 reconciled
        tick 10""")
    [warning] = warnings(stage)
    assert "its growth has not been measured yet" in warning
