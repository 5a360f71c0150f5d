"""A cluster with keys to back up, and what must be true after a restore."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from tests.end_to_end.clusters import RealCluster, running_cluster
from tests.end_to_end.json_api import call, keys, put, to_base64

WRITTEN_KEYS = {f"key-{n}": f"value-{n}" for n in range(20)}
LAST_REVISION = 1 + len(WRITTEN_KEYS)
LEASE_ID = "4242"
"""The ID of the lease of key-0."""


@contextmanager
def cluster_with_keys(folder: Path, *flags: str, **options: Any) -> Iterator[RealCluster]:
    """Yield a cluster that holds WRITTEN_KEYS, which may not be backed up yet.

    Backups go to `folder`/backups, unless `flags` name another target.
    """
    with running_cluster(
        folder, f"-backup-url=file://{folder}/backups", *flags, **options
    ) as cluster:
        url = cluster.endpoints()[0]
        call(url, "/v3/lease/grant", {"TTL": 3600, "ID": LEASE_ID})
        call(
            url,
            "/v3/kv/put",
            {"key": to_base64("key-0"), "value": to_base64("value-0"), "lease": LEASE_ID},
        )
        last_revision = max(
            put(url, key, value) for key, value in WRITTEN_KEYS.items() if key != "key-0"
        )
        assert last_revision == LAST_REVISION
        # A follower may be behind, and so may its snapshot.
        assert all(keys(url, "key-") == WRITTEN_KEYS for url in cluster.urls.values())
        yield cluster


def last_logged_revision(cluster: RealCluster) -> int:
    """Return the newest revision that the change log can restore, or 0."""
    windows = cluster.backups()["change_log"]["windows"]
    return max((window["last_revision"] for window in windows), default=0)


def wait_for_restore(cluster: RealCluster, before: dict[str, Any]) -> dict[str, Any]:
    """Wait until the cluster is healthy, check it, and return the report of the restore."""
    after = cluster.wait_until_healthy()
    report = after["restores"][-1]
    assert after["cluster_id"] not in ("", before["cluster_id"])
    assert report["generation"] == after["generation"] > before["generation"]
    assert not {m["name"] for m in after["members"]} & {m["name"] for m in before["members"]}
    assert_data_restored(after["members"][0]["clientURL"], report)
    return report


def assert_data_restored(url: str, report: dict[str, Any]) -> None:
    """Assert that the keys and the lease were restored, and that revisions keep increasing."""
    assert keys(url, "key-") == WRITTEN_KEYS
    lease = call(url, "/v3/lease/timetolive", {"ID": LEASE_ID, "keys": True})
    assert int(lease["TTL"]) > 0
    assert lease["keys"] == [to_base64("key-0")]
    first_new_revision = put(url, "first", "write")
    assert first_new_revision > max(LAST_REVISION, report["revision"] + report["bump"])


def other_framework_flags(folder: Path, number: int) -> tuple[str, ...]:
    """Return the flags for another framework whose cluster has the same name."""
    return (f"-framework-name=f-{number}", f"-zk-framework-persist=file://{folder}/record-{number}")
