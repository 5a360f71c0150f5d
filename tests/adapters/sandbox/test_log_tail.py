"""The snapshot of a copy has the entries above the stored commit index, with real etcds."""

import base64
import threading
from contextlib import closing, suppress

import pytest
from attrs import evolve

from etcdmesos.adapters.etcd.gateway import Gateway, GatewayError
from etcdmesos.adapters.etcd_files.database import Database, decode_entry
from etcdmesos.adapters.sandbox import wal
from etcdmesos.adapters.sandbox.reseed import Reseed
from etcdmesos.etcd import buckets
from etcdmesos.executor.commands import ReadLog
from etcdmesos.executor.events import LogRead, SnapshotSaved
from tests.adapters.etcd.peers import post
from tests.adapters.mesos.executor_events import Posted
from tests.adapters.sandbox.etcd_helpers import file_hashes, put_key
from tests.adapters.sandbox.reseed_commands import RUN_COPY
from tests.support.free_ports import free_port
from tests.support.real_etcd import REQUEST_TIMEOUT, VERSIONS, binary, etcd_cluster
from tests.support.waiting import until

pytestmark = [pytest.mark.real, pytest.mark.parametrize("version", VERSIONS)]

OPTIONS = ("--strict-reconfig-check=false", "--election-timeout=2000")
CHANGES = {
    "removes itself": lambda gateway, ids: gateway.remove_member(ids[0]),
    "removes another": lambda gateway, ids: gateway.remove_member(ids[1]),
    "adds a learner": lambda gateway, _: gateway.add_learner([f"http://127.0.0.1:{free_port()}"]),
}


def kill_and_read_keys(member):
    """Kill the member, and return the keys in a copy's snapshot.  The data must not change."""
    member.kill()
    before, posted = file_hashes(member.folder / "data"), Posted()
    with closing(
        Reseed(posted, sandbox=member.folder, binary=str(binary(member.version)))
    ) as reseed:
        reseed.submit(evolve(RUN_COPY, data_directory="data", name=member.name))
        saved = posted.next(SnapshotSaved).snapshot
    assert file_hashes(member.folder / "data") == before
    with Database(member.folder / saved.path) as database:
        assert database.facts.revision == saved.revision
        return [
            decode_entry(value).key.decode() for _, value in database.reader.entries(buckets.KEYS)
        ]


def isolate_leader(cluster):
    """Kill the followers, and return the leader, the followers and all member IDs.

    The leader appends entries for two more seconds.
    """
    leader = cluster.leading()
    others = [member for member in cluster.members if member is not leader]
    ids = [member.member_id() for member in (leader, *others)]
    put_key(leader.client_url, "committed")
    for member in others:
        member.kill()
    return leader, others, ids


def append_uncommitted(leader, request):
    """Make a request that reaches the log, but is not committed."""
    data = leader.folder / "data"
    before = wal.read_log_end(data).last_index

    def send():
        with suppress(GatewayError):  # when the leader is killed
            request(Gateway(leader.client_url, REQUEST_TIMEOUT))

    threading.Thread(target=send).start()
    until(lambda: wal.read_log_end(data).last_index > before, "the entry is in the log")


def put_request(key):
    """Return a function that puts `key` through a gateway, with a value of several sectors."""
    request = {"key": base64.b64encode(key.encode()).decode(), "value": "eHh4" * 1000}
    return lambda gateway: gateway.call("/v3/kv/put", request)


@pytest.mark.parametrize("change", CHANGES)
def test_a_snapshot_of_a_data_directory_includes_its_intact_uncommitted_wal_entries(
    version, change, tmp_path
):
    """The leader puts "committed", and loses its follower, so later entries stay uncommitted.

    They are a membership change and two puts, and a sector of the last put is zeroed.
    `kill_and_read_keys` returns the keys in a snapshot that is made from the data directory.
    """
    with etcd_cluster(version, 2, tmp_path, *OPTIONS) as cluster:
        leader, _, ids = isolate_leader(cluster)
        append_uncommitted(leader, lambda gateway: CHANGES[change](gateway, ids))
        append_uncommitted(leader, put_request("tail"))
        append_uncommitted(leader, put_request("torn"))
        leader.kill()
        [log] = wal.log_files(leader.folder / "data")
        with log.open("r+b") as file:
            file.seek(file.read(65536).index(b"torn") // 512 * 512 + 1024)
            file.write(bytes(512))
        assert kill_and_read_keys(leader) == ["committed", "tail"]


def test_a_snapshot_of_a_data_directory_omits_wal_entries_overwritten_by_a_new_leader(
    version, tmp_path
):
    """The leader puts "committed", loses its followers, and logs "overwritten" alone.

    The others then elect a leader, whose entries replace that one in the former leader's WAL.
    """
    with etcd_cluster(version, 3, tmp_path, *OPTIONS) as cluster:
        leader, others, _ = isolate_leader(cluster)
        append_uncommitted(leader, put_request("overwritten"))
        leader.kill()
        for member in others:
            member.start(f"{member.name}={member.peer_url}")
        until(others[0].leader, "the others have a leader")
        leader.start(f"{leader.name}={leader.peer_url}")
        until(leader.leader, "the former leader follows")
        put_key(leader.client_url, "new")
        status = leader.status()
        for member in cluster.members:
            member.kill()
        end = wal.read_log_end(leader.folder / "data")
        assert (end.last_term, end.last_index) == (status.term, status.commit_index)
        assert kill_and_read_keys(leader) == ["committed", "new"]


def test_a_zeroed_block_in_the_wal_does_not_make_the_data_look_older(version, tmp_path):
    """The member has applied all four puts before a block in the middle of its WAL is zeroed.

    Its commit index must still exceed that of a copy from before the last put.
    """
    with etcd_cluster(version, 1, tmp_path) as cluster:
        [member] = cluster.members
        for key in ("first", "zeroed", "third"):
            put_request(key)(Gateway(member.client_url, REQUEST_TIMEOUT))
        older_copy = member.status().commit_index
        put_key(member.client_url, "last")
        member.process.terminate()
        member.process.wait()
        [log] = wal.log_files(member.folder / "data")
        with log.open("r+b") as file:
            file.seek(file.read(65536).index(b"zeroed"))
            file.write(bytes(4096))
        posted = Posted()
        with closing(Reseed(posted, sandbox=member.folder, binary=str(binary(version)))) as reseed:
            reseed.submit(ReadLog(data_directory="data"))
            assert posted.next(LogRead).end.commit_index > older_copy
        assert kill_and_read_keys(member) == ["first", "zeroed", "third", "last"]


def test_a_snapshot_of_a_data_directory_has_every_write_of_a_multi_file_wal(version, tmp_path):
    """65 puts of 1 MB to the key "k" overflow the first WAL file of 64 MB, and end at revision 66.

    `kill_and_read_keys` returns the key of every revision in the snapshot.
    """
    with etcd_cluster(version, 1, tmp_path, "--snapshot-count=50") as cluster:
        [voter] = cluster.members
        learner = cluster.add_learner()
        for _ in range(65):
            post(voter.client_url, "/v3/kv/put", {"key": "aw==", "value": "eHh4" * 350_000})
        until(lambda: learner.status().revision == 66, "the learner has caught up")
        learner.kill()
        for member in (voter, learner):
            assert len(wal.log_files(member.folder / "data")) == 2
            assert kill_and_read_keys(member) == ["k"] * 65
