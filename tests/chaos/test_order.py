"""The check of the writes' order finds a late write, and accepts those that did no harm."""

import pytest

from tests.chaos.checker import Answer, Change, History
from tests.chaos.order import late_writes, order_violations


def failed(seconds):
    return Answer(True, "key", "old", begun=1.0, ended=1.0 + seconds)


def found(*applied, cluster=1):
    """Return the late writes of a client that wrote "old" without success, and then "new"."""
    log = [Change(revision, "key", value) for revision, value in enumerate(applied, 2)]
    acknowledged = Answer(True, "key", "new", 3.0, 3.1, cluster, applied.index("new") + 2)
    return list(late_writes([History(1, {"etcd-1": log})], [failed(2.0), acknowledged]))


def test_a_failed_write_is_late_only_if_it_is_applied_after_the_next_one():
    assert found("new", "old") == [failed(2.0)]
    assert found("old", "new") == found("new") == []


def test_the_revisions_of_different_clusters_are_not_compared():
    assert found("new", "old", cluster=2) == []


@pytest.mark.parametrize(
    ("proxied", "direct", "is_violation"),
    [([2.0], [], True), ([2.0], [7.1], True), ([2.0], [2.0], False), ([7.1], [], False)],
)
def test_the_proxy_may_not_fail_such_writes_early_more_often_than_the_members_do(
    proxied, direct, is_violation
):
    violations = order_violations([*map(failed, proxied)], [*map(failed, direct)])
    assert any(violations) is is_violation
