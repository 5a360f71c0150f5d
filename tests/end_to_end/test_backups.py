"""The built executables take, list and verify backups of a real cluster, and leak no secrets."""

import hashlib
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.adapters.backups.peers import TOKEN, UPLOAD_TOKEN, FileServer, file_server
from tests.cli.ctl.operating import without_ages
from tests.end_to_end.clusters import RealCluster, local_cluster, running_cluster
from tests.end_to_end.stand import destroy_members, get, on_each_etcd, processes_below, until
from tests.support.real_etcd import binary

SECRETS = ("planted-http-secret", "planted-upload-secret")

NO_CHANGE_LOG = "-change-log-interval=0"
"""The change log requests an extra backup if a slow member did not report its users in time."""


@pytest.fixture
def server(tmp_path: Path) -> Iterator[FileServer]:
    """Run an HTTP backup target that requires the tokens in `tmp_path`/credentials."""
    (tmp_path / "credentials").write_text(f"{TOKEN}\n{UPLOAD_TOKEN}\n")
    with file_server(tmp_path / "server") as http_server:
        yield http_server


def target_flags(folder: Path, server: FileServer) -> tuple[str, ...]:
    return f"-backup-url={server.url}/etcd", f"-backup-credentials-file={folder}/credentials"


def direct_access_flags(cluster: RealCluster, server: FileServer) -> tuple[str, ...]:
    """Return the flags with which etcd-mesos-ctl reads the backups without a scheduler."""
    return *target_flags(cluster.folder, server), f"-cluster-name={cluster.name}"


def manifests(server: FileServer) -> list[dict[str, Any]]:
    """Return the manifests of the complete backups, oldest first."""
    files = [json.loads(path.read_text()) for path in server.folder.glob("*-e*[0-9].json")]
    return sorted(files, key=lambda manifest: manifest["taken_at"])


def write_keys(cluster: RealCluster, count: int) -> None:
    """Write keys, and wait until every member has applied them, so that any snapshot has them."""
    for n in range(count):
        cluster.etcdctl("put", f"key-{n}", "value")
    for name in cluster.urls:
        cluster.etcdctl("get", "key-0", through=[name])


@on_each_etcd
def test_backups_are_taken_verified_and_reported_without_leaking_secrets(
    version: str, tmp_path: Path, server: FileServer
) -> None:
    """The first backup is automatic, and the second is requested.

    `server` is an HTTP backup target whose tokens are the secrets.  It later rejects one upload,
    which is reported while the cluster stays healthy.
    """
    with local_cluster(tmp_path, *target_flags(tmp_path, server), version=version) as cluster:
        until(lambda: cluster.backups()["count"] == 1, "the first backup")
        write_keys(cluster, 7)
        output = cluster.ctl("backup", "now", "-wait")
        # A new cluster is at revision 1, and each of the 7 keys adds one.
        assert output.endswith(" at revision 8\n")
        assert cluster.backups()["count"] == 2
        _assert_list_fetch_and_verify_work(cluster, server)
        _assert_rejected_upload_is_reported(cluster, server)
        _assert_backups_in_events_and_metrics(cluster)
        _assert_no_secret_leaks(cluster)


def _assert_list_fetch_and_verify_work(cluster: RealCluster, server: FileServer) -> None:
    newest = cluster.backups()["newest"]
    listed = cluster.ctl("backup", "list")
    assert newest["name"] in listed
    listed_directly = cluster.ctl("backup", "list", *direct_access_flags(cluster, server))
    assert without_ages(listed_directly) == without_ages(listed)
    verify_output = cluster.ctl(
        "backup", "verify", f"-backup-credentials-file={cluster.folder}/credentials"
    )
    assert "is complete and undamaged" in verify_output
    file = cluster.folder / "fetched.db"
    cluster.ctl("backup", "fetch", *direct_access_flags(cluster, server), f"-to={file}")
    assert hashlib.sha256(file.read_bytes()).hexdigest() == newest["sha256"]
    cluster.ctl("backup", "fetch", *direct_access_flags(cluster, server), f"-to={file}", status=2)
    drill_output = cluster.ctl(
        "backup",
        "verify",
        *direct_access_flags(cluster, server),
        "-restore",
        f"-etcd-bin={binary(cluster.version)}",
    )
    assert "is good: 7 keys at revision 8" in drill_output


