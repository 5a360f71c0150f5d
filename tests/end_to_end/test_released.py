"""This version takes over, heals and restores clusters that the released version created."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path

import pytest

from etcdmesos.protocol.orders import CheckLog, Discard, encode
from tests.end_to_end.credentials import token_flag
from tests.end_to_end.json_api import keys, put
from tests.end_to_end.restores import (
    WRITTEN,
    cluster_with_keys,
    last_logged_revision,
    other_framework_flags,
)
from tests.end_to_end.schedulers import healthy, names, stand, stand_on_master
from tests.end_to_end.stand import until
from tests.end_to_end.volumes import FLAGS, volumes
from tests.executor.test_daemon import TASK, Daemon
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
    with stand(tmp_path) as here:
        released = here.scheduler(*flags, executables=released_executables())
        healthy(released)
        etcds = here.etcds(*names(released))
        [oldest] = until(lambda: list(backups.rglob("*.json")), "a backup that counts")
        released.kill()

        scheduler = here.scheduler(*flags)
        healthy(scheduler)
        assert here.etcds(*etcds) == etcds

        here.end_member("etcd-1")
        until(lambda: "etcd-1" not in names(scheduler), "etcd-1 is replaced")
        healthy(scheduler)

        for name in names(scheduler):
            here.end_member(name)
        until(lambda: scheduler.stats()["phase"] == "lost", "all members are lost")
        scheduler.ctl("restore", oldest.stem)
        [report] = healthy(scheduler)["restores"]
        assert report["source"] == oldest.stem


def test_an_earlier_release_restores_a_backup_that_has_a_change_log(tmp_path: Path) -> None:
    """It restores the snapshot and ignores the log.  A snapshot that was built from the log is an
    ordinary file to it."""
    with cluster_with_keys(tmp_path, size=1) as here:
        name = here.back_up()
        revision = put(here.stats()["members"][0]["clientURL"], "key-late", "in the log")
        until(lambda: last_logged_revision(here) >= revision, "the change log has the last write")
        built = tmp_path / "built.db"
        here.ctl("backup", "fetch", f"-at={revision}", f"-to={built}")
        with_log = {**WRITTEN, "key-late": "in the log"}
        cases = ((name, WRITTEN), (f"file://{built}", with_log))
        for number, (source, expected) in enumerate(cases):
            flags = (
                *here.flags,
                *other_framework_flags(tmp_path, number),
                f"-restore-from={source}",
            )
            released = here.stand.scheduler(
                *flags, artifact_port=0, executables=released_executables()
            )
            assert keys(healthy(released)["members"][0]["clientURL"], "key-") == expected


def test_an_executor_of_an_earlier_release_ignores_an_unknown_command(tmp_path: Path) -> None:
    """Its member keeps serving, and it executes the next command."""
    program = (str(released_executables() / "etcd-mesos-executor"),)
    with closing(Daemon(tmp_path, program=program)) as daemon:
        daemon.run()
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
    with mesos(tmp_path, agents=4) as real, stand_on_master(tmp_path, real.master.address) as here:
        released = here.scheduler(executables=released_executables())
        healthy(released)
        old = names(released)
        released.kill()
        scheduler = here.scheduler(*FLAGS, token_flag(tmp_path))
        cluster = healthy(scheduler)["cluster_id"]
        for name in old:
            scheduler.ctl("replace", name, "-wait")
        assert healthy(scheduler)["cluster_id"] == cluster
        assert volumes(here) == {"etcd-4": "in use", "etcd-5": "in use", "etcd-6": "in use"}
