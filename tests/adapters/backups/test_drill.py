"""Restore drills of snapshots of real etcd, of both versions."""

import hashlib
import queue
import time
from contextlib import closing

import pytest
from attrs import evolve

from etcdmesos.adapters.backups.change_log.log_clock import LogClock
from etcdmesos.adapters.backups.change_log.tail import Tail
from etcdmesos.adapters.backups.drill import DrillPort, Tools
from etcdmesos.adapters.backups.repository import BackupRepository
from etcdmesos.adapters.backups.targets.directory import DirectoryTarget
from etcdmesos.adapters.etcd.gateway import Gateway
from etcdmesos.adapters.etcd.watch import Watch
from etcdmesos.backups.drill import Drill
from etcdmesos.cluster.state.commands import DrillBackup
from etcdmesos.cluster.state.events import CommandFailed
from tests.adapters.etcd.member_hashes import hash_members
from tests.cluster import backed_up
from tests.end_to_end.json_api import call, put
from tests.support.damage import break_entry, overwrite
from tests.support.real_etcd import (
    REQUEST_TIMEOUT,
    VERSIONS,
    binary,
    enable_users,
    etcd_cluster,
    etcdctl,
)
from tests.support.waiting import until

pytestmark = pytest.mark.real
NAME = backed_up.name_at(0)
CLUSTER = backed_up.manifest(NAME).cluster


class DrillSource:
    """One member with a few keys, and a folder for its backup."""

    def __init__(self, cluster, folder):
        self.cluster, self.version, self.folder = cluster, cluster.version, folder
        self.url = cluster.members[0].client_url
        self.database = cluster.members[0].folder / "data/member/snap/db"
        for name in ("backups", "scratch"):
            (folder / name).mkdir()
        put(self.url, "account", "balance=1000")
        put(self.url, "unread", "x")
        self.hash = hash_members(cluster).hashes["m0"]
        tool = binary(self.version, "etcdctl" if self.version < "3.5" else "etcdutl")
        version = tuple(map(int, self.version.split(".")))
        self.tools = Tools(
            etcd=binary(self.version), restorer=tool, version=version, folder=folder / "scratch"
        )

    def target(self):
        return DirectoryTarget(self.folder / "backups")

    def repository(self):
        return BackupRepository(self.target(), CLUSTER, time.time)

    def back_up(self, user="", **fields):
        """Store a snapshot of the member as a backup, and return its manifest."""
        file = self.folder / "backups" / f"{NAME}.db"
        etcdctl(self.version, self.url, "snapshot", "save", str(file), user=user)
        content = file.read_bytes()
        manifest = evolve(
            backed_up.manifest(NAME),
            revision=self.hash.revision,
            etcd_version=self.version,
            size=len(content),
            sha256=hashlib.sha256(content).hexdigest(),
            data_hash=self.hash,
            **fields,
        )
        self.repository().verify_and_commit(manifest, seconds=REQUEST_TIMEOUT)
        return manifest

    def run_drill(self, manifest, **tools):
        """Drill the backup.  Return the result, or CommandFailed if the drill could not run."""
        events = queue.SimpleQueue()
        with closing(
            DrillPort(events.put, self.target, CLUSTER, evolve(self.tools, **tools))
        ) as port:
            port.submit(DrillBackup(manifest=manifest, seconds=REQUEST_TIMEOUT))
            event = events.get(timeout=4 * REQUEST_TIMEOUT)
        print(event)  # a failed test shows why the drill failed
        assert not list((self.folder / "scratch").iterdir())
        return event if isinstance(event, CommandFailed) else event.drill


@pytest.fixture(params=VERSIONS)
def source(request, tmp_path):
    with etcd_cluster(request.param, 1, tmp_path / "etcd") as cluster:
        yield DrillSource(cluster, tmp_path)


def test_a_restore_drill_passes_despite_later_writes_authentication_and_an_alarm(source):
    """A drill restores the backup into a temporary etcd, and compares its hash with the members'.

    The fixture took the members' hash before this write.
    """
    put(source.url, "later", "yes")
    call(source.url, "/v3/maintenance/alarm", {"action": "ACTIVATE", "alarm": "CORRUPT"})
    enable_users(source.version, source.url, "root:secret")
    drill = source.run_drill(source.back_up(user="root:secret"))
    assert (drill.failure, drill.hash_compared) == ("", True)


def back_up_and_log(source, *values):
    """Take a backup, then log one segment per value.  Return the manifest and the segment files."""
    cluster_id = Gateway(source.url, REQUEST_TIMEOUT).status().cluster_id
    manifest = source.back_up(cluster_id=cluster_id)
    tail = Tail(cluster_id, manifest.revision, LogClock())
    with closing(Watch(source.url, cluster_id, manifest.revision, tail.add)):
        for value in values:
            revision = put(source.url, "later", value)
            until(lambda wanted=revision: tail.state().last == wanted, "the change")
            segment = tail.next_segment()
            source.repository().log.write(NAME, segment)
            tail.mark_stored(segment)
    return manifest, sorted((source.folder / "backups" / f"{NAME}.log").iterdir())


