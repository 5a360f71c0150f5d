"""An operator finds a mistake in the change log, and goes back to the moment before it."""

from __future__ import annotations

import json
import shlex
import time
from pathlib import Path

from etcdmesos.units import iso_ms
from tests.end_to_end.json_api import call, keys, put, to_base64
from tests.end_to_end.restores import cluster_with_keys, other_framework_flags
from tests.end_to_end.schedulers import healthy
from tests.end_to_end.stand import get, until


def test_an_accidental_change_is_found_in_the_change_log_and_undone(tmp_path: Path) -> None:
    """The test restores single keys, and then a new cluster whose scheduler is restarted."""
    with cluster_with_keys(tmp_path, "-change-log-interval=2", size=1) as here:
        admin, url = here.scheduler.admin, here.healthy()["members"][0]["clientURL"]
        until(lambda: here.backups()["change_log"]["windows"], "a window")
        good = put(url, "key-1", "newer than any backup")
        wanted = keys(url, "key-")
        assert f"revision {good} as of" in here.ctl("backup", "verify", f"-at={good}")
        moment = iso_ms(time.time() + 0.001)
        here.ctl("backup", "verify", f"-at={moment}")
        call(
            url, "/v3/kv/deleterange", {"key": to_base64("key-1"), "range_end": to_base64("key-2")}
        )

        listed = here.ctl("changes", "-prefix=key-1", f"-since={moment}", "-o=json").splitlines()
        deleted = {one["key"] for one in map(json.loads, listed) if one["type"] == "delete"}
        assert deleted == wanted.keys() - keys(url, "key-").keys() != set()

        for dry_run in ((), ("-dry-run",)):
            said = here.ctl("restore", "-over-living", "-at", "-1h", *dry_run, status=1)
            assert "the change log covers" in said or "would not be restored" in said
        assert "the change log covers" in here.ctl("restore", "-over-living", "-at=9999", status=1)
        answer = get(admin, "/v1/operations/restore/dry-run?at=soon")[1]
        assert "'soon' is not a point in time" in json.loads(answer)["refused"]
        said = here.ctl("restore", "-over-living", f"-at={moment}", "-dry-run")
        assert f"revision {good} as of {moment}" in said
        assert "no leased key would change" in said
        assert get(admin, "/v1/operations/restore/leased-keys")[0] == 401
        assert here.healthy()["generation"] == 1

        hint = here.ctl("changes", "-prefix=key-", "-since=1h").rpartition("etcd-mesos-ctl ")[2]
        here.ctl("restore", "-key=key-1", f"-at={moment}", "-without-backup")
        assert wanted.keys() - keys(url, "key-").keys() == deleted - {"key-1"} != deleted
        here.ctl(*(word for word in shlex.split(hint) if word != "-dry-run"))
        assert keys(url, "key-") == wanted

        put(url, "key-1", "after the moment")
        here.ctl("backup", "verify", "-at=end")
        [folder] = (tmp_path / "backups").iterdir()
        flags = (
            *here.flags,
            *other_framework_flags(tmp_path, 2),
            f"-restore-from=file://{folder}/latest",
        )
        new = here.stand.scheduler(*flags, f"-restore-at={moment}", artifact_port=0)
        stats = healthy(new)
        assert keys(stats["members"][0]["clientURL"], "key-") == wanted
        assert f"restored to revision {good} as of" in stats["restores"][-1]["text"]
        new.kill()
        again = here.stand.scheduler(*flags, "-restore-at=-10m", artifact_port=0)
        assert healthy(again)["restores"] == stats["restores"]

        # The second framework has the newest backup in that folder.
        until(lambda: healthy(again)["backups"]["newest"], "its first backup")
        here.ctl("backup", "now", "-wait")
        put(stats["members"][0]["clientURL"], "key-1", "of the second framework")
        again.ctl("backup", "now", "-wait")
        put(url, "key-1", "a mistake")
        here.ctl("restore", "-prefix=key-", "-without-backup")
        assert keys(url, "key-") == {**wanted, "key-1": "after the moment"}