def _assert_backups_in_events_and_metrics(cluster: RealCluster) -> None:
    """Assert that three backups and one rejected upload are reported."""
    events = json.loads(get(cluster.scheduler.admin, "/events")[1])
    texts = [event["text"] for event in events if event["kind"] == "backup"]
    assert sum("is complete" in text for text in texts) == 3, events
    assert sum("rejected the upload with 507" in text for text in texts) == 1, texts
    metrics = get(cluster.scheduler.admin, "/metrics")[1]
    assert "etcd_mesos_backup_count 3.0" in metrics
    assert 'etcd_mesos_findings{name="backup"} 0.0' in metrics


def _assert_rejected_upload_is_reported(cluster: RealCluster, server: FileServer) -> None:
    server.faults.refuse = 507
    error = cluster.ctl("backup", "now", "-wait", status=1)
    assert "rejected the upload with 507" in error
    stats = cluster.stats()
    assert stats["phase"] == "healthy"
    assert [f["name"] for f in stats["findings"]] == ["backup"]
    assert "rejected the upload with 507" in stats["why"]
    assert cluster.backups()["count"] == 2
    server.faults.refuse = 0
    cluster.ctl("backup", "now")
    until(lambda: cluster.backups()["count"] == 3, "the next backup")
    assert cluster.stats()["findings"] == []
    files = server.stored()
    assert sum(name.endswith(".db") for name in files) == 3
    assert sum(name.endswith(".json") and not name.endswith("index.json") for name in files) == 3


def _assert_no_secret_leaks(cluster: RealCluster) -> None:
    """Assert that no command line, log, admin page or Mesos state contains a secret."""
    texts = {
        "master's state": get(cluster.stand.master, "/state")[1],
        "argument lists": "\n".join(processes_below(Path("/"))),
        "output": "\n".join(cluster.scheduler.daemon.drain()),
        **{
            path: get(cluster.scheduler.admin, path)[1]
            for path in ("/stats", "/backups", "/events", "/metrics")
        },
    }
    for path in (cluster.folder / "run").rglob("*"):
        if path.is_file() and path.stat().st_size < 1 << 24 and "data" not in path.parts:
            texts[str(path)] = path.read_bytes().decode(errors="replace")
    assert any("executor" in name for name in texts), "the executors' logs were not searched"
    leaks = [source for source, text in texts.items() for secret in SECRETS if secret in text]
    assert leaks == []
    assert json.loads(texts["/backups"])["backups"]


def test_killing_the_executor_during_a_backup_lists_no_partial_backup(
    tmp_path: Path, server: FileServer
) -> None:
    """The previous backup is kept, and the next backup succeeds."""
    with running_cluster(tmp_path, *target_flags(tmp_path, server), NO_CHANGE_LOG) as cluster:
        until(lambda: cluster.backups()["count"] == 1, "the first backup")
        [first] = _backup_names(cluster, server)
        # The server stalls the next upload before its first byte.
        server.faults.stall_after = 0
        _start_backup(cluster)
        member = cluster.backups()["under_way"]["member"]
        destroy_members(tmp_path, member)
        until(lambda: cluster.backups()["failures_in_a_row"], "the backup has failed")
        # End the stall.
        server.faults.free.set()
        assert _backup_names(cluster, server) == [first]
        # Accept uploads again.
        server.faults.stall_after = -1
        until(lambda: cluster.stats()["phase"] == "healthy", "the cluster is healthy again")
        cluster.ctl("backup", "now")
        until(lambda: cluster.backups()["count"] > 1, "the next backup")
        # The list has the newest backup first.
        assert _backup_names(cluster, server)[-1] == first
        for name in _backup_names(cluster, server):
            assert f"{name}.db" in server.stored()


