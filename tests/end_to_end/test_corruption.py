"""Bytes change on a member's disk, in a real cluster."""

import json

import pytest

from etcdmesos import discovery
from tests.damage import break_entry, overwrite
from tests.end_to_end.acknowledged import keys, put
from tests.end_to_end.schedulers import VERSION, healthy
from tests.end_to_end.stand import etcd_binary, executor_process, get, until
from tests.end_to_end.test_restore import restores
from tests.real_etcd import VERSIONS


def database_of(folder, name):
    [found] = (
        path for path in folder.rglob(f"{name}/member/snap/db") if "latest" not in path.parts
    )
    return found


def members(here):
    return {member["name"]: member for member in here.scheduler.stats()["members"]}


def findings(here):
    return {(one["name"], one["member"]) for one in here.scheduler.stats()["findings"]}


def drill_of(here, name=""):
    """The last drill, once it is that of this backup."""

    def drilled():
        last = here.scheduler.stats()["backups"]["last_drill"]
        return last if last and name in ("", last["backup"]) else None

    return until(drilled, f"a drill of {name or 'a backup'}")


def test_a_corrupt_leader_is_withdrawn_and_replaced_and_its_data_is_kept(tmp_path):
    flags = ("-compare-interval=2s",)
    with restores(tmp_path, f"file://{tmp_path}/backups", 3, VERSION, *flags) as here:
        assert drill_of(here)["hash_compared"]
        name = here.scheduler.stats()["leader"]
        bad, database = members(here)[name], database_of(tmp_path, name)
        executor = executor_process(tmp_path, name)
        here.ctl("pause")
        overwrite(database, b"value-7", b"VALUE-7")
        until(lambda: ("corrupt", name) in findings(here), "the finding")

        assert bad["clientURL"] not in here.ctl("endpoints")
        found = discovery.discover(here.stand.master, "mycluster")
        assert {voter.name for voter in found.voters} == members(here).keys() - {name}
        here.ctl("backup", "now", "-wait")
        assert not [x for x in (tmp_path / "backups").rglob("*.db") if b"VALUE-7" in x.read_bytes()]

        here.ctl("resume")
        until(lambda: name not in members(here), "the removal")
        here.ctl("wait", "healthy")
        assert all(keys(one["clientURL"], "key-") == here.written for one in members(here).values())
        assert f"{name} was removed as corrupt; its data is kept" in here.ctl("status")
        assert executor_process(tmp_path, name) == executor
        assert b"VALUE-7" in database.read_bytes()


@pytest.mark.parametrize(
    "version", [VERSIONS[0], pytest.param(VERSIONS[-1], marks=pytest.mark.long)]
)
def test_writes_resume_after_an_alarm_of_etcds_own_check(tmp_path, version):
    flags = ("-etcd-option=experimental-corrupt-check-time=2s",)
    with restores(tmp_path, f"file://{tmp_path}/backups", 3, version, *flags) as here:
        drill_of(here)
        name = min(name for name, one in members(here).items() if not one["leader"])
        overwrite(database_of(tmp_path, name), b"value-7", b"VALUE-7")
        until(lambda: name not in members(here), "the removal")
        here.ctl("wait", "healthy")
        for member in members(here).values():
            put(member["clientURL"], "after", "all")
            assert keys(member["clientURL"], "key-") == here.written


def test_a_backup_that_does_not_restore_is_marked_and_skipped(tmp_path):
    with restores(tmp_path, f"file://{tmp_path}/backups", 1, VERSION) as here:
        assert drill_of(here)["passed"]
        good = here.backed_up()
        break_entry(database_of(tmp_path, "etcd-1"), b"key-7")
        bad = here.backed_up()

        # No drill has tried it, and the cluster is not stopped for it.
        cluster_id = here.scheduler.stats()["cluster_id"]
        refused = here.ctl("restore", "-over-living", "-wait", status=1)
        assert f"{bad} does not restore: " in refused
        assert here.scheduler.stats()["cluster_id"] == cluster_id
        assert " is held" not in here.ctl("events")
        tried = ("backup", "verify", "-restore", f"-etcd-bin={etcd_binary(VERSION)}")
        assert f"{bad} does not restore: " in here.ctl(*tried, status=1)
        assert "its hash matches the members' hash" in here.ctl(*tried, good)

        here.scheduler.kill()
        here.scheduler = here.stand.scheduler(*here.flags, "-backup-drill-interval=1s")
        healthy(here.scheduler)
        stored = tmp_path / "backups" / "mycluster" / f"{bad}.drill"
        until(stored.exists, "the stored result")
        assert "does not restore" in json.loads(stored.read_text())["failure"]
        assert ("drill", "") in findings(here)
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
        assert keys(healthy(here.scheduler)["members"][0]["clientURL"], "key-") == here.written


@pytest.mark.long
def test_a_lost_cluster_skips_a_backup_that_does_not_restore(tmp_path):
    with restores(tmp_path, f"file://{tmp_path}/backups", 1, VERSION) as here:
        drill_of(here)
        good = here.backed_up()
        break_entry(database_of(tmp_path, "etcd-1"), b"key-7")
        bad, before = here.backed_up(), here.scheduler.stats()
        here.lose()
        assert f"Skipped: {bad} does not restore" in here.ctl("restore", "-older", "-wait")
        assert here.restored(before)["source"] == good
