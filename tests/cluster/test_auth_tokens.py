"""A seed starts at a high raft index so that etcd refuses old tokens, or the operator is warned."""

import pytest
from attrs import evolve
from hypothesis import given
from hypothesis import strategies as st

from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.state.events import MemberProbed
from etcdmesos.cluster.state.record import ChangeKind
from etcdmesos.cluster.state.reseed import CompletedReseed
from etcdmesos.cluster.status.findings import findings
from etcdmesos.etcd.seed_index import highest_possible_start, seed_index
from tests.cluster import make
from tests.cluster.setups import ALL_SERVE
from tests.cluster.stage import Stage

NOW = 1_800_000_000.0
YEAR = 365 * 86400.0
RAISED_INDEX = seed_index(NOW, ())
MEMBERS = ("etcd-1", "etcd-2", "etcd-3")


@given(st.lists(st.tuples(st.floats(3.0, YEAR), st.booleans()), max_size=20))
def test_a_reseeded_cluster_starts_at_a_higher_raft_index_than_all_earlier_clusters(
    recoveries: list[tuple[float, bool]],
) -> None:
    """Each cluster commits 100,000 entries a second, and its data may be lost.

    The new index is derived from the clock, and from the old index if the data still has that.  The
    start index can also be recognised later, here after 500 more entries.
    """
    now = NOW
    index = 0
    for lifetime, data_is_lost in recoveries:
        start = seed_index(now, () if data_is_lost else (index,))
        assert start > index
        assert highest_possible_start(start + 500) == start
        now += lifetime
        index = start + int(lifetime * 100_000)


@pytest.mark.parametrize("clock", [0.0, NOW - YEAR, NOW + 1000 * YEAR])
def test_a_reseed_picks_a_valid_raft_index_even_if_the_clock_is_wrong(
    clock: float,
) -> None:
    """The data has the index of an earlier seed, RAISED_INDEX, and an absurd one, 2**64 - 1.

    The result exceeds the first, and stays below 2**53, the largest that metrics represent exactly.
    """
    assert RAISED_INDEX + 500 < seed_index(clock, (RAISED_INDEX, 2**64 - 1)) < 2**53


@pytest.mark.parametrize("start", [0, RAISED_INDEX])
@pytest.mark.parametrize(("applied", "promoted"), [(899, False), (900, True)])
def test_a_learner_is_promoted_only_after_it_has_caught_up(
    start: int, applied: int, promoted: bool
) -> None:
    """The learner etcd-4 replaces etcd-2, and needs 90 % of the leader's 1000 entries.

    They count from the cluster's first raft index, `start`, which is very high after a reseed.
    """
    stage = Stage()
    stage.play("""\
        given healthy
        etcd etcd-1 etcd-3
        tick 2
        failed etcd-2""")
    stage.play("""\
        outcome done remove etcd-2
        offers d
        outcome done add etcd-4
        starting etcd-4""")
    stage.play("etcd etcd-1 etcd-3 etcd-4 behind=etcd-4\ntick 2")
    for name, index in (("etcd-1", start + 1000), ("etcd-4", start + applied)):
        learner = name == "etcd-4"
        health = make.health(name, commit_index=index, applied_index=index, learner=learner)
        stage.feed(MemberProbed(member=name, health=health))
    change = stage.model.record.change
    pending = change and (change.kind, change.member)
    assert pending == ((ChangeKind.PROMOTE, "etcd-4") if promoted else None)


@pytest.mark.parametrize(
    ("index", "hours", "warned"), [(10, 23, True), (10, 25, False), (RAISED_INDEX, 0, False)]
)
def test_status_warns_of_stale_auth_tokens_after_a_reseed(
    index: int, hours: int, warned: bool
) -> None:
    """Authentication is on, a reseed ended `hours` ago, and the members are at the raft `index`.

    Requests with old tokens hang only if the reseed left the index low.  The warning lasts 24 h.
    """
    stage = Stage()
    stage.play(f"given healthy\n{ALL_SERVE} token=t\ntick 5")
    for name in MEMBERS:
        health = make.health(name, commit_index=index, applied_index=index)
        stage.feed(MemberProbed(member=name, health=health))
    reseed = CompletedReseed(
        generation=stage.model.record.generation,
        at=stage.model.unix_time(stage.now) - hours * 3600,
        why="",
        member="etcd-1",
        revision=1,
        bump=0,
        highest_revision=1,
        proven_stopped=True,
        by_operator=False,
        former_data_locations=(),
    )
    model = evolve(stage.model, record=evolve(stage.model.record, reseeds=(reseed,)))
    texts = [finding.text for finding in findings(model, assess(model, stage.now), stage.now)]
    assert any("restart those clients" in text for text in texts) is warned
