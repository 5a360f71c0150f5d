"""The built executables take, list and verify backups of a real cluster, and leak no secrets."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.adapters.backups.peers import TOKEN, UPLOAD_TOKEN, FileServer, file_server
from tests.cli.ctl.operating import without_ages
from tests.end_to_end.clusters import Cluster, cluster, local_cluster
from tests.end_to_end.stand import destroy, get, on_each_etcd, processes_below, until
from tests.support.real_etcd import binary

PLANTED = ("planted-http-secret", "planted-upload-secret")

NO_CHANGE_LOG = "-change-log-interval=0"
"""The change log requests an extra backup if a slow member did not report its users in time."""


@pytest.fixture
def server(tmp_path: Path) -> Iterator[FileServer]:
    """Run an HTTP backup target that requires the tokens in `tmp_path`/credentials."""
    (tmp_path / "credentials").write_text(f"{TOKEN}\n{UPLOAD_TOKEN}\n")
    with file_server(tmp_path / "server") as started:
        yield started


def target_flags(folder: Path, server: FileServer) -> tuple[str, ...]:
    return f"-backup-url={server.url}/etcd", f"-backup-credentials-file={folder}/credentials"


def at_target(here: Cluster, server: FileServer) -> tuple[str, ...]:
    """Return the flags with which etcd-mesos-ctl reads the backups without a scheduler."""
    return *target_flags(here.folder, server), f"-cluster-name={here.name}"


def manifests(server: FileServer) -> list[dict[str, Any]]:
    """Return the manifests of the complete backups, oldest first."""
    files = [json.loads(path.read_text()) for path in server.folder.glob("*-e*[0-9].json")]
    return sorted(files, key=lambda manifest: manifest["taken_at"])


def write_keys(here: Cluster, count: int) -> None:
    """Write keys, and wait until every member has applied them, so that any snapshot has them."""
    for n in range(count):
        here.etcdctl("put", f"key-{n}", "value")
    for name in here.urls:
        here.etcdctl("get", "key-0", through=[name])


@on_each_etcd
def test_backups_are_taken_verified_and_reported_without_leaking_secrets(
    version: str, tmp_path: Path, server: FileServer
) -> None:
    """The first backup is automatic, and the second is requested.

    A rejected upload is reported, and the cluster stays healthy.
    """
    with local_cluster(tmp_path, *target_flags(tmp_path, server), version=version) as here:
        until(lambda: here.backups()["count"] == 1, "the first backup")
        write_keys(here, 7)
        asked = here.ctl("backup", "now", "-wait")
        assert asked.endswith(" at revision 8\n")
        assert here.backups()["count"] == 2
        _check_list_fetch_and_verify(here, server)
        _check_rejected_upload(here, server)
        _check_events_and_metrics(here)
        _check_no_secret_leaks(here)


def _check_list_fetch_and_verify(here: Cluster, server: FileServer) -> None:
    newest = here.backups()["newest"]
    listed = here.ctl("backup", "list")
    assert newest["name"] in listed
    at_the_target = here.ctl("backup", "list", *at_target(here, server))
    assert without_ages(at_the_target) == without_ages(listed)
    read_back = here.ctl("backup", "verify", f"-backup-credentials-file={here.folder}/credentials")
    assert "is complete and undamaged" in read_back
    file = here.folder / "fetched.db"
    here.ctl("backup", "fetch", *at_target(here, server), f"-to={file}")
    assert hashlib.sha256(file.read_bytes()).hexdigest() == newest["sha256"]
    here.ctl("backup", "fetch", *at_target(here, server), f"-to={file}", status=2)
    tried = here.ctl(
        "backup",
        "verify",
        *at_target(here, server),
        "-restore",
        f"-etcd-bin={binary(here.version)}",
    )
    assert "is good: 7 keys at revision 8" in tried


def _check_events_and_metrics(here: Cluster) -> None:
    """Assert that three backups and one rejected upload are reported."""
    events = json.loads(get(here.scheduler.admin, "/events")[1])
    told = [one["text"] for one in events if one["kind"] == "backup"]
    assert sum("is complete" in text for text in told) == 3, events
    assert sum("rejected the upload with 507" in text for text in told) == 1, told
    metrics = get(here.scheduler.admin, "/metrics")[1]
    assert "etcd_mesos_backup_count 3.0" in metrics
    assert 'etcd_mesos_findings{name="backup"} 0.0' in metrics


def _check_rejected_upload(here: Cluster, server: FileServer) -> None:
    server.faults.refuse = 507
    asked = here.ctl("backup", "now", "-wait", status=1)
    assert "rejected the upload with 507" in asked
    shown = here.stats()
    assert shown["phase"] == "healthy"
    assert [f["name"] for f in shown["findings"]] == ["backup"]
    assert "rejected the upload with 507" in shown["why"]
    assert here.backups()["count"] == 2
    server.faults.refuse = 0
    here.ctl("backup", "now")
    until(lambda: here.backups()["count"] == 3, "the next backup")
    assert here.stats()["findings"] == []
    files = server.stored()
    assert sum(name.endswith(".db") for name in files) == 3
    assert sum(name.endswith(".json") and not name.endswith("index.json") for name in files) == 3


def _check_no_secret_leaks(here: Cluster) -> None:
    """Assert that no command line, log, admin page or Mesos state contains a secret."""
    shown = {
        "master's state": get(here.stand.master, "/state")[1],
        "argument lists": "\n".join(processes_below(Path("/"))),
        "output": "\n".join(here.scheduler.daemon.drain()),
        **{
            path: get(here.scheduler.admin, path)[1]
            for path in ("/stats", "/backups", "/events", "/metrics")
        },
    }
    for path in (here.folder / "run").rglob("*"):
        if path.is_file() and path.stat().st_size < 1 << 24 and "data" not in path.parts:
            shown[str(path)] = path.read_bytes().decode(errors="replace")
    assert any("executor" in name for name in shown), "the executors' logs were not looked at"
    found = [where for where, text in shown.items() for word in PLANTED if word in text]
    assert found == []
    assert json.loads(shown["/backups"])["backups"]


def test_killing_the_executor_during_a_backup_lists_no_partial_backup(
    tmp_path: Path, server: FileServer
) -> None:
    """The previous backup is kept, and the next backup succeeds."""
    with cluster(tmp_path, *target_flags(tmp_path, server), NO_CHANGE_LOG) as here:
        until(lambda: here.backups()["count"] == 1, "the first backup")
        [first] = _backup_names(here, server)
        server.faults.stall_after = 0
        _start_backup(here)
        member = here.backups()["under_way"]["member"]
        destroy(tmp_path, member)
        until(lambda: here.backups()["failures_in_a_row"], "the failure")
        server.faults.free.set()
        assert _backup_names(here, server) == [first]
        server.faults.stall_after = -1
        until(lambda: here.stats()["phase"] == "healthy", "health again")
        here.ctl("backup", "now")
        until(lambda: here.backups()["count"] > 1, "the next backup")
        assert _backup_names(here, server)[-1] == first
        for name in _backup_names(here, server):
            assert f"{name}.db" in server.stored()


@pytest.mark.long
def test_a_reseed_backs_up_both_the_survivor_and_the_new_cluster(
    tmp_path: Path, server: FileServer
) -> None:
    """The survivor's snapshot is uploaded from its sandbox.

    Its manifest distinguishes it from backups that were taken with a quorum.
    """
    with cluster(tmp_path, *target_flags(tmp_path, server)) as here:
        until(lambda: here.backups()["count"] == 1, "the first backup")
        write_keys(here, 7)
        destroy(tmp_path, "etcd-2", "etcd-3")
        until(lambda: here.backups()["count"] == 3, "the survivor's, and the new cluster's")
        first, survivors, grown = manifests(server)
        assert [one["survivor"] for one in (first, survivors, grown)] == [False, True, False]
        assert (survivors["member"], survivors["revision"]) == ("etcd-1", 8)
        assert survivors["cluster_id"] == first["cluster_id"] != grown["cluster_id"]
        assert (survivors["generation"], grown["generation"]) == (1, 2)
        assert grown["revision"] > 1_000_000_000
        read_back = here.ctl(
            "backup", "verify", *at_target(here, server), f"-backup={survivors['name']}"
        )
        assert "is complete and undamaged" in read_back


@pytest.mark.long
@pytest.mark.parametrize("stage", ["sending", "counting"])
def test_killing_the_scheduler_during_a_backup_lists_no_partial_backup(
    stage: str, tmp_path: Path, server: FileServer
) -> None:
    """The scheduler is killed during the upload or its verification.

    The previous backup is kept, and the next scheduler's backup succeeds despite any leftover file.
    """
    with cluster(tmp_path, *target_flags(tmp_path, server), NO_CHANGE_LOG) as here:
        until(lambda: here.backups()["count"] == 1, "the first backup")
        [first] = _backup_names(here, server)
        if stage == "sending":
            server.faults.stall_after = 0
        else:
            server.faults.stall_reading = True
        _start_backup(here, stage)
        here.scheduler.kill()
        assert _backup_names(here, server) == [first]
        server.faults.heal()
        here.start()
        here.ctl("backup", "now")
        until(lambda: here.backups()["count"] == 2, "the next backup")
        assert here.backups()["failures_in_a_row"] == 0
        newest, before = _backup_names(here, server)
        assert before == first
        stored = server.stored()
        assert {f"{name}.{kind}" for name in (newest, first) for kind in ("db", "json")} <= {
            *stored
        }
        # A snapshot that was being verified is fully uploaded, and too recent to be cleaned up.
        left = {name for name in stored if name.endswith(".db")} - {f"{newest}.db", f"{first}.db"}
        assert len(left) == (1 if stage == "counting" else 0)


def _start_backup(here: Cluster, stage: str = "sending") -> None:
    """Request a backup, and wait until it is in that stage."""
    here.ctl("backup", "now")
    until(lambda: (here.backups()["under_way"] or {}).get("stage") == stage, stage)


def _backup_names(here: Cluster, server: FileServer) -> list[str]:
    """Return the names of the complete backups, read directly from the target, newest first."""
    listed = json.loads(here.ctl("backup", "list", *at_target(here, server), "-output=json"))
    return [one["name"] for one in listed["backups"]]
