"""What keeps a new cluster from starting beside earlier data, and what an operator may release."""

import pytest
from attrs import evolve

from etcdmesos.cluster.queries.kept_data import names_blocking_placement, names_with_returned_data
from etcdmesos.cluster.queries.new_cluster import hidden_volumes_blocker, new_cluster_blocker
from etcdmesos.cluster.reason import Code
from etcdmesos.cluster.state.record import DoubtfulVolume, Origin, Record
from tests.cluster import make
from tests.cluster.volume_records import subscribed_model


def with_master(model, state, **changes):
    return evolve(model, mesos=evolve(model.mesos, master_state=state, **changes))


@pytest.mark.parametrize(
    ("origin", "tasks", "outstanding", "expected"),
    [
        (Origin.EMPTY, ("-etcd-1-1",), 0, Code.CLUSTER_EXISTED),
        (Origin.EMPTY, ("-etcd-1-1",), 1, Code.CLUSTER_EXISTED),
        (Origin.EMPTY, (), 1, Code.WAITING_FOR_AGENTS),
        (Origin.EMPTY, (), 0, None),
        (Origin.BACKUP, ("-etcd-1-1",), 0, None),
        (Origin.BACKUP, ("-etcd-1-1",), 1, Code.WAITING_FOR_AGENTS),
    ],
)
def test_an_earlier_clusters_exited_task_blocks_only_an_empty_start(
    origin, tasks, outstanding, expected
):
    """`outstanding` agents have yet to register with the master again."""
    state = make.master_state(outstanding, others={"fw-1": (), "fw-0": tasks})
    model = with_master(subscribed_model(make.record(starts_from=origin)), state)
    blocker = new_cluster_blocker(model)
    assert (blocker and blocker.code) is expected


def test_a_remembered_cluster_does_not_keep_the_framework_from_registering():
    """Only a later check, which knows the backups, can tell whether that cluster has ended."""
    record = make.record(earlier_origins=("0123abcd",))
    model = with_master(subscribed_model(record), make.master_state(others={"fw-1": ()}))
    assert new_cluster_blocker(model) is None


@pytest.mark.parametrize("subscribed", [False, True])
def test_volumes_count_as_hidden_only_once_the_role_has_a_framework(subscribed):
    model = subscribed_model(make.record(), settings=make.settings(volumes=True))
    state = evolve(make.master_state(), may_hide_volumes=True)
    blocker = hidden_volumes_blocker(with_master(model, state, subscribed=subscribed))
    assert (blocker is not None) == subscribed


@pytest.mark.parametrize("origin", [Origin.EMPTY, Origin.REBUILT])
def test_only_a_new_cluster_is_advised_to_do_without_hidden_volumes(origin):
    record = Record(cluster_name="c", framework_name="etcd-c", target_size=3, starts_from=origin)
    model = subscribed_model(record, settings=make.settings(volumes=True))
    state = evolve(make.master_state(), may_hide_volumes=True)
    blocker = hidden_volumes_blocker(with_master(model, state))
    assert ("-volume-size=0" in str(blocker)) == (origin is Origin.EMPTY)


def blocked_by_lost_member(missing_volumes=(), **changes):
    """Return a model in which the volume of the lost member etcd-1 fills the agent `a`."""
    lost = make.member(1, "a", volume_size=512)
    model = subscribed_model(make.record(lost_members=(lost,), **changes))
    search = evolve(
        model.offer_search,
        blocked_by_former_members={"a": ("etcd-1",)},
        missing_volumes=frozenset(missing_volumes),
    )
    return evolve(model, offer_search=search)


def test_a_volume_that_may_hold_another_owners_data_is_never_advised_for_release():
    assert names_blocking_placement(blocked_by_lost_member(), 0.0) == ("etcd-1",)
    doubtful = DoubtfulVolume(member="etcd-1", hostname="host-a", disk="/mnt/a")
    assert not names_blocking_placement(blocked_by_lost_member(doubtful_volumes=(doubtful,)), 0.0)


def test_a_reservation_without_its_volume_does_not_count_as_returned_data():
    assert names_with_returned_data(blocked_by_lost_member(), 0.0) == ("etcd-1",)
    assert not names_with_returned_data(blocked_by_lost_member(missing_volumes=["etcd-1"]), 0.0)
