"""A real cluster detects and handles corrupted bytes in a member's database."""

import json

import pytest

from etcdmesos import discovery
from tests.end_to_end.json_api import keys, put
from tests.end_to_end.restores import WRITTEN, cluster_with_keys, wait_for_restore
from tests.end_to_end.schedulers import VERSION
from tests.end_to_end.stand import executor_process, get, until
from tests.support.damage import break_entry, overwrite
from tests.support.real_etcd import VERSIONS, binary


def database_of(folder, name):
    [found] = (
        path for path in folder.rglob(f"{name}/member/snap/db") if "latest" not in path.parts
    )
    return found


def drill_of(here, name=""):
    """Wait for a restore drill of the backup `name`, or of any backup, and return its result."""

    def drilled():
        last = here.backups()["last_drill"]
        return last if last and name in ("", last["backup"]) else None

    return until(drilled, f"a drill of {name or 'a backup'}")


def test_a_corrupt_leader_is_taken_out_of_service_and_replaced_and_its_data_is_kept(tmp_path):
    flags = ("-compare-interval=2s",)
    with cluster_with_keys(tmp_path, *flags) as here:
        assert drill_of(here)["hash_compared"]
        name = here.stats()["leader"]
        bad, database = here.members()[name], database_of(tmp_path, name)
        executor = executor_process(tmp_path, name)
        here.ctl("pause")
        overwrite(database, b"value-7", b"VALUE-7")
        until(lambda: name in here.scheduler.members_with("corrupt"), "the finding")

        assert bad["clientURL"] not in here.ctl("endpoints")
        found = discovery.discover(here.stand.master, "mycluster")
        assert {voter.name for voter in found.voters} == here.members().keys() - {name}
        here.ctl("backup", "now", "-wait")
        assert not [x for x in (tmp_path / "backups").rglob("*.db") if b"VALUE-7" in x.read_bytes()]

        here.ctl("resume")
        until(lambda: name not in here.members(), "the removal")
        here.ctl("wait", "healthy")
        assert all(keys(one["clientURL"], "key-") == WRITTEN for one in here.members().values())
        assert f"{name} was removed as corrupt; its data is kept" in here.ctl("status")
        assert executor_process(tmp_path, name) == executor
        assert b"VALUE-7" in database.read_bytes()


@pytest.mark.parametrize(
    "version", [VERSIONS[0], pytest.param(VERSIONS[-1], marks=pytest.mark.long)]
)
def test_writes_resume_after_etcds_own_corruption_check_raises_an_alarm(tmp_path, version):
    flags = ("-etcd-option=experimental-corrupt-check-time=2s",)
    with cluster_with_keys(tmp_path, *flags, version=version) as here:
        drill_of(here)
        name = min(name for name, one in here.members().items() if not one["leader"])
        overwrite(database_of(tmp_path, name), b"value-7", b"VALUE-7")
        until(lambda: name not in here.members(), "the removal")
        here.ctl("wait", "healthy")
        for member in here.members().values():
            put(member["clientURL"], "after", "all")
            assert keys(member["clientURL"], "key-") == WRITTEN


def test_a_backup_that_does_not_restore_is_marked_and_skipped(tmp_path):
    with cluster_with_keys(tmp_path, size=1) as here:
        assert drill_of(here)["passed"]
        good = here.back_up()
        break_entry(database_of(tmp_path, "etcd-1"), b"key-7")
        bad = here.back_up()

        # No drill has tested the bad backup, but the restore fails without stopping the cluster.
        cluster_id = here.stats()["cluster_id"]
        refused = here.ctl("restore", "-over-living", "-wait", status=1)
        assert f"{bad} does not restore: " in refused
        assert here.stats()["cluster_id"] == cluster_id
        assert " is held" not in here.ctl("events")
        tried = ("backup", "verify", "-restore", f"-etcd-bin={binary(VERSION)}")
        assert f"{bad} does not restore: " in here.ctl(*tried, status=1)
        assert "its hash matches the members' hash" in here.ctl(*tried, good)

        here.restart_scheduler("-backup-drill-interval=1s")
        here.healthy()
        stored = tmp_path / "backups" / "mycluster" / f"{bad}.drill"
        until(stored.exists, "the stored result")
        assert "does not restore" in json.loads(stored.read_text())["failure"]
        assert "" in here.scheduler.members_with("drill")
        assert "etcd_mesos_last_drill_passed 0.0" in get(here.scheduler.admin, "/metrics")[1]
        listed = here.ctl("backup", "list")
        assert "restored in" in listed
        assert [line for line in listed.splitlines() if bad in line and "FAILED" in line]
        assert f"{bad} failed its restore drill" in here.ctl("backup", "verify", bad, status=1)

        # Another backup is taken at once, and has the same damage.
        until(lambda: len(list(stored.parent.glob("*-e2.drill"))) == 1, "the next backup's drill")
        assert "failed its restore drill" in here.ctl("restore", "-prefix=key-", status=1)

        said = here.ctl("restore", "-over-living", "-older", "-wait")
        assert f"restored from {good}" in said
        assert f"{bad} failed its restore drill because it does not restore" in said
        assert keys(here.healthy()["members"][0]["clientURL"], "key-") == WRITTEN


@pytest.mark.long
def test_restoring_a_lost_cluster_can_skip_a_corrupt_backup_for_an_older_one(tmp_path):
    with cluster_with_keys(tmp_path, size=1) as here:
        drill_of(here)
        good = here.back_up()
        break_entry(database_of(tmp_path, "etcd-1"), b"key-7")
        bad, before = here.back_up(), here.stats()
        here.lose()
        assert f"Skipped: {bad} does not restore" in here.ctl("restore", "-older", "-wait")
        assert wait_for_restore(here, before)["source"] == good
