"""A leader's disk becomes slow, and recovers.  The cluster has TLS and users."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from tests.end_to_end.clusters import local_cluster
from tests.end_to_end.credentials import user_flag
from tests.end_to_end.stand import etcd_process, get, until
from tests.gray_failures import slow_disk, slow_disk_blocker
from tests.real_etcd import VERSIONS


@pytest.mark.long
@pytest.mark.parametrize("version", VERSIONS)
def test_leadership_moves_away_from_a_slow_disk(version: str, tmp_path: Path) -> None:
    """The finding names the member and its latency, and clears when the disk recovers."""
    if blocker := slow_disk_blocker():
        pytest.skip(blocker)
    with local_cluster(tmp_path, "-agents=3", "-tls", user_flag(tmp_path), version=version) as here:
        here.enable_users()
        leader = until(lambda: here.stats()["leader"], "there is a leader")

        def found() -> dict[str, str]:
            findings = here.stats()["findings"]
            return {one["member"]: one["text"] for one in findings if one["name"] == "slow_disk"}

        def latency(member: str) -> float:
            series = rf'^etcd_mesos_member_fsync_seconds{{.*member="{member}"}} (\S+)$'
            values = re.findall(series, get(here.scheduler.admin, "/metrics")[1], re.MULTILINE)
            return float(values[0]) if values else 0.0

        with slow_disk(etcd_process(tmp_path, leader)):
            until(lambda: latency(leader), "the latency is measured")
            texts = until(found, "the disk is reported")
            assert list(texts) == [leader]
            assert re.fullmatch(rf"the disk of {leader} on .* takes \d+ ms", texts[leader])
            until(lambda: here.stats()["leader"] not in ("", leader), "another member leads")
            assert "because the leader's disk is slow" in here.ctl("events")
            here.ctl("wait", "healthy")
        until(lambda: not found(), "the finding clears")
        assert here.stats()["launched_servers"] == 3
