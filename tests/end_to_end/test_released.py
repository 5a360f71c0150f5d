"""This version takes over, heals and restores clusters that the released version created."""

from contextlib import closing
from pathlib import Path

import pytest

from etcdmesos.protocol.orders import CheckLog, Discard, encode
from tests.end_to_end.credentials import token_flag
from tests.end_to_end.json_api import keys, put
from tests.end_to_end.restores import (
    WRITTEN_KEYS,
    cluster_with_keys,
    last_logged_revision,
    other_framework_flags,
)
from tests.end_to_end.schedulers import (
    member_names,
    running_stand,
    stand_on_master,
    wait_until_healthy,
)
from tests.end_to_end.stand import until
from tests.end_to_end.volumes import VOLUME_FLAGS, volume_states
from tests.executor.executor_process import TASK, ExecutorProcess
from tests.support.fetching import released_executables
from tests.support.real_mesos import mesos, needed

pytestmark = pytest.mark.requires.with_args(released_executables)


def test_a_cluster_started_by_an_earlier_release_is_taken_over_healed_and_restored(
    tmp_path: Path,
) -> None:
    """The takeover restarts no member, and the released executors obey the new scheduler."""
    backups = tmp_path / "backups"
    backups.mkdir()
    flags = (token_flag(tmp_path), f"-backup-url=file://{backups}")
    with running_stand(tmp_path) as stand:
        released = stand.start_scheduler(*flags, executables=released_executables())
        wait_until_healthy(released)
        etcd_pids = stand.etcd_pids(*member_names(released))
        [oldest] = until(lambda: list(backups.rglob("*.json")), "a complete backup")
        released.kill()

        scheduler = stand.start_scheduler(*flags)
        wait_until_healthy(scheduler)
        assert stand.etcd_pids(*etcd_pids) == etcd_pids

        stand.destroy_member("etcd-1")
        until(lambda: "etcd-1" not in member_names(scheduler), "etcd-1 is replaced")
        wait_until_healthy(scheduler)

        for name in member_names(scheduler):
            stand.destroy_member(name)
        until(lambda: scheduler.stats()["phase"] == "lost", "all members are lost")
        scheduler.ctl("restore", oldest.stem)
        [report] = wait_until_healthy(scheduler)["restores"]
        assert report["source"] == oldest.stem


def test_an_earlier_release_restores_a_backup_that_has_a_change_log(tmp_path: Path) -> None:
    """The earlier release restores the snapshot and ignores the log.  It treats a snapshot that
    was built from the log as an ordinary file."""
    with cluster_with_keys(tmp_path, size=1) as cluster:
        name = cluster.back_up()
        revision = put(cluster.stats()["members"][0]["clientURL"], "key-late", "in the log")
        until(
            lambda: last_logged_revision(cluster) >= revision, "the change log has the last write"
        )
        built = tmp_path / "built.db"
        cluster.ctl("backup", "fetch", f"-at={revision}", f"-to={built}")
        with_log = {**WRITTEN_KEYS, "key-late": "in the log"}
        # Each case is a source and the keys that it restores.  WRITTEN_KEYS precede the backup.
        cases = ((name, WRITTEN_KEYS), (f"file://{built}", with_log))
        for number, (source, expected) in enumerate(cases):
            flags = (
                *cluster.flags,
                *other_framework_flags(tmp_path, number),
                f"-restore-from={source}",
            )
            released = cluster.stand.start_scheduler(
                *flags, artifact_port=0, executables=released_executables()
            )
            assert keys(wait_until_healthy(released)["members"][0]["clientURL"], "key-") == expected


def test_an_executor_of_an_earlier_release_ignores_an_unknown_command(tmp_path: Path) -> None:
    """The first release does not know CheckLog, but answers the next command, Discard.

    The answer has that command's epoch, 3, and the member still accepts a write.
    """
    program = (str(released_executables() / "etcd-mesos-executor"),)
    with closing(ExecutorProcess(tmp_path, program=program)) as daemon:
        daemon.start_member()
        daemon.agent.message(encode(CheckLog(task_id=TASK, epoch=2)))
        daemon.agent.message(encode(Discard(task_id=TASK, epoch=3, before=0, in_force=0)))
        assert daemon.agent.next_message()["epoch"] == 3
        daemon.put("x")
        assert "ignored a message" in (tmp_path / "executor.log").read_text()


@needed
@pytest.mark.long
def test_a_cluster_started_by_an_earlier_release_is_moved_to_persistent_volumes(
    tmp_path: Path,
) -> None:
    """The operator replaces the members one by one, while the cluster serves."""
    with (
        mesos(tmp_path, agents=4) as apache_mesos,
        stand_on_master(tmp_path, apache_mesos.master.address) as stand,
    ):
        released = stand.start_scheduler(executables=released_executables())
        wait_until_healthy(released)
        old = member_names(released)
        released.kill()
        scheduler = stand.start_scheduler(*VOLUME_FLAGS, token_flag(tmp_path))
        cluster_id = wait_until_healthy(scheduler)["cluster_id"]
        for name in old:
            scheduler.ctl("replace", name, "-wait")
        assert wait_until_healthy(scheduler)["cluster_id"] == cluster_id
        assert volume_states(stand) == {"etcd-4": "in use", "etcd-5": "in use", "etcd-6": "in use"}
