"""Clusters of the released version go on: taken over, healed, and restored from their backups."""

from __future__ import annotations

import subprocess
from contextlib import closing
from pathlib import Path

import pytest

from etcdmesos.protocol.orders import CheckLog, Discard, encode
from tests.end_to_end.acknowledged import keys, put
from tests.end_to_end.schedulers import Scheduler, healthy, names, on, stand
from tests.end_to_end.stand import BIN, PROJECT, until
from tests.end_to_end.test_restore import another, restores
from tests.end_to_end.test_volumes import FLAGS, volumes
from tests.executor.test_daemon import TASK, Daemon
from tests.real_mesos import mesos, needed

RELEASED = PROJECT / ".cache" / "released" / "bin"

pytestmark = pytest.mark.skipif(
    not RELEASED.exists(),
    reason="the released version is not here; `make released` builds it, or says why it can't",
)


def token_file(folder: Path) -> Path:
    token = folder / "token"
    token.write_text("the-token-of-this-test")
    token.chmod(0o600)
    return token


def ctl_of(scheduler: Scheduler, token: Path) -> list[str]:
    return [str(BIN / "etcd-mesos-ctl"), f"-admin={scheduler.admin}", f"-token-file={token}"]


def test_a_released_cluster_is_taken_over_healed_and_restored(tmp_path: Path) -> None:
    """No member is touched when a new scheduler takes over; executors of the release obey it."""
    token, backups = token_file(tmp_path), tmp_path / "backups"
    backups.mkdir()
    flags = (f"-admin-token-file={token}", f"-backup-url=file://{backups}")
    with stand(tmp_path) as here:
        released = here.scheduler(*flags, executables=RELEASED)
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
        ctl = ctl_of(scheduler, token)
        subprocess.run([*ctl, "restore", oldest.stem], check=True, timeout=90)
        [restored] = healthy(scheduler)["restores"]
        assert restored["source"] == oldest.stem


def test_the_released_version_restores_a_backup_that_has_a_change_log(tmp_path: Path) -> None:
    """It restores the snapshot and ignores the log.  A snapshot that was built from the log is an
    ordinary file to it."""
    with restores(tmp_path, f"file://{tmp_path}/backups", 1) as here:
        name = here.backed_up()
        revision = put(here.scheduler.stats()["members"][0]["clientURL"], "key-late", "in the log")
        until(lambda: here.logged() >= revision, "the change log has the last write")
        built = tmp_path / "built.db"
        here.ctl("backup", "fetch", f"-at={revision}", f"-to={built}")
        with_log = {**here.written, "key-late": "in the log"}
        cases = ((name, here.written), (f"file://{built}", with_log))
        for number, (source, expected) in enumerate(cases):
            flags = (*here.flags, *another(tmp_path, number), f"-restore-from={source}")
            released = here.stand.scheduler(*flags, artifact_port=0, executables=RELEASED)
            assert keys(healthy(released)["members"][0]["clientURL"], "key-") == expected


def test_a_released_executor_passes_over_an_order_that_it_does_not_know(tmp_path: Path) -> None:
    """Its member serves on, and it obeys the next one."""
    program = (str(RELEASED / "etcd-mesos-executor"),)
    with closing(Daemon(tmp_path, program=program)) as daemon:
        daemon.run()
        daemon.agent.message(encode(CheckLog(task_id=TASK, epoch=2)))
        daemon.agent.message(encode(Discard(task_id=TASK, epoch=3, before=0, in_force=0)))
        assert daemon.agent.next_message()["epoch"] == 3
        daemon.put("x")
        assert "ignored a message" in (tmp_path / "executor.log").read_text()


@needed
@pytest.mark.long
def test_a_released_cluster_is_moved_to_volumes(tmp_path: Path) -> None:
    """Member by member, on the operator's word, while the cluster serves."""
    token = token_file(tmp_path)
    with mesos(tmp_path, agents=4) as real, on(tmp_path, real.master.address) as here:
        released = here.scheduler(executables=RELEASED)
        healthy(released)
        old = names(released)
        released.kill()
        scheduler = here.scheduler(*FLAGS, f"-admin-token-file={token}")
        cluster = healthy(scheduler)["cluster_id"]
        ctl = ctl_of(scheduler, token)
        for name in old:
            subprocess.run([*ctl, "replace", name, "-wait"], check=True, timeout=90)
        assert healthy(scheduler)["cluster_id"] == cluster
        assert volumes(here) == {"etcd-4": "in use", "etcd-5": "in use", "etcd-6": "in use"}
