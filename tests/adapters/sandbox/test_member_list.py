"""The member list in a data directory is the one that etcd itself reports."""

import json
import subprocess
from contextlib import suppress

import pytest

from etcdmesos.adapters.etcd.gateway import Gateway, GatewayError
from etcdmesos.adapters.etcd_files.bbolt_writer import Writer
from etcdmesos.adapters.etcd_files.protobuf import encode_message
from etcdmesos.adapters.sandbox import wal
from etcdmesos.adapters.sandbox.member_list import read_members
from etcdmesos.adapters.sandbox.raft_index import raise_index
from tests.adapters.sandbox.wal_files import entry_record, state_record, write_log
from tests.support.real_etcd import REQUEST_TIMEOUT, VERSIONS, binary, etcd_cluster, etcdctl
from tests.support.waiting import until

OPTIONS = ("--heartbeat-interval=50", "--election-timeout=500", "--strict-reconfig-check=false")


def assert_stored_list_matches_etcd(member):
    gateway = Gateway(member.client_url, REQUEST_TIMEOUT)
    listed = until(gateway.list_members, "etcd lists its members", ignoring=(GatewayError,))
    assert read_members(member.folder / "data") == listed.members


@pytest.mark.real
@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize("snapshot_count", [2, 10_000])
def test_the_list_follows_accepted_changes_and_ignores_rejected_ones(
    version, snapshot_count, tmp_path
):
    """After each change, the member list read from the data directory must equal etcd's own.

    With a snapshot count of 2, etcd also writes raft snapshots.
    """
    with etcd_cluster(
        version, 1, tmp_path, *OPTIONS, f"--snapshot-count={snapshot_count}"
    ) as cluster:
        [first] = cluster.members
        gateway = Gateway(first.client_url, REQUEST_TIMEOUT)
        urls = [cluster.new_member().peer_url for _ in range(3)]
        with pytest.raises(GatewayError, match="already exists"):
            gateway.add_learner([first.peer_url])
        unstarted = gateway.add_learner([urls[0]])
        with pytest.raises(GatewayError, match="too many learner"):
            gateway.add_learner([urls[1]])
        assert_stored_list_matches_etcd(first)
        gateway.remove_member(unstarted.id)
        peer_urls = f"--peer-urls={','.join(sorted([first.peer_url, urls[2]]))}"
        for flag in (peer_urls, f"--peer-urls={first.peer_url}"):
            etcdctl(version, first.client_url, "member", "update", first.member_id(), flag)
            assert_stored_list_matches_etcd(first)
        second = cluster.add_learner()

        def promoted():
            with suppress(GatewayError):
                gateway.promote(second.member_id())
            return not any(member.learner for member in gateway.list_members().members)

        until(promoted, "the learner is promoted", ignoring=(GatewayError,))
        assert_stored_list_matches_etcd(second)
        listed = gateway.list_members().members
        first.kill()
        assert read_members(first.folder / "data") == listed
        # A corrupted newest raft snapshot, if there is one, must not change the result.
        for newest in sorted(first.folder.glob("data/member/snap/*.snap"))[-1:]:
            newest.write_bytes(newest.read_bytes().replace(b"127.0.0.1", b"127.0.0.9"))
            assert read_members(first.folder / "data") == listed


@pytest.mark.real
@pytest.mark.parametrize("version", VERSIONS)
def test_a_restored_cluster_does_not_list_the_former_members(version, tmp_path):
    with etcd_cluster(version, 1, tmp_path, *OPTIONS) as cluster:
        etcdctl(version, cluster.members[0].client_url, "snapshot", "save", f"{tmp_path}/saved")
        cluster.members.append(seed := cluster.new_member())
        data, initial = seed.folder / "data", f"{seed.name}={seed.peer_url}"
        tool = binary(version, "etcdctl" if version.startswith("3.4") else "etcdutl")
        flags = [f"--name={seed.name}", f"--data-dir={data}", f"--initial-cluster={initial}"]
        flags.append(f"--initial-advertise-peer-urls={seed.peer_url}")
        subprocess.run([tool, "snapshot", "restore", tmp_path / "saved", *flags], check=True)
        # A reseed raises the raft index of the restored data in the same way.
        raise_index(data, 1 << 40)
        assert [member.name for member in read_members(data)] == [seed.name]
        seed.start(initial, options=OPTIONS)
        assert_stored_list_matches_etcd(seed)


def membership_change(term, index, kind, **fields):
    data = encode_message({2: kind, 3: 10, 4: json.dumps(fields).encode()})
    return wal.ENTRY, encode_message({1: wal.MEMBERSHIP_CHANGE, 2: term, 3: index, 4: data})


LEARNER = {"peerURLs": ["http://a:1"], "isLearner": True}
ATTRIBUTES = encode_message({1: 10, 2: encode_message({1: b"etcd-4", 2: b"http://a:2"})})
LOG = [
    membership_change(2, 1, wal.ADD_LEARNER, **LEARNER),
    entry_record(2, 2, encode_message({1301: ATTRIBUTES})),  # as etcd 3.6 publishes a name
    state_record(2, 2),
    membership_change(2, 3, wal.REMOVE_MEMBER),  # the next leader overwrites this
    membership_change(3, 3, wal.ADD_VOTER, isPromote=True),
]


def write_data(data, log, meta=()):
    """Write a log, and a database whose only member is a learner without a name."""
    write_log(data, log)
    (data / "member/snap").mkdir()
    with open(data / "member/snap/db", "wb") as file:
        database = Writer(file, 4096)
        database.add_entries(b"members", [(b"a", json.dumps(LEARNER).encode())])
        database.add_entries(b"meta", meta)
        database.finish()


def test_the_log_overrules_a_bucket_that_etcd_3_5_16_never_updated(tmp_path):
    """The database's members bucket has only a learner without a name.

    LOG adds that learner, publishes its name etcd-4 and its client URL, and promotes it.
    """
    write_data(tmp_path, LOG)
    [member] = read_members(tmp_path)
    assert (member.name, member.client_urls, member.learner) == ("etcd-4", ("http://a:2",), False)


def test_a_log_without_its_beginning_gives_no_list(tmp_path):
    """LOG[1:] lacks the entry with index 1, and there is no raft snapshot to start from."""
    write_data(tmp_path, LOG[1:])
    with pytest.raises(wal.UnreadableLog, match="does not reach back"):
        read_members(tmp_path)


def test_etcd_3_6_has_the_list_in_its_bucket(tmp_path):
    """The log lacks its first entry, but a 3.6 database is trusted.  Its bucket has member 0xa."""
    write_data(tmp_path, LOG[1:], [(b"storageVersion", b"3.6.0")])
    assert [member.id for member in read_members(tmp_path)] == ["000000000000000a"]
