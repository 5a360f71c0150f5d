"""A task that the master is late to report counts as unreachable, if that is safe."""

import pytest
from attrs import evolve

from etcdmesos.cluster.observe.unreported import assume_unreported_tasks_unreachable
from etcdmesos.cluster.state.model import Context
from etcdmesos.statemachine.step import TimerFired
from tests.cluster.setups import ALL_SERVE, stage_after


def with_restore(model):
    restore = stage_after("given connected backups=yes restore-from=latest").stored.restore
    return evolve(model, record=evolve(model.record, restore=restore))


def without_leadership(model):
    return evolve(model, leadership=evolve(model.leadership, held=False))


@pytest.mark.parametrize(
    ("change", "is_assumed"),
    [(lambda model: model, True), (with_restore, False), (without_leadership, False)],
    ids=["serving", "restoring", "suspended"],
)
def test_only_an_active_scheduler_of_a_serving_cluster_stops_waiting(change, is_assumed):
    stage = stage_after(
        f"given healthy\n{ALL_SERVE}\nstart\nrecord stored\nsubscribed fw-1",
        "running etcd-1 etcd-3 reconciled\ntick 14",
    )
    context = Context(model=change(stage.model), event=TimerFired(), now=stage.now + 1.5)
    model = assume_unreported_tasks_unreachable(context).model
    assert ("etcd-2-1" not in model.mesos.unreconciled_tasks) == is_assumed
