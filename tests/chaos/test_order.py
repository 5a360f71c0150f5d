"""The checks of order find late writes and lost locks, and accept what did no harm."""

import pytest

from tests.chaos.checker import LEASED_PREFIX, Answer, Change, History
from tests.chaos.clients import Access, LockClient
from tests.chaos.order import late_writes, order_violations
from tests.support.real_etcd import VERSIONS, etcd_cluster
from tests.support.waiting import until


def write_failing_after(seconds):
    return Answer(True, "key", "old", begun=1.0, ended=1.0 + seconds)


def late_writes_when_applied(*applied, cluster=1):
    """Return the late writes of a client that wrote "old" without success, and then "new"."""
    log = [Change(revision, "key", value) for revision, value in enumerate(applied, 2)]
    acknowledged = Answer(True, "key", "new", 3.0, 3.1, cluster, applied.index("new") + 2)
    return list(
        late_writes([History(1, {"etcd-1": log})], [write_failing_after(2.0), acknowledged])
    )


def test_a_failed_write_is_late_only_if_it_is_applied_after_the_next_one():
    """A client's write of "old" fails after 2 s, and its next write, "new", is acknowledged.

    The arguments are the values that etcd applied, in order.
    """
    assert late_writes_when_applied("new", "old") == [write_failing_after(2.0)]
    assert late_writes_when_applied("old", "new") == late_writes_when_applied("new") == []


def test_the_revisions_of_different_clusters_are_not_compared():
    """Cluster 1 applies the failed write "old" after "new", which would make it a late write.

    But cluster 2 acknowledged "new", so that revision says nothing about the order.
    """
    assert late_writes_when_applied("new", "old", cluster=2) == []


@pytest.mark.parametrize(
    ("proxied", "direct", "is_violation"),
    [([2.0], [], True), ([2.0], [7.1], True), ([2.0], [2.0], False), ([7.1], [], False)],
)
def test_the_proxy_may_not_fail_such_writes_early_more_often_than_the_members_do(
    proxied, direct, is_violation
):
    """Each number is a write that was applied late, and gives the seconds after which it failed.

    Only failures before etcd's own timeout of 7 s count, so 7.1 is ignored on both routes.
    """
    violations = order_violations(
        [*map(write_failing_after, proxied)], [*map(write_failing_after, direct)]
    )
    assert any(violations) is is_violation


@pytest.mark.real
def test_a_lock_client_reports_only_the_deletion_of_a_key_that_it_holds(tmp_path):
    """Two clients compete for one lock, and report nothing until the test deletes its keys."""
    with etcd_cluster(VERSIONS[-1], 1, tmp_path) as cluster:
        url = cluster.members[0].client_url
        access = Access(lambda: [url])
        # The last arguments are a seed, the pause between requests in seconds, and the lock's name.
        clients = [LockClient(f"m{n}", access, "1", 0.02, "lock") for n in range(2)]

        def is_reported_after_deletion():
            etcd.delete_prefix(LEASED_PREFIX)
            return any(client.violations for client in clients)

        try:
            until(lambda: all(client.acquisitions > 3 for client in clients), "both take the lock")
            assert [client.violations for client in clients] == [[], []]
            with access.at(url) as etcd:
                until(is_reported_after_deletion, "a client misses its key", 0.1)
        finally:
            for client in clients:
                client.stop()
