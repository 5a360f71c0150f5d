"""restore -prefix takes a backup first, and appears in the history."""

from __future__ import annotations

import json
from pathlib import Path

from tests.end_to_end.clusters import Cluster
from tests.end_to_end.json_api import call, keys, put, to_base64
from tests.end_to_end.restores import LEASE, WRITTEN, cluster_with_keys
from tests.end_to_end.stand import until


def test_restoring_a_key_prefix_can_be_repeated_and_undone(tmp_path: Path) -> None:
    # Without a change log, as a gap in it would cause another backup.
    with cluster_with_keys(tmp_path, "-change-log-interval=0", size=1) as here:
        url = here.healthy()["members"][0]["clientURL"]
        good = here.back_up()
        put(url, "key-3", "wrong")
        put(url, "key-4", "wrong")

        assert "keys to overwrite: 1\n  key-3" in here.ctl("restore", "-prefix=key-3", "-dry-run")
        assert here.backups()["newest"]["name"] == good
        assert "restore-keys" not in here.ctl("events")

        said = here.ctl("restore", "-prefix=key-3")
        before = here.backups()["newest"]["name"]
        assert f"backup {before} has the keys" in said
        until(lambda: "1 key put back, 0 deleted" in here.ctl("events"), "the history has it")
        assert "requested restore-keys (prefix key-3, source latest" in here.ctl("events")

        # `latest` still means the backup from before the mistake.
        dry_run = json.loads(here.ctl("restore", "-over-living", "-dry-run", "-o=json"))
        assert dry_run["backup"] == good
        here.ctl("restore", "-prefix=key-4", "-without-backup")
        assert keys(url, "key-") == WRITTEN
        assert here.backups()["newest"]["name"] == before

        restore_one_key(here, url)
        restore_a_lock(here, url)

        here.ctl("restore", before, "-prefix=key-3")
        assert keys(url, "key-3") == {"key-3": "wrong"}

        # A file takes the place of the target, so backups fail.
        (tmp_path / "backups").rename(tmp_path / "moved")
        (tmp_path / "backups").touch()
        words = ("restore", f"file://{tmp_path}/moved/mycluster/{good}.db", "-prefix=key-3")
        assert "add -without-backup" in here.ctl(*words, status=1)
        assert keys(url, "key-3") == {"key-3": "wrong"}
        here.ctl(*words, "-without-backup")
        assert keys(url, "key-") == WRITTEN


def restore_one_key(here: Cluster, url: str) -> None:
    for key in ("key-1", "key-10"):
        put(url, key, "wrong")
    here.ctl("restore", "-key=key-1", "-delete-newer", "-without-backup")
    assert keys(url, "key-") == {**WRITTEN, "key-10": "wrong"}
    until(lambda: "(prefix key-1, exact" in here.ctl("events"), "the history has it")
    assert "in neither the backup nor the cluster" in here.ctl("restore", "-key=key-", status=1)
    put(url, "key-10", WRITTEN["key-10"])


def restore_a_lock(here: Cluster, url: str) -> None:
    words = ("restore", "-prefix=key-", "-without-backup")
    call(url, "/v3/kv/put", {"key": to_base64("key-0"), "value": to_base64("held"), "lease": LEASE})
    assert "have a lease: 1\n  key-0" in here.ctl(*words)
    assert keys(url, "key-0") == {"key-0": "held"}
    here.ctl(*words, "-overwrite-leased")
    assert keys(url, "key-") == WRITTEN
    call(url, "/v3/lease/revoke", {"ID": LEASE})
    here.ctl(*words, "-skip-leased")
    assert keys(url, "key-0") == {}
    assert "these keys never expire" in here.ctl(*words)
    assert keys(url, "key-") == WRITTEN
