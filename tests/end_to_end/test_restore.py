"""Backups restore a lost cluster, and bootstrap new clusters.

The restored cluster has every key and lease of the backup, and a new cluster ID.  If its etcd can
bump revisions, they exceed all earlier ones.
"""

from __future__ import annotations

import json
import os
import shutil
import signal
from functools import partial
from pathlib import Path

import pytest

from tests.adapters.backups.peers import TOKEN, UPLOAD_TOKEN, file_server
from tests.end_to_end.clusters import Cluster
from tests.end_to_end.restores import (
    assert_data_restored,
    cluster_with_keys,
    other_framework_flags,
    wait_for_restore,
)
from tests.end_to_end.schedulers import OLD, healthy, listed_voters, poll_without_pause
from tests.end_to_end.stand import get, until

BUMP = 1_000_000_000


def test_a_lost_cluster_is_restored(tmp_path: Path) -> None:
    """The backup is on an HTTP server that requires credentials.

    A cluster that is not lost is not restored.  The dry run and the history name the backup, and no
    secret is leaked.
    """
    (tmp_path / "credentials").write_text(f"{TOKEN}\n{UPLOAD_TOKEN}\n")
    with (
        file_server(tmp_path / "server") as server,
        cluster_with_keys(
            tmp_path,
            f"-backup-url={server.url}/etcd",
            f"-backup-credentials-file={tmp_path}/credentials",
            version=OLD,
        ) as here,
    ):
        name = here.back_up()
        assert "use -over-living if a quorum serves" in here.ctl("restore", status=1)
        before = here.stats()
        here.lose()
        thought = here.ctl("restore", "-dry-run=true")
        assert name in thought
        assert "clients see some of them twice" in thought  # 3.4.23 cannot raise revisions
        said = here.ctl("restore", "-wait")
        assert "restoring from latest: see" in said
        assert "restoring a backup, step " in said
        assert f"restored from {name}" in said.splitlines()[-1]
        told = wait_for_restore(here, before)
        assert (told["source"], told["bump"], told["by_operator"]) == (name, 0, True)
        assert told["past"] == []  # the former members left no data
        assert f"restored from {name}" in here.ctl("events")
        nothing_secret(here)


def nothing_secret(here: Cluster) -> None:
    """Assert that no status, record or log contains the credentials or the snapshot's URL."""
    shown = {
        "the master's state": get(here.stand.master, "/state")[1],
        "stats": json.dumps(here.stats()),
        "events": here.ctl("events"),
        "record": here.stand.file.read_text(),
        "output": "\n".join(here.scheduler.daemon.drain()),
    }
    for log in (here.stand.folder / "run").rglob("*.log"):
        shown[str(log)] = log.read_text(errors="replace")
    for word in (TOKEN.split()[-1], UPLOAD_TOKEN.split()[-1], "/restore/"):
        assert [where for where, text in shown.items() if word in text] == []


@pytest.mark.long
def test_a_damaged_newest_backup_is_reported_and_skipped_only_on_request(tmp_path: Path) -> None:
    """-older restores the previous backup, even if the scheduler is killed at each stage."""
    with cluster_with_keys(tmp_path, size=1) as here:
        good = here.back_up()
        newest = here.back_up()
        damage(tmp_path / "backups" / "mycluster" / f"{newest}.db")
        before = here.stats()
        here.lose()
        here.ctl("restore")
        until(lambda: newest in here.stats()["why"], "it is refused")
        said = here.stats()
        assert said["phase"] == "lost"
        assert "is damaged" in said["why"]
        assert "to restore an older one, name it" in said["why"]
        here.ctl("restore", "-older=true")
        for stage in ("fetching", "seeding"):
            poll_without_pause(partial(has_reached, here, stage), stage)
            here.restart_scheduler()
        told = wait_for_restore(here, before)
        assert told["source"] == good
        assert told["bump"] >= BUMP
        assert listed_voters(here.stand, here.scheduler) == [told["member"]]


def has_reached(here: Cluster, stage: str) -> bool:
    """Return whether the restore is at `stage`, or has finished: polling may miss the stage."""
    record = here.stand.record()
    restore = record["restore"]
    return bool(record["restores"]) or (restore is not None and restore["stage"] == stage)


def damage(snapshot: Path) -> None:
    """Flip one bit in the middle of the snapshot."""
    content = bytearray(snapshot.read_bytes())
    content[len(content) // 2] ^= 1
    snapshot.write_bytes(content)


@pytest.mark.long
def test_a_new_cluster_starts_from_a_backup_snapshot_or_data_directory(tmp_path: Path) -> None:
    """-restore-from takes effect only once, and rejects a damaged snapshot."""
    with cluster_with_keys(tmp_path, size=1) as here:
        here.back_up()
        saved = saved_from(here, tmp_path)
        for number, source in enumerate((newest(here), *(f"file://{path}" for path in saved)), 2):
            flags = (
                *here.flags,
                *other_framework_flags(tmp_path, number),
                f"-restore-from={source}",
            )
            scheduler = here.stand.scheduler(*flags, artifact_port=0)
            said = healthy(scheduler)
            told = said["restores"][-1]
            assert_data_restored(said["members"][0]["clientURL"], told)
            assert told["source"].removeprefix("file://") in (*map(str, saved), newest(here))
            scheduler.kill()
        again = here.stand.scheduler(*flags, artifact_port=0)
        healthy(again)
        events = get(again.admin, "/events")[1]
        assert "has no effect on this cluster" in events
        damage(saved[0])
        bad = here.stand.scheduler(
            *here.flags,
            *other_framework_flags(tmp_path, 9),
            f"-restore-from=file://{saved[0]}",
            artifact_port=0,
        )
        until(lambda: "restore_given_up" in bad.reasons(), "it is refused")
        assert str(saved[0]) in bad.stats()["why"]
        assert bad.stats()["members"] == []


def newest(here: Cluster) -> str:
    return str(here.backups()["newest"]["name"])


def saved_from(here: Cluster, folder: Path) -> tuple[Path, Path]:
    """Save a snapshot and a copy of the data directory, and return their paths."""
    [member] = here.stats()["members"]
    snapshot, data = folder / "snapshot.db", folder / "saved-data"
    here.etcdctl("snapshot", "save", str(snapshot))
    shutil.copytree(here.sandbox(member["name"]) / "data" / member["name"], data)
    return snapshot, data


@pytest.mark.ci
def test_restore_policy_auto_restores_a_lost_cluster(tmp_path: Path) -> None:
    """One member has lost its data, and the databases of the others are damaged and kept."""
    with cluster_with_keys(tmp_path, "-restore-policy=auto") as here:
        name = here.back_up()
        before = here.stats()
        destroyed, *damaged = here.members()
        databases = [
            here.sandbox(member) / "data" / member / "member/snap/db" for member in damaged
        ]
        for pid in here.etcds().values():
            os.kill(pid, signal.SIGSTOP)
        for database in databases:
            database.write_bytes(bytes(database.stat().st_size))
        here.kill_etcds(*damaged)
        here.destroy(destroyed)
        until(lambda: here.stats()["restores"], "restored")
        assert wait_for_restore(here, before)["source"] == name
        until(lambda: here.about("leftover_unreadable") == damaged, "the damaged data is kept")