@pytest.mark.long
def test_a_reseed_backs_up_both_the_survivor_and_the_new_cluster(
    tmp_path: Path, server: FileServer
) -> None:
    """The survivor's snapshot is uploaded from its sandbox.

    Its manifest distinguishes it from backups that were taken with a quorum.
    """
    with running_cluster(tmp_path, *target_flags(tmp_path, server)) as cluster:
        until(lambda: cluster.backups()["count"] == 1, "the first backup")
        write_keys(cluster, 7)
        destroy_members(tmp_path, "etcd-2", "etcd-3")
        until(
            lambda: cluster.backups()["count"] == 3,
            "the survivor and the new cluster are backed up",
        )
        # The manifests are sorted oldest first.
        first, survivor, regrown = manifests(server)
        assert [manifest["survivor"] for manifest in (first, survivor, regrown)] == [
            False,
            True,
            False,
        ]
        # A new cluster is at revision 1, and each of the 7 keys adds one.
        assert (survivor["member"], survivor["revision"]) == ("etcd-1", 8)
        assert survivor["cluster_id"] == first["cluster_id"] != regrown["cluster_id"]
        assert (survivor["generation"], regrown["generation"]) == (1, 2)
        # A reseed raises the revision by at least a billion.
        assert regrown["revision"] > 1_000_000_000
        verify_output = cluster.ctl(
            "backup", "verify", *direct_access_flags(cluster, server), f"-backup={survivor['name']}"
        )
        assert "is complete and undamaged" in verify_output


@pytest.mark.long
@pytest.mark.parametrize("stage", ["sending", "counting"])
def test_killing_the_scheduler_during_a_backup_lists_no_partial_backup(
    stage: str, tmp_path: Path, server: FileServer
) -> None:
    """The backup server stalls the upload ("sending") or its verification ("counting").

    The scheduler is killed in that stage.  The previous backup is kept, and the next scheduler's
    backup succeeds despite any leftover file.
    """
    with running_cluster(tmp_path, *target_flags(tmp_path, server), NO_CHANGE_LOG) as cluster:
        until(lambda: cluster.backups()["count"] == 1, "the first backup")
        [first] = _backup_names(cluster, server)
        if stage == "sending":
            server.faults.stall_after = 0
        else:
            server.faults.stall_reading = True
        _start_backup(cluster, stage)
        cluster.scheduler.kill()
        assert _backup_names(cluster, server) == [first]
        server.faults.heal()
        cluster.start()
        cluster.ctl("backup", "now")
        until(lambda: cluster.backups()["count"] == 2, "the next backup")
        assert cluster.backups()["failures_in_a_row"] == 0
        newest, previous = _backup_names(cluster, server)
        assert previous == first
        stored = server.stored()
        assert {f"{name}.{kind}" for name in (newest, first) for kind in ("db", "json")} <= {
            *stored
        }
        # A snapshot that was being verified is fully uploaded, and too recent to be cleaned up.
        incomplete = {name for name in stored if name.endswith(".db")} - {
            f"{newest}.db",
            f"{first}.db",
        }
        assert len(incomplete) == (1 if stage == "counting" else 0)


def _start_backup(cluster: RealCluster, stage: str = "sending") -> None:
    """Request a backup, and wait until it is in that stage."""
    cluster.ctl("backup", "now")
    until(lambda: (cluster.backups()["under_way"] or {}).get("stage") == stage, stage)


def _backup_names(cluster: RealCluster, server: FileServer) -> list[str]:
    """Return the names of the complete backups, read directly from the target, newest first."""
    listed = json.loads(
        cluster.ctl("backup", "list", *direct_access_flags(cluster, server), "-output=json")
    )
    return [backup["name"] for backup in listed["backups"]]
