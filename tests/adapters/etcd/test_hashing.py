"""The members' hashes, from real etcd of both versions."""

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from etcdmesos.adapters.etcd.gateway import Gateway
from etcdmesos.adapters.etcd.user import EtcdUser
from etcdmesos.etcd.hashes import compare
from tests.adapters.etcd.member_hashes import hash_members
from tests.end_to_end.json_api import call, put, to_base64
from tests.support.damage import overwrite
from tests.support.real_etcd import REQUEST_TIMEOUT, VERSIONS, enable_users, etcd_cluster
from tests.support.waiting import until

pytestmark = pytest.mark.real


@pytest.fixture(params=VERSIONS)
def cluster(request, tmp_path):
    with etcd_cluster(request.param, 3, tmp_path / "etcd") as started:
        yield started


def compare_hashes(cluster, user=None):
    """Hash one member after the other, as the scheduler does, and compare them."""
    earlier = ()
    for member in cluster.members:
        event = hash_members(cluster, user, only=member.name, earlier=earlier)
        assert event.stalls.keys() <= {member.name}
        earlier = tuple(event.hashes.items())
    return compare(event.hashes, 2, event.positions)


def wait_for_full_comparison(cluster, user=None):
    def full_comparison():
        comparison = compare_hashes(cluster, user)
        return comparison if len(comparison.hashes) == 3 else None

    return until(full_comparison, "all three hashes can be compared")


def test_comparing_hashes_finds_a_corrupt_member_after_compaction_with_auth_enabled(cluster):
    """`overwrite` changes a value in the database file of the running member m1.

    The newest revision is compacted: there 3.4 refuses a hash by number, and 3.5 has a stored one.
    """
    url = cluster.members[0].client_url
    put(url, "account", "balance=1000")
    Gateway(url, REQUEST_TIMEOUT).compact(put(url, "later", "yes"))
    enable_users(cluster.version, url, "root:secret")
    root = EtcdUser(lambda: ("root", "secret"))
    assert wait_for_full_comparison(cluster, root).differing == set()
    overwrite(cluster.members[1].folder / "data/member/snap/db", b"balance=1000", b"balance=9000")
    assert wait_for_full_comparison(cluster, root).differing == {"m1"}
    refused = hash_members(cluster)  # without a user, all three members deny access
    assert (refused.hashes, len(refused.failures)) == ({}, 3)


def test_comparing_hashes_finds_a_member_that_is_missing_writes(cluster):
    """While a value is wrong in m0's file, a transaction on it writes only at the other members.

    Once the value is repaired, m0's hash is right for its own revision.  Only its lower revision at
    the same raft index shows that it differs.
    """
    damaged, url = cluster.members[0], cluster.members[1].client_url
    database = damaged.folder / "data/member/snap/db"
    put(url, "account", "balance=1000")
    overwrite(database, b"balance=1000", b"balance=9000")
    unchanged = {"key": to_base64("account"), "target": "VALUE", "value": to_base64("balance=1000")}
    transaction = {
        "compare": [unchanged],
        "success": [{"request_put": {"key": to_base64("order")}}],
    }

    def lacks_writes():
        call(url, "/v3/kv/txn", transaction)
        answers = [call(m.client_url, "/v3/kv/range", {"key": "AA=="}) for m in cluster.members]
        return int(answers[0]["header"]["revision"]) + 2 <= int(answers[1]["header"]["revision"])

    until(lacks_writes, "m0 lacks two writes")
    overwrite(database, b"balance=9000", b"balance=1000")
    until(lambda: compare_hashes(cluster).differing == {"m0"}, "the idle member differs")
    Gateway(url, REQUEST_TIMEOUT).compact(cluster.members[1].status().revision)
    until(
        lambda: compare_hashes(cluster).differing == {"m0"},
        "the member differs below the compaction",
    )
    with ThreadPoolExecutor() as pool:

        def differs_while_busy():
            comparison = pool.submit(compare_hashes, cluster)
            while not comparison.done():
                put(url, "later", "yes")
            return comparison.result().differing == {"m0"}

        until(differs_while_busy, "the busy member differs")


def test_a_compaction_at_revision_zero_causes_no_hash_conflict(cluster):
    """3.5 stores that compaction's hash, and returns it when asked for the newest revision."""
    url = cluster.members[0].client_url
    call(url, "/v3/kv/compaction", {"revision": 0, "physical": True})
    put(url, "account", "balance=1000")
    assert not wait_for_full_comparison(cluster).conflicts


def test_hashing_fails_for_a_member_that_is_dead_or_has_another_cluster_id(cluster):
    """`hash_members` asks m0, m1 and m2 for their hashes, and expects the given cluster ID."""
    assert "another cluster" in hash_members(cluster, cluster_id="1" * 16).failures["m0"]
    cluster.members[0].kill()
    result = hash_members(cluster, cluster_id=cluster.members[1].status().cluster_id)
    assert (set(result.hashes), set(result.failures)) == ({"m1", "m2"}, {"m0"})


def test_hashing_skips_members_whose_writes_it_would_block_too_long(cluster):
    """`stall` is how many seconds a member may take to read its database, so 0 skips them all."""
    result = hash_members(cluster, stall=0.0)
    assert (result.hashes, "would block the member's writes" in result.failures["m2"]) == ({}, True)


def test_concurrent_deletes_and_compactions_cause_no_false_hash_mismatch(cluster):
    """Some compactions leave no key, and then etcd also hashes what it has yet to delete."""
    url, done, compactions = cluster.members[0].client_url, threading.Event(), []
    all_keys = {"key": to_base64("k"), "range_end": to_base64("l")}

    def churn():
        while not done.is_set():
            for batch in range(12):
                puts = [{"request_put": {"key": to_base64(f"k{batch}-{n}")}} for n in range(120)]
                call(url, "/v3/kv/txn", {"success": puts})
            revision = call(url, "/v3/kv/deleterange", all_keys)["header"]["revision"]
            call(url, "/v3/kv/compaction", {"revision": revision})
            compactions.append(revision)
            done.wait(0.05)

    client = threading.Thread(target=churn)
    client.start()
    agreements = 0
    try:
        while client.is_alive() and (agreements < 50 or len(compactions) < 15):
            event = hash_members(cluster)  # all at once, to fit between two compactions
            comparison = compare(event.hashes, 2, event.positions)  # 2 of 3 is a majority
            assert not comparison.differing
            assert not comparison.differs_without_majority
            agreements += comparison.majority_hash is not None
    finally:
        done.set()
        client.join()
    assert agreements >= 50
