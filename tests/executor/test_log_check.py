"""Whether etcd 3.7 could go on from a member's log: what the log says, and who is told."""

from __future__ import annotations

import base64
from pathlib import Path

import pytest

from etcdmesos.adapters.sandbox.own_data import UnreadableLog, old_entry
from etcdmesos.adapters.sandbox.reseed import Reseed
from etcdmesos.executor.commands import SearchLog
from etcdmesos.executor.events import LogSearched
from etcdmesos.protocol.orders import CheckLog, LogReport
from tests.adapters.etcd.peers import post
from tests.executor.test_agent import Posted
from tests.executor.world import TASK, World, launched
from tests.real_etcd import VERSIONS, binary, etcd_cluster
from tests.waiting import until


def test_a_serving_member_answers() -> None:
    """As often as it is asked.  One that does not serve yet answers as soon as it does."""
    world = World()
    world.boot()
    world.feed(launched())
    for answers in (1, 2):
        world.order(CheckLog(task_id=TASK, epoch=4))
        assert not world.of(SearchLog) or world.model.phase == "running"
        world.settle()
        assert world.log_reports == [LogReport(task_id=TASK, obstacle="entry 4")] * answers


@pytest.mark.real
@pytest.mark.parametrize("version", VERSIONS)
def test_the_next_snapshot_leaves_requests_of_v2_behind(version: str, tmp_path: Path) -> None:
    """etcd up to 3.5 writes them at each start.  None of v3 is taken for one."""
    posted = Posted()
    work = Reseed(posted, sandbox=tmp_path, binary=str(binary(version)))
    with etcd_cluster(version, 1, tmp_path, "--snapshot-count=20") as cluster:
        [member] = cluster.members
        data = member.folder / "data"

        def put(text: str) -> None:
            key = base64.b64encode(text.encode()).decode()
            post(member.client_url, "/v3/kv/put", {"key": key, "value": key})

        put("x")
        found = old_entry(data)
        assert 0 < found < 10
        work.submit(SearchLog(data_directory="m0/data"))
        assert posted.next(LogSearched).obstacle == f"entry {found} of its log is of the v2 API"
        for n in range(20):
            put(f"\x12\x03PUT\x1a{n}")
        until(lambda: list(data.glob("member/snap/*.snap")), "a snapshot")
        until(lambda: old_entry(data) == 0, "it is in the log")
        work.submit(SearchLog(data_directory="m0/data"))
        assert posted.next(LogSearched).obstacle == ""
    work.close()
    with pytest.raises(UnreadableLog, match="there is no write-ahead log"):
        old_entry(tmp_path)
