"""The driver detects false and missing reports of corruption, and corrupt backups."""

from pathlib import Path

import pytest

from etcdmesos.backups.manifest import MANIFEST_SUFFIX, SNAPSHOT_SUFFIX
from etcdmesos.cluster.reason import Code, Reason
from tests.chaos.corruption import Corruption, flip, right_value, wrong_value

DIFFERS = str(Reason(Code.MEMBER_CORRUPT, member="etcd-1"))
SPLIT = str(Reason(Code.NO_MAJORITY_AGREES, revision=5, hashes=("a", "b")))
ALARM = str(Reason(Code.ALARM_CORRUPT, member="etcd-1", remedy="wait"))


def after_comparison(*flipped: str, finding: str = "") -> Corruption:
    """Return a run that flipped these members' bytes, and saw one comparison with `finding`."""
    corruption = Corruption(set(flipped))
    findings = [{"name": "corrupt", "text": finding}] if finding else []
    corruption.note({"findings": findings, "comparison": {"at": "12:00"}})
    return corruption


def test_reporting_the_deliberately_corrupted_member_is_not_a_violation(tmp_path: Path) -> None:
    """`after_comparison` takes the members that the run corrupted, and the scheduler's finding.

    `violations` takes the scheduler's log lines.  DIFFERS says that the data of etcd-1 differs.
    """
    assert not list(after_comparison("etcd-1", finding=DIFFERS).violations([DIFFERS], tmp_path))
    assert not list(after_comparison().violations(["etcd-1 leads"], tmp_path))


@pytest.mark.parametrize("text", [DIFFERS, SPLIT, ALARM])
def test_reporting_corruption_when_none_was_injected_is_a_violation(
    tmp_path: Path, text: str
) -> None:
    """The run corrupted no member.

    Each `text` is one of the scheduler's reports of corruption.  It appears first in the
    scheduler's log, and then as a finding in /stats.
    """
    expected = [f"a false report of corruption: {text}"]
    assert list(after_comparison().violations([text], tmp_path)) == expected
    assert list(after_comparison(finding=text).violations([], tmp_path)) == expected


def test_reporting_the_wrong_member_as_corrupt_is_a_violation(tmp_path: Path) -> None:
    """The run corrupted etcd-10, but the scheduler's log line DIFFERS names etcd-1."""
    assert list(after_comparison("etcd-10").violations([DIFFERS], tmp_path)) == [
        f"a false report of corruption: {DIFFERS}",
        "the wrong value of etcd-10 was never reported",
    ]


def test_chaos_run_fails_if_the_members_data_was_never_compared(tmp_path: Path) -> None:
    """A new `Corruption` has seen no comparison of hashes in the scheduler's /stats."""
    assert list(Corruption().violations([], tmp_path)) == ["the members' data was never compared"]


def test_checker_rejects_a_corrupt_backup_that_was_marked_complete(tmp_path: Path) -> None:
    """The run corrupted etcd-1, and a snapshot contains the flipped value.

    The snapshot counts as a complete backup only once its manifest exists.
    """
    snapshot, corruption = tmp_path / f"backup{SNAPSHOT_SUFFIX}", after_comparison("etcd-1")
    snapshot.write_bytes(b"a" + right_value("etcd-1") + b"b")
    flip(snapshot, "etcd-1")
    assert snapshot.read_bytes() == b"a" + wrong_value("etcd-1") + b"b"
    assert not list(corruption.wrong_backups(tmp_path))
    (tmp_path / f"backup{MANIFEST_SUFFIX}").touch()
    [violation] = corruption.wrong_backups(tmp_path)
    assert "has the wrong value of etcd-1" in violation
