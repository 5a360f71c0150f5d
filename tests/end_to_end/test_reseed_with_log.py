"""After the loss of a majority, the change log supplies the writes that a lagging survivor lacks.

The cluster has TLS and users, and takes 200 writes a second.  The result is compared with the
acknowledged writes, and with the lost leader's data.
"""

from __future__ import annotations

import json
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any

import pytest

from etcdmesos.backups.manifest import MANIFEST_SUFFIX
from tests.end_to_end.change_logs import State, check_leases, logged_cluster, state_of, stored
from tests.end_to_end.clusters import Cluster
from tests.end_to_end.load import load
from tests.end_to_end.reseeds import stopped
from tests.end_to_end.stand import get, until
from tests.end_to_end.writer import Writer
from tests.support.age_keys import Key

LAG = 1000
"""The number of writes while the survivor is frozen.  It still gets 512 in-flight messages."""


class Accident:
    """The loss of all members but one follower.  Clients use only the two that will be lost."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        members = cluster.stats()["members"]
        self.survivor = next(one for one in members if not one["leader"])
        self.doomed = [one["name"] for one in members if one is not self.survivor]

    def writer(self) -> Writer:
        return load(self.cluster, *self.doomed)

    def frozen(self) -> AbstractContextManager[None]:
        return stopped(self.cluster.etcd(self.survivor["name"]))

    def state_at(self, revision: int) -> State:
        with self.cluster.client(*self.doomed) as client:
            return state_of(client, revision)

    def log(self) -> dict[str, Any]:
        return dict(self.cluster.stats()["backups"]["change_log"])

    def lose_the_majority(self) -> None:
        self.cluster.destroy(*self.doomed)

    def _reseeded(self) -> tuple[dict[str, Any], int]:
        """Wait for the reseed.  Return its report, and the change log's last revision before it."""
        followed = [0]

        def reseeds() -> list[dict[str, Any]]:
            said = self.cluster.stats()
            if said and not said["reseeds"]:
                followed.append(said["backups"]["change_log"]["seen_revision"])
            return list(said.get("reseeds", ()))

        return until(reseeds, "the reseed")[0], max(followed)

    def check(self, writer: Writer, seen: State, backup: str = "") -> None:
        """Assert that the reseed recovered the logged writes, and reported that.

        `seen` is the lost cluster's state at a revision that the change log had received.
        """
        scheduler = self.cluster.scheduler
        told, followed = self._reseeded()
        with self.cluster.client(self.survivor["name"]) as client:
            missing, found = writer.missing(client), state_of(client, 0)
            check_leases(client, found, writer)
            if not told["bump"]:  # a bump compacts the history
                assert state_of(client, seen.revision) == seen
        print(f"lost {len(missing)} of {len(writer.acknowledged)} writes; {told['text']}")
        assert [one for one in missing if one.revision <= max(followed, seen.revision)] == []
        assert missing == sorted(w for w in writer.acknowledged if w.revision > told["revision"])
        assert all(
            one in seen.entries for one in found.entries if one.mod_revision <= seen.revision
        )

        assert (told["member"], told["backup"]) == (self.survivor["name"], backup)
        assert 0 < told["survivor_revision"] < seen.revision
        assert told["recovered"] == told["revision"] - told["survivor_revision"]
        assert "log_fault" not in told
        assert f"{told['recovered']} more were recovered from the" in told["text"]
        assert f"after revision {told['revision']} may be missing" in told["text"]
        metric = f"etcd_mesos_last_reseed_recovered_revisions {told['recovered']}.0"
        assert metric in get(scheduler.admin, "/metrics")[1]


@pytest.mark.timeout(600)
@pytest.mark.parametrize("version", ["3.4.23", pytest.param("3.5.30", marks=pytest.mark.long)])
def test_a_reseed_recovers_writes_that_exist_only_in_the_schedulers_memory(
    tmp_path: Path, version: str
) -> None:
    """The backup target fails before the survivor freezes, and stays down."""
    with logged_cluster(tmp_path, version, None) as cluster:
        accident = Accident(cluster)
        with accident.writer() as writer:
            writer.wait_for(50)
            (tmp_path / "backups").rename(tmp_path / "unmounted")
            (tmp_path / "backups").touch()
            with accident.frozen():
                last = writer.wait_for(LAG).revision
                until(lambda: accident.log()["seen_revision"] >= last, "the log")
                until(lambda: accident.log()["failure"], "the target fails")
                seen = accident.state_at(accident.log()["seen_revision"])
                accident.lose_the_majority()
        accident.check(writer, seen)


@pytest.mark.timeout(600)
@pytest.mark.parametrize("version", ["3.5.30", pytest.param("3.4.23", marks=pytest.mark.long)])
def test_a_reseed_by_the_next_scheduler_recovers_writes_from_the_stored_change_log(
    tmp_path: Path, version: str
) -> None:
    """The scheduler is lost with the majority.  The segments are encrypted, and the extended
    snapshot becomes the last backup of the lost cluster."""
    with logged_cluster(tmp_path, version, Key.new()) as cluster:
        accident = Accident(cluster)
        with accident.writer() as writer, accident.frozen():
            last = writer.wait_for(LAG).revision
            stored(cluster, last)
            seen = accident.state_at(last)
            cluster.scheduler.kill()
            accident.lose_the_majority()
        cluster.restart_scheduler()
        accident.check(writer, seen)
        revision = cluster.stats()["reseeds"][0]["revision"]
        until(lambda: revision in _survivors_in(tmp_path / "backups"), "the survivor's backup")


@pytest.mark.long
@pytest.mark.timeout(600)
def test_a_reseed_falls_back_to_a_backup_if_replaying_the_change_log_fails(
    tmp_path: Path,
) -> None:
    """The extension fails because a folder occupies the path of the extended snapshot."""
    with logged_cluster(tmp_path, "3.5.30", None) as cluster:
        accident = Accident(cluster)
        sandbox = cluster.sandbox(accident.survivor["name"])
        (sandbox / "reseed/2/extended.db").mkdir(parents=True)
        with accident.writer() as writer, accident.frozen():
            last = writer.wait_for(LAG).revision
            backup = stored(cluster, last)
            seen = accident.state_at(accident.log()["seen_revision"])
            accident.lose_the_majority()
        accident.check(writer, seen, backup)


def _survivors_in(folder: Path) -> list[int]:
    manifests = (json.loads(file.read_text()) for file in folder.rglob(f"*{MANIFEST_SUFFIX}"))
    return [one["revision"] for one in manifests if one.get("survivor")]
