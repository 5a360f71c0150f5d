"""After the loss of a majority, the change log supplies the writes that a lagging survivor lacks.

The cluster has TLS and users, and takes 200 writes a second.  The result is compared with the
acknowledged writes, and with the lost leader's data.
"""

import json
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any

import pytest

from etcdmesos.backups.manifest import MANIFEST_SUFFIX
from tests.end_to_end.change_logs import (
    ClusterState,
    assert_leases_restored,
    cluster_with_change_log,
    read_state,
    wait_until_logged,
)
from tests.end_to_end.clusters import RealCluster
from tests.end_to_end.load import mixed_load_writer
from tests.end_to_end.reseeds import suspended
from tests.end_to_end.stand import get, until
from tests.end_to_end.writer import Writer
from tests.support.age_keys import Key

LAG = 1000
"""The number of writes while the survivor is frozen.  It still gets 512 in-flight messages."""


class MajorityLoss:
    """The loss of all members but one follower.  Clients use only the two that will be lost."""

    def __init__(self, cluster: RealCluster) -> None:
        self.cluster = cluster
        members = cluster.stats()["members"]
        self.survivor = next(member for member in members if not member["leader"])
        self.majority = [member["name"] for member in members if member is not self.survivor]

    def writer(self) -> Writer:
        return mixed_load_writer(self.cluster, *self.majority)

    def survivor_frozen(self) -> AbstractContextManager[None]:
        return suspended(self.cluster.etcd_pid(self.survivor["name"]))

    def state_at(self, revision: int) -> ClusterState:
        with self.cluster.client(*self.majority) as client:
            return read_state(client, revision)

    def change_log(self) -> dict[str, Any]:
        return dict(self.cluster.stats()["backups"]["change_log"])

    def destroy_majority(self) -> None:
        self.cluster.destroy(*self.majority)

    def _wait_for_reseed(self) -> tuple[dict[str, Any], int]:
        """Wait for the reseed.  Return its report, and the change log's last revision before it."""
        last_followed = [0]

        def reseeds() -> list[dict[str, Any]]:
            stats = self.cluster.stats()
            if stats and not stats["reseeds"]:
                last_followed.append(stats["backups"]["change_log"]["seen_revision"])
            return list(stats.get("reseeds", ()))

        return until(reseeds, "the reseed")[0], max(last_followed)

    def assert_writes_recovered(
        self, writer: Writer, logged_state: ClusterState, backup: str = ""
    ) -> None:
        """Assert that the reseed recovered the logged writes, and reported that.

        `logged_state` is the lost cluster's state at a revision that the change log had received.
        """
        scheduler = self.cluster.scheduler
        report, last_followed = self._wait_for_reseed()
        with self.cluster.client(self.survivor["name"]) as client:
            missing, new_state = writer.missing(client), read_state(client, 0)
            assert_leases_restored(client, new_state, writer)
        print(f"lost {len(missing)} of {len(writer.acknowledged)} writes; {report['text']}")
        assert [
            write
            for write in missing
            if write.revision <= max(last_followed, logged_state.revision)
        ] == []
        assert missing == sorted(w for w in writer.acknowledged if w.revision > report["revision"])
        assert all(
            entry in logged_state.entries
            for entry in new_state.entries
            if entry.mod_revision <= logged_state.revision
        )

        assert (report["member"], report["backup"]) == (self.survivor["name"], backup)
        assert 0 < report["survivor_revision"] < logged_state.revision
        assert report["recovered"] == report["revision"] - report["survivor_revision"]
        assert "log_fault" not in report
        assert f"{report['recovered']} more were recovered from the" in report["text"]
        assert f"after revision {report['revision']} may be missing" in report["text"]
        metric = f"etcd_mesos_last_reseed_recovered_revisions {report['recovered']}.0"
        assert metric in get(scheduler.admin, "/metrics")[1]


@pytest.mark.timeout(600)
@pytest.mark.parametrize("version", ["3.4.23", pytest.param("3.5.30", marks=pytest.mark.long)])
def test_a_reseed_recovers_writes_that_exist_only_in_the_schedulers_memory(
    tmp_path: Path, version: str
) -> None:
    """One follower is frozen for 1,000 writes (LAG), and then the other two members are destroyed.

    The backup target has failed before, so only the scheduler's memory has those writes.  The
    reseed must add them to the follower's data.
    """
    with cluster_with_change_log(tmp_path, version, None) as cluster:
        loss = MajorityLoss(cluster)
        with loss.writer() as writer:
            writer.wait_for(50)
            # A file takes the place of the target's folder, so nothing can be stored.
            (tmp_path / "backups").rename(tmp_path / "unmounted")
            (tmp_path / "backups").touch()
            with loss.survivor_frozen():
                last = writer.wait_for(LAG).revision
                until(
                    lambda: loss.change_log()["seen_revision"] >= last,
                    "the change log has the last write",
                )
                until(lambda: loss.change_log()["failure"], "the target fails")
                logged_state = loss.state_at(loss.change_log()["seen_revision"])
                loss.destroy_majority()
        loss.assert_writes_recovered(writer, logged_state)


@pytest.mark.timeout(600)
@pytest.mark.parametrize("version", ["3.5.30", pytest.param("3.4.23", marks=pytest.mark.long)])
def test_a_reseed_by_the_next_scheduler_recovers_writes_from_the_stored_change_log(
    tmp_path: Path, version: str
) -> None:
    """One follower is frozen for 1,000 writes (LAG), and then the others and the scheduler die.

    The next scheduler adds those writes from the encrypted change log to the follower's snapshot.
    That snapshot becomes the last backup of the lost cluster.
    """
    with cluster_with_change_log(tmp_path, version, Key.new()) as cluster:
        loss = MajorityLoss(cluster)
        with loss.writer() as writer, loss.survivor_frozen():
            last = writer.wait_for(LAG).revision
            wait_until_logged(cluster, last)
            logged_state = loss.state_at(last)
            cluster.scheduler.kill()
            loss.destroy_majority()
        cluster.restart_scheduler()
        loss.assert_writes_recovered(writer, logged_state)
        revision = cluster.stats()["reseeds"][0]["revision"]
        until(
            lambda: revision in _survivor_backup_revisions(tmp_path / "backups"),
            "the survivor's backup",
        )


@pytest.mark.long
@pytest.mark.timeout(600)
def test_a_reseed_falls_back_to_a_backup_if_replaying_the_change_log_fails(
    tmp_path: Path,
) -> None:
    """One follower is frozen for 1,000 writes (LAG), and then the other two members are destroyed.

    A folder occupies the path at which the log would be added to the follower's snapshot.  So the
    reseed recovers the writes from `backup` and its change log.
    """
    with cluster_with_change_log(tmp_path, "3.5.30", None) as cluster:
        loss = MajorityLoss(cluster)
        sandbox = cluster.sandbox(loss.survivor["name"])
        (sandbox / "reseed/2/extended.db").mkdir(parents=True)
        with loss.writer() as writer, loss.survivor_frozen():
            last = writer.wait_for(LAG).revision
            backup = wait_until_logged(cluster, last)
            logged_state = loss.state_at(loss.change_log()["seen_revision"])
            loss.destroy_majority()
        loss.assert_writes_recovered(writer, logged_state, backup)


def _survivor_backup_revisions(folder: Path) -> list[int]:
    manifests = (json.loads(file.read_text()) for file in folder.rglob(f"*{MANIFEST_SUFFIX}"))
    return [manifest["revision"] for manifest in manifests if manifest.get("survivor")]
