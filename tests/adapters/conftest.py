"""Fixtures for the tests of several adapters."""

import pytest

from etcdmesos.adapters.backups.targets import calls

pytest.register_assert_rewrite(
    "tests.adapters.admin.proxy_reports",
    "tests.adapters.etcd_files.snapshots",
    "tests.adapters.restore.changes_harness",
)


@pytest.fixture
def quick_retries(monkeypatch: pytest.MonkeyPatch) -> None:
    """Retry requests to a backup target without pauses."""
    monkeypatch.setattr(calls, "PAUSES", (0.0,) * len(calls.PAUSES))
