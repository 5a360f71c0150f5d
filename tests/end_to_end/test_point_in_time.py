"""An operator finds a mistake in the change log, and goes back to the moment before it."""

import json
import shlex
import time
from pathlib import Path

from etcdmesos.units import iso_ms
from tests.end_to_end.json_api import call, keys, put, to_base64
from tests.end_to_end.restores import cluster_with_keys, other_framework_flags
from tests.end_to_end.schedulers import wait_until_healthy
from tests.end_to_end.stand import get, until


def test_an_accidental_change_is_found_in_the_change_log_and_undone(tmp_path: Path) -> None:
    """A range of keys is deleted by mistake just after `moment`, and `changes` lists the deletions.

    The test restores one key, then the whole prefix, and then a new cluster to that moment.
    """
    with cluster_with_keys(tmp_path, "-change-log-interval=2", size=1) as cluster:
        admin, url = (
            cluster.scheduler.admin,
            cluster.wait_until_healthy()["members"][0]["clientURL"],
        )
        until(lambda: cluster.backups()["change_log"]["windows"], "a window")
        good_revision = put(url, "key-1", "newer than any backup")
        good_keys = keys(url, "key-")
        assert f"revision {good_revision} as of" in cluster.ctl(
            "backup", "verify", f"-at={good_revision}"
        )
        moment = iso_ms(time.time() + 0.001)
        cluster.ctl("backup", "verify", f"-at={moment}")
        call(
            url, "/v3/kv/deleterange", {"key": to_base64("key-1"), "range_end": to_base64("key-2")}
        )

        listed = cluster.ctl("changes", "-prefix=key-1", f"-since={moment}", "-o=json").splitlines()
        deleted = {
            change["key"] for change in map(json.loads, listed) if change["type"] == "delete"
        }
        assert deleted == good_keys.keys() - keys(url, "key-").keys() != set()

        # Points in time that the change log does not cover are rejected.
        for dry_run in ((), ("-dry-run",)):
            output = cluster.ctl("restore", "-over-living", "-at", "-1h", *dry_run, status=1)
            assert "the change log covers" in output
        assert "the change log covers" in cluster.ctl(
            "restore", "-over-living", "-at=9999", status=1
        )
        body = get(admin, "/v1/operations/restore/dry-run?at=soon")[1]
        assert "'soon' is not a point in time" in json.loads(body)["refused"]
        output = cluster.ctl("restore", "-over-living", f"-at={moment}", "-dry-run")
        assert f"revision {good_revision} as of {moment}" in output
        assert "no leased key would change" in output
        assert get(admin, "/v1/operations/restore/leased-keys")[0] == 401
        # Nothing so far has replaced the cluster.
        assert cluster.wait_until_healthy()["generation"] == 1

        # The output of `changes` ends with a suggested restore command.
        hint = cluster.ctl("changes", "-prefix=key-", "-since=1h").rpartition("etcd-mesos-ctl ")[2]
        cluster.ctl("restore", "-key=key-1", f"-at={moment}", "-without-backup")
        assert good_keys.keys() - keys(url, "key-").keys() == deleted - {"key-1"} != deleted
        cluster.ctl(*(argument for argument in shlex.split(hint) if argument != "-dry-run"))
        assert keys(url, "key-") == good_keys

        put(url, "key-1", "after the moment")
        cluster.ctl("backup", "verify", "-at=end")
        [folder] = (tmp_path / "backups").iterdir()
        flags = (
            *cluster.flags,
            *other_framework_flags(tmp_path, 2),
            f"-restore-from=file://{folder}/latest",
        )
        new_scheduler = cluster.stand.start_scheduler(
            *flags, f"-restore-at={moment}", artifact_port=0
        )
        stats = wait_until_healthy(new_scheduler)
        assert keys(stats["members"][0]["clientURL"], "key-") == good_keys
        assert f"restored to revision {good_revision} as of" in stats["restores"][-1]["text"]
        new_scheduler.kill()
        # The restore flags have no effect once the cluster exists.
        restarted = cluster.stand.start_scheduler(*flags, "-restore-at=-10m", artifact_port=0)
        assert wait_until_healthy(restarted)["restores"] == stats["restores"]

        # The second framework has the newest backup in that folder.
        until(lambda: wait_until_healthy(restarted)["backups"]["newest"], "its first backup")
        cluster.ctl("backup", "now", "-wait")
        put(stats["members"][0]["clientURL"], "key-1", "of the second framework")
        restarted.ctl("backup", "now", "-wait")
        put(url, "key-1", "a mistake")
        cluster.ctl("restore", "-prefix=key-", "-without-backup")
        assert keys(url, "key-") == {**good_keys, "key-1": "after the moment"}