def test_a_restore_drill_replays_the_change_log_and_reports_a_damaged_or_missing_file(source):
    """The change log has three files with one revision each.

    `log_revision` is the last revision that was replayed, or 0.  A bad log is reported, but the
    snapshot itself still passes.
    """
    manifest, segments = back_up_and_log(source, "a", "b", "c")
    drill = source.run_drill(manifest)
    assert (drill.passed_with_intact_log, drill.hash_compared) == (True, True)
    assert drill.log_revision == manifest.revision + 3
    segments[1].write_bytes(segments[1].read_bytes()[:-1])
    drill = source.run_drill(manifest)
    assert (drill.passed, drill.log_revision) == (True, manifest.revision + 1)
    assert f"{segments[1].name} is damaged" in drill.log_failure
    segments[0].unlink()
    drill = source.run_drill(manifest)
    assert (drill.passed, drill.log_revision) == (True, 0)
    assert "is missing" in drill.log_failure
    repository = source.repository()
    repository.delete(NAME)
    assert not list((source.folder / "backups").iterdir())


@pytest.mark.parametrize("kept_revisions", [0, 1], ids=["all compacted", "partly compacted"])
def test_a_restore_drill_checks_the_replayed_change_log_against_the_members_hash(
    source, kept_revisions
):
    """The log has three puts after the backup, and the member's hash is stored with it.

    A replay matches that hash, even after compactions.  It no longer matches once the hash comes
    from a member whose database file was altered.
    """
    manifest, _ = back_up_and_log(source, "a", "b", "balance=0400")
    for revision in (manifest.revision + 1, manifest.revision + 3 - kept_revisions):
        Gateway(source.url, REQUEST_TIMEOUT).compact(revision)
    source.repository().log.write_hash(NAME, hash_members(source.cluster).hashes["m0"])
    drill = source.run_drill(manifest)
    assert (drill.passed_with_intact_log, drill.hash_compared, drill.log_matches) == (
        True,
        True,
        True,
    )
    next(source.folder.rglob("*.hash")).unlink()
    overwrite(source.database, b"balance=0400", b"balance=0900")
    source.repository().log.write_hash(NAME, hash_members(source.cluster).hashes["m0"])
    drill = source.run_drill(manifest)
    assert (drill.passed, drill.log_matches) == (True, False)
    assert "its change log differs from the members' data" in drill.result


def test_a_restore_drill_fails_if_a_value_in_the_backup_is_corrupted(source):
    """The fixture wrote "balance=1000" and took the members' hash before the file is altered."""
    overwrite(source.database, b"balance=1000", b"balance=9000")
    assert "differs from the members' data" in source.run_drill(source.back_up()).failure


def test_a_restore_drill_fails_if_etcd_cannot_start_from_the_backup(source):
    """`break_entry` makes the stored entry of the fixture's key "unread" undecodable."""
    break_entry(source.database, b"unread")
    failure = source.run_drill(source.back_up()).failure
    assert failure.startswith("does not restore: ")
    assert "unmarshal" in failure


def test_a_restore_drill_skips_the_hash_comparison_after_a_compaction(source):
    """The fixture took the members' hash at an earlier revision, which the compaction removes."""
    Gateway(source.url, REQUEST_TIMEOUT).compact(put(source.url, "account", "closed"))
    drill = source.run_drill(source.back_up())
    assert (drill.failure, drill.hash_compared) == ("", False)


def test_a_local_failure_during_a_restore_drill_does_not_mark_the_backup_as_bad(source):
    """Each drill fails for a local cause, and returns CommandFailed with a `reason`, not a verdict.

    `run_drill` also asserts that the scratch folder ends up empty, so the leftovers of a killed
    drill must be deleted.
    """
    manifest = source.back_up()
    abandoned = source.folder / "scratch" / "etcd-mesos-drill-killed"
    abandoned.mkdir()
    (abandoned / "locked").touch()
    killed_etcd = source.folder / "killed"
    killed_etcd.write_text("#!/bin/sh\nkill -KILL $$\n")
    killed_etcd.chmod(0o755)
    assert "status -9" in source.run_drill(manifest, etcd=killed_etcd).reason
    assert "MiB are needed" in source.run_drill(evolve(manifest, size=2**60)).reason
    assert "-scratch-dir" in source.run_drill(manifest, folder=source.folder / "missing").reason
    assert "no etcdutl" in source.run_drill(manifest, restorer=None).reason
    assert "with etcd 3.9.0" in source.run_drill(evolve(manifest, etcd_version="3.9.0")).reason


@pytest.mark.parametrize("source", VERSIONS[-1:], indirect=True)
def test_the_result_of_a_restore_drill_is_stored_and_is_deleted_with_its_backup(source):
    """An unreadable result file is ignored, and its backup is still listed."""
    source.back_up()
    drill = Drill(backup=NAME, at=1.0, seconds=2.0, failure="does not restore")
    source.repository().save_drill(drill)
    repository = source.repository()
    assert repository.catalogue().drills == {NAME: drill}
    for garbage in (
        b"",
        b"[]",
        b"\xff",
        b'{"backup": "%s", "at": NaN, "seconds": 1}' % NAME.encode(),
    ):
        (source.folder / "backups" / f"{NAME}.drill").write_bytes(garbage)
        repository = source.repository()
        assert (repository.catalogue().drills, len(repository.catalogue().backups)) == ({}, 1)
    repository.delete(NAME)
    assert not list((source.folder / "backups").iterdir())
