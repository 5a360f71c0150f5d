"""A scheduler whose -etcd-bin is older than the cluster does not launch it."""

import os
import signal
from pathlib import Path

import pytest

from tests.end_to_end.schedulers import (
    VERSION,
    listed_voters,
    member_names,
    running_stand,
    wait_until_healthy,
)
from tests.end_to_end.stand import executor_process, until
from tests.support.real_etcd import binary

TOO_OLD_MESSAGE = (
    "no member can be launched: etcd 3.4.23 (-etcd-bin) is too old for a cluster of version 3.5; "
    "start the scheduler with etcd 3.5"
)


@pytest.mark.long
def test_no_member_is_launched_with_an_etcd_that_is_too_old(tmp_path: Path) -> None:
    """The cluster runs etcd 3.5, and the second scheduler has 3.4.23, which would crash in a loop.

    That scheduler reports the problem, and launches neither a replacement nor a stopped member.  A
    third scheduler with the right etcd restarts the members.
    """
    with running_stand(tmp_path) as stand:
        first = stand.start_scheduler()
        cluster_id = wait_until_healthy(first)["cluster_id"]
        first.daemon.end(signal.SIGTERM)
        second = stand.start_scheduler(f"-etcd-bin={binary('3.4.23')}")
        assert TOO_OLD_MESSAGE in wait_until_healthy(second)["why"]
        assert TOO_OLD_MESSAGE in " ".join(second.ctl("status").split())
        stand.destroy_member("etcd-2")
        until(lambda: member_names(second) == ["etcd-1", "etcd-3"], "the dead member is removed")
        until(
            lambda: "waiting_for_other_etcd" in second.reasons(),
            "the replacement waits for a newer etcd",
        )
        assert listed_voters(stand, second) == ["etcd-1", "etcd-3"]
        assert second.stats()["launched_servers"] == 0
        assert any(TOO_OLD_MESSAGE in line for line in second.daemon.drain())
        for name in ("etcd-1", "etcd-3"):
            os.kill(executor_process(stand.folder, name), signal.SIGKILL)
        until(
            lambda: "etcd_of_the_data" in second.reasons(),
            "the members wait for their etcd version",
        )
        assert second.stats()["launched_servers"] == 0
        second.daemon.end(signal.SIGTERM)
        third = stand.start_scheduler()
        assert [member["version"] for member in wait_until_healthy(third)["members"]] == [
            VERSION
        ] * 3
        assert third.stats()["cluster_id"] == cluster_id
        assert third.stats()["findings"] == []
