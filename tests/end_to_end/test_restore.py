"""Backups restore a lost cluster, and bootstrap new clusters.

The restored cluster has every key and lease of the backup, and a new cluster ID.  Its revisions
exceed all earlier ones.
"""

import json
import os
import shutil
import signal
from functools import partial
from pathlib import Path

import pytest

from tests.adapters.backups.peers import TOKEN, UPLOAD_TOKEN, file_server
from tests.end_to_end.clusters import RealCluster
from tests.end_to_end.restores import (
    assert_data_restored,
    cluster_with_keys,
    other_framework_flags,
    wait_for_restore,
)
from tests.end_to_end.schedulers import (
    OLD_VERSION,
    listed_voters,
    poll_without_pause,
    wait_until_healthy,
)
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
            version=OLD_VERSION,
        ) as cluster,
    ):
        name = cluster.back_up()
        assert "use -over-living if a quorum serves" in cluster.ctl("restore", status=1)
        before = cluster.stats()
        cluster.destroy_all_members()
        dry_run = cluster.ctl("restore", "-dry-run=true")
        assert name in dry_run
        assert "raised revisions" in dry_run
        output = cluster.ctl("restore", "-wait")
        assert "restoring from latest: see" in output
        assert "restoring a backup, step " in output
        assert f"restored from {name}" in output.splitlines()[-1]
        report = wait_for_restore(cluster, before)
        assert (report["source"], report["by_operator"]) == (name, True)
        assert report["bump"] >= BUMP
        assert report["past"] == []  # the former members left no data
        assert f"restored from {name}" in cluster.ctl("events")
        assert_no_secret_leaks(cluster)


def assert_no_secret_leaks(cluster: RealCluster) -> None:
    """Assert that no status, record or log contains the credentials or the snapshot's URL."""
    texts = {
        "the master's state": get(cluster.stand.master, "/state")[1],
        "stats": json.dumps(cluster.stats()),
        "events": cluster.ctl("events"),
        "record": cluster.stand.record_file.read_text(),
        "output": "\n".join(cluster.scheduler.daemon.drain()),
    }
    for log in (cluster.stand.folder / "run").rglob("*.log"):
        texts[str(log)] = log.read_text(errors="replace")
    for secret in (TOKEN.split()[-1], UPLOAD_TOKEN.split()[-1], "/restore/"):
        assert [source for source, text in texts.items() if secret in text] == []


@pytest.mark.long
def test_a_damaged_newest_backup_is_reported_and_skipped_only_on_request(tmp_path: Path) -> None:
    """-older restores the previous backup, even if the scheduler is killed at each stage."""
    with cluster_with_keys(tmp_path, size=1) as cluster:
        good = cluster.back_up()
        newest = cluster.back_up()
        flip_one_bit(tmp_path / "backups" / "mycluster" / f"{newest}.db")
        before = cluster.stats()
        cluster.destroy_all_members()
        cluster.ctl("restore")
        until(lambda: newest in cluster.stats()["why"], "the restore is rejected")
        stats = cluster.stats()
        assert stats["phase"] == "lost"
        assert "is damaged" in stats["why"]
        assert "to restore an older one, name it" in stats["why"]
        cluster.ctl("restore", "-older=true")
        for stage in ("fetching", "seeding"):
            poll_without_pause(partial(has_reached, cluster, stage), stage)
            cluster.restart_scheduler()
        report = wait_for_restore(cluster, before)
        assert report["source"] == good
        # The restore raises the revision by at least a billion.
        assert report["bump"] >= BUMP
        assert listed_voters(cluster.stand, cluster.scheduler) == [report["member"]]


def has_reached(cluster: RealCluster, stage: str) -> bool:
    """Return whether the restore is at `stage`, or has finished: polling may miss the stage."""
    record = cluster.stand.record()
    restore = record["restore"]
    return bool(record["restores"]) or (restore is not None and restore["stage"] == stage)


def flip_one_bit(snapshot: Path) -> None:
    """Flip one bit in the middle of the snapshot."""
    content = bytearray(snapshot.read_bytes())
    content[len(content) // 2] ^= 1
    snapshot.write_bytes(content)


@pytest.mark.long
def test_a_new_cluster_starts_from_a_backup_snapshot_or_data_directory(tmp_path: Path) -> None:
    """Each of the three sources starts its own framework and cluster, with the original keys.

    -restore-from takes effect only once, and rejects a damaged snapshot.
    """
    with cluster_with_keys(tmp_path, size=1) as cluster:
        cluster.back_up()
        saved = save_snapshot_and_data(cluster, tmp_path)
        # `number` gives each framework its own name and record.
        for number, source in enumerate(
            (newest_backup(cluster), *(f"file://{path}" for path in saved)), 2
        ):
            flags = (
                *cluster.flags,
                *other_framework_flags(tmp_path, number),
                f"-restore-from={source}",
            )
            scheduler = cluster.stand.start_scheduler(*flags, artifact_port=0)
            stats = wait_until_healthy(scheduler)
            report = stats["restores"][-1]
            assert_data_restored(stats["members"][0]["clientURL"], report)
            assert report["source"].removeprefix("file://") in (
                *map(str, saved),
                newest_backup(cluster),
            )
            scheduler.kill()
        # `flags` are still those of the last cluster, which already exists.
        restarted = cluster.stand.start_scheduler(*flags, artifact_port=0)
        wait_until_healthy(restarted)
        events = get(restarted.admin, "/events")[1]
        assert "has no effect on this cluster" in events
        flip_one_bit(saved[0])
        rejecting = cluster.stand.start_scheduler(
            *cluster.flags,
            *other_framework_flags(tmp_path, 9),
            f"-restore-from=file://{saved[0]}",
            artifact_port=0,
        )
        until(lambda: "restore_given_up" in rejecting.reasons(), "the restore is rejected")
        assert str(saved[0]) in rejecting.stats()["why"]
        assert rejecting.stats()["members"] == []


def newest_backup(cluster: RealCluster) -> str:
    return str(cluster.backups()["newest"]["name"])


def save_snapshot_and_data(cluster: RealCluster, folder: Path) -> tuple[Path, Path]:
    """Save a snapshot and a copy of the data directory, and return their paths."""
    [member] = cluster.stats()["members"]
    snapshot, data = folder / "snapshot.db", folder / "saved-data"
    cluster.etcdctl("snapshot", "save", str(snapshot))
    shutil.copytree(cluster.sandbox(member["name"]) / "data" / member["name"], data)
    return snapshot, data


@pytest.mark.ci
def test_restore_policy_auto_restores_a_lost_cluster(tmp_path: Path) -> None:
    """One member has lost its data, and the databases of the other two are overwritten with zeros.

    The scheduler restores the backup without a command, and keeps the damaged data.
    """
    with cluster_with_keys(tmp_path, "-restore-policy=auto") as cluster:
        name = cluster.back_up()
        before = cluster.stats()
        destroyed, *damaged = cluster.members()
        databases = [
            cluster.sandbox(member) / "data" / member / "member/snap/db" for member in damaged
        ]
        for pid in cluster.etcd_pids().values():
            os.kill(pid, signal.SIGSTOP)
        for database in databases:
            database.write_bytes(bytes(database.stat().st_size))
        cluster.kill_etcds(*damaged)
        cluster.destroy(destroyed)
        until(lambda: cluster.stats()["restores"], "the cluster is restored")
        assert wait_for_restore(cluster, before)["source"] == name
        until(
            lambda: cluster.members_with_reason("leftover_unreadable") == damaged,
            "the damaged data is kept",
        )
