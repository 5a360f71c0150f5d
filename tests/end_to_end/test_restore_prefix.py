"""restore -prefix takes a backup first, and appears in the history."""

import json
from pathlib import Path

from tests.end_to_end.clusters import RealCluster
from tests.end_to_end.json_api import call, keys, put, to_base64
from tests.end_to_end.restores import LEASE_ID, WRITTEN_KEYS, cluster_with_keys
from tests.end_to_end.stand import until


def test_restoring_a_key_prefix_can_be_repeated_and_undone(tmp_path: Path) -> None:
    """The cluster starts with WRITTEN_KEYS, and two of them are overwritten after a backup.

    `restore -prefix` first takes another backup, and restoring that one is the undo.
    """
    # Without a change log, as a gap in it would cause another backup.
    with cluster_with_keys(tmp_path, "-change-log-interval=0", size=1) as cluster:
        url = cluster.wait_until_healthy()["members"][0]["clientURL"]
        good_backup = cluster.back_up()
        put(url, "key-3", "wrong")
        put(url, "key-4", "wrong")

        assert "keys to overwrite: 1\n  key-3" in cluster.ctl(
            "restore", "-prefix=key-3", "-dry-run"
        )
        assert cluster.backups()["newest"]["name"] == good_backup
        assert "restore-keys" not in cluster.ctl("events")

        output = cluster.ctl("restore", "-prefix=key-3")
        undo_backup = cluster.backups()["newest"]["name"]
        assert f"backup {undo_backup} has the keys" in output
        until(
            lambda: "1 key put back, 0 deleted" in cluster.ctl("events"),
            "the restore is in the events",
        )
        assert "requested restore-keys (prefix key-3, source latest" in cluster.ctl("events")

        # `latest` still means the backup from before the mistake.
        dry_run = json.loads(cluster.ctl("restore", "-over-living", "-dry-run", "-o=json"))
        assert dry_run["backup"] == good_backup
        cluster.ctl("restore", "-prefix=key-4", "-without-backup")
        assert keys(url, "key-") == WRITTEN_KEYS
        assert cluster.backups()["newest"]["name"] == undo_backup

        assert_restores_one_exact_key(cluster, url)
        assert_leased_key_options_work(cluster, url)

        cluster.ctl("restore", undo_backup, "-prefix=key-3")
        assert keys(url, "key-3") == {"key-3": "wrong"}

        # A file takes the place of the target, so backups fail.
        (tmp_path / "backups").rename(tmp_path / "moved")
        (tmp_path / "backups").touch()
        command = (
            "restore",
            f"file://{tmp_path}/moved/mycluster/{good_backup}.db",
            "-prefix=key-3",
        )
        assert "add -without-backup" in cluster.ctl(*command, status=1)
        assert keys(url, "key-3") == {"key-3": "wrong"}
        cluster.ctl(*command, "-without-backup")
        assert keys(url, "key-") == WRITTEN_KEYS


def assert_restores_one_exact_key(cluster: RealCluster, url: str) -> None:
    for key in ("key-1", "key-10"):
        put(url, key, "wrong")
    cluster.ctl("restore", "-key=key-1", "-delete-newer", "-without-backup")
    assert keys(url, "key-") == {**WRITTEN_KEYS, "key-10": "wrong"}
    until(lambda: "(prefix key-1, exact" in cluster.ctl("events"), "the restore is in the events")
    assert "in neither the backup nor the cluster" in cluster.ctl("restore", "-key=key-", status=1)
    put(url, "key-10", WRITTEN_KEYS["key-10"])


def assert_leased_key_options_work(cluster: RealCluster, url: str) -> None:
    command = ("restore", "-prefix=key-", "-without-backup")
    call(
        url,
        "/v3/kv/put",
        {"key": to_base64("key-0"), "value": to_base64("held"), "lease": LEASE_ID},
    )
    assert "have a lease: 1\n  key-0" in cluster.ctl(*command)
    assert keys(url, "key-0") == {"key-0": "held"}
    cluster.ctl(*command, "-overwrite-leased")
    assert keys(url, "key-") == WRITTEN_KEYS
    call(url, "/v3/lease/revoke", {"ID": LEASE_ID})
    for flags in (), ("-skip-leased",), ("-overwrite-leased",):
        assert "have a lease: 1\n  key-0" in cluster.ctl(*command, *flags)
        assert keys(url, "key-0") == {}
    assert "without the lease" in cluster.ctl("restore", "-key=key-0", "-without-backup")
    assert keys(url, "key-") == WRITTEN_KEYS
