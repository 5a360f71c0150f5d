"""A scheduler whose -etcd-bin is older than the cluster does not launch it."""

from __future__ import annotations

import os
import signal
from pathlib import Path

import pytest

from tests.end_to_end.schedulers import VERSION, healthy, listed_voters, names, stand
from tests.end_to_end.stand import executor_process, until
from tests.support.real_etcd import binary

SAYS = (
    "no member can be launched: etcd 3.4.23 (-etcd-bin) is too old for a cluster of version 3.5; "
    "start the scheduler with etcd 3.5"
)


@pytest.mark.long
def test_no_member_is_launched_with_an_etcd_that_is_too_old(tmp_path: Path) -> None:
    """That etcd would crash in a loop.

    The scheduler reports the problem and keeps running.  Stopped members wait too, and a scheduler
    with the right etcd restarts them.
    """
    with stand(tmp_path) as here:
        first = here.scheduler()
        cluster = healthy(first)["cluster_id"]
        first.daemon.end(signal.SIGTERM)
        second = here.scheduler(f"-etcd-bin={binary('3.4.23')}")
        assert SAYS in healthy(second)["why"]
        assert SAYS in " ".join(second.ctl("status").split())
        here.end_member("etcd-2")
        until(lambda: names(second) == ["etcd-1", "etcd-3"], "the dead one is removed")
        until(lambda: "waiting_for_other_etcd" in second.reasons(), "it says so")
        assert listed_voters(here, second) == ["etcd-1", "etcd-3"]
        assert second.stats()["launched_servers"] == 0
        assert any(SAYS in line for line in second.daemon.drain())
        for name in ("etcd-1", "etcd-3"):
            os.kill(executor_process(here.folder, name), signal.SIGKILL)
        until(lambda: "etcd_of_the_data" in second.reasons(), "they wait for theirs")
        assert second.stats()["launched_servers"] == 0
        second.daemon.end(signal.SIGTERM)
        third = here.scheduler()
        assert [one["version"] for one in healthy(third)["members"]] == [VERSION] * 3
        assert third.stats()["cluster_id"] == cluster
        assert third.stats()["findings"] == []
