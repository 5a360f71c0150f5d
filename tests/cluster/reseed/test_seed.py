"""When a seed is accepted as the new cluster."""

import pytest
from attrs import evolve

from tests.cluster.setups import HELD_SURVIVOR, stage_after


@pytest.mark.parametrize(("others", "cluster_id"), [(0, "c2"), (1, "c1")])
def test_a_seed_becomes_the_cluster_only_if_it_lists_no_other_member(others, cluster_id):
    """A reseed has stopped the only survivor, etcd-3, which then restarts as the new cluster c2.

    If its member list has another member, the record keeps the old cluster's ID, c1.
    """
    stage = stage_after("given healthy", *HELD_SURVIVOR, "tick 0.01")
    learner = evolve(stage.etcd.members[0], learner=True)
    stage.play("etcd etcd-3\nseeded etcd-3")
    stage.etcd.members += (learner,) * others
    stage.play("report etcd-3 seeded\ntick 1")
    assert stage.model.record.cluster_id == cluster_id
