"""The executor finds and reports the v2 requests and v2 data that block an upgrade of etcd."""

import base64
import urllib.request
from pathlib import Path

import pytest

from etcdmesos.adapters.sandbox.own_data import UnreadableLog
from etcdmesos.adapters.sandbox.reseed import Reseed
from etcdmesos.adapters.sandbox.v2_data import last_v2_entry
from etcdmesos.executor.commands import SearchLog
from etcdmesos.executor.events import LogSearched
from etcdmesos.protocol.orders import CheckLog, CheckV2Store, LogReport
from tests.adapters.etcd.peers import post
from tests.adapters.mesos.executor_events import Posted
from tests.executor.world import TASK, World, launch_event
from tests.support.real_etcd import VERSIONS, binary, etcd_cluster
from tests.support.waiting import until


def test_each_request_to_check_the_wal_is_answered_once_the_member_serves() -> None:
    """The first request arrives before etcd serves, and waits.

    Every simulated search finds "entry 4".
    """
    world = World()
    world.boot()
    world.feed(launch_event())
    for answers in (1, 2):
        world.order(CheckLog(task_id=TASK, epoch=4))
        assert not world.pending_of(SearchLog) or world.model.phase == "running"
        world.settle()
        assert world.log_reports == [LogReport(task_id=TASK, obstacle="entry 4")] * answers


@pytest.mark.real
@pytest.mark.parametrize("version", VERSIONS)
def test_the_wal_check_stops_reporting_v2_requests_after_the_next_raft_snapshot(
    version: str, tmp_path: Path
) -> None:
    """etcd up to 3.5 writes v2 requests at each start.  No v3 request is mistaken for one."""
    posted = Posted()
    adapter = Reseed(posted, sandbox=tmp_path, binary=str(binary(version)))
    with etcd_cluster(version, 1, tmp_path, "--snapshot-count=20") as cluster:
        [member] = cluster.members
        data = member.folder / "data"

        def put(text: str) -> None:
            key = base64.b64encode(text.encode()).decode()
            post(member.client_url, "/v3/kv/put", {"key": key, "value": key})

        put("x")
        entry = last_v2_entry(data)
        assert 0 < entry < 10
        adapter.submit(SearchLog(data_directory="m0/data"))
        assert posted.next(LogSearched).obstacle == f"entry {entry} of its log is a v2 API request"
        for n in range(20):
            put(f"\x12\x03PUT\x1a{n}")  # these bytes resemble an encoded v2 request
        until(lambda: list(data.glob("member/snap/*.snap")), "a snapshot")
        until(lambda: last_v2_entry(data) == 0, "the snapshot is in the log")
        adapter.submit(SearchLog(data_directory="m0/data"))
        assert posted.next(LogSearched).obstacle == ""
    adapter.close()
    with pytest.raises(UnreadableLog, match="there is no write-ahead log"):
        last_v2_entry(tmp_path)


def test_the_v2_store_is_searched_only_on_request_and_not_by_a_plain_wal_check() -> None:
    world = World()
    world.boot()
    world.feed(launch_event())
    world.settle()
    for order in (CheckV2Store, CheckLog):
        world.order(order(task_id=TASK, epoch=4))
        assert [search.v2_store for search in world.pending_of(SearchLog)] == [
            order is CheckV2Store
        ]
        world.settle()


@pytest.mark.real
@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize(
    ("path", "body"), [("keys/old", b"value=1"), ("auth/roles/old", b'{"role": "old"}')]
)
def test_etcd_v2_data_is_detected_in_the_wal_and_in_a_raft_snapshot(
    version: str, path: str, body: bytes, tmp_path: Path
) -> None:
    """The members' own entries in the v2 store do not count."""
    posted = Posted()
    adapter = Reseed(posted, sandbox=tmp_path, binary=str(binary(version)))
    with etcd_cluster(version, 1, tmp_path, "--snapshot-count=20", "--enable-v2=true") as cluster:
        [member] = cluster.members
        snapshots = member.folder / "data/member/snap"

        def find_blocker() -> str:
            adapter.submit(SearchLog(data_directory="m0/data", v2_store=True))
            return posted.next(LogSearched).obstacle

        def take_snapshot() -> None:
            for _ in range(21):
                post(member.client_url, "/v3/kv/put", {"key": "eA==", "value": "eA=="})
            until(lambda: last_v2_entry(member.folder / "data") == 0, "a snapshot is in the log")

        assert find_blocker() == ""
        take_snapshot()
        assert list(snapshots.glob("*.snap"))
        assert find_blocker() == ""
        # The health check logs a v2 request, but stores no key.
        urllib.request.urlopen(f"{member.client_url}/health").close()
        until(lambda: find_blocker().endswith("is a v2 API request"), "the health check is found")
        take_snapshot()
        assert find_blocker() == ""
        url = f"{member.client_url}/v2/{path}"
        urllib.request.urlopen(urllib.request.Request(url, body, method="PUT")).close()
        until(find_blocker, "the request is found")
        take_snapshot()
        assert find_blocker() == "its v2 store has keys"
    adapter.close()
