"""Comparing the members' hashes and revisions to find those whose data differs."""

import pytest

from etcdmesos.etcd.hashes import DataHash, Position, compare

HASH = DataHash(revision=4, compact_revision=0, value=1)


@pytest.mark.parametrize(
    ("revisions", "hashed", "differing", "split"),
    [
        pytest.param([(4, 4), (6, 6), (6, 6)], "abc", "a", False, id="behind"),
        pytest.param([(7, 7), (6, 6), (6, 6)], "abc", "a", False, id="ahead"),
        pytest.param([(4, 4), (6, 6), (6, 6)], "a", "a", False, id="without hashes"),
        pytest.param([(4, 6), (6, 6), (6, 9)], "abc", "", False, id="lagging"),
        pytest.param([(4, 4), (5, 5), (6, 6)], "abc", "", True, id="all differ"),
        pytest.param([(4, 4), (6, 6)], "abc", "", True, id="one against one"),
    ],
)
def test_a_members_revision_counts_as_wrong_only_if_a_majority_agrees_on_another(
    revisions, hashed, differing, split
):
    """`revisions` has the possible range of each member's revision (a, b, c) at one raft index.

    Two members conflict if their ranges do not overlap.  Those in `hashed` have equal hashes, and 2
    is the majority.  `split` means that members conflict, but no majority agrees.
    """
    positions = {name: Position(revision=at) for name, at in zip("abc", revisions, strict=False)}
    comparison = compare(dict.fromkeys(hashed, HASH), 2, positions)
    assert (comparison.differing, comparison.differs_without_majority) == (set(differing), split)
