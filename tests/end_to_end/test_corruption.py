"""A real cluster detects and handles corrupted bytes in a member's database."""

import json

import pytest

from etcdmesos import discovery
from tests.end_to_end.json_api import keys, put
from tests.end_to_end.restores import WRITTEN_KEYS, cluster_with_keys, wait_for_restore
from tests.end_to_end.schedulers import VERSION
from tests.end_to_end.stand import executor_process, get, until
from tests.support.damage import break_entry, overwrite
from tests.support.real_etcd import VERSIONS, binary


def database_of(folder, name):
    [database] = (
        path for path in folder.rglob(f"{name}/member/snap/db") if "latest" not in path.parts
    )
    return database


def wait_for_drill(cluster, name=""):
    """Wait for a restore drill of the backup `name`, or of any backup, and return its result."""

    def finished_drill():
        last = cluster.backups()["last_drill"]
        return last if last and name in ("", last["backup"]) else None

    return until(finished_drill, f"a drill of {name or 'a backup'}")


def test_a_corrupt_leader_is_taken_out_of_service_and_replaced_and_its_data_is_kept(tmp_path):
    """One value is changed in the leader's database file, and the hash comparison finds it.

    While the scheduler is paused, clients and backups avoid the member.  After `resume` the member
    is replaced, but its executor and its database remain.
    """
    flags = ("-compare-interval=2s",)
    with cluster_with_keys(tmp_path, *flags) as cluster:
        assert wait_for_drill(cluster)["hash_compared"]
        name = cluster.stats()["leader"]
        bad, database = cluster.members()[name], database_of(tmp_path, name)
        executor = executor_process(tmp_path, name)
        cluster.ctl("pause")
        overwrite(database, b"value-7", b"VALUE-7")
        until(
            lambda: name in cluster.scheduler.members_with_finding("corrupt"),
            "the member is reported as corrupt",
        )

        assert bad["clientURL"] not in cluster.ctl("endpoints")
        discovered = discovery.discover(cluster.stand.master, "mycluster")
        assert {voter.name for voter in discovered.voters} == cluster.members().keys() - {name}
        cluster.ctl("backup", "now", "-wait")
        assert not [
            file for file in (tmp_path / "backups").rglob("*.db") if b"VALUE-7" in file.read_bytes()
        ]

        cluster.ctl("resume")
        until(lambda: name not in cluster.members(), "the member is removed")
        cluster.ctl("wait", "healthy")
        assert all(
            keys(member["clientURL"], "key-") == WRITTEN_KEYS
            for member in cluster.members().values()
        )
        assert f"{name} was removed as corrupt; its data is kept" in cluster.ctl("status")
        assert executor_process(tmp_path, name) == executor
        assert b"VALUE-7" in database.read_bytes()


@pytest.mark.parametrize(
    "version", [VERSIONS[0], pytest.param(VERSIONS[-1], marks=pytest.mark.long)]
)
def test_writes_resume_after_etcds_own_corruption_check_raises_an_alarm(tmp_path, version):
    """One value is changed in a follower's database file, so etcd raises the CORRUPT alarm.

    The alarm blocks all writes until the scheduler has removed the member and disarmed the alarm.
    """
    flags = ("-etcd-option=experimental-corrupt-check-time=2s",)
    with cluster_with_keys(tmp_path, *flags, version=version) as cluster:
        wait_for_drill(cluster)
        name = min(name for name, entry in cluster.members().items() if not entry["leader"])
        overwrite(database_of(tmp_path, name), b"value-7", b"VALUE-7")
        until(lambda: name not in cluster.members(), "the member is removed")
        cluster.ctl("wait", "healthy")
        for member in cluster.members().values():
            put(member["clientURL"], "after", "all")
            assert keys(member["clientURL"], "key-") == WRITTEN_KEYS


def test_a_backup_that_does_not_restore_is_marked_and_skipped(tmp_path):
    """A database entry is damaged between two backups, so etcd cannot start from the second.

    A drill is a trial restore of a backup.  It marks that backup as failed, and -older skips it.
    """
    with cluster_with_keys(tmp_path, size=1) as cluster:
        assert wait_for_drill(cluster)["passed"]
        good = cluster.back_up()
        break_entry(database_of(tmp_path, "etcd-1"), b"key-7")
        bad = cluster.back_up()

        # No drill has tested the bad backup, but the restore fails without stopping the cluster.
        cluster_id = cluster.stats()["cluster_id"]
        error = cluster.ctl("restore", "-over-living", "-without-leased=false", "-wait", status=1)
        assert f"{bad} does not restore: " in error
        assert cluster.stats()["cluster_id"] == cluster_id
        assert " is held" not in cluster.ctl("events")
        drill_command = ("backup", "verify", "-restore", f"-etcd-bin={binary(VERSION)}")
        assert f"{bad} does not restore: " in cluster.ctl(*drill_command, status=1)
        assert "its hash matches the members' hash" in cluster.ctl(*drill_command, good)

        cluster.ctl("config", "set", "backup-drill-interval=1s")
        drill_file = tmp_path / "backups" / "mycluster" / f"{bad}.drill"
        until(drill_file.exists, "the stored result")
        assert "does not restore" in json.loads(drill_file.read_text())["failure"]
        # The empty name stands for a finding about the whole cluster.
        assert "" in cluster.scheduler.members_with_finding("drill")
        assert "etcd_mesos_last_drill_passed 0.0" in get(cluster.scheduler.admin, "/metrics")[1]
        listed = cluster.ctl("backup", "list")
        assert "restored in" in listed
        assert [line for line in listed.splitlines() if bad in line and "FAILED" in line]
        assert f"{bad} failed its restore drill" in cluster.ctl("backup", "verify", bad, status=1)

        # Another backup is taken at once, and has the same damage.
        def has_drilled_later_backup() -> bool:
            newest = cluster.backups()["newest"]["name"]
            return newest != bad and drill_file.with_stem(newest).exists()

        until(has_drilled_later_backup, "the next backup's drill")
        assert "failed its restore drill" in cluster.ctl("restore", "-prefix=key-", status=1)

        output = cluster.ctl("restore", "-over-living", "-without-leased=false", "-older", "-wait")
        assert f"restored from {good}" in output
        assert f"{bad} failed its restore drill because it does not restore" in output
        assert keys(cluster.wait_until_healthy()["members"][0]["clientURL"], "key-") == WRITTEN_KEYS


@pytest.mark.long
def test_restoring_a_lost_cluster_can_skip_a_corrupt_backup_for_an_older_one(tmp_path):
    with cluster_with_keys(tmp_path, size=1) as cluster:
        wait_for_drill(cluster)
        good = cluster.back_up()
        # etcd keeps serving with this damage, but cannot start from a later snapshot.
        break_entry(database_of(tmp_path, "etcd-1"), b"key-7")
        bad, before = cluster.back_up(), cluster.stats()
        cluster.destroy_all_members()
        assert f"Skipped: {bad} does not restore" in cluster.ctl("restore", "-older", "-wait")
        assert wait_for_restore(cluster, before)["source"] == good
